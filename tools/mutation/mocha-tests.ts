/** Turns the tests of a Mocha file into plain functions that can be called in any order, any number of times. */
import { promisify } from 'node:util';
import Mocha from 'mocha';

export interface Test {
  readonly title: string;
  readonly isSimulated: boolean;
  /** Runs the test with all of its hooks. Calls `abort` if it cannot be cleaned up. */
  run(abort: (error: unknown) => void): Promise<void>;
}

/** A function that is not declared `async` has returned a promise outside a simulated suite. */
export class RealTimeError extends Error {}

/**
 * Returns the tests whose result does not depend on real time: the quick synchronous ones, and optionally all in
 * simulated suites. test/shared sets `isSimulated` and `isLong`. The tests that grade a chapter use no real time, even
 * if they are `async`.
 */
export async function loadTests(
  file: string,
  includesSimulated: boolean,
  isGrading = false,
): Promise<Test[]> {
  const mocha = new Mocha().addFile(file);
  await mocha.loadFilesAsync();
  const tests: Test[] = [];
  mocha.suite.eachTest(test => {
    const suites: Mocha.Suite[] = [];
    for (let suite = test.parent; suite !== undefined; suite = suite.parent) suites.unshift(suite);
    const setUp = ['beforeAll', 'beforeEach'].flatMap(kind => hooksOf(suites, kind));
    const tearDown = ['afterEach', 'afterAll'].flatMap(kind => hooksOf(suites.toReversed(), kind));
    const isLong = [test, ...suites].some(declared => 'isLong' in declared);
    const isUsable = (runnable: Mocha.Runnable) =>
      isGrading || (includesSimulated && isSimulated(runnable)) || isSynchronous(runnable);
    if (test.isPending() || ![...setUp, test].every(isUsable)) return;
    if (isLong && !(includesSimulated && isSimulated(test))) return;
    const isShared = isSimulated(test) && checksSharedSetUp(suites);
    const group = isShared
      ? (test.parent?.tests ?? []).filter(({ fn }) => String(fn) === String(test.fn))
      : [test];
    if (group[0] !== test) return;
    const run: Test['run'] = async abort => {
      try {
        for (const runnable of [...setUp, ...group]) {
          const result = call(runnable, test);
          if (result instanceof Promise && !isGrading && !isSimulated(runnable)) abort(new RealTimeError());
          await result;
        }
      } finally {
        try {
          for (const hook of tearDown) await call(hook, test);
        } catch (error) {
          abort(error);
        }
      }
    };
    tests.push({ title: test.fullTitle(), isSimulated: isSimulated(test), run });
  });
  return tests;
}

/**
 * Whether a suite does its work in a `before` hook, and nothing between its tests. A table of such tests runs as one
 * test, since each of them would repeat that work.
 */
function checksSharedSetUp(suites: readonly Mocha.Suite[]): boolean {
  const hasHooksPerTest = ['beforeEach', 'afterEach'].some(kind => hooksOf(suites, kind).length > 0);
  return !hasHooksPerTest && !hooksOf(suites.slice(-1), 'beforeAll').every(isSynchronous);
}

function hooksOf(suites: readonly Mocha.Suite[], kind: string): Mocha.Hook[] {
  // Mocha's type declarations omit `getHooks`.
  type WithHooks = Mocha.Suite & { getHooks(kind: string): Mocha.Hook[] };
  return suites.flatMap(suite => (suite as WithHooks).getHooks(kind));
}

function isSynchronous({ fn }: Mocha.Runnable): boolean {
  return fn?.length === 0 && !/\basync\b/.test(String(fn));
}

function isSimulated({ ctx }: Mocha.Runnable): boolean {
  return ctx?.isSimulated === true;
}

function call(runnable: Mocha.Runnable, test: Mocha.Test): unknown {
  const context = Object.assign(runnable.ctx as Mocha.Context, { currentTest: test });
  const fn = runnable.fn as () => unknown;
  context.runnable(runnable);
  return (fn.length === 0 ? fn : promisify(fn)).call(context);
}
