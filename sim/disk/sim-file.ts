import type { Rng } from '../core/rng.ts';

export interface PendingSync {
  size: number;
}

/** A file of a simulated disk: its current content, and the part that would survive a power loss. */
export class SimFile {
  #bytes: Buffer = Buffer.alloc(256);
  size = 0;
  /** The number of durable bytes at the beginning of the file. */
  synced = 0;
  /** The previous durable content, kept if the file was truncated or overwritten since the last sync. */
  #oldDurableBytes: Buffer | undefined;
  /** The bytes of a failed sync. As on Linux, they stay readable but count as clean, so no later sync writes them. */
  #abandoned: { from: number; to: number } | undefined;
  /** The size at the last successful sync. Beyond `synced` only if abandoned bytes have left a gap. */
  #sizeOnDisk = 0;
  readonly #pendingSyncs = new Set<PendingSync>();

  read(target: Buffer, offset: number, length: number, position: number): number {
    const end = Math.min(position + length, this.size);
    return end <= position ? 0 : this.#bytes.copy(target, offset, position, end);
  }

  write(source: Buffer, offset: number, length: number, position: number): void {
    const end = Math.min(position + length, this.synced);
    // Writing the same bytes again cannot damage them.
    if (position < end && source.compare(this.#bytes, position, end, offset, offset + end - position) !== 0)
      this.#invalidateFrom(position);
    this.#reclaim(position, position + length);
    const size = Math.max(this.size, position + length);
    if (size > this.#bytes.length) {
      const larger = Buffer.alloc(Math.max(size, this.#bytes.length * 2));
      this.#bytes.copy(larger, 0, 0, this.size);
      this.#bytes = larger;
    }
    source.copy(this.#bytes, position, offset, offset + length);
    this.size = size;
  }

  truncate(length: number): void {
    this.#invalidateFrom(length);
    this.#reclaim(length, this.size);
    this.#sizeOnDisk = Math.min(this.#sizeOnDisk, length);
    this.#bytes.fill(0, length, this.size);
    this.size = length;
  }

  /** Called with a range that is overwritten or cut off, and so is no longer abandoned. */
  #reclaim(from: number, to: number): void {
    const abandoned = this.#abandoned;
    if (abandoned === undefined) return;
    if (from <= abandoned.from) abandoned.from = Math.max(abandoned.from, to);
    else if (to >= abandoned.to) abandoned.to = Math.min(abandoned.to, from);
    if (abandoned.from >= abandoned.to) this.#abandoned = undefined;
  }

  /** The kernel evicts the clean pages, so abandoned bytes read as NUL from now on. */
  #dropCache(): void {
    if (this.#abandoned !== undefined) this.#bytes.fill(0, this.#abandoned.from, this.#abandoned.to);
  }

  /** Marks the content from this position on as unsynced. */
  #invalidateFrom(position: number): void {
    if (position < this.synced) {
      this.#oldDurableBytes ??= Buffer.from(this.#bytes.subarray(0, this.synced));
      this.synced = position;
    }
    for (const sync of this.#pendingSyncs) sync.size = Math.min(sync.size, position);
  }

  beginSync(): PendingSync {
    const sync = { size: this.size };
    this.#pendingSyncs.add(sync);
    return sync;
  }

  endSync(sync: PendingSync, succeeded: boolean): void {
    this.#pendingSyncs.delete(sync);
    if (!succeeded) {
      if (sync.size > this.synced) this.#abandoned = { from: this.synced, to: sync.size };
      return;
    }
    this.#sizeOnDisk = Math.max(this.#sizeOnDisk, sync.size);
    this.synced = Math.max(this.synced, Math.min(sync.size, this.#abandoned?.from ?? sync.size));
    this.#oldDurableBytes = undefined;
  }

  syncedText(from: number): string {
    return this.#bytes.toString('latin1', from, this.synced);
  }

  /**
   * A power loss. The data since the last sync survives up to a random byte. NUL bytes may follow, if the new size reached
   * the disk and the block did not. Other corruption is not simulated, because a journalling file system writes a block before the
   * size that includes it.
   */
  losePower(rng: Rng): void {
    this.#pendingSyncs.clear();
    if (this.#oldDurableBytes !== undefined && rng.chance(0.5)) {
      this.#bytes = this.#oldDurableBytes;
      this.size = this.#oldDurableBytes.length;
    } else if (this.#abandoned !== undefined && this.#sizeOnDisk > this.#abandoned.from) {
      this.#dropCache();
      this.#bytes.fill(0, this.#sizeOnDisk, this.size);
      this.size = this.#sizeOnDisk;
    } else {
      const unsynced = this.size - this.synced;
      const keptBytes = rng.pick([0, unsynced, rng.below(unsynced + 1), rng.below(unsynced + 1)]);
      const zeros = rng.chance(0.3) ? rng.below(unsynced - keptBytes + 1) : 0;
      this.#bytes.fill(0, this.synced + keptBytes, this.size);
      this.size = this.synced + keptBytes + zeros;
    }
    this.synced = this.size;
    this.#sizeOnDisk = this.size;
    this.#abandoned = undefined;
    this.#oldDurableBytes = undefined;
  }
}
