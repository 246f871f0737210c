/** The memory that logged writes may retain once they are applied. Until then, no account shows it. */
export class PendingGrowth {
  #bytes = 0;
  /** The part of `bytes` that was added since the last `settle`. */
  #newBytes = 0;
  /** The other parts, each with the last log index at the time, oldest first. */
  readonly #batches: { readonly index: number; readonly bytes: number }[] = [];

  get bytes(): number {
    return this.#bytes;
  }

  /** Called for a write that is about to be logged. */
  add(bytes: number): void {
    this.#bytes += bytes;
    this.#newBytes += bytes;
  }

  /** Releases what the accounts show by now. The log may have been truncated, so a batch may lie beyond its end. */
  settle(lastApplied: number, lastIndex: number): void {
    if (this.#newBytes > 0) this.#batches.push({ index: lastIndex, bytes: this.#newBytes });
    this.#newBytes = 0;
    for (let first = this.#batches[0]; first !== undefined; first = this.#batches[0]) {
      if (Math.min(first.index, lastIndex) > lastApplied) return;
      this.#bytes -= first.bytes;
      this.#batches.shift();
    }
  }
}
