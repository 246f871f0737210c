import { expect } from 'chai';
import { HistoryRetention } from '../../../src/replica/history-retention.ts';
import { apply } from '../../../src/state/commands.ts';
import type { HistoryBounds } from '../../../src/state/history.ts';
import { ImageReader, serializeStore } from '../../../src/state/image.ts';
import { Store } from '../../../src/state/store.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

const BOUNDS: HistoryBounds = { revisions: 100, characters: 200_000, extendedTime: 300_000 };
const VALUE = 'v'.repeat(1_000);

/** A store that gets ten writes per second, in a heap of this size. */
function startStore(maxBytes: number, bounds = BOUNDS) {
  const store = new Store(undefined, bounds);
  apply(store, { op: 'upgrade', level: 7, version: '1.0.0' });
  const memory = {
    maxBytes,
    isFull: false,
    others: 0,
    get usedBytes() {
      return store.bytes + this.others;
    },
  };
  const context = { store, memory, state: { id: 'n1' }, clock: { now: () => store.time } };
  const retention = new HistoryRetention(context as never, bounds);
  const write = (seconds: number, value = VALUE) => {
    for (let count = 0; count < seconds * 10; count += 1) {
      retention.adjust();
      apply(store, { op: 'set', key: `k${count % 7}`, value, at: store.time + 100 });
    }
  };
  return { store, memory, retention, write, seconds: () => (store.rev - store.history.compacted) / 10 };
}

describe('the extended history of a node with an etcd port', () => {
  it('spare memory holds five minutes of history, and no more', () => {
    const { write, seconds, retention } = startStore(100_000_000);
    write(400);
    expect(seconds()).to.be.within(300, 305);
    expect(retention.notice).to.equal(undefined);
  });

  long.unless(IS_MUTATION_RUN)(
    'a notice reports a history that is short for lack of memory, until it is long enough again',
    () => {
      const { write, seconds, retention } = startStore(8_000_000);
      write(300);
      expect(seconds()).to.be.within(100, 200);
      expect(retention.notice).to.include('n1 lacks the memory for 300 seconds of history');
      write(700, '');
      expect(seconds()).to.be.at.least(300);
      expect(retention.notice).to.equal(undefined);
    },
  );

  it('the history gives way to other uses of memory, down to its configured size', () => {
    const { store, memory, write } = startStore(100_000_000);
    write(100);
    memory.others = 50_000_000;
    write(1);
    expect(store.history.characters).to.be.within(BOUNDS.characters - 2_000, BOUNDS.characters);
  });

  it('a lagging watcher does not make the history outgrow the spare memory', () => {
    const { store, memory, write } = startStore(8_000_000);
    memory.others = 1_600_000;
    store.history.setWatchProgress(0, 0);
    write(290);
    expect(store.history.characters).to.be.above(2 * BOUNDS.characters);
    expect(memory.usedBytes / memory.maxBytes).to.be.below(0.46);
  });

  it('the replay of a long log at startup causes no notice', () => {
    const { store, write, retention } = startStore(100_000_000);
    for (let count = 0; count < 500; count += 1) apply(store, { op: 'set', key: 'k', value: VALUE, at: 1 });
    expect(store.history.earlyCompactions).to.be.above(0);
    write(1);
    expect(retention.notice).to.equal(undefined);
  });

  it('a compaction on request causes no notice', () => {
    const { store, write, retention } = startStore(100_000_000);
    write(50);
    apply(store, { op: 'compact', rev: store.rev });
    write(1);
    expect(retention.notice).to.equal(undefined);
  });

  it('a snapshot has only the history that a node without an etcd port would keep', () => {
    for (const [bounds, revisions] of [
      [BOUNDS, 100],
      [{ ...BOUNDS, time: 300_000 }, 187],
    ] as const) {
      const { store, write } = startStore(100_000_000, bounds);
      write(100);
      const copy = new Store(store);
      copy.history.dropExtension();
      expect(copy.history.characters).to.be.at.most(BOUNDS.characters);
      expect(store.history.compacted).to.equal(0);
      const reader = new ImageReader();
      for (const record of serializeStore(copy)) reader.addRecord(record);
      const { history, rev } = reader.finish();
      expect(rev - history.compacted).to.equal(revisions);
      expect(history.at(history.compacted + 1)).to.deep.equal(store.history.at(history.compacted + 1));
    }
  });
});
