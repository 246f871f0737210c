import { type ApplicationsResult, simulateApplications } from '../applications/simulate.ts';
import { checkDocuments } from '../checks/documents.ts';
import { runUnitTest, type UnitTest } from '../mutants/unit-test.ts';
import { playScenario } from '../scenarios/scenarios.ts';
import { type SeedResult, simulate } from '../world/simulate.ts';

/** The two runs of a seed. */
export type SeedRun = 'world' | 'applications';

export type Task =
  | { readonly kind: 'seed'; readonly seed: number; readonly duration?: number; readonly only?: SeedRun }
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
  /** The applications run only if the `World` of the seed has no violation. */
  readonly applications?: Omit<ApplicationsResult, 'violation'>;
}

export async function runTask(task: Task): Promise<TaskResult> {
  const startedAt = performance.now();
  const result = await resultOf(task);
  return { ...result, elapsedMs: performance.now() - startedAt };
}

async function resultOf(task: Task): Promise<Omit<TaskResult, 'elapsedMs'>> {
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
      const { seed, duration, only } = task;
      if (only === 'applications') {
        const { violation, ...applications } = await simulateApplications(seed);
        return { task, finding: violation && findingOf(violation), run: undefined, applications };
      }
      const { violation, ...run } = simulate(seed, {
        onWorld: checkDocuments,
        ...(duration && { duration }),
      });
      if (violation !== undefined || only === 'world')
        return { task, finding: violation && findingOf(violation), run };
      const { violation: brokenPromise, ...applications } = await simulateApplications(seed);
      return { task, finding: brokenPromise && findingOf(brokenPromise), run, applications };
    }
  }
}

function findingOf({ property, message }: Finding): Finding {
  return { property, message };
}
