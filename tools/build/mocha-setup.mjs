// Mocha loads this first (.mocharc.cjs), so that `npx mocha test/src/wire/errors.test.ts` works, as editors run it.
//
// It builds what has changed, and then loads the compiled file in place of each TypeScript file. A loader such as tsx
// would still need that build, since tests start nodes and workers from dist/. This way there is one copy of each module,
// and a test behaves as it does under `npm test`. Debuggers show the sources, through the source maps.
import { createRequire } from 'node:module';
import { relative, sep } from 'node:path';
import { outputOf } from './compile.mjs';
import { CompleteRun } from './complete-run.mjs';
import { at, root } from './shell.mjs';
import { settleEnvironment } from './test-environment.mjs';
import { allSpecs, buildForTests, MOCHA } from './tests.mjs';
import { isWatchFlag, testOnEachChange } from './watch.mjs';

const compiledFileOf = (/** @type {string} */ path) => outputOf(relative(root, path).replaceAll(sep, '/'));
const args = process.argv.slice(2);

// This never returns, so Mocha's own watcher does not start.
if (args.some(isWatchFlag)) await testOnEachChange([MOCHA, ...args], { isGroup: true, cwd: process.cwd() });

// `npm test` has already built, and names compiled files. A worker of a parallel run relies on its parent's build.
const isBuilt = args.some(arg => arg.startsWith('dist/')) || process.env.MOCHA_WORKER_ID !== undefined;
if (!isBuilt) {
  const all = allSpecs();
  const named = args.filter(arg => /\btest\b/.test(arg)).map(compiledFileOf);
  // A directory or a glob, which Mocha expands later, may stand for any test.
  await buildForTests(named.length > 0 && named.every(spec => all.includes(spec)) ? named : all);
}

// A named file runs all of its tests: test/shared/long.ts reads this variable.
if (args.some(arg => arg.endsWith('.test.ts'))) process.env.RAFTLINE_TEST ??= 'full';

// By now, Mocha has chosen whether its own report has colours.
settleEnvironment();

// Mocha loads test files with `require`, which can load ES modules on every supported version of Node.js.
const require = createRequire(import.meta.url);
require.extensions['.ts'] = (module, file) => {
  module.exports = require(at(compiledFileOf(file)));
};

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
