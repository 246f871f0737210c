/*
 * Makes durable what an earlier process has left in the page cache.
 *
 * An fsync is not enough. When a write-back fails, Linux marks the pages clean and keeps their new content (Rebello et
 * al., ATC'20). The next process reads data that is not on the disk, and its own fsync succeeds without writing it. So
 * the pages are made dirty again first.
 *
 * A full disk does not keep a node from starting. Overwriting needs space only on a copy-on-write file system, and
 * Btrfs, unlike ext4 and XFS, reverts the pages of a failed write.
 */

import { join } from 'node:path';
import { isNoSpace } from './disk-errors.ts';
import { type FileSystem, ifExists, syncDirectory, withFile } from './file-system.ts';

const BLOCK_BYTES = 262_144;

/**
 * Overwrites a file with its own content, if it exists, and syncs it. A crash meanwhile changes nothing. Call this
 * before reading the file, since a clean page may be evicted at any time, and then has other content.
 */
export function resyncFile(files: FileSystem, path: string): void {
  ifExists(() =>
    withFile(files, path, 'r+', fd => {
      unlessFull(() => overwrite(files, fd));
      files.fsyncNow(fd);
    }),
  );
}

function overwrite(files: FileSystem, fd: number): void {
  const block = Buffer.allocUnsafe(BLOCK_BYTES);
  for (let position = 0; ;) {
    const length = files.read(fd, block, 0, block.length, position);
    if (length === 0) return;
    position += files.write(fd, block, 0, length, position);
  }
}

/** Changes a directory by creating and removing an empty file, and syncs it. */
export function resyncDirectory(files: FileSystem, path: string): void {
  const temporary = join(path, 'resync.tmp');
  unlessFull(() => {
    withFile(files, temporary, 'w', () => {});
    files.remove(temporary);
  });
  syncDirectory(files, path);
}

function unlessFull(write: () => void): void {
  try {
    write();
  } catch (error) {
    if (!isNoSpace(error)) throw error;
  }
}
