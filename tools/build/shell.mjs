// What the build scripts share: the paths of the clone, messages and child processes.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, join, resolve } from 'node:path';

export const root = resolve(import.meta.dirname, '../..');
export const at = (/** @type {string[]} */ ...path) => join(root, ...path);

/**
 * Every file below a directory, relative to the root and with `/` on every system.
 * @param {string} directory
 * @returns {string[]}
 */
export function filesIn(directory) {
  if (!existsSync(at(directory))) return [];
  return readdirSync(at(directory), { withFileTypes: true })
    .filter(({ name }) => !name.startsWith('.')) // such as the lock files of editors
    .flatMap(entry =>
      entry.isDirectory() ? filesIn(`${directory}/${entry.name}`) : `${directory}/${entry.name}`,
    );
}

export const log = (/** @type {string} */ message) => console.error(`raftline: ${message}`);
export const codeOf = (/** @type {unknown} */ error) => /** @type {NodeJS.ErrnoException} */ (error).code;

/** @param {string} message @returns {never} */
export function fail(message, status = 1) {
  log(message);
  process.exit(status);
}

export const isWindows = process.platform === 'win32';
/** The command that runs npm. On Windows, `npm` is a batch file that Node.js cannot spawn, so run npm-cli.js. */
export const npm = isWindows
  ? [process.execPath, join(dirname(process.execPath), 'node_modules', 'npm', 'bin', 'npm-cli.js')]
  : ['npm'];

/**
 * Runs a command in this terminal, forwards signals to it, and resolves with its exit status. With `isGroup`, the signals also
 * go to the processes that it has started. When the command exits, the remaining ones are killed. Windows does all of this itself:
 * Ctrl-C reaches each process of a console, and children end with their parent.
 * @param {string} command
 * @param {string[]} args
 * @param {{ isGroup?: boolean, cwd?: string, stdio?: import('node:child_process').StdioOptions }} options
 * @returns {Promise<number>}
 */
export function run(command, args, { isGroup = false, cwd = root, stdio = 'inherit' } = {}) {
  return new Promise(resolve => {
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
    // Listen first, or a signal could end this process and leave the child running.
    for (const signal of signals) process.on(signal, forward);
    const child = spawn(command, args, { cwd, stdio, detached: isGroup && !isWindows });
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
      // An interrupted test runner may end with status 0, and an interrupted npm with 1.
      const cause = forwarded ?? signal;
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
export async function tool(name, ...args) {
  exitOnFailure(await run(process.execPath, [at('node_modules', name), ...args]));
}

/** @param {number} code */
export function exitOnFailure(code) {
  if (code !== 0) process.exit(code);
}
