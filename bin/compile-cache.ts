/*
 * Node.js runs whatever it finds in its compile cache, so whoever can write there can run code as this user. Its default
 * directory is shared by all users of a machine, and belongs to the first one who creates it.
 */
import { lstatSync, mkdirSync, realpathSync } from 'node:fs';
import module from 'node:module';
import { homedir, tmpdir } from 'node:os';
import { dirname, join, sep } from 'node:path';

const WRITABLE_BY_OTHERS = 0o022;
/** In such a directory, as in /tmp, only the owner of an entry may replace it. */
const STICKY = 0o1000;

/**
 * Caches the compiled code of modules that are loaded later, if there is a directory that only this user can write.
 * Returns the directory that Node.js uses, if any.
 */
export function enablePrivateCompileCache(): string | undefined {
  try {
    const directory = privateDirectory();
    // Deno lacks the function.
    return directory && module.enableCompileCache?.(directory).directory;
  } catch {
    // The temporary directory is missing or read-only. The program only starts more slowly.
    return undefined;
  }
}

function privateDirectory(): string | undefined {
  const uid = process.getuid?.();
  // Windows has no modes to check, and protects a user's home directory.
  if (uid === undefined)
    return tmpdir().startsWith(homedir() + sep) ? join(tmpdir(), 'raftline-compile-cache') : undefined;
  const parent = realpathSync(tmpdir());
  if (!protectsEntries(parent, uid)) return undefined;
  const directory = join(parent, `raftline-compile-cache-${uid}`);
  mkdirSync(directory, { mode: 0o700, recursive: true });
  const stats = lstatSync(directory);
  const isPrivate = stats.isDirectory() && stats.uid === uid && (stats.mode & 0o077) === 0;
  return isPrivate ? directory : undefined;
}

/** Whether no other user but root can replace this user's entries in a directory, or the directory itself. */
function protectsEntries(directory: string, uid: number): boolean {
  const { uid: owner, mode } = lstatSync(directory);
  if (owner !== uid && owner !== 0) return false;
  if ((mode & WRITABLE_BY_OTHERS) !== 0 && (mode & STICKY) === 0) return false;
  return dirname(directory) === directory || protectsEntries(dirname(directory), uid);
}
