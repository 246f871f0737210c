// Installs the packages of a clone.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { at, fail, log, npm, root, run } from './shell.mjs';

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
export function isInstalled() {
  const installed = new Map(packages(at('node_modules', '.package-lock.json')));
  return (
    packages(at('package-lock.json')).every(
      ([path, { version, optional }]) => optional || installed.get(path)?.version === version,
    ) && [...installed.keys()].every(path => existsSync(at(path, 'package.json')))
  );
}

/** The exit statuses for SIGHUP, SIGINT and SIGTERM. npm has others above 128, for the errors of the system. */
const INTERRUPTED = [129, 130, 143];

export async function install() {
  log('installing packages (npm ci), once');
  const flags = ['--no-fund', '--no-audit', '--include=dev', '--ignore-scripts', '--loglevel=error'];
  const [command = 'npm', ...args] = [...npm, 'ci', ...flags];
  // Standard input and output belong to the command that the user runs.
  const code = await run(command, args, { stdio: ['ignore', process.stderr, process.stderr] });
  if (INTERRUPTED.includes(code)) fail('the install was interrupted: the next command starts it again', code);
  if (code > 128) process.exit(code);
  if (code !== 0 || !isInstalled())
    fail('the packages are not installed. This needs npm and, once, its registry: go online and try again');
}

/** The git URL or the directory that npm was asked to install. */
function sourceOfInstall() {
  // npm 11 lists the git URLs that it is preparing in this variable.
  const listed = process.env._PACOTE_NO_PREPARE_?.split('\n').at(-1);
  if (listed !== undefined || !root.includes('_cacache')) return listed ?? root;
  // With npm 12, only the temporary clone in its cache tells, unless a host has sent an archive instead.
  const git = (/** @type {string[]} */ ...args) =>
    spawnSync('git', ['--git-dir', at('.git'), ...args], { encoding: 'utf8' }).stdout?.trim();
  const origin = git('remote', 'get-url', 'origin');
  return origin ? `git+${origin}#${git('rev-parse', 'HEAD')}` : 'GIT_URL';
}

/**
 * Fails if npm is about to install the unbuilt source as a package. That happens when installing from a directory, and with a
 * global install from git: npm passes --global on to the install that should fetch the compiler.
 */
export function rejectInstallWithoutProgram() {
  const { npm_config_global, npm_config_location, npm_config_local_prefix = root } = process.env;
  const isGlobal = npm_config_global === 'true' || npm_config_location === 'global';
  const isDependency = realpathSync(npm_config_local_prefix) !== root;
  if ((!isGlobal && !isDependency) || existsSync(at('dist', 'raftline.cjs'))) return;
  const { version } = JSON.parse(readFileSync(at('package.json'), 'utf8'));
  fail(`npm cannot build raftline during this install. Build the package first, and install that:
  npm pack --allow-git=all "${sourceOfInstall()}"
  npm install ${isGlobal ? '--global ' : ''}./raftline-${version}.tgz`);
}
