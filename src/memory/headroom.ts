/**
 * How much memory a node has left, from its ledger and from measurements of its heap. docs/design/memory.md has the
 * reasons for the limits.
 */

import { FULL_MEMORY_RATIO } from '../wire/limits.ts';
import type { Account, AccountName, Ledger } from './ledger.ts';

/** The fraction of the heap that the state may use at its peak: during snapshots and the removal of all keys. */
const PEAK_RATIO = 0.88;
/** The fraction of the heap that may be in use while a write is applied. */
const LIMIT_RATIO = 0.95;
/** Above this fraction of the heap, a follower drops entries that add data. This happens if its heap is too small. */
const EXHAUSTED_RATIO = 0.85;
/** A node whose memory was full accepts writes again once this fraction of the heap is free. */
const RECOVERY_RATIO = 0.02;
/** The history keeps this fraction of the heap even while memory is full, so that watches work. */
const MIN_HISTORY_RATIO = 1 / 64;
const MIN_RUNTIME_BYTES = 8_000_000;
/** While memory is full, measurements are 1 ms apart per this many bytes of heap, to use a few percent of a core. */
const HEAP_BYTES_PER_MEASUREMENT_MS = 100_000;

/** The bytes of each account, and under `runtime` those that the heap holds beyond all accounts. */
export type MemoryUsage = Readonly<Record<AccountName | 'runtime', number>>;

/** The largest snapshot that fits in the heap: `stateBytes` without its history, and `storeBytes` with it. */
export function snapshotLimitsOf({ heap }: Ledger): { stateBytes: number; storeBytes: number } {
  return {
    stateBytes: LIMIT_RATIO * heap.capacityBytes - MIN_RUNTIME_BYTES,
    storeBytes: FULL_MEMORY_RATIO * heap.capacityBytes - MIN_RUNTIME_BYTES,
  };
}

export class Headroom {
  /** Stops observing the heap. */
  readonly stop: () => void;
  readonly #ledger: Ledger;
  readonly #capacityBytes: number;
  #state: 'available' | 'measuring' | 'full' = 'available';
  #nextMeasurementAt = 0;
  #isBuildingStore = false;
  /** The estimated heap use that no account explains, and the lower bound for it from the last garbage collection. */
  #unaccountedBytes = MIN_RUNTIME_BYTES;
  #lastMinBytes = MIN_RUNTIME_BYTES;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
    this.#capacityBytes = ledger.heap.capacityBytes;
    this.stop = ledger.heap.observe(usedBytes => this.#onMeasured(usedBytes));
  }

  /** Whether memory is full. The ledger's estimate is not enough: a heap measurement must have confirmed it. */
  get isFull(): boolean {
    return this.#state === 'full';
  }

  /** The ledger says that memory is full, and the measurement that decides is in progress. */
  get isMeasuring(): boolean {
    return this.#state === 'measuring';
  }

  /** Whether any more data could abort the process. */
  get isExhausted(): boolean {
    return this.#heldBytes > EXHAUSTED_RATIO * this.#capacityBytes;
  }

  /** How much data can still be added; negative above the limits. History can be compacted, so it counts as free. */
  get freeBytes(): number {
    return Math.min(FULL_MEMORY_RATIO * this.#capacityBytes - this.#stateBytes, this.reservableBytes);
  }

  /** How much more memory can be set aside for the temporary cost of removing keys (the `removals` account). */
  get reservableBytes(): number {
    return PEAK_RATIO * this.#capacityBytes - this.#heldBytes - this.#ledger.accounts.removals.bytes;
  }

  /** How much one write may allocate while it is applied. */
  get scratchBytes(): number {
    return LIMIT_RATIO * this.#capacityBytes - this.usedBytes;
  }

  get maxHistoryBytes(): number {
    return Math.max(MIN_HISTORY_RATIO * this.#capacityBytes, this.freeBytes);
  }

  /** The heap in use, without garbage and without the accounts that have limits of their own. */
  get usedBytes(): number {
    return this.#heldBytes + this.#ledger.accounts.history.bytes;
  }

  get usage(): MemoryUsage {
    const accounts = Object.entries(this.#ledger.accounts).map(([name, { bytes }]) => [name, bytes]);
    return { ...Object.fromEntries(accounts), sessions: this.#sessionBytes, runtime: this.#runtimeBytes };
  }

  get #heldBytes(): number {
    const { snapshots, watches } = this.#ledger.accounts;
    return this.#stateBytes + snapshots.bytes + watches.bytes;
  }

  get #stateBytes(): number {
    const { keys, versions, leases } = this.#ledger.accounts;
    return keys.bytes + versions.bytes + leases.bytes + this.#sessionBytes + this.#runtimeBytes;
  }

  /**
   * The `sessions` account, reduced if the measured heap is smaller than the ledger says, since cached results may
   * share strings. No other account is reduced, because a measurement misses the unused space at the ends of V8's
   * pages.
   */
  get #sessionBytes(): number {
    const { bytes } = this.#ledger.accounts.sessions;
    return Math.max(0, bytes + this.#unaccountedBytes - this.#runtimeBytes);
  }

  get #runtimeBytes(): number {
    return Math.max(MIN_RUNTIME_BYTES, this.#unaccountedBytes);
  }

  /**
   * Called after the accounts have changed. `isBuildingStore`: a long command or a snapshot is building the next store,
   * which the accounts do not show yet. A measurement would mistake it for memory of the runtime.
   */
  update(now: number, isBuildingStore = false): void {
    this.#isBuildingStore = isBuildingStore;
    if (isBuildingStore) return;
    const { freeBytes } = this;
    if (this.isFull && freeBytes > RECOVERY_RATIO * this.#capacityBytes) this.#state = 'available';
    const isCrossing = this.#state === 'available' && freeBytes < 0;
    if (!isCrossing && !(this.isFull && now >= this.#nextMeasurementAt)) return;
    if (isCrossing) this.#state = 'measuring';
    this.#nextMeasurementAt = now + this.#capacityBytes / HEAP_BYTES_PER_MEASUREMENT_MS;
    this.#ledger.heap.measure(usedBytes => {
      this.#onMeasured(usedBytes);
      if (this.isMeasuring) this.#state = this.freeBytes < 0 ? 'full' : 'available';
    });
  }

  /**
   * Updates the estimate of the heap use that no account explains. The network accounts include buffers outside the
   * heap, so a measurement gives only a lower and an upper bound, and the estimate is clamped to them. An increase
   * counts only once the next collection confirms it, because objects that die during a collection survive it.
   */
  #onMeasured(usedBytes: number): void {
    if (this.#isBuildingStore) return;
    const {
      removals: _,
      peers,
      connections,
      requests,
      replies,
      anonymous,
      ...onHeap
    } = this.#ledger.accounts;
    const maxBytes = usedBytes - totalBytesOf(Object.values(onHeap));
    const minBytes = maxBytes - totalBytesOf([peers, connections, requests, replies, anonymous]);
    const confirmedBytes = Math.min(minBytes, this.#lastMinBytes);
    this.#unaccountedBytes = Math.min(maxBytes, Math.max(confirmedBytes, this.#unaccountedBytes));
    this.#lastMinBytes = minBytes;
  }
}

function totalBytesOf(accounts: readonly Account[]): number {
  return accounts.reduce((sum, { bytes }) => sum + bytes, 0);
}
