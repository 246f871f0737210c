import { onAbort } from './abort.ts';

/** The time that long work may take before it has to yield to the event loop (see `server/replica/scheduler.ts`). */
export interface TimeSlice {
  isOver(): boolean;
}

export interface Timer {
  stop(): void;
  /** Lets the process exit before the timer fires. Only the timers of a real clock keep a process alive. */
  unref?(): void;
  /** Undoes `unref`. */
  ref?(): void;
}

/** Time and timers. Nodes and clients have no other source of either, so that a simulation can control both. */
export interface Clock {
  /** Wall-clock time in milliseconds since the epoch. It can jump, so never use it for timeouts. */
  date(): number;
  /** Monotonic time in milliseconds. */
  now(): number;
  /** Runs a callback at the end of this event-loop iteration, after all pending input. */
  soon(callback: () => void): void;
  /**
   * Runs a callback after all `soon` callbacks of this iteration, so that the messages that they produce leave in one
   * write, and without waiting for the next iteration.
   */
  sendSoon(callback: () => void): void;
  /** Like `setTimeout`. A delay is capped at `MAX_TIMER_MS`. */
  after(milliseconds: number, callback: () => void): Timer;
  /** Like `setInterval`. */
  every(milliseconds: number, callback: () => void): Timer;
  /** Whether the current time slice ends here. Work takes no time on a simulated clock, so its seed decides that. */
  readonly preempts?: (() => boolean) | undefined;
}

/** Resolves after this many milliseconds, or at once when the signal is aborted. */
export function sleep(clock: Clock, milliseconds: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise(resolve => {
    const done = (): void => {
      timer.stop();
      stopListening?.();
      resolve();
    };
    const timer = clock.after(milliseconds, done);
    const stopListening = signal && onAbort(signal, done);
  });
}

/** Resolves once the event loop has handled its pending input. Long work calls this between time slices. */
export function yieldToEventLoop(clock: Clock): Promise<void> {
  return new Promise(resolve => clock.soon(resolve));
}
