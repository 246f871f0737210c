/*
 * The history is ordered by revision, so a read of the past of a few keys would scan the changes of all others. But each
 * entry names the revision that wrote it, whose event has the entry before. Following these links finds every change of
 * the current keys. Only deleted keys leave no link, so the revisions up to the last deletion must still be scanned.
 */
import { isBeforeEnd, type KeyRange } from '../../src/kv/key-range.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { stemOfPrefix } from '../../src/wire/binary-key.ts';
import { byCodePoint, prefixEnd } from '../../src/wire/key-order.ts';
import type { Store } from './store.ts';

/** The revisions after `afterRev` that may have changed a key of the range, in order. The history must retain them. */
export function* revisionsChanging(store: Store, range: KeyRange, afterRev: number): Generator<number> {
  const { skipped, lastRev } = store.history;
  const isShort = lastRev - afterRev <= THRESHOLDS.visitsPerStep;
  const linkedAfter = isShort ? lastRev : Math.max(afterRev, lastPossibleDeletion(store, range));
  const linked = linkedAfter < lastRev ? linkedRevisions(store, range, linkedAfter) : [];
  const lastScanned = linked === undefined ? lastRev : linkedAfter;
  for (let rev = skipped.next(afterRev); rev <= lastScanned; rev = skipped.next(rev)) yield rev;
  yield* linked ?? [];
}

/** The summary of deletions knows only single keys and prefixes. */
function lastPossibleDeletion({ deletions, history }: Store, { from, to }: KeyRange): number {
  const isKey = to === `${from}\0`;
  if (!isKey && to !== prefixEnd(from)) return history.lastRev;
  const { overall } = deletions.lastDeletions(isKey ? from : stemOfPrefix(from), isKey, 0);
  return Math.max(overall, deletions.completeAfter, history.inherited);
}

/** The revisions after `afterRev` that wrote the current keys of a range; undefined if finding them takes over a step. */
function linkedRevisions(store: Store, range: KeyRange, afterRev: number): number[] | undefined {
  let visitsLeft = THRESHOLDS.visitsPerStep - store.count(range);
  if (visitsLeft < 0) return undefined;
  const revisions = new Set<number>();
  for (const [, { mod }] of store.entriesInRange(range)) if (mod > afterRev) revisions.add(mod);
  // The loop also visits the revisions that it adds.
  for (const rev of revisions) {
    const events = store.history.at(rev) ?? [];
    visitsLeft -= events.length;
    if (visitsLeft < 0) return undefined;
    for (const { key, prev } of events) {
      const isInRange = byCodePoint(key, range.from) >= 0 && isBeforeEnd(key, range);
      if (isInRange && prev !== undefined && prev.mod > afterRev) revisions.add(prev.mod);
    }
  }
  return [...revisions].sort((a, b) => a - b);
}
