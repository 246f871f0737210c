import { stat, statSync } from 'node:fs';
import type { DataDirectory } from './data-directory.ts';
import { errorCodeOf } from './disk-errors.ts';

const CHECK_INTERVAL_MS = 1_000;

/**
 * Detects that the data directory of a running node was deleted, moved or replaced. Writes and syncs of open files keep
 * succeeding, so nothing fails until the node has to create a file.
 *
 * It checks the subdirectory of the log, because a mount point can only be emptied. The journal holds that
 * subdirectory open, so a new one cannot get the same inode number.
 */
export class DeletionDetector {
  readonly #path: string;
  readonly #inode: bigint;
  #nextCheckAt = 0;
  #isDeleted = false;

  constructor({ log }: DataDirectory) {
    this.#path = log;
    this.#inode = statSync(log, { bigint: true }).ino;
  }

  get isDeleted(): boolean {
    return this.#isDeleted;
  }

  /** Called periodically. A disk may hang, so the check is asynchronous, and only one runs at a time. */
  sweep(now: number): void {
    if (now < this.#nextCheckAt) return;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
    stat(this.#path, { bigint: true }, (error, stats) => {
      this.#nextCheckAt = now + CHECK_INTERVAL_MS;
      this.#isDeleted = error === null ? stats.ino !== this.#inode : errorCodeOf(error) === 'ENOENT';
    });
  }
}
