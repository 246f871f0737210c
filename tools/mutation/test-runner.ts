/** Decides whether the tests kill a mutant. It runs only the tests that reach it, and stops at the first failure. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Profile, Setup, Trial, TrialResult } from './worker.ts';

/** The step budget for a mutant's tests, shortest first. A skipped test might kill it, so scores are lower bounds. */
const MAX_STEPS_PER_MUTANT = 8_000_000;
/** A mutant counts as an endless loop if a test takes this many times its usual steps, plus `MIN_STEP_LIMIT`. */
const STEP_LIMIT_FACTOR = 20;
const MIN_STEP_LIMIT = 500_000;
/** A backstop for loops that the step limit misses. It counts CPU time, which does not grow with the machine's load. */
const MAX_TRIAL_CPU_MICROS = 120_000_000;
const CPU_CHECK_INTERVAL_MS = 1_000;
const MAX_HEAP_MB = 2_048;

/** `endless`: a test ran out of steps, CPU time or memory. `unreached`: no test executes the mutated code. */
export type Verdict = 'killed' | 'endless' | 'survived' | 'unreached';

export class TestRunner {
  readonly #setup: Setup;
  #worker: Worker | undefined;
  /** Fewest steps first. */
  #profiles: Profile[] = [];
  /**
   * The test that killed the previous mutant. Consecutive mutants usually share a function, so it often kills again.
   */
  #lastKiller: Profile | undefined;

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  /** Runs every test once without a mutant, to record its coverage and cost. Returns the number of usable tests. */
  async profile(): Promise<number> {
    const profiles = await this.#request<Profile[]>('profile');
    this.#profiles = profiles.filter(({ steps }) => steps > 0).sort((a, b) => a.steps - b.steps);
    if (this.#profiles.length === 0) throw new Error('no test reaches the instrumented code');
    return this.#profiles.length;
  }

  async judge(mutant: number): Promise<Verdict> {
    const coveringTests = this.#testsFor(mutant);
    if (coveringTests.length === 0) return 'unreached';
    const tests = this.#promoteLastKiller(coveringTests).map(({ index, steps }) => ({
      index,
      maxSteps: steps * STEP_LIMIT_FACTOR + MIN_STEP_LIMIT,
    }));
    let result = await this.#runTrial({ mutant, tests });
    if (result?.outcome === 'contaminated') {
      await this.close();
      result = await this.#runTrial({ mutant, tests });
      // Contamination in a fresh worker must come from this mutant, so discard that worker too.
      if (result?.outcome === 'contaminated') await this.close();
    }
    if (result === undefined || result.outcome === 'endless') return 'endless';
    if (result.outcome === 'survived') return 'survived';
    const { index } = result;
    this.#lastKiller = coveringTests.find(profile => profile.index === index);
    return 'killed';
  }

  async close(): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    await worker?.terminate();
  }

  /** Selects tests by step count, so the selection is the same on every machine, and orders them by CPU time, cheapest first. */
  #testsFor(mutant: number): Profile[] {
    const tests: Profile[] = [];
    let steps = 0;
    for (const test of this.#profiles.filter(({ reached }) => reached.has(mutant))) {
      steps += test.steps;
      if (steps > MAX_STEPS_PER_MUTANT) break;
      tests.push(test);
    }
    return tests.sort((a, b) => a.cpuMicros - b.cpuMicros);
  }

  /** Moves `#lastKiller` forward, behind only those cheap tests whose combined cost does not exceed its own. */
  #promoteLastKiller(tests: readonly Profile[]): readonly Profile[] {
    const lastKiller = this.#lastKiller;
    if (lastKiller === undefined || !tests.includes(lastKiller)) return tests;
    const others = tests.filter(test => test !== lastKiller);
    let position = 0;
    for (let cost = 0; position < others.length; position += 1) {
      cost += others[position]?.cpuMicros ?? 0;
      if (cost > lastKiller.cpuMicros) break;
    }
    return others.toSpliced(position, 0, lastKiller);
  }

  /** Returns undefined if the test runs out of CPU time or memory. */
  async #runTrial(testRun: Trial): Promise<TrialResult | undefined> {
    const abort = new AbortController();
    const before = process.cpuUsage();
    const watchdog = setInterval(() => {
      if (process.cpuUsage(before).user > MAX_TRIAL_CPU_MICROS) abort.abort();
    }, CPU_CHECK_INTERVAL_MS);
    try {
      return await this.#request<TrialResult>(testRun, abort.signal);
    } catch (error) {
      const isOutOfMemory = (error as NodeJS.ErrnoException).code === 'ERR_WORKER_OUT_OF_MEMORY';
      if (!isOutOfMemory && !abort.signal.aborted) throw error;
      await this.close();
      return undefined;
    } finally {
      clearInterval(watchdog);
    }
  }

  async #request<Reply>(request: 'profile' | Trial, signal?: AbortSignal): Promise<Reply> {
    this.#worker ??= new Worker(new URL('worker.js', import.meta.url), {
      workerData: this.#setup,
      env: { ...process.env, RAFTLINE_TEST: 'mutation', UPDATE_SCENARIOS: '', ...this.#setup.env },
      // Without --enable-source-maps, which makes every failure slow.
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: MAX_HEAP_MB },
    });
    this.#worker.postMessage(request);
    const [reply] = await once(this.#worker, 'message', { signal });
    return reply;
  }
}
