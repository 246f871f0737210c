// Mocha loads this first (.mocharc.cjs), so that `npx mocha test/src/wire/errors.test.ts` behaves as `npm test` does.
// Editors run that command.
import { relative, sep } from 'node:path';
import { shareCompileCache } from './compile-cache.mjs';
import { CompleteRun } from './complete-run.mjs';
import { root } from './shell.mjs';
import { settleEnvironment } from './test-environment.mjs';
import { allSpecs, buildForTests, isWatchFlag, MOCHA, runOnEachSave } from './tests.mjs';

const args = process.argv.slice(2);

if (args.some(isWatchFlag)) process.exit(await runOnEachSave([MOCHA, ...args], process.cwd()));

shareCompileCache();

// `npm test` has done this already, and so has the parent of a worker.
if (process.env.TESTS_BUILT_IN !== root) {
  // A named file runs all of its tests: test/shared/long.ts reads this variable.
  if (args.some(arg => arg.endsWith('.test.ts'))) process.env.RAFTLINE_TEST ??= 'full';
  const all = allSpecs();
  const named = args.filter(arg => /\btest\b/.test(arg)).map(arg => relative(root, arg).replaceAll(sep, '/'));
  // A directory or a glob, which Mocha expands later, may stand for any test.
  await buildForTests(named.length > 0 && named.every(spec => all.includes(spec)) ? named : all);
}

// By now, Mocha has chosen whether its own report has colours.
settleEnvironment();

// A Mocha that a test starts inherits the variable, but has no channel to a pool.
const isWorker = process.env.MOCHA_WORKER_ID !== undefined && process.send !== undefined;
const run = isWorker ? undefined : new CompleteRun();

/** @this {import('mocha').Runner} */
export function mochaGlobalSetup() {
  // Mocha has found its files by now. Tests and reports take paths from the root, wherever the command was typed.
  process.chdir(root);
  run?.begin(this);
}

/**
 * Fails a run without tests. Mocha's `--fail-zero` would also fail each file of a parallel run that has only long tests.
 * @this {import('mocha').Runner}
 */
export function mochaGlobalTeardown() {
  run?.end();
  const { tests = 0, failures = 0 } = this.stats ?? {};
  if (tests + failures > 0) return;
  console.error('raftline: no test ran. Check the pattern of -g, or add --all for the long tests');
  process.exit(1);
}
