import { closeSync, openSync, readdirSync, readFileSync, type Stats, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';

/** A larger file is preallocated or mapped, and not worth reading. */
const MAX_COMPARED_BYTES = 8_000_000;

/** The files in a directory and below, by path; undefined if the node has just removed or renamed one. */
function listFiles(directory: string): Map<string, Stats> | undefined {
  return unlessMissing(() => {
    const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' }).map(name =>
      join(directory, name),
    );
    return new Map(paths.map(path => [path, statSync(path)] as const).filter(([, stats]) => stats.isFile()));
  });
}

function unlessMissing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Infinite while the files are changing. */
export function sizeOfFiles(directory: string): number {
  const files = listFiles(directory);
  return files === undefined
    ? Number.POSITIVE_INFINITY
    : [...files.values()].reduce((sum, { size }) => sum + size, 0);
}

/**
 * Removes the second half of what was appended to a file during `write`, and resolves with its path. It does so only if
 * that append is the only change in the directory, since the result is then certain to be a state that a crash can leave.
 */
export async function tearAppend(directory: string, write: () => Promise<void>): Promise<string | undefined> {
  const descriptors: number[] = [];
  const readAll = () => {
    const files = [...(listFiles(directory) ?? [])];
    if (files.some(([, { size }]) => size > MAX_COMPARED_BYTES)) return [];
    // An open file keeps its inode number, so that a replacement cannot pass for the same file.
    for (const [path] of files) descriptors.push(openSync(path, 'r'));
    return files.map(([path, { ino }]) => ({ path, ino, content: readFileSync(path) }));
  };
  try {
    const before = unlessMissing(readAll) ?? [];
    await write();
    const after = unlessMissing(readAll) ?? [];
    const pairs = before.flatMap(old => {
      const file = after.find(({ path, ino }) => path === old.path && ino === old.ino);
      return file === undefined ? [] : [{ path: old.path, old: old.content, current: file.content }];
    });
    if (pairs.length !== before.length || pairs.length !== after.length) return undefined;
    const [changed, ...others] = pairs.filter(({ old, current }) => !old.equals(current));
    if (changed === undefined || others.length > 0) return undefined;
    const { path, old, current } = changed;
    if (!current.subarray(0, old.length).equals(old)) return undefined;
    truncateSync(path, Math.floor((old.length + current.length) / 2));
    return path;
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor);
  }
}
