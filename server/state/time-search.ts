/*
 * Finds the revision that was current at a time. Each revision has the date of its leader's clock, so the dates step back
 * when a leader's clock is behind, or after one that was ahead. A time can then fit at several places:
 *
 *     a clock is behind:   10:00  [10:01]  10:02  07:03  (10:01)
 *     a clock is ahead:    09:00  (10:01)  12:30  10:00  [10:01]  10:02
 *
 * Neither the first nor the last place is always right, and nothing says which clock was wrong. The search takes the
 * place with the closest date, since users ask for a time next to a change.
 */
import { partitionPoint } from '../../src/collections/partition-point.ts';
import type { Moment } from './kept-versions.ts';
import type { Store } from './store.ts';

/** The revisions from `start` up to, but not including, `end`. Their dates never decrease. */
interface OrderedRun {
  readonly start: number;
  readonly end: number;
  /** The first known revision from this one on. */
  momentFrom(rev: number): Moment | undefined;
}

interface Place {
  readonly after: Moment;
  readonly distanceMs: number;
}

/** The last revision known to be older than `date`. Of compacted revisions, only those with kept versions are dated. */
export function lastBefore(store: Pick<Store, 'history' | 'versions'>, date: number): Moment {
  const places: Place[] = [];
  /** The place after the latest older revision, until a newer one follows. */
  let open: Place | undefined = { after: { rev: 0 }, distanceMs: Number.POSITIVE_INFINITY };
  for (const run of orderedRunsOf(store)) {
    const { older, newer } = neighboursIn(run, date);
    if (older?.date !== undefined)
      open = {
        after: older,
        distanceMs: Math.min(date - older.date, open?.distanceMs ?? Number.POSITIVE_INFINITY),
      };
    if (newer?.date === undefined || open === undefined) continue;
    places.push({ after: open.after, distanceMs: Math.min(newer.date - date, open.distanceMs) });
    open = undefined;
  }
  if (open !== undefined) places.push(open);
  return places.reduce((best, place) => (place.distanceMs < best.distanceMs ? place : best)).after;
}

function orderedRunsOf({ history, versions }: Pick<Store, 'history' | 'versions'>): OrderedRun[] {
  const kept = {
    start: 0,
    end: history.compacted + 1,
    momentFrom: (rev: number) => versions.momentFrom(rev),
  };
  const retained = {
    start: history.compacted,
    end: history.lastRev + 1,
    momentFrom: (rev: number) => history.momentOf(rev),
  };
  return [...splitAt(kept, versions.backdatedRevs), ...splitAt(retained, history.backdatedRevs)];
}

function splitAt({ start, end, momentFrom }: OrderedRun, revs: Iterable<number>): OrderedRun[] {
  const splits = [...revs].filter(rev => rev > start && rev < end).sort((a, b) => a - b);
  return [start, ...splits].map((rev, index) => ({ start: rev, end: splits[index] ?? end, momentFrom }));
}

function neighboursIn(
  { start, end, momentFrom }: OrderedRun,
  date: number,
): Record<'older' | 'newer', Moment | undefined> {
  const momentInRun = (rev: number): Moment | undefined => {
    const moment = rev < start ? undefined : momentFrom(rev);
    return moment !== undefined && moment.rev < end ? moment : undefined;
  };
  const boundary = partitionPoint(start, end, rev => {
    const moment = momentInRun(rev);
    return moment !== undefined && (moment.date ?? 0) < date;
  });
  return { older: momentInRun(boundary - 1), newer: momentInRun(boundary) };
}
