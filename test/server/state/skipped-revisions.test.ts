import { expect } from 'chai';
import { History, type HistoryBounds, UNBOUNDED_HISTORY } from '../../../server/state/history.ts';
import { SkippedRevisions } from '../../../server/state/skipped-revisions.ts';

describe('skipped revisions', () => {
  it('have the position of the last revision before them, and no position has them', () => {
    const skipped = new SkippedRevisions().with([2, 5]).with([5, 6]).with([7, 10]);
    const revisions = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11];
    expect(revisions.filter(rev => skipped.has(rev))).to.deep.equal([3, 4, 8, 9]);
    expect(revisions.map(rev => skipped.positionOf(rev))).to.deep.equal([1, 2, 2, 2, 3, 4, 5, 5, 5, 6, 7]);
    expect(revisions.map(rev => skipped.next(rev))).to.deep.equal([2, 5, 5, 5, 6, 7, 10, 10, 10, 11, 12]);
  });
});

describe('a history with a skip', () => {
  const [LAST, NEXT] = [40, 1_000_000];

  /** Calls `check` after each revision, with a history that has skipped and its twin that has not. */
  function compareWithTwin(bounds: HistoryBounds, check: (history: History, twin: History) => void): void {
    const [history, twin] = [new History(bounds), new History(bounds)];
    for (let date = 1; date <= 120; date += 1) {
      if (date === LAST + 1) {
        history.skipTo(NEXT, 0);
        twin.add([], 0, 0, { date: LAST, user: undefined });
      } else {
        const events = [{ key: `/${'k'.repeat(date)}`, entry: undefined, prev: undefined }];
        for (const each of [history, twin]) each.add(events, 0, undefined, { date, user: undefined });
      }
      check(history, twin);
    }
  }

  const renumber = (rev: number) => (rev > LAST ? rev - LAST - 1 + NEXT : rev);
  const describeAt = (history: History, rev: number) => ({
    events: history.at(rev),
    date: history.attributionOf(rev).date,
    characters: history.charactersAfter(rev),
    bytes: history.bytesAfter(rev),
    isFarBehind: history.isFarBehind(rev, Number.POSITIVE_INFINITY),
  });

  function expectSame(history: History, twin: History): void {
    expect(history).to.include({ compacted: renumber(twin.compacted), lastRev: renumber(twin.lastRev) });
    for (const rev of [twin.compacted, twin.compacted + 1, LAST, LAST + 1, twin.lastRev])
      expect(describeAt(history, renumber(rev)), `revision ${rev}`).to.deep.equal(describeAt(twin, rev));
    if (twin.lastRev > LAST)
      expect(describeAt(history, NEXT - 1), 'a skipped revision').to.deep.include({
        ...describeAt(twin, LAST),
        events: undefined,
      });
  }

  for (const revisions of [0, 1, 24, 50])
    it(`counts only the revisions that exist against a limit of ${revisions}`, () =>
      compareWithTwin({ ...UNBOUNDED_HISTORY, revisions }, expectSame));

  it('drops the same revisions from the copy for a snapshot', () =>
    compareWithTwin({ ...UNBOUNDED_HISTORY, revisions: 24, extendedTime: 1_000 }, (history, twin) => {
      const copies = [new History(history.bounds, history), new History(twin.bounds, twin)] as const;
      for (const copy of copies) copy.dropExtension();
      expectSame(...copies);
    }));
});
