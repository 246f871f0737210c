/** Whether the long tests run, too: with `npm test -- --all`, or if a test file is named. */
export const RUNS_LONG_TESTS = process.env.RAFTLINE_TEST === 'all';

/** Whether `npm run mutate` runs the tests. Of the long ones it takes those that are simulated, or opt in with `long.unless`. */
export const IS_MUTATION_RUN = process.env.RAFTLINE_TEST === 'mutation';

const RUNS_STAGE_TESTS = process.env.RAFTLINE_TEST === 'selection' || IS_MUTATION_RUN;

/**
 * `long.it(…)` and `long.describe(…)` declare tests only if the long tests run. A test is long if it takes more than
 * about 0.2 s of CPU time, or waits for real timeouts. Every feature keeps at least one quick test.
 */
export const long = {
  it(title: string, test: (this: Mocha.Context) => unknown): void {
    if (RUNS_LONG_TESTS || IS_MUTATION_RUN) Object.assign(it(title, test), { isLong: true });
  },
  describe(title: string, declare: (this: Mocha.Suite) => void): void {
    if (RUNS_LONG_TESTS || IS_MUTATION_RUN) Object.assign(describe(title, declare), { isLong: true });
  },
  /** For the slow tests that teach a stage. `npm test N` runs them too, and only the whole quick suite omits them. */
  ofStage: {
    it(title: string, test: (this: Mocha.Context) => unknown): void {
      (RUNS_STAGE_TESTS ? it : long.it)(title, test);
    },
    describe(title: string, declare: (this: Mocha.Suite) => void): void {
      (RUNS_STAGE_TESTS ? describe : long.describe)(title, declare);
    },
  },
  /** For a table of cases of which only some are quick: `long.unless(level === 1)(title, test)`. */
  unless(isQuick: boolean): (title: string, test: (this: Mocha.Context) => unknown) => void {
    return isQuick ? it : long.it;
  },
};
