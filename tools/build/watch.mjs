// `--watch`, for `npm test` and `npx mocha`. Mocha's own watcher can neither build nor reload ES modules, so each run is a
// new process.
import { watch } from 'node:fs';
import { constants } from 'node:os';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { SOURCE_DIRECTORIES } from './build.mjs';
import { at, filesIn, log, run } from './shell.mjs';

/** Editors save in several steps, and often several files at once. */
const SETTLE_MS = 100;
/** The swap, lock and backup files of editors. */
const TEMPORARY_FILE = /^[.#]|~$/;

export const isWatchFlag = (/** @type {string} */ word) => ['--watch', '--watch=true', '-w'].includes(word);

/**
 * Resolves when a source changes. It watches directories, since many editors replace a file when they save it.
 */
async function nextChange() {
  const directories = new Set(SOURCE_DIRECTORIES.flatMap(filesIn).map(dirname));
  const watchers = [...directories].map(directory => watch(at(directory)));
  await new Promise(resolve => {
    for (const watcher of watchers) {
      watcher.on('change', (_, name) => TEMPORARY_FILE.test(String(name)) || resolve(name));
      watcher.on('error', resolve); // on Windows, if the directory is removed
    }
  });
  for (const watcher of watchers) watcher.close();
}

/**
 * Runs the tests, and starts over after each change, until this process is interrupted.
 * @param {string[]} args the script that runs the tests, and its arguments
 * @param {{ isGroup?: boolean, cwd?: string }} options those of `run`
 * @returns {Promise<never>}
 */
export async function testOnEachChange(args, options = {}) {
  // Deferred, so that `run` first passes the signal on to the tests.
  for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP']))
    process.on(signal, () => setImmediate(() => process.exit(128 + constants.signals[signal])));
  for (;;) {
    const change = nextChange();
    await run(
      process.execPath,
      args.filter(word => !isWatchFlag(word)),
      { ...options, until: change },
    );
    log('the tests run again after each save; Ctrl-C stops');
    await change;
    await sleep(SETTLE_MS);
  }
}
