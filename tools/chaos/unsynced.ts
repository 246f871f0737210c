import fs from 'node:fs';
import { dirname } from 'node:path';
import { Rng } from '../../sim/core/rng.ts';

/** The original functions of Node.js, before `disk-preload.ts` replaces them. */
const {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  renameSync,
  statSync,
  truncateSync,
  unlinkSync,
  writeSync,
} = fs;

/** The end of a file that may not be on the disk yet: from the last synced byte to the last written one. */
interface Tail {
  durable: number;
  written: number;
}

/** A rename that may not be on the disk yet, and the file that it replaced. */
interface PendingRename {
  readonly from: string;
  readonly to: string;
  readonly replaced: Buffer | undefined;
}

/**
 * Records what a power loss would destroy: unsynced bytes, and new or renamed entries in a directory
 * that was not synced. `kill -9` alone loses nothing, since the page cache outlives the process.
 */
export class UnsyncedTracker {
  readonly #tails = new Map<string, Tail>();
  readonly #unsyncedNewPaths = new Set<string>();
  #pendingRenames: PendingRename[] = [];

  onCreate(path: string): void {
    this.#unsyncedNewPaths.add(path);
    this.#tails.set(path, { durable: 0, written: 0 });
  }

  onWrite(path: string, position: number, length: number): void {
    const tail = this.#tailOf(path, position);
    tail.durable = Math.min(tail.durable, position);
    tail.written = Math.max(tail.written, position + length);
  }

  onTruncate(path: string, length: number): void {
    const tail = this.#tailOf(path, length);
    tail.durable = Math.min(tail.durable, length);
    tail.written = length;
  }

  /** The offset up to which a sync that starts now makes the file durable. */
  writtenEnd(path: string): number {
    return this.#tails.get(path)?.written ?? 0;
  }

  onSync(path: string, syncedUpTo: number): void {
    const tail = this.#tails.get(path);
    if (tail !== undefined) tail.durable = Math.max(tail.durable, syncedUpTo);
    for (const name of this.#unsyncedNewPaths)
      if (dirname(name) === path) this.#unsyncedNewPaths.delete(name);
    this.#pendingRenames = this.#pendingRenames.filter(({ to }) => dirname(to) !== path);
  }

  beforeRename(from: string, to: string): void {
    const replaced = existsSync(to) ? readFileSync(to) : undefined;
    this.#pendingRenames.push({ from, to, replaced });
    const tail = this.#tails.get(from);
    if (tail !== undefined) this.#tails.set(to, tail);
    this.#tails.delete(from);
    this.#unsyncedNewPaths.delete(from);
  }

  onRemove(path: string): void {
    this.#tails.delete(path);
    this.#unsyncedNewPaths.delete(path);
  }

  /** Destroys a random part of what was not synced, or all of it, as a power loss does. */
  simulatePowerLoss(seed: number, isAllLost = false): void {
    const rng = new Rng(seed);
    for (const [path, { durable, written }] of this.#tails) {
      const keptBytes = isAllLost ? 0 : rng.below(written - durable + 1);
      if (written > durable) discardTail(path, durable + keptBytes, written);
    }
    for (const { from, to, replaced } of this.#pendingRenames.reverse()) {
      if (!isAllLost && rng.chance(0.5)) continue;
      renameSync(to, from);
      if (replaced !== undefined) write(to, 'w', replaced, 0);
    }
    for (const path of this.#unsyncedNewPaths) {
      if ((isAllLost || rng.chance(0.5)) && existsSync(path)) unlinkSync(path);
    }
  }

  /** Bytes from before this process count as durable, because a node syncs its files when it starts. */
  #tailOf(path: string, position: number): Tail {
    return this.#tails.getOrInsertComputed(path, () => ({ durable: position, written: position }));
  }
}

/** Discards the bytes from offset `keptBytes` to `written`. In a preallocated file, they are zeroed instead. */
function discardTail(path: string, keptBytes: number, written: number): void {
  if (!existsSync(path)) return;
  if (statSync(path).size <= written) truncateSync(path, keptBytes);
  else write(path, 'r+', Buffer.alloc(written - keptBytes), keptBytes);
}

function write(path: string, flags: string, bytes: Buffer, position: number): void {
  const file = openSync(path, flags);
  writeSync(file, bytes, 0, bytes.length, position);
  closeSync(file);
}
