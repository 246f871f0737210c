/*
 * etcd's clients resume a watch after its last event, which may be weeks old. The watch may skip the compacted revisions
 * if the node can prove that it misses nothing in them (docs/design/watches.md#skipping-compacted-revisions).
 */
import { type KeyTarget, rangeOf } from '../../src/kv/key-range.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import { hasPrefix, stemOfPrefix } from '../../src/wire/binary-key.ts';
import { MAX_PROVEN_WATCH_KEYS } from '../../src/wire/limits.ts';
import type { KeyEvent, Revision } from './history.ts';
import type { Store } from './store.ts';
import { type Work, WorkMeter } from './work.ts';

type Target = Pick<KeyTarget, 'key' | 'prefix'>;

/** A proof that `writes` are the only events of a key or prefix from `firstRev` up to but excluding `nextRev`. */
export interface QuietRange {
  readonly firstRev: number;
  /** The writes of `firstRev`, if any. Their previous entries are compacted. */
  readonly writes: Revision;
  /** The first retained revision with an event, or else the store's next revision. */
  readonly nextRev: number;
}

/**
 * Finds how far back the keys provably did not change in the compacted revisions; undefined if they are too many. The
 * store must not change between the steps.
 */
export function* proveQuiet(store: Store, target: Target): Work<QuietRange | undefined> {
  const { key, prefix = '' } = target;
  const { compacted, inherited, skipped } = store.history;
  const meter = new WorkMeter();
  const deletions = store.deletions.lastDeletions(key ?? stemOfPrefix(prefix), key !== undefined, compacted);
  const survivors = new Survivors();
  let lastChangeRev = deletions.overall;
  let keyCount = 0;
  for (const [name, entry] of store.entriesInRange(rangeOf(target))) {
    keyCount += 1;
    if (keyCount > MAX_PROVEN_WATCH_KEYS) return undefined;
    if (entry.mod <= compacted) survivors.add(name, entry);
    lastChangeRev = Math.max(lastChangeRev, entry.mod);
    if (meter.endsStep(1)) yield;
  }
  // A retained overwrite or deletion hides a compacted write. The history is not read at all for keys that are idle.
  let nextRev = store.rev + 1;
  for (let rev = compacted + 1; rev <= lastChangeRev; rev = skipped.next(rev)) {
    for (const { key: name, prev } of store.history.at(rev) ?? []) {
      if (meter.endsStep(1)) yield;
      if (key === undefined ? !hasPrefix(name, prefix) : name !== key) continue;
      nextRev = Math.min(nextRev, rev);
      if (prev !== undefined && prev.mod <= compacted) survivors.add(name, prev);
      if (survivors.count > MAX_PROVEN_WATCH_KEYS) return undefined;
    }
  }
  // A single key that survived the compacted revisions was not deleted after its last write in them.
  const deletionRev = key !== undefined && survivors.count > 0 ? 0 : deletions.through;
  const unknownRev = Math.max(deletionRev, store.deletions.completeAfter, inherited);
  return survivors.lastWriteRev > unknownRev
    ? { firstRev: survivors.lastWriteRev, writes: survivors.lastWrites, nextRev }
    : { firstRev: unknownRev + 1, writes: [], nextRev };
}

/** The keys that existed at the last compacted revision, and the newest of their entries at that revision. */
class Survivors {
  count = 0;
  lastWriteRev = 0;
  lastWrites: KeyEvent[] = [];

  add(key: string, entry: Entry): void {
    this.count += 1;
    if (entry.mod < this.lastWriteRev) return;
    if (entry.mod > this.lastWriteRev) this.lastWrites = [];
    this.lastWriteRev = entry.mod;
    this.lastWrites.push({ key, entry, prev: undefined });
  }
}
