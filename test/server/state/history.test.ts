import { expect } from 'chai';
import { apply } from '../../../server/state/commands.ts';
import { History } from '../../../server/state/history.ts';
import { Store } from '../../../server/state/store.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

const event = (key: string, value = '') => {
  const entry = { value, create: 1, mod: 1, version: 1 };
  return { key, entry, prev: undefined };
};

describe('the history of revisions', () => {
  slow.it('the history keeps a limited number of the latest revisions', () => {
    const history = new History({ revisions: 100, characters: 1_000_000 });
    expect([history.compacted, history.lastRev, history.at(1)]).to.deep.equal([0, 0, undefined]);
    for (let rev = 1; rev <= 1_000; rev += 1) {
      history.add([event(`/${rev}`)]);
      expect(history.lastRev).to.equal(rev);
      expect(history.compacted).to.equal(Math.max(0, rev - 100));
      expect(history.at(history.compacted)).to.equal(undefined);
      expect(history.at(history.compacted + 1)?.[0]?.key).to.equal(`/${history.compacted + 1}`);
      expect(history.at(rev)?.[0]?.key).to.equal(`/${rev}`);
      expect(history.at(rev + 1)).to.equal(undefined);
    }
  });

  it('the history has a size limit in characters, and drops a single revision that exceeds the limit', () => {
    const history = new History({ revisions: 1_000, characters: 10_000 });
    for (let rev = 1; rev <= 100; rev += 1) history.add([event('/a', 'x'.repeat(900))]);
    expect(history.lastRev - history.compacted).to.be.within(9, 11);
    history.add([event('/a', 'x'.repeat(20_000))]);
    expect([history.compacted, history.lastRev]).to.deep.equal([101, 101]);
    history.add([event('/b')]);
    expect(history.at(102)?.[0]?.key).to.equal('/b');
  });

  it('revisions that watches still need are retained up to twice the size limit, plus one oversized revision', () => {
    const history = new History({ revisions: 1_000, characters: 10_000 });
    history.add([event('/a')]);
    history.setWatchProgress(1);
    for (const size of [9_000, 50_000]) history.add([event('/a', 'x'.repeat(size))]);
    expect([history.compacted, history.lastRev]).to.deep.equal([1, 3]);
    history.setWatchProgress(3);
    expect(history.compacted).to.equal(3);
    for (let rev = 4; rev <= 100; rev += 1) history.add([event('/a', 'x'.repeat(900))]);
    expect(history.lastRev - history.compacted).to.be.within(19, 22);
    history.setWatchProgress(100);
    expect(history.lastRev - history.compacted).to.be.within(9, 11);
  });

  it('a watch that is catching up extends the count and size limits, but does not delay an explicit compaction', () => {
    const history = new History({ revisions: 10, characters: 10_000 });
    history.setWatchProgress(Number.POSITIVE_INFINITY, 0);
    for (let rev = 1; rev <= 25; rev += 1) history.add([event('/a')]);
    expect(history.compacted).to.equal(5);
    history.compactThrough(8);
    expect(history.compacted).to.equal(8);
    history.setWatchProgress(25);
    expect(history.compacted).to.equal(15);
  });

  it('the latest revision is retained until it is dispatched, even if it follows a larger revision', () => {
    const history = new History({ revisions: 10, characters: 10_000 });
    history.setWatchProgress(0);
    for (const size of [90_000, 50_000]) history.add([event('/a', 'x'.repeat(size))]);
    expect(history.at(2)).to.have.length(1);
  });

  it('an explicit compaction removes revisions only after they have been dispatched to watches', () => {
    const store = new Store();
    for (let rev = 1; rev <= 100; rev += 1) apply(store, { op: 'set', key: '/a', value: `${rev}` });
    expect(apply(store, { op: 'compact', rev: 40 })).to.deep.equal({ ok: true, rev: 100 });
    expect([store.history.compacted, store.get('/a')?.version]).to.deep.equal([40, 100]);
    store.history.setWatchProgress(60);
    apply(store, { op: 'compact', rev: 100 });
    expect(store.history.compacted).to.equal(60);
    store.history.setWatchProgress(100);
    expect(store.history.compacted).to.equal(100);
    expect(apply(store, { op: 'compact', rev: 101 })).to.have.nested.property('error.code', 'FUTURE_REV');
  });

  it('revisions within the retention time are kept beyond the revision count limit', () => {
    const history = new History({ revisions: 50, characters: 100_000, time: 60_000 });
    for (let rev = 1; rev <= 500; rev += 1) history.add([event('/a')], rev * 1_000);
    expect(history.lastRev - history.compacted, 'whole pieces').to.be.within(60, 60 + 32);
    for (let rev = 501; rev <= 900; rev += 1) history.add([event('/a')], 500_000);
    expect(history.lastRev - history.compacted, 'many at a time').to.be.within(460, 460 + 32);
    history.add([event('/a')], 10_000_000);
    expect(history.lastRev - history.compacted, 'long after').to.be.within(50, 50 + 32);
    for (let rev = 1; rev <= 200; rev += 1) history.add([event('/a', 'x'.repeat(900))], 10_000_000);
    expect(history.lastRev - history.compacted).to.be.within(99, 105);
  });

  it('a previous value counts towards the history size only if no retained revision holds it', () => {
    const value = 'x'.repeat(900);
    const entry = (mod: number) => ({ value, create: 1, mod, version: 1 });
    const history = new History({ revisions: 1_000, characters: 10_000 });
    for (let rev = 1; rev <= 100; rev += 1)
      history.add([{ key: '/a', entry: entry(rev), prev: entry(rev - 1) }]);
    expect(history.lastRev - history.compacted).to.be.within(9, 11);
    for (let rev = 101; rev <= 200; rev += 1) history.add([{ key: '/a', entry: undefined, prev: entry(1) }]);
    expect(history.lastRev - history.compacted).to.be.within(9, 11);
  });

  it('copies of a history change independently', () =>
    withSeed(random => {
      const histories = [
        { history: new History({ revisions: 70, characters: 10_000 }), keys: [] as string[] },
      ];
      for (let step = 0; step < 3_000; step += 1) {
        const history = random.pick(histories);
        if (random.chance(0.01)) {
          histories.push({
            history: new History(history.history.bounds, history.history),
            keys: [...history.keys],
          });
        }
        const key = `/${step}`;
        history.history.add([event(key)]);
        history.keys.push(key);
      }
      for (const { history, keys } of histories) {
        expect(history.lastRev).to.equal(keys.length);
        expect(history.compacted).to.equal(Math.max(0, keys.length - 70));
        for (let rev = history.compacted + 1; rev <= history.lastRev; rev += 1) {
          expect(history.at(rev)?.[0]?.key).to.equal(keys[rev - 1]);
        }
      }
    }));

  it('a revision has one event for each changed key', () => {
    const store = new Store();
    for (const key of ['/a', '/b', '/c']) apply(store, { op: 'set', key, value: 'old' });
    apply(store, { op: 'remove', prefix: '/' });
    expect(store.history.at(4)?.map(({ key, entry, prev }) => [key, entry, prev?.value])).to.deep.equal([
      ['/a', undefined, 'old'],
      ['/b', undefined, 'old'],
      ['/c', undefined, 'old'],
    ]);
    apply(store, { op: 'remove', key: '/a' });
    expect(store.history.lastRev).to.equal(4);
    store.put('/a', 'for a moment');
    store.delete('/a');
    store.commit();
    expect(store.history.at(5)).to.deep.equal([{ key: '/a', entry: undefined, prev: undefined }]);
  });
});
