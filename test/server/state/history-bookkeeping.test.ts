import { expect } from 'chai';
import {
  History,
  type KeyEvent,
  NO_HISTORY,
  UNATTRIBUTED,
  UNBOUNDED_HISTORY,
} from '../../../server/state/history.ts';

const EVENT: KeyEvent = { key: '/a', entry: undefined, prev: undefined };

/** Adds revisions up to `last`. Revision n has a size of n characters and the timestamp 10 * n. */
function extend(history: History, last: number): History {
  for (let rev = history.lastRev + 1; rev <= last; rev += 1)
    history.add([EVENT], rev, rev, { date: 10 * rev, user: 'ann' });
  return history;
}

/** Revisions 41 to 100, which begin and end in the middle of a chunk. */
const sixtyRevisions = () => extend(new History({ revisions: 60, characters: 1_000_000 }), 100);

describe('the bookkeeping of the history', () => {
  it('the history size after a given revision is the total size of the later retained revisions', () => {
    const history = sixtyRevisions();
    const sumAfter = (rev: number) => (100 * 101 - rev * (rev + 1)) / 2;
    for (let rev = 0; rev <= 140; rev += 1)
      expect(history.charactersAfter(rev), `after ${rev}`).to.equal(
        sumAfter(Math.min(Math.max(rev, 40), 100)),
      );
  });

  it('the history has the timestamp of each retained revision and of the last compacted one', () => {
    const history = sixtyRevisions();
    const dates = [1, 39, 40, 41, 100, 101, 500].map(rev => history.attributionOf(rev).date);
    expect(dates).to.deep.equal([undefined, undefined, 400, 410, 1_000, undefined, undefined]);
  });

  it('an empty history still has the timestamp of the last revision', () => {
    const emptied = new History(UNBOUNDED_HISTORY, sixtyRevisions());
    emptied.setWatchProgress(0);
    emptied.setBounds(NO_HISTORY);
    for (const history of [emptied, extend(new History(NO_HISTORY), 100)]) {
      expect(history).to.include({ compacted: 100, characters: 0 });
      expect(history.attributionOf(100)).to.deep.equal({ date: 1_000, user: undefined });
      history.resetTo(200);
      expect(history.attributionOf(200)).to.deep.equal(UNATTRIBUTED);
    }
  });

  it('a copy of a history compacts exactly like the original', () => {
    const describeState = (history: History) => [
      history.compacted,
      history.inherited,
      history.characters,
      history.attributionOf(history.compacted),
    ];
    const preparations: ((history: History) => void)[] = [
      history => history.rebase(1_000),
      history => history.setWatchProgress(90, 50),
      history => {
        history.setWatchProgress(50);
        history.compactThrough(70);
      },
      history => {
        history.setWatchProgress(100);
        history.add([EVENT], 101, 5_000_000);
      },
      history => history.setBounds({ revisions: 1, characters: 1_000_000, time: 50 }),
    ];
    const continuations: ((history: History) => void)[] = [
      () => {},
      history => extend(history, history.lastRev + 5),
      history => history.setWatchProgress(80),
      history => history.compactThrough(95),
      history => history.setBounds({ revisions: 1, characters: 1_000_000, time: 10 }),
    ];
    for (const prepare of preparations) {
      for (const proceed of continuations) {
        const original = sixtyRevisions();
        prepare(original);
        const copy = new History(original.bounds, original);
        proceed(original);
        proceed(copy);
        expect(describeState(copy)).to.deep.equal(describeState(original));
      }
    }
  });
});
