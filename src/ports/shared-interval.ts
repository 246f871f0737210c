import type { Clock, Timer } from './clock.ts';

interface Task {
  readonly periodMs: number;
  readonly run: () => void;
  dueAt: number;
}

/**
 * A clock on which all periodic timers whose period is a multiple of `intervalMs` share one timer. Separate timers drift
 * apart, and waking up costs an idle process more than the work that it then does.
 */
export function withSharedInterval(clock: Clock, intervalMs: number): Clock {
  const tasks = new Set<Task>();
  let sharedTimer: Timer | undefined;

  const runDueTasks = (): void => {
    const now = clock.now();
    for (const task of tasks) {
      // Run each task on the tick of the shared timer that is closest to its due time, even if that is slightly early.
      if (task.dueAt - now >= intervalMs / 2) continue;
      task.dueAt = now + task.periodMs;
      task.run();
    }
  };

  const every = (periodMs: number, run: () => void): Timer => {
    if (periodMs % intervalMs !== 0) return clock.every(periodMs, run);
    const task = { periodMs, run, dueAt: clock.now() + periodMs };
    tasks.add(task);
    sharedTimer ??= clock.every(intervalMs, runDueTasks);
    const stop = (): void => {
      tasks.delete(task);
      if (tasks.size > 0) return;
      sharedTimer?.stop();
      sharedTimer = undefined;
    };
    return { stop };
  };

  return { ...clock, every };
}
