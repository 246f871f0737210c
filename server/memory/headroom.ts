/** How much memory a node has left, from its ledger and from measurements of its heap (see docs/design/memory.md). */

import { LIMIT_RATIO } from '../../src/ports/room.ts';
import { FULL_MEMORY_RATIO, LARGE_LIMITS, LIMITS } from '../../src/wire/limits.ts';
import type { Account, AccountName, Ledger } from './ledger.ts';
import { PausedValidations } from './paused-validations.ts';
import { PendingGrowth } from './pending-growth.ts';
import { StoreReaders } from './store-readers.ts';

/** The fraction of the heap that the state may use at its peak: during snapshots and the removal of all keys. */
const PEAK_RATIO = 0.88;
/** Above this fraction of the heap, a follower drops entries that add data. This happens if its heap is too small. */
const EXHAUSTED_RATIO = 0.85;
/** The ceiling is the fraction of the heap that a node may hold for good. It is lower in a small heap. */
const MAX_CEILING_RATIO = 0.93;
const MIN_CEILING_RATIO = 0.75;
/** The history, the caches and clients take this much above the ceiling, since each has a minimum share. */
const MIN_SHARES_RATIO = 0.04;
/**
 * This much stays free besides, for the copies that no account shows. A value of 1 MB can take 2 MB, and
 * exists as a line, as a parsed request, in the parts and the whole of its record, and as a previous value.
 */
const WORKING_BYTES = 12_000_000;
/**
 * Large metadata stops this far below the ceiling, so that clients can still open a session and remove
 * something. This far above it, a node closes watches, and a follower drops entries with large metadata.
 */
const CEILING_MARGIN_RATIO = 0.02;
export const SMALL_METADATA_BYTES = 4_096;
/** Loaded schemas are evicted above this fraction of the heap. */
const CACHE_RATIO = 0.75;
/** How much of the heap a collection may attribute to the runtime beyond a full memory before it is verified at once. */
const MAX_UNCONFIRMED_RATIO = 0.1;
/** When sessions have grown by this fraction of the heap, another measurement may discount them. */
const SESSION_GROWTH_RATIO = 0.01;
/** A node whose memory was full accepts writes again once this fraction of the heap is free. */
const RECOVERY_RATIO = 0.02;
/** The caches and the watches each keep this fraction of the heap however full it is, so that they work. */
const MIN_SHARE_RATIO = 1 / 64;
export const MIN_RUNTIME_BYTES = 8_000_000;
/** However full the heap is, the largest request can be received. */
const MIN_CLIENT_BYTES = LARGE_LIMITS.line + 65_536;
/** While memory is full, measurements are 1 ms apart per this many bytes of heap, to use a few percent of a core. */
const HEAP_BYTES_PER_MEASUREMENT_MS = 100_000;
/** The heap to allow for one character of a parsed value. It takes up to 12, and its validation adds more. */
const MAX_BYTES_PER_PARSED_CHARACTER = 22;
/** A dry run that has made no step for this long has ended, or its write was dropped. */
const SCRATCH_TIMEOUT_MS = 1_000;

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
  /**
   * The snapshot that this node is writing. Unlike a backup, it ends without the help of a client. It is urgent once the
   * heap has run out, or the log is too long for a restart. No entry may then be applied until it is written.
   */
  snapshot: 'none' | 'writing' | 'urgent' = 'none';
  /** The part of the `sessions` account that long values take. */
  longResultBytes = 0;
  readonly pending = new PendingGrowth();
  readonly validations = new PausedValidations(() => this.maxValidations);
  readonly readers = new StoreReaders();
  readonly #ledger: Ledger;
  readonly #capacityBytes: number;
  readonly #ceilingRatio: number;
  #state: 'available' | 'measuring' | 'full' = 'available';
  #nextMeasurementAt = 0;
  #measurementsInProgress = 0;
  /** The `sessions` account at the last update, and the part of it that the last garbage collection has seen. */
  #lastSessionBytes = 0;
  #measuredSessionBytes = 0;
  /** `Heap.slackBytes` after the last garbage collection. */
  #slackBytes = 0;
  #isBuildingStore = false;
  /** The estimated heap use that no account explains, and the lower bound for it from the last garbage collection. */
  #unaccountedBytes = MIN_RUNTIME_BYTES;
  #lastMinBytes = MIN_RUNTIME_BYTES;
  /** The lowest `runtime` since `verifyRuntime` last measured it. */
  #verifiedRuntimeBytes = MIN_RUNTIME_BYTES;
  /** What a dry run may hold, and when `update` first saw its last step. */
  #scratch: { readonly bytes: number; notedAt?: number } | undefined;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
    this.#capacityBytes = ledger.heap.capacityBytes;
    const ratio = Math.max(MIN_CEILING_RATIO, 1 - MIN_SHARES_RATIO - WORKING_BYTES / this.#capacityBytes);
    this.#ceilingRatio = Math.min(MAX_CEILING_RATIO, ratio);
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

  /** Whether the snapshot that is being written keeps so much replaced data alive that a further write may not fit. */
  get mustAwaitSnapshot(): boolean {
    if (this.snapshot !== 'writing') return this.snapshot === 'urgent';
    return this.#freeBytesDuringSnapshot < MIN_SHARE_RATIO * this.#capacityBytes;
  }

  /** The writes that make a snapshot keep much data also fill the log and the queues to the peers. */
  get #freeBytesDuringSnapshot(): number {
    const { snapshots, log, peers } = this.#ledger.accounts;
    if (snapshots.bytes <= MIN_SHARE_RATIO * this.#capacityBytes) return Number.POSITIVE_INFINITY;
    const workingBytes = Math.max(WORKING_BYTES, (1 - LIMIT_RATIO) * this.#capacityBytes);
    return this.#capacityBytes - workingBytes - this.#heldBytes - log.bytes - peers.bytes;
  }

  /** Whether the state is larger than any leader with the same heap would have let it grow. */
  get isOverloaded(): boolean {
    return this.#heldBytes > this.#overloadedBytes;
  }

  /**
   * Reserves memory for metadata that a write may retain, until it is applied. `reservedBytes` must stay free besides.
   * Returns `unknown` while earlier writes or a measurement have yet to show whether it fits.
   */
  reserveMetadata(bytes: number, reservedBytes: number): 'reserved' | 'unknown' | 'no room' {
    const limitBytes = bytes <= SMALL_METADATA_BYTES ? this.#ceilingBytes : this.#largeCeilingBytes;
    const maxBytes = Math.min(limitBytes, LIMIT_RATIO * this.#capacityBytes - reservedBytes);
    const spareBytes = maxBytes - this.#heldBytes;
    if (this.pending.bytes + bytes <= spareBytes) {
      this.pending.add(bytes);
      return 'reserved';
    }
    if (bytes <= spareBytes) return 'unknown';
    if (!this.#haveSessionsGrown) return 'no room';
    if (this.#measurementsInProgress === 0) this.#measure();
    return 'unknown';
  }

  /**
   * Called before a write is rejected. Collections may have found the memory of work that has ended since, such as
   * loading a schema. So if `runtime` has grown, this measures it again, and returns `unknown` until that is done.
   */
  verifyRuntime(): 'verified' | 'unknown' {
    // Waiting writes are checked before the `update` that acts on a measurement.
    if (this.#hasRecovered) return 'unknown';
    const growthBytes = this.#runtimeBytes - this.#verifiedRuntimeBytes;
    if (growthBytes <= CEILING_MARGIN_RATIO * this.#capacityBytes) return 'verified';
    if (this.#measurementsInProgress === 0)
      this.#measure(() => {
        this.#verifiedRuntimeBytes = this.#runtimeBytes;
      });
    return 'unknown';
  }

  get #hasRecovered(): boolean {
    return this.isFull && this.freeBytes > RECOVERY_RATIO * this.#capacityBytes;
  }

  get #ceilingBytes(): number {
    return this.#ceilingRatio * this.#capacityBytes;
  }

  get #largeCeilingBytes(): number {
    return (this.#ceilingRatio - CEILING_MARGIN_RATIO) * this.#capacityBytes;
  }

  get #overloadedBytes(): number {
    return (this.#ceilingRatio + CEILING_MARGIN_RATIO) * this.#capacityBytes;
  }

  /** Watches need not respect the reserve for removals, since they can be closed. */
  get hasRoomForWatcher(): boolean {
    return (
      this.#hasFewWatchers || this.#heldBytes + this.#ledger.accounts.watchers.bytes < this.#ceilingBytes
    );
  }

  get #hasFewWatchers(): boolean {
    return this.#ledger.accounts.watchers.bytes < MIN_SHARE_RATIO * this.#capacityBytes;
  }

  get #bytesBelowPeak(): number {
    return PEAK_RATIO * this.#capacityBytes - this.#heldBytes - this.#ledger.accounts.watchers.bytes;
  }

  /** Whether open watches must give up memory to the state, to a long removal, or to a snapshot that is being loaded. */
  lacksRoomForWatchers(isLoadingSnapshot: boolean): boolean {
    if (this.#hasFewWatchers) return false;
    const { watchers, removals } = this.#ledger.accounts;
    const stateBytes = isLoadingSnapshot
      ? FULL_MEMORY_RATIO * this.#capacityBytes
      : this.#heldBytes + (this.#isBuildingStore ? removals.bytes : 0);
    // Sessions that no measurement has discounted yet may not be real.
    const unmeasuredBytes = this.#ledger.accounts.sessions.bytes - this.#measuredSessionBytes;
    // Nor may the last few percent of the runtime, which includes garbage while the node is busy.
    const garbageBytes = Math.min(
      this.#runtimeBytes - MIN_RUNTIME_BYTES,
      CEILING_MARGIN_RATIO * this.#capacityBytes,
    );
    return stateBytes + watchers.bytes - unmeasuredBytes - garbageBytes > this.#overloadedBytes;
  }

  /** How much data can still be added; negative above the limits. The history and watches yield, so they count as free. */
  get freeBytes(): number {
    const maxStateBytes = FULL_MEMORY_RATIO * this.#capacityBytes + (this.#ledger.heap.extraStateBytes ?? 0);
    return Math.min(maxStateBytes - this.#stateBytes, this.reservableBytes);
  }

  /** How much more memory can be set aside for the temporary cost of removing keys (the `removals` account). */
  get reservableBytes(): number {
    return PEAK_RATIO * this.#capacityBytes - this.#heldBytes - this.#ledger.accounts.removals.bytes;
  }

  /** How much one write may allocate while it is applied. */
  get scratchBytes(): number {
    return LIMIT_RATIO * this.#capacityBytes - this.#heldBytes - this.#ledger.accounts.history.bytes;
  }

  /** Like `scratchBytes`, for an entry that is committed. The log may then hold a backlog that exceeds the margin. */
  get bytesForApplying(): number {
    const marginBytes = (1 - LIMIT_RATIO) * this.#capacityBytes;
    return this.scratchBytes - Math.max(0, this.#ledger.accounts.log.bytes - marginBytes);
  }

  /** How many validations may be in progress, since each may hold a parsed value while it is paused. At least one. */
  get maxValidations(): number {
    return Math.max(1, Math.floor(this.scratchBytes / (MAX_BYTES_PER_PARSED_CHARACTER * LIMITS.value)));
  }

  /** Called at each step of a dry run, so that no measurement takes its part of `scratchBytes` for the runtime. */
  noteScratchInUse(bytes: number): void {
    if (bytes > 0 && bytes >= (this.#scratch?.bytes ?? 0)) this.#scratch = { bytes };
  }

  get maxHistoryBytes(): number {
    const spareBytes = Math.min(
      this.freeBytes,
      this.reservableBytes - this.#ledger.accounts.watchers.bytes,
      this.#freeBytesDuringSnapshot,
    );
    return Math.max(MIN_SHARE_RATIO * this.#capacityBytes, spareBytes);
  }

  /** The applied entries in memory only save a leader from reading its disk, so they get what the history leaves. */
  get maxLogCacheBytes(): number {
    const { history, watchers } = this.#ledger.accounts;
    return Math.max(
      MIN_SHARE_RATIO * this.#capacityBytes,
      this.reservableBytes - history.bytes - watchers.bytes,
    );
  }

  /** It is 0 before memory counts as full, since schemas may take more than their account shows. */
  get maxSchemaBytes(): number {
    if (this.isMeasuring) return 0;
    const { schemas } = this.#ledger.accounts;
    const spareBytes = CACHE_RATIO * this.#capacityBytes - (this.usedBytes - schemas.bytes);
    return Math.max(MIN_SHARE_RATIO * this.#capacityBytes, Math.min(schemas.maxBytes, spareBytes));
  }

  /** The heap in use, without garbage and without the accounts that have fixed limits. */
  get usedBytes(): number {
    const { history, watchers, schemas } = this.#ledger.accounts;
    return this.#heldBytes + history.bytes + watchers.bytes + schemas.bytes;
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
    const { keys, versions, leases, access } = this.#ledger.accounts;
    return (
      keys.bytes + versions.bytes + leases.bytes + access.bytes + this.#sessionBytes + this.#runtimeBytes
    );
  }

  get #haveSessionsGrown(): boolean {
    const growth = this.#ledger.accounts.sessions.bytes - this.#measuredSessionBytes;
    return growth > SESSION_GROWTH_RATIO * this.#capacityBytes;
  }

  /**
   * The `sessions` account, reduced if the measured heap is smaller than the ledger says, since cached results may
   * share strings. No other account is reduced, because a measurement misses the unused space at the ends of V8's
   * pages. For the same reason, long values are reduced only as far as the size of the pages proves.
   */
  get #sessionBytes(): number {
    const reducedBytes = this.#ledger.accounts.sessions.bytes + this.#unaccountedBytes - this.#runtimeBytes;
    return Math.max(0, reducedBytes, Math.min(this.longResultBytes, reducedBytes + this.#slackBytes));
  }

  get #runtimeBytes(): number {
    return Math.max(MIN_RUNTIME_BYTES, this.#unaccountedBytes);
  }

  /**
   * Called after the accounts have changed. `isBuildingStore`: a long command or a snapshot is building the next store,
   * which the accounts do not show yet. A measurement would mistake it for memory of the runtime.
   */
  update(now: number, isBuildingStore = false): void {
    this.validations.expire(now);
    this.#isBuildingStore = isBuildingStore;
    if (isBuildingStore) return;
    this.#expireScratch(now);
    this.#expireDiscount();
    this.#fitClientAccounts();
    const { freeBytes } = this;
    if (this.#hasRecovered) this.#state = 'available';
    const unconfirmedBytes = this.#lastMinBytes - this.#unaccountedBytes;
    const mayBeFull =
      freeBytes < 0 || unconfirmedBytes > freeBytes + MAX_UNCONFIRMED_RATIO * this.#capacityBytes;
    const isCrossing = this.#state === 'available' && mayBeFull;
    // On a busy machine a measurement takes long, so the interval starts when it ends.
    const intervalMs = this.#capacityBytes / HEAP_BYTES_PER_MEASUREMENT_MS;
    if (this.#measurementsInProgress > 0) this.#nextMeasurementAt = now + intervalMs;
    const isDue = this.isFull && now >= this.#nextMeasurementAt;
    const isDoubtful =
      this.#measurementsInProgress === 0 && this.#bytesBelowPeak < 0 && this.#haveSessionsGrown;
    if (!isCrossing && !isDue && !isDoubtful) return;
    if (isCrossing) this.#state = 'measuring';
    this.#nextMeasurementAt = now + intervalMs;
    this.#measure();
  }

  /** The limits for clients assume a state of at most `FULL_MEMORY_RATIO`, which metadata may exceed. */
  #fitClientAccounts(): void {
    const { calls, requests, watchers } = this.#ledger.accounts;
    const leftBytes = this.#overloadedBytes - this.#heldBytes - watchers.bytes;
    calls.fitTo(Math.max(Math.min(MIN_CLIENT_BYTES, MIN_SHARE_RATIO * this.#capacityBytes), leftBytes));
    requests.fitTo(Math.max(MIN_CLIENT_BYTES, leftBytes / 2));
  }

  #expireScratch(now: number): void {
    if (this.#scratch === undefined) return;
    this.#scratch.notedAt ??= now;
    if (now - this.#scratch.notedAt > SCRATCH_TIMEOUT_MS) this.#scratch = undefined;
  }

  /** The results that sessions have dropped may be the discounted ones, so later results must not inherit the discount. */
  #expireDiscount(): void {
    const { bytes } = this.#ledger.accounts.sessions;
    const droppedBytes = Math.max(0, this.#lastSessionBytes - bytes);
    this.#unaccountedBytes += Math.min(droppedBytes, this.#runtimeBytes - this.#unaccountedBytes);
    this.#measuredSessionBytes = Math.max(0, this.#measuredSessionBytes - droppedBytes);
    this.#lastSessionBytes = bytes;
  }

  #measure(done?: () => void): void {
    this.#measurementsInProgress += 1;
    const { snapshots } = this.#ledger.accounts;
    const pinnedBytes = snapshots.bytes;
    this.#ledger.heap.measure(usedBytes => {
      this.#measurementsInProgress -= 1;
      // The data of a snapshot that has ended meanwhile may have survived this collection.
      this.#onMeasured(usedBytes, Math.max(0, pinnedBytes - snapshots.bytes));
      if (this.isMeasuring) this.#state = this.freeBytes < 0 ? 'full' : 'available';
      done?.();
    });
  }

  /**
   * Updates the estimate of the heap use that no account explains. The network accounts include buffers outside the
   * heap, and a dry run may not have allocated its memory yet. So a measurement gives only a lower and an upper bound,
   * and the estimate is clamped to them. An increase counts only once the next collection confirms it, because objects
   * that die during a collection survive it.
   */
  #onMeasured(usedBytes: number, releasedBytes = 0): void {
    if (this.#isBuildingStore) return;
    const {
      removals: _,
      peers,
      connections,
      requests,
      replies,
      anonymous,
      notifications,
      ...onHeap
    } = this.#ledger.accounts;
    const maxBytes = usedBytes - totalBytesOf(Object.values(onHeap));
    const networkBytes = totalBytesOf([peers, connections, requests, replies, anonymous, notifications]);
    const minBytes = maxBytes - networkBytes - releasedBytes - (this.#scratch?.bytes ?? 0);
    const confirmedBytes = Math.min(minBytes, this.#lastMinBytes);
    this.#unaccountedBytes = Math.min(maxBytes, Math.max(confirmedBytes, this.#unaccountedBytes));
    this.#verifiedRuntimeBytes = Math.min(this.#verifiedRuntimeBytes, this.#runtimeBytes);
    this.#lastMinBytes = minBytes;
    this.#measuredSessionBytes = onHeap.sessions.bytes;
    this.#slackBytes = this.#ledger.heap.slackBytes?.() ?? 0;
  }
}

function totalBytesOf(accounts: readonly Account[]): number {
  return accounts.reduce((sum, { bytes }) => sum + bytes, 0);
}
