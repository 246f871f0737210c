// `npm test`: selects test files, builds what they run, and starts Mocha.
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { build } from './build.mjs';
import { fillCompileCache } from './compile-cache.mjs';
import { at, fail, filesIn, root, run } from './shell.mjs';
import { runRulesThenServers } from './stage-tests.mjs';

export const MOCHA = at('node_modules', 'mocha', 'bin', 'mocha.js');

/**
 * The directories with long tests run first, group after group, so that no long test runs alone at the end. Those that
 * start many processes lead: a fork costs ten times as much in a worker that has once held large buffers.
 */
const FIRST_GROUPS = [
  ['cli/commands/apply', 'tools'],
  ['lab', 'repository', 'examples', 'released', 'cli'],
  ['server/memory', 'server/node', 'sim', 'client', 'stages'],
];

/**
 * The directories of a group take turns. Several files with real clusters at once would starve the other tests.
 * @param {string[]} specs
 */
function inRunOrder(specs) {
  const remaining = new Set(specs);
  const take = (/** @type {string} */ directory) =>
    specs.filter(spec => spec.startsWith(`test/${directory}/`) && remaining.delete(spec));
  const first = FIRST_GROUPS.flatMap(directories =>
    directories
      .map(take)
      .flatMap(files => files.map((spec, index) => ({ spec, progress: index / files.length })))
      .sort((a, b) => a.progress - b.progress),
  );
  return [...first.map(({ spec }) => spec), ...remaining];
}

const runsLongTests = () => ['all', 'full'].includes(process.env.RAFTLINE_TEST ?? '');

/** The number of test files that run in parallel. Most quick tests keep a core busy, but many long ones wait on real time. */
const jobs = () => availableParallelism() + (runsLongTests() ? 2 : 1);

/**
 * Mocha's workers inherit these. By default, V8 marks a worker's whole heap after each 64 MiB of buffers, which takes a
 * quarter of the CPU time of the tests of disks and large messages. A larger heap would slow down each fork.
 */
const LONG_RUN_NODE_FLAGS = [
  '--external-memory-accounted-in-global-limit',
  '--initial-old-space-size=256',
  '--min-semi-space-size=16',
  '--max-semi-space-size=16',
];

/** The sources that long tests run as processes, and end with a signal. */
const KILLED_PROGRAMS = [
  'stages/*/server.ts',
  '{lab/servers,lab/exercises,test/shared/small-server}/preload.ts',
  'test/**/{journal-writer,faulty-program}.ts',
  'tools/chaos/disk-preload.ts',
  'tools/chaos/hosts/programs/*.ts',
];

/**
 * The paths below test/ that a selector may mean. A stage's number, its name or a word of that stands for its directory:
 * `6/failover`, `election`. So `client` means both test/client and stage 1, and `replication` means stages 2 and 4.
 * @param {string} selector
 */
function pathsOf(selector) {
  const fromRoot = relative(root, resolve(root, selector)).replaceAll(sep, '/');
  const path = fromRoot.replace(/\.test\.ts$/, '');
  if (/^test(\/|$)/.test(path)) return [path];
  const [first = '', ...rest] = path.split('/');
  const stages = readdirSync(at('test/stages')).filter(directory => {
    const [, number, name = ''] = /^(\d+)-(.+)/.exec(directory) ?? [];
    return first === name || name.split('-').includes(first) || first.split('-')[0] === number;
  });
  return [`test/${path}`, ...stages.map(stage => ['test/stages', stage, ...rest].join('/'))];
}

/**
 * The tests of a stage, or of a directory or file below test/.
 * @param {string[]} specs
 * @param {string} selector
 */
function findSpecs(specs, selector) {
  return pathsOf(selector).flatMap(path =>
    specs.filter(spec => spec.startsWith(`${path}/`) || spec === `${path}.test.ts`),
  );
}

export const selectsTests = (/** @type {string} */ selector) => findSpecs(allSpecs(), selector).length > 0;

/**
 * Like `findSpecs`, but exits if there are none.
 * @param {string[]} specs
 * @param {string} selector
 */
function selectSpecs(specs, selector) {
  const selected = findSpecs(specs, selector);
  if (selected.length > 0) return selected;
  const suites = new Set(specs.map(spec => /^test\/(?:stages\/)?([^/]+)/.exec(spec)?.[1]));
  fail(
    `no tests match ${selector}. Name a stage, or a directory or file below test/: ${[...suites].join(', ')}`,
    2,
  );
}

/**
 * Whether a selector names one test file, and not a directory.
 * @param {string[]} specs
 * @param {string} selector
 */
function namesFile(specs, selector) {
  const files = pathsOf(selector).map(path => `${path}.test.ts`);
  return selectSpecs(specs, selector).every(spec => files.includes(spec));
}

export const allSpecs = () =>
  filesIn('test')
    .filter(path => path.endsWith('.test.ts'))
    .sort();

/**
 * The tests that need something to be built. A test that imports the path of the program gets the program, too.
 * @type {[import('./build.mjs').Target, RegExp][]}
 */
const NEEDED_BY = [
  ['library', /^test\/(examples|released|repository|tools|windows)\//],
  ['program', /^test\/(examples|repository|tools|windows)\//],
  ['page', /^test\/(lab\/|cli\/program\/wrapped-commands|repository\/package|windows\/)/],
  ['console', /^test\/(cli\/(console\/|commands\/ui\/|program\/wrapped-commands)|repository\/package)/],
  ['package', /^test\/(repository\/package|tools\/docs)/],
];

/**
 * Whether one of these modules, or one that they import, has the path of the bundled program.
 * @param {string[]} specs
 */
function namesProgram(specs) {
  const modules = new Set(specs.map(spec => at(spec)));
  for (const module of modules) {
    const code = existsSync(module) ? readFileSync(module, 'latin1') : '';
    if (code.includes('raftline.cjs')) return true;
    for (const [, path = ''] of code.matchAll(/(?<!import type [^;]*)'(\.\.?\/[^'\n]+\.ts)'/g))
      modules.add(join(dirname(module), path));
  }
  return false;
}

/** @param {string[]} specs */
export async function buildForTests(specs) {
  const targets = NEEDED_BY.filter(([, tests]) => specs.some(spec => tests.test(spec))).map(
    ([target]) => target,
  );
  // The fixtures of a stage can start the program, but only its long tests do.
  const mayRunProgram = specs.filter(spec => runsLongTests() || !spec.startsWith('test/stages/'));
  await build(namesProgram(mayRunProgram) ? ['program', ...targets] : targets);
  // mocha-setup.mjs reads this variable.
  process.env.TESTS_BUILT_IN = root;
}

export const isWatchFlag = (/** @type {string} */ word) => ['--watch', '--watch=true', '-w'].includes(word);

const SOURCE_DIRECTORIES = [
  'src',
  'stages',
  'config',
  'server',
  'sim',
  'client',
  'cli',
  'lab',
  'bin',
  'tools',
  'test',
];

/**
 * Runs a script under `node --watch`, since Mocha's own watcher cannot reload ES modules. Resolves with the exit status.
 * @param {string[]} args the script and its arguments
 */
export function runOnEachSave(args, cwd = root) {
  const paths = SOURCE_DIRECTORIES.map(directory => at(directory)).filter(existsSync);
  const flags = ['--watch-preserve-output', ...paths.map(path => `--watch-path=${path}`)];
  return run(process.execPath, [...flags, ...args.filter(word => !isWatchFlag(word))], {
    isGroup: true,
    cwd,
  });
}

/** @param {string[]} args selectors, and then flags for Mocha. `--all` and `--full` may stand anywhere. */
export function splitArguments(args) {
  const words = args.filter(word => word !== '--all' && word !== '--full');
  const firstFlag = words.findIndex(word => word.startsWith('-'));
  const selectors = firstFlag === -1 ? words : words.slice(0, firstFlag);
  return { selectors, flags: words.slice(selectors.length) };
}

/**
 * Resolves with the exit status.
 * @param {string[]} args
 */
export async function test(args) {
  const { selectors, flags } = splitArguments(args);
  const all = allSpecs();
  const specs =
    selectors.length > 0 ? selectors.flatMap(selector => selectSpecs(all, selector)) : inRunOrder(all);
  if (flags.some(isWatchFlag)) return runOnEachSave([at('tools/build/raftline.mjs'), 'test', ...args]);
  // test/shared/long.ts reads this variable, and then adds the long tests or omits the slow ones.
  if (args.includes('--full')) process.env.RAFTLINE_TEST = 'full';
  else if (args.includes('--all')) process.env.RAFTLINE_TEST = 'all';
  else if (selectors.some(selector => namesFile(all, selector))) process.env.RAFTLINE_TEST = 'full';
  else if (selectors.length === 0) process.env.RAFTLINE_TEST ||= 'quick';
  await buildForTests(specs);
  if (runsLongTests() && specs.length > 1) fillCompileCache(globSync(KILLED_PROGRAMS, { cwd: root }));
  const stages = selectors.flatMap(pathsOf).filter(path => /^test\/stages\/[^/]+$/.test(path));
  const isOneRaftStage =
    selectors.length === 1 &&
    flags.length === 0 &&
    new Set(stages).size === 1 &&
    /\/[4-8]-/.test(stages[0] ?? '');
  return isOneRaftStage ? runRulesThenServers(specs, runMocha) : runMocha(specs, flags);
}

/**
 * @param {string[]} specs
 * @param {string[]} flags
 */
function runMocha(specs, flags = []) {
  const parallelFlags = specs.length > 1 ? ['--parallel', '--jobs', String(jobs())] : [];
  const mocha = [
    ...(runsLongTests() ? LONG_RUN_NODE_FLAGS : []),
    MOCHA,
    ...parallelFlags,
    ...specs,
    ...flags,
  ];
  return run(process.execPath, mocha, { isGroup: true });
}
