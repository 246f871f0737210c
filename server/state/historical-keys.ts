import { hasOutlineName } from '../../config/document/listing.ts';
import { BTree } from '../../src/kv/b-tree.ts';
import type { KeyRange } from '../../src/kv/key-range.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { explainRenumbering, explainSkip, wasWrittenBy } from '../../src/wire/renumbered-revision.ts';
import { revisionsChanging } from './changed-revisions.ts';
import { oldestReadableRevision } from './kept-history.ts';
import type { Store } from './store.ts';
import type { Work, WorkMeter } from './work.ts';

/** A range at a past revision: the current keys, with the later events from the history or the kept versions undone. */
export class HistoricalKeys {
  readonly #store: Store;
  readonly #range: KeyRange;
  /** The keys that changed after the requested revision, each with its entry at that revision. */
  readonly #changed = new BTree<string, Entry | undefined>(undefined, byCodePoint);
  /** The number of keys at the requested revision, minus the current number. */
  #countDelta = 0;
  /** The part of `#countDelta` that is due to outlines. */
  #outlineDelta = 0;

  private constructor(store: Store, range: KeyRange) {
    this.#store = store;
    this.#range = range;
  }

  *#readHistoryAfter(rev: number, meter: WorkMeter): Work<void> {
    const { from, to } = this.#range;
    for (const revision of revisionsChanging(this.#store, this.#range, rev)) {
      for (const { key, entry, prev } of this.#store.history.at(revision) ?? []) {
        if (meter.endsStep(1, key.length)) yield;
        if (byCodePoint(key, from) < 0 || (to !== undefined && byCodePoint(key, to) >= 0)) continue;
        // The `prev` of a key's first later event is its entry at the requested revision.
        this.#changed.setIfNotPresent(key, prev);
        this.#adjustCount(key, Number(prev !== undefined) - Number(entry !== undefined));
      }
    }
  }

  /** Changes to leased keys may not have been kept. So an entry with a lease counts as absent before it was written. */
  *#readKeptVersionsAfter(rev: number, meter: WorkMeter): Work<void> {
    const isLaterLeased = ({ lease, mod }: Entry) => lease !== undefined && !wasWrittenBy(mod, rev);
    for (const [key, { changes, isDeleted }] of this.#store.versions.inRange(this.#range)) {
      if (meter.endsStep(changes.length, key.length)) yield;
      const next = changes.find(change => change.rev > rev);
      if (next === undefined) continue;
      const entry = next.prev === undefined || isLaterLeased(next.prev) ? undefined : next.prev;
      this.#changed.set(key, entry);
      this.#adjustCount(key, Number(entry !== undefined) - Number(!isDeleted));
    }
    for (const [key, entry] of this.#store.entriesInRange(this.#range)) {
      if (meter.endsStep(1, key.length)) yield;
      if (isLaterLeased(entry) && this.#changed.setIfNotPresent(key, undefined)) this.#adjustCount(key, -1);
    }
  }

  #adjustCount(key: string, delta: number): void {
    this.#countDelta += delta;
    if (hasOutlineName(key)) this.#outlineDelta += delta;
  }

  /** Fails if the revision is in the future, or if any key of the range is unknown at that revision. */
  static *atRevision(
    store: Store,
    range: KeyRange,
    rev: number,
    meter: WorkMeter,
  ): Work<HistoricalKeys | Failure> {
    if (rev > store.rev) {
      const message = `revision ${rev} is a future revision: the current revision is ${store.rev}`;
      return failure('FUTURE_REV', message, { rev: store.rev });
    }
    if (store.history.skipped.has(rev))
      return failure('COMPACTED', explainSkip(rev), { compacted: store.history.skipped.next(rev) });
    const isInHistory = rev >= store.history.compacted;
    const compacted = isInHistory ? 0 : (yield* oldestReadableRevision(store, range, meter)).rev;
    if (rev < compacted) {
      const message = `revision ${rev} has been compacted: the oldest available revision is ${compacted}`;
      const hint =
        'start the nodes with a longer --history-time, or keep more versions with raftline policy set';
      return failure('COMPACTED', explainRenumbering(rev, compacted) ?? `${message}; ${hint}`, { compacted });
    }
    const keys = new HistoricalKeys(store, range);
    yield* isInHistory ? keys.#readHistoryAfter(rev, meter) : keys.#readKeptVersionsAfter(rev, meter);
    return keys;
  }

  /** Merges the current keys with the changed ones. */
  *entries(isReversed: boolean): Generator<readonly [string, Entry]> {
    const changed = isReversed ? this.#changed.entriesReversed() : this.#changed.entries();
    let nextChange = changed.next();
    for (const present of this.#store.entriesInRange(this.#range, isReversed)) {
      let hasChanged = false;
      for (; nextChange.done !== true; nextChange = changed.next()) {
        const [key, entry] = nextChange.value;
        const order = byCodePoint(key, present[0]);
        if (isReversed ? order < 0 : order > 0) break;
        hasChanged = order === 0;
        if (entry !== undefined) yield [key, entry];
      }
      if (!hasChanged) yield present;
    }
    for (; nextChange.done !== true; nextChange = changed.next()) {
      const [key, entry] = nextChange.value;
      if (entry !== undefined) yield [key, entry];
    }
  }

  get count(): number {
    return this.#store.count(this.#range) + this.#countDelta;
  }

  get outlineCount(): number {
    return this.#store.outlineKeys.count(this.#range) + this.#outlineDelta;
  }
}
