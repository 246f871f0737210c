// Runs `npm start`, `npm test`, `npm run check` and the other scripts. It first installs packages and builds, if necessary.
// This is plain JavaScript, so that an older Node.js can say that it is too old; `npm run check` checks its JSDoc types.
import { existsSync, rmSync } from 'node:fs';
import { relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { build, PRODUCT } from './build.mjs';
import { shareCompileCache } from './compile-cache.mjs';
import { CONSOLE_PAGE } from './console.mjs';
import { isInstalled, rejectInstallWithoutProgram } from './install.mjs';
import { at, codeOf, exitOnFailure, fail, isWindows, log, npm, root, run, tool } from './shell.mjs';
import { selectsTests, splitArguments, test } from './tests.mjs';

if (Number.parseInt(process.versions.node, 10) < 26)
  fail(`needs Node.js 26 or later, and this is ${process.versions.node}: see https://nodejs.org`);

/** @typedef {import('./build.mjs').Target} Target */
/** @type {Target[]} */
const PACKAGE = [...PRODUCT, 'package'];
/** @type {Target[]} */
const TOOLS = ['library', 'program'];

// An interactive zsh and cmd.exe pass on the comment of a line that was pasted from the manual.
const [command = '', ...rest] = process.argv.slice(2, [...process.argv, '#'].indexOf('#'));

/**
 * Installs and builds what is missing, and prepares this process to run sources. It then exits when npm exits, since npm
 * does not always forward signals.
 * @param {Target[]} targets
 */
async function prepareForSources(targets) {
  await build(targets);
  shareCompileCache();
  const { endWithNpm } = await import('../../cli/program/npm.ts');
  endWithNpm();
}

/**
 * Runs a program in this process, so that it gets the signals and the terminal, and sets the exit status.
 * @param {string} program its path in the clone
 */
async function runHere(program, args = rest) {
  process.argv = [process.execPath, at(program), ...args];
  await import(pathToFileURL(at(program)).href);
}

/**
 * @param {string} program
 * @param {Target[]} targets what it needs to be built
 */
async function runSource(program, targets = []) {
  await prepareForSources(targets);
  await runHere(program);
}

async function runTests() {
  await prepareForSources([]);
  exitOnFailure(await test(rest));
}

async function check() {
  await build([...TOOLS, 'package']); // the references are made from the package's declarations
  shareCompileCache();
  // The lab's page refers to the declarations of the main project, which must therefore be `composite`. That makes tsc
  // incremental, but a check must not depend on what an earlier run has cached.
  for (const cache of ['.tsbuildinfo', '.tsbuildinfo-page', '.types'])
    rmSync(at('dist', cache), { recursive: true, force: true });
  // The pages have the globals of a browser.
  for (const project of ['.', 'lab/web/page', CONSOLE_PAGE, 'tools/build'])
    await tool('typescript/bin/tsc', '-p', project);
  await tool('@biomejs/biome/bin/biome', 'ci', '.');
  exitOnFailure(await run(process.execPath, [at('tools/docs/main.ts'), '--check']));
  // What the compiler does not check: the direction of imports, whether proto/ and the manual describe every operation,
  // whether its traits agree with its fields, whether an older node could get a command that it does not know, whether
  // the simulator generates every command, whether the memory test covers every operation, and whether each mutant still
  // applies.
  process.env.TESTS_BUILT_IN = root;
  await tool(
    'mocha/bin/mocha.js',
    'test/repository/layers.test.ts',
    'test/repository/links.test.ts',
    'test/repository/parity.test.ts',
    'test/src/wire/ops.test.ts',
    'test/released/levels.test.ts',
    'test/sim/generator.test.ts',
    'test/server/memory/workloads.test.ts',
    'test/sim/mutants.test.ts',
  );
}

/** @param {string[]} flags */
async function site(flags) {
  await prepareForSources([]);
  const { buildSite } = await import('./site.mjs');
  const directory = await buildSite(root);
  log(`the page is in ${relative(process.cwd(), directory) || '.'}; any web server can serve it`);
  if (!flags.includes('--serve')) return;
  await build(['page']);
  const { serveSite, SITE_PORT } = await import('../../lab/cluster/site-server.ts');
  const port = flags.includes('--port') ? Number(flags[flags.indexOf('--port') + 1]) : SITE_PORT;
  try {
    log(`it is at ${await serveSite(port)} until Ctrl-C`);
  } catch (error) {
    fail(`port ${port} cannot be used (${codeOf(error)}): choose another with --port`);
  }
}

const quoteForShell = (/** @type {string} */ word) =>
  /^[\w/.:=,@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/**
 * Packs the client library alone. With `--branch NAME`, it is also committed there, so that npm can install it from git.
 * @param {string[]} flags
 */
async function client(flags) {
  const branch = flags.includes('--branch') ? flags[flags.indexOf('--branch') + 1] : undefined;
  if (flags.length > 0 && !branch)
    fail(
      `npm run client packs the client library, and takes only --branch NAME. To send a request, run:
  npx raftline ${flags.map(quoteForShell).join(' ')}`,
      2,
    );
  await build(PACKAGE);
  const { commitClient, packClient } = await import('./client-package.mjs');
  log(`the client alone is in ${relative(process.cwd(), packClient(root, process.cwd(), npm))}`);
  if (branch) log(`it is on the branch ${branch}, as commit ${commitClient(root, branch).slice(0, 12)}`);
}

const usage = `usage: node tools/build/raftline.mjs COMMAND
  start [FLAGS]             a cluster of production nodes on this machine, with a prompt (raftline lab)
  start STAGE [FLAGS]       the same with a stage's small servers; see start 0 --help
  cluster STAGE [FLAGS]     another name for start STAGE
  test [STAGE…] [FLAGS]     the tests of these stages, or all tests; flags go to mocha
  test PATH…                a directory below test/, or a file with its long tests: test server/state, test 6/failover
  test [STAGE…] --all       also the long tests: more seeds, faults and crash points
  test [STAGE…] --full      also whole matrices, planted bugs and extreme loads
  test [STAGE…] --watch     runs the tests again whenever a file is saved
  check                     types, lint, format, direction of imports, and whether every operation is described
  bench [FLAGS]             measures raftline against an echo server and etcd; see bench --help
  compat [CASE…] [FLAGS]    the clients of etcd against etcd and raftline; see compat --help
  learn [EXERCISE] [FLAGS]  exercises: write the rules of Raft, and find bugs; see learn --help
  sim [FLAGS]               simulated clusters under random faults; see sim --help
  chaos [FLAGS]             real clusters under random faults; see chaos --help
  docs [--check]            generates the references and the code in the lessons from the source
  mutate [TARGET…] [FLAGS]  lists the one-line bugs that no test detects; see mutate --help
  site [--serve]            the page with the sandbox, the tour and the simulator, as static files in site/
  client [--branch NAME]    packs the client library alone; with --branch, also as a branch that npm can install
  build [--force]           builds the program, the library and the pages, if they have changed`;

/**
 * Flags that npm consumes unless `--` precedes them, so that `npm start --secure` would silently start an insecure
 * cluster. They are detected through the environment variable that npm sets for each.
 */
const FLAGS_CONSUMED_BY_NPM = [
  'secure',
  'nodes',
  'data',
  'all',
  'full',
  'watch',
  'seed',
  'trace',
  'planted',
  'minutes',
  'scale',
  'serve',
  'branch',
  'once',
  'hint',
  'again',
  'list',
  'etcd',
  'check',
  'checkout',
  'sample',
  'survivors',
  'tests',
  'budget',
  'file',
];

/** npm runs this after an install in the clone, before it packs, and for `npx raftline` (newer versions only once). */
async function prepare() {
  // npx would hide the output of the first build, so that is left to bin/launcher.cjs. Later ones cannot be: the cache of
  // npx may still link to dist/raftline.cjs, the `bin` of earlier releases.
  const isNpxInClone = process.env.npm_command === 'exec' && process.env.npm_config_local_prefix === root;
  if (isNpxInClone && !existsSync(at('dist', 'raftline.cjs'))) return;
  // An install without dev dependencies cannot build.
  if (!isInstalled()) return rejectInstallWithoutProgram();
  await build(process.env.npm_command === 'exec' ? PRODUCT : PACKAGE);
}

const runSmallServers = () => runSource('lab/servers/main.ts', ['page']);

/** With a stage, `npm start` runs the small server of that lesson. The 3 in `--nodes 3` is no stage. */
async function start() {
  const withValue = /** @type {const} */ ({ type: 'string' });
  const options = { nodes: withValue, port: withValue, data: withValue };
  const { positionals } = parseArgs({ args: rest, options, strict: false });
  if (positionals.length > 0) return runSmallServers();
  await build(PRODUCT);
  await runHere('dist/raftline.cjs', ['lab', ...rest]);
}

/** @type {Record<string, () => Promise<void>>} */
const commands = {
  start,
  cluster: runSmallServers,
  test: runTests,
  check,
  bench: () => runSource('tools/bench/bench.ts', TOOLS),
  compat: () => runSource('tools/compat/compat.ts', TOOLS),
  learn: () => runSource('lab/exercises/main.ts'),
  sim: () => runSource('sim/main.ts'),
  chaos: () => runSource('tools/chaos/main.ts', TOOLS),
  docs: () => runSource('tools/docs/main.ts', [...TOOLS, 'package']),
  mutate: () => runSource('tools/mutation/main.ts', PRODUCT),
  site: () => site(rest),
  client: () => client(rest),
  build: () => build(PACKAGE, { isForced: rest.includes('--force') }),
  prepare,
};
if (!Object.hasOwn(commands, command)) {
  console.error(usage);
  process.exit(command === '--help' ? 0 : 2);
}

/** @param {string} flag its name, and an example of its value if it takes one */
function lostFlagMessage(flag) {
  const written = /^\w\b/.test(flag) ? `-${flag}` : `--${flag}`;
  const line = ['start', 'test'].includes(command) ? `npm ${command}` : `npm run ${command}`;
  const dashes = isWindows ? '"--"' : '--'; // PowerShell strips an unquoted --
  return `npm took ${written.split(' ')[0]} as a flag of its own: write ${dashes} before it, as in ${line} ${dashes} ${written}`;
}

/** npm passes the pattern of `--grep vote` on as if it were a stage. Without the other flags, the tests can still run. */
function reportLostMochaFlags() {
  const { env } = process;
  // To npm, -g means --global.
  const filters = { grep: env.npm_config_grep, fgrep: env.npm_config_fgrep, g: env.npm_config_global };
  for (const [flag, value] of Object.entries(filters)) {
    if (!value) continue;
    const message = lostFlagMessage(`${flag} PATTERN`);
    if (value === 'true' && !splitArguments(rest).selectors.every(selectsTests)) fail(message, 2);
    log(message);
  }
  if (env.npm_config_bail) log(lostFlagMessage('bail'));
}

const lostFlag = FLAGS_CONSUMED_BY_NPM.find(flag => process.env[`npm_config_${flag}`]);
if (lostFlag !== undefined) fail(lostFlagMessage(lostFlag), 2);
// For `--port 8001`, npm sets `true` and passes the number on, where it is no stage. `--port=8001` only gets a warning,
// since the command works without it, and an .npmrc may have such a setting for another project.
const lostPort = process.env.npm_config_port;
if (
  lostPort &&
  ['start', 'cluster', 'site'].includes(command) &&
  !rest.some(arg => arg.startsWith('--port'))
) {
  const number = lostPort === 'true' ? rest.find(arg => /^\d{2,}$/.test(arg)) : undefined;
  if (number !== undefined && command !== 'site') fail(lostFlagMessage(`port ${number}`), 2);
  log(lostFlagMessage(`port ${number ?? (lostPort === 'true' ? 'PORT' : lostPort)}`));
}
if (command === 'test') reportLostMochaFlags();
await commands[command]?.();
