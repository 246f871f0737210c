/** Decides whether some tests kill a mutant. It stops at the first failure that the mutant has caused. */
import type { Profile } from './coverage.ts';
import { NO_MUTANT } from './switches.ts';
import type { TestThread } from './test-thread.ts';
import type { TestRun } from './worker.ts';

/** A mutant counts as an endless loop if a test takes this many times its usual steps, plus `MIN_STEP_LIMIT`. */
const STEP_LIMIT_FACTOR = 10;
const MIN_STEP_LIMIT = 500_000;

/** `endless`: a test hung, or ran out of steps, CPU time or memory. `unreached`: no test executes the mutated code. */
export type Verdict = 'killed' | 'endless' | 'survived' | 'unreached';

export class TestRunner {
  readonly #thread: TestThread;
  /** The test that killed the previous mutant. Consecutive mutants usually share a function, so it often kills again. */
  #lastKiller: Profile | undefined;

  constructor(thread: TestThread) {
    this.#thread = thread;
  }

  async judge(mutant: number, coveringTests: readonly Profile[]): Promise<Verdict> {
    if (coveringTests.length === 0) return 'unreached';
    for (let tests = this.#promoteLastKiller(coveringTests); tests.length > 0;) {
      const { outcome, position } = await this.#thread.run({ mutant, tests: tests.map(runOf) });
      const test = tests[position];
      if (outcome === 'passed' || test === undefined) break;
      if (outcome !== 'real-time' && (await this.#isCause(mutant, test))) {
        this.#lastKiller = test;
        return outcome === 'endless' ? 'endless' : 'killed';
      }
      tests = tests.slice(position + 1);
    }
    return 'survived';
  }

  /** Whether a test has failed because of the mutant, and not because of what ran before it, or by itself. */
  async #isCause(mutant: number, test: Profile): Promise<boolean> {
    if (await this.#passes(NO_MUTANT, test)) return true;
    // State that outlives a test is corrupt, so only new threads can tell.
    await this.#thread.close();
    if (await this.#passes(mutant, test)) return false;
    await this.#thread.close();
    return this.#passes(NO_MUTANT, test);
  }

  async #passes(mutant: number, test: Profile): Promise<boolean> {
    const { outcome } = await this.#thread.run({ mutant, tests: [runOf(test)] });
    return outcome === 'passed';
  }

  /** Moves `#lastKiller` forward, behind only those tests whose combined cost does not exceed its own. */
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
}

function runOf({ file, index, steps }: Profile): TestRun {
  return { file, index, maxSteps: steps * STEP_LIMIT_FACTOR + MIN_STEP_LIMIT };
}
