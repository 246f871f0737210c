import { expect } from 'chai';
import { OBJECT_BYTES } from '../../../server/memory/sizes.ts';
import {
  History,
  type HistoryBounds,
  type KeyEvent,
  UNBOUNDED_HISTORY,
} from '../../../server/state/history.ts';

const EVENT: KeyEvent = { key: '/a', entry: undefined, prev: undefined };

/** Adds revisions of these sizes. Revision n is written at the time n. */
function add(history: History, ...sizes: number[]): History {
  for (const size of sizes) {
    const rev = history.lastRev + 1;
    history.add([{ ...EVENT, key: `${rev}` }], rev, size, { date: rev, user: 'ann' }, size);
  }
  return history;
}

const tens = (count: number): number[] => Array(count).fill(10);
/** `extension`: how many revisions of size 10 fit in spare memory. */
type Bounds = Partial<HistoryBounds> & { readonly extension?: number };

function historyOf({ extension = 0, ...bounds }: Bounds): History {
  const history = new History({ ...UNBOUNDED_HISTORY, ...bounds });
  history.fitMemory(Number.POSITIVE_INFINITY, extension * (10 + OBJECT_BYTES.revision));
  return history;
}

describe('the exact bounds of the history', () => {
  const cases: [rule: string, bounds: Bounds, delivered: number, sizes: number[], compacted: number][] = [
    ['may fill its size limit', { characters: 30 }, 99, tens(4), 1],
    ['may fill a larger extension', { characters: 30, extension: 5 }, 99, tens(6), 1],
    ['ignores a smaller extension', { characters: 30, extension: 2 }, 99, tens(4), 1],
    ['keeps twice its size and one revision for a watch', { characters: 30 }, 0, tens(8), 1],
    ['does not double its extension for a watch', { characters: 30, extension: 8 }, 0, tens(10), 2],
    ['exempts the largest undelivered revision', { characters: 10 }, 0, [10, 100, 10], 0],
    ['exempts a revision only until it is compacted', { characters: 10 }, 0, [100, 10, 10, 5, 5], 2],
    ['exempts the later of two equally large revisions', { characters: 10 }, 0, [100, 100, 10], 1],
    ['keeps twice its revisions for a watch', { revisions: 3 }, 0, tens(7), 1],
    ['keeps nothing extra that a watch has received', { revisions: 3 }, 2, tens(6), 2],
    ['keeps a chunk of exactly the retention time', { revisions: 1, time: 8 }, 99, tens(40), 0],
    ['drops a chunk beyond the retention time', { revisions: 1, time: 7 }, 99, tens(40), 32],
    ['prefers the extended retention time', { revisions: 1, time: 7, extendedTime: 8 }, 99, tens(40), 0],
  ];
  for (const [rule, bounds, delivered, sizes, compacted] of cases) {
    it(`the history ${rule}`, () => {
      const history = historyOf(bounds);
      history.setWatchProgress(delivered);
      expect(add(history, ...sizes).compacted).to.equal(compacted);
    });
  }

  it('a delivered revision is no longer exempt from the size limit', () => {
    const history = historyOf({ characters: 100 });
    history.setWatchProgress(0);
    add(history, 90).setWatchProgress(1);
    expect(add(history, ...tens(22)).compacted).to.equal(2);
  });

  it('only a revision that is removed before its time for lack of memory counts as an early compaction', () => {
    const timed = add(historyOf({ characters: 30, extendedTime: 100 }), ...tens(5));
    timed.compactThrough(4);
    expect(new History(timed.bounds, timed)).to.include({
      compacted: 4,
      earlyCompactions: 2,
      addedCharacters: 50,
    });
    expect(add(historyOf({ characters: 30, time: 100 }), ...tens(5)).earlyCompactions).to.equal(0);
  });

  it('a pending compaction is not undone by a request for an earlier one', () => {
    const history = add(historyOf({}), ...tens(9));
    history.setWatchProgress(2);
    for (const rev of [7, 4]) history.compactThrough(rev);
    history.setWatchProgress(9);
    expect(history.compacted).to.equal(7);
  });

  it('compacting a large revision affects neither its neighbours nor a copy', () => {
    const history = add(historyOf({}), 10, 100_000, ...tens(40));
    const copy = new History(history.bounds, history);
    history.compactThrough(2);
    const keysOf = (source: History) => [2, 3, 33, 42].map(rev => source.at(rev)?.[0]?.key);
    expect(keysOf(history)).to.deep.equal([undefined, '3', '33', '42']);
    expect(keysOf(copy)).to.deep.equal(['2', '3', '33', '42']);
  });

  it('a previous value is charged once the revision that wrote it is compacted', () => {
    const history = add(historyOf({ revisions: 1 }), 10, 10);
    const replacing = (mod: number) => ({ ...EVENT, prev: { value: 'old', create: 1, mod, version: 1 } });
    expect([1, 2].map(mod => history.charactersOf(replacing(mod)))).to.deep.equal([64 + 2 + 3, 64 + 2]);
    history.add([EVENT, EVENT]);
    expect(history.characters).to.equal(2 * 66);
  });

  it('a reset history continues after the given revision, across chunks', () => {
    const history = add(historyOf({ revisions: 40 }), ...tens(5));
    history.resetTo(100, 7);
    expect([history.characters, history.attributionOf(100).date]).to.deep.equal([0, 7]);
    add(history, ...tens(80));
    for (let rev = 141; rev <= 180; rev += 1) expect(history.at(rev)?.[0]?.key).to.equal(`${rev}`);
  });
});

describe('dropping the extension of the history', () => {
  const cases: [bounds: Partial<HistoryBounds>, compacted: number][] = [
    [{ revisions: 10 }, 90],
    [{ revisions: 37 }, 63],
    [{ revisions: 36 }, 64],
    [{ revisions: 50, characters: 200 }, 80],
    [{ revisions: 50, characters: 199 }, 81],
    [{ revisions: 10, characters: 700, time: 1_000 }, 30],
    [{ revisions: 10, characters: 0 }, 100],
    [{ revisions: 500 }, 0],
  ];
  for (const [bounds, compacted] of cases) {
    it(`the bounds ${JSON.stringify(bounds)} leave the revisions after ${compacted} of 100`, () => {
      const history = add(historyOf({ ...bounds, extendedTime: 1_000, extension: 900 }), ...tens(100));
      history.dropExtension();
      expect(history).to.include({ compacted, characters: 10 * (100 - compacted) });
      expect(history.attributionOf(compacted).date).to.equal(compacted || undefined);
      add(history, 10);
      for (let rev = compacted + 1; rev <= 101; rev += 1)
        expect(history.at(rev)?.[0]?.key).to.equal(`${rev}`);
    });
  }

  it('a history without an extension keeps what a watch still needs', () => {
    const history = historyOf({ revisions: 3 });
    history.setWatchProgress(0);
    add(history, ...tens(6)).dropExtension();
    expect(history.compacted).to.equal(0);
  });
});
