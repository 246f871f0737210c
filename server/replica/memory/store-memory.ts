import { evictSchemas, schemaCacheVersion } from '../../../config/schema/policy-schemas.ts';
import { type Notice, notice } from '../../../src/wire/notice.ts';
import {
  HeapTooSmallError,
  isAboutToAbort,
  marginBytesOf,
  warnIfHeapIsSmall,
  warnOfTightHeap,
} from '../../memory/heap-too-small.ts';
import { decodedLogBytes } from '../../memory/sizes.ts';
import { pinnedBytes } from '../../state/frozen-store.ts';
import type { Policies } from '../../state/policies.ts';
import type { Store } from '../../state/store.ts';
import type { ReplicaContext } from '../context.ts';
import { MORE_MEMORY_HINT } from './full-memory.ts';
import { dataBytesOf, metadataBytesOf, writeOf } from './write-costs.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock' | 'memory' | 'ledger'>;

/** The applied entries that a leader caches for lagging followers take at most this fraction of the log's account. */
const LOG_CACHE_RATIO = 3 / 8;
/** The state counts as growing once it has gained this fraction of the heap since the node started. */
const GROWTH_RATIO = 0.01;

/** Records the store and the log in the ledger, and fits the history and the caches to the memory that is left. */
export class StoreMemory {
  readonly #context: Context;
  /** The last entry that this node found on its disk. */
  readonly #recoveredIndex: number;
  readonly #initialStateBytes: number;
  #hasWarnedOfTightHeap = false;
  #hasWarnedOfSmallHeap = false;
  #earlyCompactions = 0;
  /** Until this time, the history may reach back less than its retention time. */
  #shortUntil = Number.NEGATIVE_INFINITY;
  /** What the `schemas` account was last computed from. */
  #countedPolicies: Policies | undefined;
  #countedCacheVersion = 0;

  constructor(context: Context) {
    this.#context = context;
    this.#recoveredIndex = context.state.log.last.index;
    this.#initialStateBytes = stateBytesOf(context.store);
  }

  /** Called in each sweep, and in each Ready cycle that does more than serve reads. */
  update(isBuildingStore = false): void {
    const { store, state, clock, memory, ledger } = this.#context;
    const { accounts } = ledger;
    const { history, memory: sizes } = store;
    const now = clock.now();
    this.#fitLogCache();
    accounts.keys.set(sizes.keys);
    accounts.versions.set(sizes.versions);
    accounts.leases.set(sizes.leases);
    accounts.sessions.set(sizes.sessions);
    memory.longResultBytes = store.sessions.longValueBytes;
    accounts.access.set(store.access.bytes);
    accounts.removals.set(store.removalBytes());
    accounts.snapshots.set(pinnedBytes(store));
    accounts.watches.set(history.awaitedBytes);
    // History beyond the configured limits may use at most half the free memory, so it shrinks before memory is full.
    const spareBytes = Math.min(accounts.history.maxBytes, memory.freeBytes / 2);
    history.fitMemory(memory.maxHistoryBytes, history.bounds.extendedTime === undefined ? 0 : spareBytes);
    accounts.history.set(history.bytes - history.awaitedBytes);
    if (history.earlyCompactions > this.#earlyCompactions) this.#shortUntil = now + history.retentionMs;
    this.#earlyCompactions = history.earlyCompactions;
    memory.update(now, isBuildingStore);
    memory.pending.settle(state.lastApplied, state.log.last.index);
    this.#fitSchemas();
    state.isFull = memory.isFull;
    this.#stopIfLogDoesNotFit();
    this.#hasWarnedOfSmallHeap ||= warnIfHeapIsSmall(ledger.heap, stateBytesOf(store));
  }

  #fitLogCache(): void {
    const { state, memory, ledger } = this.#context;
    const { log } = state;
    const maxHeapBytes = Math.min(LOG_CACHE_RATIO * ledger.accounts.log.maxBytes, memory.maxLogCacheBytes);
    const heapBytes = decodedLogBytes(log.cachedLength, log.cachedBytes);
    // The log knows only the size of its records.
    if (heapBytes > maxHeapBytes)
      log.shrinkCache(state.lastApplied, (maxHeapBytes / heapBytes) * log.cachedBytes);
    ledger.accounts.log.set(decodedLogBytes(log.cachedLength, log.cachedBytes));
  }

  /**
   * Committed entries cannot be refused, but they may have been admitted by an older version or for a larger heap.
   * Applying them would then abort the process at every start, without a word on the remedy.
   */
  #stopIfLogDoesNotFit(): void {
    const { store, state, memory, ledger } = this.#context;
    const { lastApplied, commitIndex, log } = state;
    const isAtRisk = lastApplied < commitIndex && (lastApplied < this.#recoveredIndex || memory.isOverloaded);
    const { heap } = ledger;
    if (!isAtRisk || !isAboutToAbort(heap, !memory.isOverloaded)) return;
    let unappliedBytes = 0;
    for (const entry of log.range(Math.max(lastApplied + 1, log.firstCachedIndex), log.last.index)) {
      const write = writeOf(entry);
      if (write !== undefined) unappliedBytes += dataBytesOf(write) + metadataBytesOf(write, store);
    }
    const neededBytes = heap.capacityBytes + store.removalBytes() + unappliedBytes;
    // The estimate charges an overwrite like a new key, so it says nothing about a state that keeps its size.
    const isGrowing = stateBytesOf(store) - this.#initialStateBytes > GROWTH_RATIO * heap.capacityBytes;
    if (isGrowing && unappliedBytes > marginBytesOf(heap, !memory.isOverloaded))
      throw new HeapTooSmallError(heap, neededBytes);
    if (!this.#hasWarnedOfTightHeap) warnOfTightHeap(heap, neededBytes);
    this.#hasWarnedOfTightHeap = true;
  }

  #fitSchemas(): void {
    const { store, memory, ledger } = this.#context;
    const { schemas } = ledger.accounts;
    const { maxSchemaBytes } = memory;
    const isCounted =
      store.policies === this.#countedPolicies && schemaCacheVersion() === this.#countedCacheVersion;
    if (isCounted && schemas.bytes <= maxSchemaBytes) return;
    schemas.set(evictSchemas(store.policies.withSchemas(), maxSchemaBytes));
    this.#countedPolicies = store.policies;
    this.#countedCacheVersion = schemaCacheVersion();
  }

  /** Reports a history that is shorter than its retention time for lack of memory. */
  get notices(): readonly Notice[] {
    const { store, state, clock } = this.#context;
    if (clock.now() >= this.#shortUntil) return [];
    const seconds = store.history.retentionMs / 1_000;
    const problem = `${state.id} lacks the memory for ${seconds} seconds of history, so paged lists and resumed watches may fail as compacted`;
    return [notice('short-history', `${problem}: shorten --history-time, or ${MORE_MEMORY_HINT}`)];
  }
}

/** The part of the store that cannot be dropped to make room, which is all but its history. */
function stateBytesOf({ memory, access }: Store): number {
  return memory.keys + memory.versions + memory.leases + memory.sessions + access.bytes;
}
