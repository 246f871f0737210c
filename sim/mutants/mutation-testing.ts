import { NO_EXCEPTION_PROPERTY } from '../checks/violation.ts';
import { CORES, forEachConcurrently, SEED_WORKER_OPTIONS, TaskWorker } from '../runner/pool.ts';
import { SCENARIO_NAMES } from '../runner/scenarios.ts';
import type { Finding, Task, TaskResult } from '../runner/task.ts';
import { isSeedSearch, MAX_SEARCHED_SEEDS, type Mutant } from './mutant.ts';
import { patchedSources } from './variants.ts';

const WORKER_URL = new URL('worker.ts', import.meta.url);

export interface MutantResult {
  readonly mutant: Mutant;
  readonly killedBy?: Task;
  readonly finding?: Finding | undefined;
  /** The wall-clock time, and the number of scenarios and seeds that were run. */
  readonly elapsedMs: number;
  readonly runs: number;
}

/** Whether a simulator check caught the mutant. A plain exception counts only if it is the bug, since it exercises no check. */
function isKill({ caughtBy }: Mutant, { finding }: TaskResult): boolean {
  if (isSeedSearch(caughtBy)) return finding?.property === caughtBy.property;
  return finding !== undefined && finding.property !== NO_EXCEPTION_PROPERTY;
}

/** A task that already fails on the unmutated code does not count as a kill. */
async function assertPassesUnmutated(task: Task): Promise<void> {
  // A new thread, because a test file registers its tests only when it is first loaded.
  const worker = new TaskWorker();
  const { finding } = await worker.run(task).finally(() => worker.terminate());
  if (finding !== undefined)
    throw new Error(`${JSON.stringify(task)} fails without a mutant: ${finding.message}`);
}

export interface MutationOptions {
  /** Set if other tests already cover the unmutated code. */
  readonly skipsBaseline?: boolean;
  /** If set, a mutant that survives its expected test faces all other scenarios, and then this many seeds. */
  readonly fallbackSeeds?: number;
}

/** Runs tests against a mutant until one kills it. */
export async function testMutant(
  mutant: Mutant,
  { fallbackSeeds, skipsBaseline }: MutationOptions,
): Promise<MutantResult> {
  const startedAt = performance.now();
  const workerData = patchedSources([mutant, ...(mutant.morePatches ?? [])]);
  const worker = new TaskWorker(WORKER_URL, { ...SEED_WORKER_OPTIONS, workerData });
  let runs = 0;
  try {
    for (const task of tasksFor(mutant, fallbackSeeds)) {
      runs += 1;
      const result = await worker.run(task);
      if (!isKill(mutant, result)) continue;
      const elapsedMs = performance.now() - startedAt;
      if (skipsBaseline !== true) await assertPassesUnmutated(task);
      return { mutant, killedBy: task, finding: result.finding, elapsedMs, runs };
    }
    return { mutant, elapsedMs: performance.now() - startedAt, runs };
  } finally {
    await worker.terminate();
  }
}

function* tasksFor({ caughtBy }: Mutant, seeds: number | undefined): Generator<Task> {
  if (isSeedSearch(caughtBy)) {
    for (let seed = 1; seed <= MAX_SEARCHED_SEEDS; seed += 1)
      yield { kind: 'seed', seed, only: caughtBy.run };
    return;
  }
  if (typeof caughtBy === 'string') yield { kind: 'scenario', name: caughtBy };
  else yield { kind: 'test', ...caughtBy };
  if (seeds === undefined) return;
  for (const name of SCENARIO_NAMES) if (name !== caughtBy) yield { kind: 'scenario', name };
  for (let seed = 1; seed <= seeds; seed += 1) yield { kind: 'seed', seed };
}

export async function testMutants(
  mutants: readonly Mutant[],
  options: MutationOptions,
  onResult: (result: MutantResult) => void,
): Promise<void> {
  await forEachConcurrently(mutants, CORES, async mutant => {
    onResult(await testMutant(mutant, options));
    return 'go on';
  });
}
