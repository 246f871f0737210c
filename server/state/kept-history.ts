/** Serves reads at revisions that the history has compacted, from the versions that `keepVersions` policies retain. */
import {
  isBeforeEnd,
  isWithinPrefix,
  type KeyRange,
  type KeyTarget,
  rangeOf,
  rangesOverlap,
} from '../../src/kv/key-range.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { hasGapAfter } from './kept-gaps.ts';
import { byPosition, type KeptChange, type Moment, type Position } from './kept-versions.ts';
import type { Store } from './store.ts';
import type { Work, WorkMeter } from './work.ts';

/** The field that marks a reply which may lack leased keys, because it needs the kept changes after `rev`. */
export function leasedOmission(
  { history, versions }: Store,
  range: KeyRange,
  rev: number,
): { readonly omitsLeased?: true } {
  return rev < history.compacted && hasGapAfter(versions.gaps, range, rev) ? { omitsLeased: true } : {};
}

/** Since when the changes of every key in a range have been recorded; undefined unless one policy covers the range. */
export function versionsKeptSince({ policies, versions }: Store, range: KeyRange): Moment | undefined {
  for (let chain = policies.matching(range.from); chain !== undefined; chain = chain.outer) {
    const { prefix } = chain.policy;
    const start = versions.starts.get(prefix);
    if (start !== undefined && isWithinPrefix(range, prefix)) return start;
  }
  return undefined;
}

/** The oldest revision at which every key of a range is known, from the history or from the kept versions. */
export function* oldestReadableRevision(store: Store, range: KeyRange, meter: WorkMeter): Work<Moment> {
  const { history, versions } = store;
  const compacted = { rev: history.compacted, date: history.attributionOf(history.compacted).date };
  let oldest = versionsKeptSince(store, range) ?? compacted;
  for (const purge of versions.purges)
    if (purge.rev > oldest.rev && rangesOverlap(purge, range)) oldest = purge;
  for (const [key, { trimmed }] of versions.inRange(range)) {
    if (oldest.rev >= compacted.rev) break;
    if (trimmed !== undefined && trimmed.rev > oldest.rev) oldest = trimmed;
    if (meter.endsStep(1, key.length)) yield;
  }
  return oldest.rev < compacted.rev ? oldest : compacted;
}

/**
 * Finds the first keys of a range whose versions at `rev` were kept by a policy, but have since been trimmed or purged.
 * The result is one `key`, or the range from `key` to `to`. A COMPACTED error reports it, so that the client can skip
 * those keys and read the rest.
 */
export function* firstUnreadableRange(
  store: Store,
  range: KeyRange,
  rev: number,
  meter: WorkMeter,
): Work<{ readonly key: string; readonly to?: string } | undefined> {
  const { versions } = store;
  if ((versionsKeptSince(store, range)?.rev ?? Number.POSITIVE_INFINITY) > rev) return undefined;
  const purge = versions.purges.find(purge => purge.rev > rev && rangesOverlap(purge, range));
  if (purge !== undefined) {
    // The user may not be allowed to know of keys outside the range.
    const key = byCodePoint(purge.from, range.from) > 0 ? purge.from : range.from;
    return { key, to: (purge.to !== undefined && isBeforeEnd(purge.to, range) ? purge.to : range.to) ?? '' };
  }
  for (const [key, { trimmed }] of versions.inRange(range)) {
    if (trimmed !== undefined && trimmed.rev > rev) return { key };
    if (meter.endsStep(1, key.length)) yield;
  }
  return undefined;
}

/** The kept changes from a position on, oldest first. For a prefix, the caller must filter out other keys. */
export function keptChangesFrom(
  { versions }: Store,
  target: KeyTarget,
  start: Position,
): Iterable<KeptChange> {
  if (target.key !== undefined)
    return versions.get(target.key)?.changes.filter(change => byPosition(change, start) >= 0) ?? [];
  const [first] = versions.inRange(rangeOf(target));
  return first === undefined ? [] : versions.changesFrom(start);
}

/** The entry that a kept change wrote; undefined if it deleted the key. */
export function entryAfter(store: Store, { key, rev }: KeptChange): Entry | undefined {
  const next = store.versions.get(key)?.changes.find(change => change.rev > rev);
  return next === undefined ? store.get(key) : next.prev;
}
