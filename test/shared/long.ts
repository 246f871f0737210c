/** Whether the long tests run, too: `npm test -- --all`. */
export const RUNS_LONG_TESTS = process.env.RAFTLINE_TEST === 'all';

/**
 * `long.it(…)` and `long.describe(…)` are for long tests, which run only with `npm test -- --all`. Mocha creates a new `it` for
 * each file, so they find it when they are called.
 */
export const long = {
  get it(): Mocha.TestFunction | Mocha.PendingTestFunction {
    return RUNS_LONG_TESTS ? it : it.skip;
  },
  get describe(): Mocha.SuiteFunction | Mocha.PendingSuiteFunction {
    return RUNS_LONG_TESTS ? describe : describe.skip;
  },
};
