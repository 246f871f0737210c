// Lets one process at a time install and build.
import {
  accessSync,
  constants,
  existsSync,
  linkSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { at, codeOf, fail, log, root } from './shell.mjs';

const lock = at('.raftline', 'lock');

/** Whether this user may write the lock and the output of a build. */
export function mayBuild() {
  try {
    for (const directory of [dirname(lock), at('dist')])
      accessSync(existsSync(directory) ? directory : root, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Takes the build lock, and resolves with a function that releases it. The lock is also released on exit. */
export async function takeLock() {
  if (!mayBuild()) fail(`${root} needs a build, but you cannot write there: let its owner run npm run build`);
  mkdirSync(dirname(lock), { recursive: true });
  // A hard link creates the lock file atomically with its content, so no process reads a lock without a process id.
  const pendingLock = `${lock}.${process.pid}`;
  writeFileSync(pendingLock, String(process.pid));
  for (;;) {
    try {
      linkSync(pendingLock, lock);
      break;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
    }
    if (!isLockHeld()) rmSync(lock, { force: true });
    else await waitForOtherBuild();
  }
  rmSync(pendingLock);
  const release = () => rmSync(lock, { force: true });
  process.on('exit', release);
  return () => {
    process.off('exit', release);
    release();
  };
}

/** Resolves once no process holds the lock. It writes nothing. */
export async function waitForOtherBuild() {
  for (let isFirst = true; existsSync(lock) && isLockHeld(); isFirst = false) {
    if (isFirst) log('waiting for another process to finish installing or building');
    await new Promise(resolve => setTimeout(resolve, 100));
  }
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
