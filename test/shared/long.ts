/** Whether every test runs: with `npm test -- --full`, or if a test file is named. */
export const RUNS_FULL_TESTS = process.env.RAFTLINE_TEST === 'full';

/** Whether the long tests run, too, as with `npm test -- --all`. */
export const RUNS_LONG_TESTS = RUNS_FULL_TESTS || process.env.RAFTLINE_TEST === 'all';

/** Whether `npm run mutate` runs the tests. Of the long ones it takes those that are simulated, or opt in with `long.unless`. */
export const IS_MUTATION_RUN = process.env.RAFTLINE_TEST === 'mutation';

/**
 * `long.it(…)` and `long.describe(…)` declare tests only if the long tests run. A test is long if it takes more than
 * about a second of CPU time, or waits for real timeouts.
 */
export const long = {
  it(title: string, test: (this: Mocha.Context) => unknown): void {
    if (RUNS_LONG_TESTS || IS_MUTATION_RUN) Object.assign(it(title, test), { isLong: true });
  },
  describe(title: string, declare: (this: Mocha.Suite) => void): void {
    if (RUNS_LONG_TESTS || IS_MUTATION_RUN) Object.assign(describe(title, declare), { isLong: true });
  },
  /** For a table of cases of which only some are quick: `long.unless(level === 1)(title, test)`. */
  unless(isQuick: boolean): (title: string, test: (this: Mocha.Context) => unknown) => void {
    return isQuick ? it : long.it;
  },
};

/**
 * `full.it(…)` and `full.describe(…)` declare tests of the tests, such as planted bugs, and extreme loads. They run
 * before a release and on a schedule, but not for each commit.
 */
export const full = {
  it(title: string, test: (this: Mocha.Context) => unknown): void {
    if (RUNS_FULL_TESTS) long.it(title, test);
  },
  describe(title: string, declare: (this: Mocha.Suite) => void): void {
    if (RUNS_FULL_TESTS) long.describe(title, declare);
  },
};

/**
 * The cases of a large matrix that this run checks: all of them with `--full`, and otherwise `count` of them, spread
 * evenly from the first to the last. The choice is fixed, so a commit that has passed keeps passing.
 */
export function sample<T>(cases: readonly T[], count: number): readonly T[] {
  if (RUNS_FULL_TESTS || count >= cases.length) return cases;
  const step = (cases.length - 1) / Math.max(count - 1, 1);
  return Array.from({ length: count }, (_, index) => cases[Math.round(index * step)] as T);
}

/** The seeds from `first` to `last` that this run checks: all of them with `--full`, and otherwise the first `count`. */
export function sampleSeeds(first: number, last: number, count: number): readonly number[] {
  const seeds = Array.from({ length: last - first + 1 }, (_, index) => first + index);
  return RUNS_FULL_TESTS ? seeds : seeds.slice(0, count);
}

const RUNS_SLOW_TESTS = process.env.RAFTLINE_TEST !== 'quick';

/**
 * `slow.it(…)` and `slow.describe(…)` declare tests that take more than about 50 ms of CPU time. They run with their
 * stage or directory, as in `npm test 6`, and only a bare `npm test` omits them.
 */
export const slow = {
  it(title: string, test: (this: Mocha.Context) => unknown): void {
    if (RUNS_SLOW_TESTS) it(title, test);
  },
  describe(title: string, declare: (this: Mocha.Suite) => void): void {
    if (RUNS_SLOW_TESTS) describe(title, declare);
  },
  /** For a table of cases of which some are long: `slow.orLong(level > 1)(title, test)`. */
  orLong(isLong: boolean): (title: string, test: (this: Mocha.Context) => unknown) => void {
    return isLong ? long.it : slow.it;
  },
};
