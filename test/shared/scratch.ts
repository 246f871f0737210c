import { accessSync, constants, mkdtempSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const MEMORY_DIRECTORY = '/dev/shm';
/** A container has only 64 MiB there by default. */
const MIN_FREE_BYTES = 2 ** 31;

function hasMemoryDirectory(): boolean {
  try {
    accessSync(MEMORY_DIRECTORY, constants.W_OK);
    const { bavail, bsize } = statfsSync(MEMORY_DIRECTORY);
    return bavail * bsize >= MIN_FREE_BYTES;
  } catch {
    return false;
  }
}

const parent = process.env.TMPDIR === undefined && hasMemoryDirectory() ? MEMORY_DIRECTORY : tmpdir();

/**
 * Creates a temporary directory for data directories, in memory if possible: on a disk, creating, syncing and removing
 * them takes a tenth of the tests' time. Programs may not be executable there.
 */
export function makeScratchDirectory(): string {
  return mkdtempSync(join(parent, 'raftline-data-'));
}
