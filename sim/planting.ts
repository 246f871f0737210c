import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Plant } from './mutants/plant.ts';
import { CORES, Crew, spread } from './pool.ts';
import { SCENARIOS } from './scenarios.ts';
import { DIST, makeVariant } from './variants.ts';
import { FAULT } from './violation.ts';
import type { Finding, Result, Task } from './worker.ts';

/** The folders of compiled code that the simulator needs. */
const PARTS = ['src', 'stages', 'sim', 'tools/shared', 'test/shared'];

/** What caught a planted bug. */
export interface Catch {
  readonly plant: Plant;
  /** Undefined if nothing caught it. */
  readonly by: Task | undefined;
  readonly finding: Finding | undefined;
  /** Milliseconds of real time, and the number of scenarios and seeds that were run. */
  readonly took: number;
  readonly runs: number;
}

/** Copies the compiled simulator and production code, puts one bug into the copy, and removes the copy after use. */
async function withPlanted<T>(plant: Plant, use: (tree: string) => Promise<T>): Promise<T> {
  const root = join(DIST, 'planted', `${process.pid}-${plant.name.replaceAll(/\W+/g, '-')}`);
  const { caughtBy } = plant;
  const parts = typeof caughtBy === 'string' ? PARTS : [...PARTS, dirname(caughtBy.file)];
  try {
    return await use(makeVariant(root, parts, [plant]));
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/** Whether a check of the simulator caught the bug. An exception does not count, since it needs no check. */
function isCatch({ finding }: Result): boolean {
  return finding !== undefined && finding.property !== FAULT;
}

/** The code without a planted bug. A test that fails there catches nothing. */
class Original {
  readonly #crew = new Crew();
  readonly #results = new Map<string, Promise<Result>>();
  #last: Promise<unknown> = Promise.resolve();

  async mustPass(task: Task): Promise<void> {
    const words = JSON.stringify(task);
    const { finding } = await (this.#results.get(words) ?? this.#perform(words, task));
    if (finding !== undefined)
      throw new Error(`this fails without a planted bug, ${words}: ${finding.message}`);
  }

  /** Runs each task once, one after the other. */
  #perform(words: string, task: Task): Promise<Result> {
    const result = this.#last.then(() =>
      task.kind === 'test' ? performAlone(task) : this.#crew.perform(task),
    );
    this.#last = result;
    this.#results.set(words, result);
    return result;
  }

  end(): Promise<void> {
    return this.#crew.end();
  }
}

/** Runs a unit test in a thread of its own: a file defines its tests only when a thread loads it for the first time. */
async function performAlone(task: Task): Promise<Result> {
  const crew = new Crew();
  try {
    return await crew.perform(task);
  } finally {
    await crew.end();
  }
}

export interface Hunt {
  /** Whether other tests show that all of this passes without planted bugs. */
  readonly isProven?: boolean;
  /** If the expected scenario does not catch a bug: tries all other scenarios, and then this many seeds. */
  readonly others?: number;
}

/** Runs the code with a planted bug until a test catches it. */
function tryPlant(plant: Plant, { others, isProven }: Hunt, original: Original): Promise<Catch> {
  return withPlanted(plant, async tree => {
    const began = performance.now();
    // Without flags it reads no source maps, which takes a fifth of the time. Nobody reads a stack trace of this code.
    const crew = new Crew(pathToFileURL(join(tree, 'sim/worker.js')), { execArgv: [] });
    let runs = 0;
    try {
      for (const task of tasks(plant, others)) {
        runs += 1;
        const result = await crew.perform(task);
        if (!isCatch(result)) continue;
        const took = performance.now() - began;
        if (isProven !== true) await original.mustPass(task);
        return { plant, by: task, finding: result.finding, took, runs };
      }
      return { plant, by: undefined, finding: undefined, took: performance.now() - began, runs };
    } finally {
      await crew.end();
    }
  });
}

function* tasks({ caughtBy }: Plant, seeds: number | undefined): Generator<Task> {
  if (typeof caughtBy === 'string') yield { kind: 'scenario', name: caughtBy };
  else yield { kind: 'test', ...caughtBy };
  if (seeds === undefined) return;
  for (const { name } of SCENARIOS) if (name !== caughtBy) yield { kind: 'scenario', name };
  for (let seed = 1; seed <= seeds; seed += 1) yield { kind: 'seed', seed };
}

/** Tries planted bugs on all cores. */
export async function tryPlants(
  plants: readonly Plant[],
  hunt: Hunt,
  onCatch: (caught: Catch) => void,
): Promise<void> {
  const original = new Original();
  try {
    await spread(plants, CORES, async plant => {
      onCatch(await tryPlant(plant, hunt, original));
      return 'go on';
    });
  } finally {
    await original.end();
  }
}
