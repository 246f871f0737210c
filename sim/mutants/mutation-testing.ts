import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { NO_EXCEPTION_PROPERTY } from '../checks/violation.ts';
import { CORES, forEachConcurrently, SEED_WORKER_OPTIONS, TaskWorker } from '../runner/pool.ts';
import { SCENARIO_NAMES } from '../runner/scenarios.ts';
import type { Finding, Task, TaskResult } from '../runner/task.ts';
import { isSeedSearch, MAX_SEARCHED_SEEDS, type Mutant } from './mutant.ts';
import { DIST_DIR, makeVariant } from './variants.ts';

/** What the scenarios and tests import, besides the product. */
const SHARED_DIRECTORIES = ['tools/shared', 'test/shared'];
/** Tests of other modules import these too. */
const STORE_FIXTURES = 'test/server/state';

export interface MutantResult {
  readonly mutant: Mutant;
  readonly killedBy?: Task;
  readonly finding?: Finding | undefined;
  /** The wall-clock time, and the number of scenarios and seeds that were run. */
  readonly elapsedMs: number;
  readonly runs: number;
}

/** The directory of a test and its helpers, such as `test/server/replica`. */
function moduleOf(testFile: string): string {
  return dirname(testFile).split('/').slice(0, 3).join('/');
}

/** Calls `use` with a temporary copy of the compiled code that has the mutant applied. */
async function withMutant<T>(mutant: Mutant, use: (tree: string) => Promise<T>): Promise<T> {
  const root = join(DIST_DIR, 'planted', `${process.pid}-${mutant.name.replaceAll(/\W+/g, '-')}`);
  const { caughtBy } = mutant;
  const directories =
    typeof caughtBy === 'object' && 'file' in caughtBy
      ? [...SHARED_DIRECTORIES, STORE_FIXTURES, moduleOf(caughtBy.file)]
      : SHARED_DIRECTORIES;
  try {
    return await use(makeVariant(root, [mutant, ...(mutant.morePatches ?? [])], directories));
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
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
export function testMutant(
  mutant: Mutant,
  { fallbackSeeds, skipsBaseline }: MutationOptions,
): Promise<MutantResult> {
  return withMutant(mutant, async tree => {
    const startedAt = performance.now();
    // Disable source maps, whose loading takes a fifth of the time. Stack traces of mutants are not needed.
    const worker = new TaskWorker(pathToFileURL(join(tree, 'sim/runner/worker.js')), {
      ...SEED_WORKER_OPTIONS,
      execArgv: [],
    });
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
  });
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
