import { setPriority } from 'node:os';
import { parentPort } from 'node:worker_threads';
import { simulateApplications } from '../applications/simulate.ts';
import { runUnitTest, type UnitTest } from '../mutants/unit-test.ts';
import { playScenario } from '../scenarios/scenarios.ts';
import { type SeedResult, simulate } from '../world/simulate.ts';

export type Task =
  | { readonly kind: 'seed'; readonly seed: number; readonly duration?: number }
  | { readonly kind: 'scenario'; readonly name: string }
  | ({ readonly kind: 'test' } & UnitTest);

/** A violation, as it is sent between threads. */
export interface Finding {
  readonly property: string;
  readonly message: string;
}

export interface TaskResult {
  readonly task: Task;
  readonly finding: Finding | undefined;
  readonly elapsedMs: number;
  readonly run: Omit<SeedResult, 'violation'> | undefined;
  /** The faults and workloads of the applications, which run only if the `World` of the seed has no violation. */
  readonly applications?: ReadonlyMap<string, number>;
}

async function runTask(task: Task): Promise<Omit<TaskResult, 'elapsedMs'>> {
  switch (task.kind) {
    case 'scenario': {
      const violation = playScenario(task.name);
      return { task, finding: violation && findingOf(violation), run: undefined };
    }
    case 'test': {
      const message = await runUnitTest(task);
      const finding = message === undefined ? undefined : { property: task.title, message };
      return { task, finding, run: undefined };
    }
    case 'seed': {
      const { seed, duration } = task;
      const { violation, ...run } = simulate(seed, duration === undefined ? {} : { duration });
      if (violation !== undefined) return { task, finding: findingOf(violation), run };
      const { violation: brokenPromise, counts } = await simulateApplications(seed);
      return { task, finding: brokenPromise && findingOf(brokenPromise), run, applications: counts };
    }
  }
}

function findingOf({ property, message }: Finding): Finding {
  return { property, message };
}

// A simulation does not depend on real time, so it runs at a lower priority, which gives other tests three times its
// share of a core. Only Linux has per-thread priorities.
if (process.platform === 'linux') setPriority(5);

parentPort?.on('message', async (task: Task) => {
  const startedAt = performance.now();
  const result = await runTask(task);
  parentPort?.postMessage({ ...result, elapsedMs: performance.now() - startedAt } satisfies TaskResult);
});
