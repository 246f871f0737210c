/** Turns the tests of Mocha files into plain functions that can be called in any order, any number of times. */
import Mocha from 'mocha';

export interface Test {
  readonly title: string;
  /** Runs the test with all of its hooks, and throws if it fails. */
  run(): void;
}

/** Returns only the synchronous tests. They wait for no socket, process or timer, so their result does not depend on time. */
export async function loadTests(files: readonly string[]): Promise<Test[]> {
  const mocha = new Mocha();
  for (const file of files) mocha.addFile(file);
  await mocha.loadFilesAsync();
  const tests: Test[] = [];
  mocha.suite.eachTest(test => {
    if (test.isPending()) return;
    const suites: Mocha.Suite[] = [];
    // The hooks of the root suite clean up after the asynchronous tests of other files.
    for (let suite = test.parent; suite?.root === false; suite = suite.parent) suites.unshift(suite);
    const setUp = ['beforeAll', 'beforeEach'].flatMap(kind => hooksOf(suites, kind));
    const tearDown = ['afterEach', 'afterAll'].flatMap(kind => hooksOf(suites.toReversed(), kind));
    if (![...setUp, test, ...tearDown].every(isSynchronous)) return;
    const run = () => {
      try {
        for (const runnable of [...setUp, test]) call(runnable);
      } finally {
        for (const hook of tearDown) call(hook);
      }
    };
    tests.push({ title: test.fullTitle(), run });
  });
  return tests;
}

function hooksOf(suites: readonly Mocha.Suite[], kind: string): Mocha.Hook[] {
  // Mocha's type declarations omit `getHooks`.
  type WithHooks = Mocha.Suite & { getHooks(kind: string): Mocha.Hook[] };
  return suites.flatMap(suite => (suite as WithHooks).getHooks(kind));
}

function isSynchronous({ fn }: Mocha.Runnable): boolean {
  return fn?.length === 0 && !/\basync\b/.test(String(fn));
}

function call(runnable: Mocha.Runnable): void {
  runnable.ctx?.runnable(runnable);
  const result: unknown = (runnable.fn as () => unknown).call(runnable.ctx);
  if (result instanceof Promise)
    throw new Error(`"${runnable.fullTitle()}" returns a promise: declare its function async`);
}
