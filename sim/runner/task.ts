import { type ApplicationsResult, simulateApplications, simulateRecovery } from '../applications/simulate.ts';
import { checkDocuments } from '../checks/documents.ts';
import type { Violation } from '../checks/violation.ts';
import { runUnitTest, type UnitTest } from '../mutants/unit-test.ts';
import { type SeedResult, simulate } from '../world/simulate.ts';
import { playAnyScenario } from './scenarios.ts';

/** The runs of a seed. Each starts only if the one before has no violation. */
export type SeedRun = 'world' | 'applications' | 'recovery';

interface SeedTask {
  readonly kind: 'seed';
  readonly seed: number;
  readonly duration?: number;
  readonly only?: SeedRun;
}

export type Task =
  SeedTask | { readonly kind: 'scenario'; readonly name: string } | ({ readonly kind: 'test' } & UnitTest);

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
  readonly applications?: Omit<ApplicationsResult, 'violation'> | undefined;
  readonly recovery?: Omit<ApplicationsResult, 'violation'> | undefined;
}

export async function runTask(task: Task): Promise<TaskResult> {
  const startedAt = performance.now();
  const result = await resultOf(task);
  return { ...result, elapsedMs: performance.now() - startedAt };
}

async function resultOf(task: Task): Promise<Omit<TaskResult, 'elapsedMs'>> {
  switch (task.kind) {
    case 'scenario': {
      const violation = await playAnyScenario(task.name);
      return { task, finding: violation && findingOf(violation), run: undefined };
    }
    case 'test': {
      const message = await runUnitTest(task);
      const finding = message === undefined ? undefined : { property: task.title, message };
      return { task, finding, run: undefined };
    }
    case 'seed':
      return { task, ...(await runSeed(task)) };
  }
}

async function runSeed({ seed, duration, only }: SeedTask): Promise<Omit<TaskResult, 'task' | 'elapsedMs'>> {
  let violation: Violation | undefined;
  const isDue = (run: SeedRun): boolean => violation === undefined && (only ?? run) === run;
  const record = <Result extends { readonly violation: Violation | undefined }>(result: Result) => {
    const { violation: found, ...rest } = result;
    violation = found;
    return rest;
  };
  const options = { onWorld: checkDocuments, ...(duration && { duration }) };
  const run = isDue('world') ? record(simulate(seed, options)) : undefined;
  const applications = isDue('applications') ? record(await simulateApplications(seed)) : undefined;
  const recovery = isDue('recovery') ? record(await simulateRecovery(seed)) : undefined;
  return { finding: violation && findingOf(violation), run, applications, recovery };
}

function findingOf({ property, message }: Finding): Finding {
  return { property, message };
}
