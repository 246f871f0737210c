// Runs `npm start`, `npm test`, `npm run check` and the other scripts. It first installs packages and builds, if necessary.
// This is plain JavaScript because it runs before any build; `npm run check` checks its JSDoc types.
import { spawn, spawnSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { availableParallelism, constants } from 'node:os';
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { buildConsole, CONSOLE_PAGE } from './console.mjs';
import { buildPage, pageFiles } from './page.mjs';

const log = (/** @type {string} */ message) => console.error(`raftline: ${message}`);
const codeOf = (/** @type {unknown} */ error) => /** @type {NodeJS.ErrnoException} */ (error).code;
const load = (/** @type {string} */ path) => import(pathToFileURL(path).href);

/** @param {string} message @returns {never} */
function fail(message, status = 1) {
  log(message);
  process.exit(status);
}

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  fail(
    `needs Node 20.19 or newer, and this is ${process.versions.node}: see https://nodejs.org, or nvm install 20`,
  );
}

const root = resolve(fileURLToPath(new URL('../..', import.meta.url)));
const at = (/** @type {string[]} */ ...path) => join(root, ...path);

/**
 * What a build compiles. Its stamp is a file that lists the sources of the last complete build.
 * @typedef {{ project: string, directories: string[], stamp: string }} Scope
 */
/** What `npm start` runs and the packages contain. The lab uses parts of the simulator. @type {Scope} */
const PRODUCT = {
  project: 'tools/build/tsconfig.product.json',
  directories: ['src', 'stages', 'sim', 'client', 'cli', 'lab', 'bin'],
  stamp: at('dist', '.built-product'),
};
/** @type {Scope} */
const EVERYTHING = {
  project: 'tsconfig.json',
  directories: [...PRODUCT.directories, 'tools', 'test'],
  stamp: at('dist', '.built'),
};
/**
 * Bundles by entry point. The CLI is split into its entry, the commands that only send requests, the server, and the rest. The
 * library is bundled for a `require` that cannot load ES modules, as in Jest.
 * @type {Record<string, string>}
 */
const bundles = {
  'bin/raftline.js': 'raftline.cjs',
  'bin/client.js': 'client.cjs',
  'bin/serve.js': 'serve.cjs',
  'bin/commands.js': 'program.cjs',
  'client/client.js': 'client/client.cjs',
  'client/testing.js': 'client/testing.cjs',
};
const lock = at('.raftline', 'lock');

const isWindows = process.platform === 'win32';
/** The command that runs npm. On Windows, `npm` is a batch file that Node.js cannot spawn, so run npm-cli.js. */
const npm = isWindows
  ? [process.execPath, join(dirname(process.execPath), 'node_modules', 'npm', 'bin', 'npm-cli.js')]
  : ['npm'];

/**
 * Runs a command in this terminal, forwards signals to it, and resolves with its exit status. With `isGroup`, the signals also
 * go to the processes that it has started. When the command exits, the remaining ones are killed. Windows does all of this itself:
 * Ctrl-C reaches each process of a console, and children end with their parent.
 * @param {string} command
 * @param {string[]} args
 * @returns {Promise<number>}
 */
function run(command, args, { isGroup = false } = {}) {
  return new Promise(resolve => {
    const child = spawn(command, args, { cwd: root, stdio: 'inherit', detached: isGroup && !isWindows });
    /** @type {NodeJS.Signals | undefined} */
    let forwarded;
    const forward = (/** @type {NodeJS.Signals} */ signal) => {
      forwarded = signal;
      if (isWindows) return;
      // Ctrl-C in a terminal reaches the child, too. Forwarding it would send a second signal, and cut its shutdown short.
      if (isGroup) killGroup(child, signal);
      else if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
    };
    const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'];
    for (const signal of signals) process.on(signal, forward);
    const done = (/** @type {number} */ code) => {
      for (const signal of signals) process.off(signal, forward);
      if (isGroup && !isWindows) killGroup(child, 'SIGKILL');
      resolve(code);
    };
    child.on('error', error => {
      log(`cannot run ${command}: ${error.message}`);
      done(127);
    });
    child.on('exit', (code, signal) => {
      // An interrupted test runner may end with status 0.
      const cause = isGroup && forwarded !== undefined ? forwarded : signal;
      done(cause === null ? (code ?? 1) : 128 + constants.signals[cause]);
    });
  });
}

/**
 * Sends a signal to the process group of a child, if the group still exists.
 * @param {import('node:child_process').ChildProcess} child
 * @param {NodeJS.Signals} signal
 */
function killGroup({ pid }, signal) {
  try {
    if (pid !== undefined) process.kill(-pid, signal);
  } catch (error) {
    if (codeOf(error) !== 'ESRCH') throw error;
  }
}

/**
 * Runs a tool from node_modules. If it fails, this process exits with the same status.
 * @param {string} name
 * @param {string[]} args
 */
async function tool(name, ...args) {
  exitOnFailure(await run(process.execPath, [at('node_modules', name), ...args]));
}

/** @param {number} code */
function exitOnFailure(code) {
  if (code !== 0) process.exit(code);
}

/**
 * The path of a file relative to a directory, with `/` on every system.
 * @param {string} directory
 * @param {string} file
 */
const pathIn = (directory, file) => relative(directory, file).replaceAll(sep, '/');

/**
 * Every file below a directory, as paths relative to the root.
 * @param {string} directory
 */
function files(directory) {
  if (!existsSync(at(directory))) return [];
  return readdirSync(at(directory), { recursive: true, withFileTypes: true })
    .filter(entry => entry.isFile())
    .map(entry => pathIn(root, join(entry.parentPath, entry.name)));
}

const mtime = (/** @type {string} */ path) => (existsSync(path) ? statSync(path).mtimeMs : 0);

/**
 * The packages of a lock file, by their paths; none if the file is missing or invalid.
 * @param {string} path
 */
function packages(path) {
  try {
    return Object.entries(JSON.parse(readFileSync(path, 'utf8')).packages).filter(([name]) => name !== '');
  } catch {
    return [];
  }
}

/** Whether node_modules has every package of the lock file, in the right version. */
function isInstalled() {
  const installed = new Map(packages(at('node_modules', '.package-lock.json')));
  return (
    packages(at('package-lock.json')).every(
      ([path, { version, optional }]) => optional || installed.get(path)?.version === version,
    ) && [...installed.keys()].every(path => existsSync(at(path, 'package.json')))
  );
}

async function install() {
  log('installing packages (npm ci), once');
  const flags = ['--no-fund', '--no-audit', '--include=dev', '--ignore-scripts', '--loglevel=error'];
  const [command = 'npm', ...args] = [...npm, 'ci', ...flags];
  const code = await run(command, args);
  if (code > 128) process.exit(code);
  if (code !== 0 || !isInstalled())
    fail('the packages are not installed. This needs npm and, once, its registry: go online and try again');
}

const listSourceFiles = (/** @type {Scope} */ { directories }) =>
  directories
    .flatMap(files)
    .filter(file => file.endsWith('.ts') && !file.startsWith(`${CONSOLE_PAGE}/`))
    .sort();
/** The handwritten `.d.ts` files, which the compiler does not copy. */
const declarations = () => files('client').filter(file => file.endsWith('.d.cts'));
const outputOf = (/** @type {string} */ file) => at('dist', file.replace(/(?<!\.d)\.ts$/, '.js'));

/**
 * Whether the last build is complete, and no source was changed, added or removed since.
 * @param {Scope} scope
 */
function isBuilt(scope) {
  const built = mtime(scope.stamp);
  const sourceFiles = listSourceFiles(scope);
  return (
    built > 0 &&
    readFileSync(scope.stamp, 'utf8') === sourceFiles.join('\n') &&
    [
      ...sourceFiles,
      ...declarations(),
      ...pageFiles(root),
      ...files(CONSOLE_PAGE),
      'tools/build/console.mjs',
      'tsconfig.json',
      'package-lock.json',
    ].every(file => mtime(at(file)) <= built) &&
    sourceFiles.every(file => existsSync(outputOf(file))) &&
    Object.values(bundles).every(file => existsSync(at('dist', file)))
  );
}

/** @param {Scope} scope @param {boolean} isForced */
async function build(scope, isForced) {
  log('building (tsc)');
  const sourceFiles = listSourceFiles(scope);
  const stamps = [...new Set([PRODUCT, scope])].map(done => ({ ...done, files: listSourceFiles(done) }));
  // Remove the stamp files first, so that an interrupted build counts as unfinished and is repeated.
  for (const { stamp } of [PRODUCT, EVERYTHING]) rmSync(stamp, { force: true });
  // With a stale .tsbuildinfo, the compiler would not re-emit files that were deleted from dist.
  if (isForced || !sourceFiles.every(file => existsSync(outputOf(file))))
    for (const buildInfo of ['.tsbuildinfo', '.tsbuildinfo-page'])
      rmSync(at('dist', buildInfo), { force: true });
  const known = new Set(listSourceFiles(EVERYTHING));
  for (const file of files('dist')) {
    const source = pathIn('dist', file).replace(/(\.d)?\.(ts|js)(\.map)?$/, '.ts');
    if (/\.(ts|js)(\.map)?$/.test(file) && !known.has(source)) rmSync(at(file));
  }
  const startedAt = new Date();
  await tool('typescript/bin/tsc', '-p', scope.project);
  for (const file of declarations()) copyFileSync(at(file), at('dist', file));
  await bundle();
  if (existsSync(at(CONSOLE_PAGE))) await buildConsole(root);
  if (pageFiles(root).length > 0) {
    // The page has the globals of a browser, and not those of Node.js.
    await tool('typescript/bin/tsc', '-p', 'lab/web/page');
    await buildPage(root);
  }
  for (const { stamp, files } of stamps) {
    writeFileSync(stamp, files.join('\n'));
    utimesSync(stamp, startedAt, startedAt); // so a source that was saved during the build counts as newer
  }
}

/**
 * V8 keeps the text of a bundle in memory, at two bytes per character if any is above U+00FF. esbuild escapes such
 * characters in strings, but not in regular expressions.
 * @type {import('esbuild').Plugin}
 */
const asciiOnly = {
  name: 'ascii-only',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replace(
        /[\u0080-\uffff]/g,
        character => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
      ),
    })),
};

/** Bundles the program into a few files. Loading a hundred modules would take longer than most commands. */
async function bundle() {
  const { build: bundleFile } = await import('esbuild');
  /** Keeps dynamically imported bundles in their own files. @type {import('esbuild').Plugin} */
  const parts = {
    name: 'parts',
    setup: ({ onResolve }) =>
      onResolve({ filter: /^\.\/\w+\.js$/ }, ({ kind, path, resolveDir }) => {
        const part = kind === 'dynamic-import' && bundles[pathIn(at('dist'), join(resolveDir, path))];
        return part ? { path: `./${part}`, external: true } : undefined;
      }),
  };
  for (const [entry, file] of Object.entries(bundles)) {
    await bundleFile({
      absWorkingDir: root,
      entryPoints: [join('dist', entry)],
      outfile: join('dist', file),
      bundle: true,
      platform: 'node',
      target: 'node20.19',
      format: 'cjs',
      packages: 'external',
      plugins: [parts, asciiOnly],
      // Emit `require` for dynamic imports, because the ES module loader would scan each file again.
      supported: { 'dynamic-import': false },
      define: { 'import.meta.url': 'fileUrl' },
      banner: { js: "const fileUrl = require('node:url').pathToFileURL(__filename).href;" },
      minifyWhitespace: true,
      // The client bundle needs no source map, since the package also has its unbundled modules.
      sourcemap: !file.startsWith('client/'),
      logLevel: 'warning',
    });
  }
  chmodSync(at('dist', 'raftline.cjs'), 0o755); // npm sets the mode only when it first links the binary
  const { status, stdout } = spawnSync(process.execPath, [at('dist', 'raftline.cjs'), '--man']);
  if (status === 0) writeFileSync(at('dist', 'raftline.1'), stdout);
}

/**
 * Installs packages and builds, if necessary. If several processes do this at the same time, all but one wait.
 * @param {Scope} scope
 * @param {boolean} isForced
 */
async function ensureBuilt(scope, isForced) {
  if (!isForced && isInstalled() && isBuilt(scope)) return;
  const release = await takeLock();
  if (!isInstalled()) await install();
  if (isForced || !isBuilt(scope)) await build(scope, isForced);
  release();
}

/** Takes the build lock, and resolves with a function that releases it. The lock is also released on exit. */
async function takeLock() {
  mkdirSync(dirname(lock), { recursive: true });
  // A hard link creates the lock file atomically with its content, so no process reads a lock without a process id.
  const pendingLock = `${lock}.${process.pid}`;
  writeFileSync(pendingLock, String(process.pid));
  for (let isFirst = true; ; isFirst = false) {
    try {
      linkSync(pendingLock, lock);
      break;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
    }
    if (!isLockHeld()) rmSync(lock, { force: true });
    else if (isFirst) log('waiting for another process to finish installing or building');
    await new Promise(resolve => setTimeout(resolve, 100));
  }
  rmSync(pendingLock);
  const release = () => rmSync(lock, { force: true });
  process.on('exit', release);
  return () => {
    process.off('exit', release);
    release();
  };
}

/** Whether the lock's owner is still running. After ten minutes, its process id may have been reused. */
function isLockHeld() {
  try {
    if (Date.now() - statSync(lock).mtimeMs > 600_000) return false;
    process.kill(Number(readFileSync(lock, 'utf8')), 0);
    return true;
  } catch (error) {
    // A lock that has just been released must not be removed here, since another process may have taken it.
    return codeOf(error) === 'EPERM' || codeOf(error) === 'ENOENT';
  }
}

/**
 * Runs another program in this process, so that it gets the signals and the terminal, and sets the exit status.
 * @param {string} program
 * @param {string[]} args
 */
async function runInProcess(program, args) {
  process.argv = [process.execPath, program, ...args];
  await load(program);
}

/** Exits when npm exits, since npm does not always forward signals. The `raftline` binary does this on its own. */
async function endWithNpm() {
  /** @type {typeof import('../../cli/program/npm.ts')} */
  const npm = await load(at('dist/cli/program/npm.js'));
  npm.endWithNpm();
}

/** @param {string} program @param {string[]} args */
async function runToolInProcess(program, args) {
  await endWithNpm();
  await runInProcess(program, args);
}

/** The directories with the slowest tests. They run first, so that no slow test runs alone at the end. */
const SLOW_TESTS = ['sim', 'tools', 'client', 'lab', 'src/node', 'cli', 'stages'];

/** @param {string[]} specs */
function slowestFirst(specs) {
  const rank = (/** @type {string} */ spec) => {
    const index = SLOW_TESTS.findIndex(directory => spec.startsWith(`dist/test/${directory}/`));
    return index === -1 ? SLOW_TESTS.length : index;
  };
  return specs.toSorted((a, b) => rank(a) - rank(b));
}

/**
 * Node reads the certificates of NODE_EXTRA_CA_CERTS at each start, which can take longer than the start itself, and
 * tests start hundreds of processes. Only npm needs these certificates, so they are passed through npm's own setting.
 */
function leaveCertificatesToNpm() {
  const { NODE_EXTRA_CA_CERTS: file } = process.env;
  if (!file) return;
  process.env.npm_config_cafile ??= file;
  delete process.env.NODE_EXTRA_CA_CERTS;
}

/** The number of test files that run in parallel. Most keep a core busy, and the few on real time mostly wait. */
const JOBS = availableParallelism() + 1;

/**
 * The compiled tests of a directory or file below test/. A number stands for the directory of that stage: `6/failover`.
 * @param {string[]} specs
 * @param {string} selector
 */
function selectSpecs(specs, selector) {
  const name = selector.replace(/^test\//, '').replace(/(\.test\.ts|\/)$/, '');
  const pattern = name.replace(/[^\w/-]/g, '\\$&').replace(/^(\d+)(-[^/]*)?(?=\/|$)/, 'stages/$1-[^/]+');
  const selected = specs.filter(spec => new RegExp(`^dist/test/${pattern}(/|\\.test\\.js$)`).test(spec));
  if (selected.length > 0) return selected;
  const suites = new Set(specs.map(spec => /^dist\/test\/(?:stages\/)?([^/]+)/.exec(spec)?.[1]));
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
  const [spec = '', ...others] = selectSpecs(specs, selector);
  return others.length === 0 && basename(spec, '.test.js') === basename(selector, '.test.ts');
}

/** @param {string[]} selectors @param {string[]} flags @param {boolean} hasAll Whether `--all` was given. */
async function test(selectors, flags, hasAll) {
  const all = files('dist/test')
    .filter(path => path.endsWith('.test.js'))
    .sort();
  const specs =
    selectors.length > 0 ? selectors.flatMap(selector => selectSpecs(all, selector)) : slowestFirst(all);
  // test/shared/long.ts reads this variable, and then runs the long tests.
  if (hasAll || selectors.some(selector => namesFile(all, selector))) process.env.RAFTLINE_TEST = 'all';
  leaveCertificatesToNpm();
  const parallelFlags = specs.length > 1 ? ['--parallel', '--jobs', String(JOBS)] : [];
  await endWithNpm();
  const mocha = [at('node_modules', 'mocha', 'bin', 'mocha.js'), ...parallelFlags, ...specs, ...flags];
  exitOnFailure(await run(process.execPath, mocha, { isGroup: true }));
}

/** The build has already type-checked everything but these scripts and the console's page. */
async function check() {
  await tool('typescript/bin/tsc', '-p', 'tools/build');
  await tool('typescript/bin/tsc', '-p', CONSOLE_PAGE);
  await tool('@biomejs/biome/bin/biome', 'ci', '.');
  exitOnFailure(await run(process.execPath, [at('dist/tools/docs/main.js'), '--check']));
  // What the compiler does not check: the direction of imports, whether proto/ and PROTOCOL.md describe every operation,
  // whether its traits agree with its fields, whether an older node could get a command that it does not know, whether
  // the simulator generates every command, whether the memory test covers every operation, and whether each mutant still
  // applies.
  await tool(
    'mocha/bin/mocha.js',
    'dist/test/repository/layers.test.js',
    'dist/test/repository/links.test.js',
    'dist/test/repository/parity.test.js',
    'dist/test/src/wire/ops.test.js',
    'dist/test/released/levels.test.js',
    'dist/test/sim/generator.test.js',
    'dist/test/src/memory/workloads.test.js',
    'dist/test/sim/mutants.test.js',
  );
}

/** The port of `site --serve`. The simulator prints links to it. */
const SITE_PORT = 7080;

/** @param {string[]} flags */
async function site(flags) {
  const { buildSite } = await import('./site.mjs');
  const directory = await buildSite(root);
  log(`the page is in ${relative(process.cwd(), directory) || '.'}; any web server can serve it`);
  if (!flags.includes('--serve')) return;
  /** @type {typeof import('../../lab/cluster/page-server.ts')} */
  const { PageServer } = await load(at('dist/lab/cluster/page-server.js'));
  const port = flags.includes('--port') ? Number(flags[flags.indexOf('--port') + 1]) : SITE_PORT;
  const server = new PageServer({ root: directory, port });
  try {
    log(`it is at ${await server.open()} until Ctrl-C`);
  } catch (error) {
    fail(`port ${port} cannot be used (${codeOf(error)}): choose another with --port`);
  }
  await endWithNpm();
}

/**
 * Packs the client library alone. With `--branch NAME`, it is also committed there, so that npm can install it from git.
 * @param {string[]} flags
 */
async function client(flags) {
  const { commitClient, packClient } = await import('./client-package.mjs');
  const branch = flags.includes('--branch') ? flags[flags.indexOf('--branch') + 1] : undefined;
  if (flags.length > 0 && !branch) fail('client takes only --branch NAME', 2);
  log(`the client alone is in ${relative(process.cwd(), packClient(root, process.cwd(), npm))}`);
  if (branch) log(`it is on the branch ${branch}, as commit ${commitClient(root, branch).slice(0, 12)}`);
}

const usage = `usage: node tools/build/raftline.mjs COMMAND
  start [STAGE] [FLAGS]     a cluster of real nodes on this machine, with a prompt (raftline lab)
  cluster STAGE [FLAGS]     a cluster of a stage's small servers; see cluster --help
  test [STAGE…] [FLAGS]     the tests of these stages, or all tests; flags go to mocha
  test PATH…                a directory below test/, or a file with its long tests: test src/state, test 6/failover
  test [STAGE…] --all       also the long tests: more seeds, faults and crash points
  check                     types, lint, format, direction of imports, and whether every operation is described
  bench [FLAGS]             measures raftline against an echo server and etcd; see bench --help
  compat [CASE…] [FLAGS]    the clients of etcd against etcd and raftline; see compat --help
  learn [EXERCISE] [FLAGS]  exercises: write the rules of Raft, and find bugs; see learn --help
  sim [FLAGS]               simulated clusters under random faults; see sim --help
  chaos [FLAGS]             real clusters under random faults; see chaos --help
  docs [--check]            generates the references in docs/reference from the source
  mutate [TARGET…] [FLAGS]  lists the one-line bugs that no test detects; see mutate --help
  site [--serve]            the page with the sandbox, the tour and the simulator, as static files in site/
  client [--branch NAME]    packs the client library alone; with --branch, also as a branch that npm can install
  build [--force]           compiles what has changed; with --product, without the tests and tools`;

/**
 * Flags that npm consumes unless `--` precedes them, so that `npm start --secure` would silently start an insecure
 * cluster. They are detected through the environment variable that npm sets for each.
 */
const FLAGS_CONSUMED_BY_NPM = [
  'secure',
  'nodes',
  'data',
  'all',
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
  'film',
  'list',
  'etcd',
  'check',
  'checkout',
  'sample',
  'survivors',
  'tests',
  'budget',
  'file',
  'product',
];

/**
 * Fails if npm is about to install the unbuilt source as a package. That happens when installing from a directory, and with a
 * global install from git: npm passes --global on to the install that should fetch the compiler.
 */
function rejectInstallWithoutProgram() {
  const { npm_config_global, npm_config_location, npm_config_local_prefix = root } = process.env;
  const isGlobal = npm_config_global === 'true' || npm_config_location === 'global';
  const isDependency = realpathSync(npm_config_local_prefix) !== root;
  if ((!isGlobal && !isDependency) || existsSync(at('dist', 'raftline.cjs'))) return;
  // npm lists the git URLs that it is preparing in this variable.
  const source = process.env._PACOTE_NO_PREPARE_?.split('\n').at(-1) ?? root;
  const { version } = JSON.parse(readFileSync(at('package.json'), 'utf8'));
  fail(`npm cannot build raftline during this install. Build the package first, and install that:
  npm pack "${source}"
  npm install ${isGlobal ? '--global ' : ''}./raftline-${version}.tgz`);
}

/** The commands that need no test or tool, and so work although one of those does not compile. */
const PRODUCT_COMMANDS = ['start', 'cluster', 'site', 'client', 'prepare'];

const [command = '', ...rest] = process.argv.slice(2);
/** @type {Record<string, () => unknown>} */
const commands = {
  start: () => runInProcess(at('dist/raftline.cjs'), ['lab', ...rest]),
  cluster: () => runToolInProcess(at('dist/lab/servers/main.js'), rest),
  test: () => {
    const words = rest.filter(word => word !== '--all');
    const first = words.findIndex(word => word.startsWith('-'));
    const split = first === -1 ? words.length : first;
    return test(words.slice(0, split), words.slice(split), rest.includes('--all'));
  },
  check,
  bench: () => runToolInProcess(at('dist/tools/bench/bench.js'), rest),
  compat: () => runToolInProcess(at('dist/tools/compat/compat.js'), rest),
  learn: () => runToolInProcess(at('dist/lab/exercises/main.js'), rest),
  sim: () => runToolInProcess(at('dist/sim/main.js'), rest),
  chaos: () => runToolInProcess(at('dist/tools/chaos/main.js'), rest),
  docs: () => runInProcess(at('dist/tools/docs/main.js'), rest),
  mutate: () => runToolInProcess(at('dist/tools/mutation/main.js'), rest),
  site: () => site(rest),
  client: () => client(rest),
  build: () => {},
  prepare: () => {},
};
if (!Object.hasOwn(commands, command)) {
  console.error(usage);
  process.exit(command === '--help' ? 0 : 2);
}
const lostFlag = FLAGS_CONSUMED_BY_NPM.find(flag => process.env[`npm_config_${flag}`]);
if (lostFlag !== undefined) {
  const line = ['start', 'test'].includes(command) ? `npm ${command}` : `npm run ${command}`;
  const dashes = isWindows ? '"--"' : '--'; // PowerShell strips an unquoted --
  fail(
    `npm took --${lostFlag} as a flag of its own: write ${dashes} before it, as in ${line} ${dashes} --${lostFlag}`,
    2,
  );
}
// npm runs `prepare` after an install in the clone, and before it packs. An install without dev dependencies cannot build.
if (command === 'prepare' && !isInstalled()) {
  rejectInstallWithoutProgram();
  process.exit(0);
}
const buildFlags = command === 'build' ? rest : [];
const needsOnlyProduct = PRODUCT_COMMANDS.includes(command) || buildFlags.includes('--product');
await ensureBuilt(needsOnlyProduct ? PRODUCT : EVERYTHING, buildFlags.includes('--force'));
await commands[command]?.();
