import { expect } from 'chai';
import { HistoricalKeys } from '../../../server/state/historical-keys.ts';
import { keptChangesFrom, oldestReadableRevision } from '../../../server/state/kept-history.ts';
import type { Store } from '../../../server/state/store.ts';
import { runToCompletion, WorkMeter } from '../../../server/state/work.ts';
import { slow } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { fill, read, set, storeAfter, write, yieldsOf } from './stores.ts';

const keep = (prefix: string, keepVersions = 1) => ({ op: 'set-policy', prefix, keepVersions });
const compacted = (store: Store) => write(store, { op: 'compact', rev: store.rev });
const oldestOf = (store: Store, from: string, to?: string) =>
  runToCompletion(oldestReadableRevision(store, { from, to }, new WorkMeter())).rev;

describe('the oldest revision at which a range is known', () => {
  withThresholds({ visitsPerStep: 1_024 });

  it('a range is known since the policy that covers all of it keeps versions', () => {
    const withoutVersions = { op: 'set-policy', prefix: '/a/c/', sensitive: ['x'] };
    const store = compacted(storeAfter(set('x'), keep('/a/b/'), keep('/a/'), withoutVersions, set('x')));
    expect(oldestOf(store, '/a/b/', '/a/b0')).to.equal(1);
    expect(oldestOf(store, '/a/b/', '/a/c')).to.equal(2);
    expect(oldestOf(store, '/a/c/', '/a/c0')).to.equal(2);
    expect(oldestOf(store, '/a/', '/b')).to.equal(5);
  });

  it('a policy inside one that keeps versions inherits its start, and a new number keeps the start', () => {
    const store = compacted(storeAfter(set('x'), keep('/a/'), keep('/a/b/'), keep('/a/', 2), set('x')));
    expect([oldestOf(store, '/a/', '/a0'), oldestOf(store, '/a/b/', '/a/b0')]).to.deep.equal([1, 1]);
  });

  it('a purge affects only the ranges that share a key with it', () => {
    const store = compacted(storeAfter(keep(''), set('m'), { op: 'purge', prefix: 'm' }, set('z')));
    const ranges = [['a', 'm'], ['a', 'ma'], ['mz', 'o'], ['n', 'o'], ['a'], ['n']] as [string, string?][];
    expect(ranges.map(([from, to]) => oldestOf(store, from, to))).to.deep.equal([0, 2, 2, 0, 2, 0]);
  });

  it('the latest of all trimmed changes and purges in a range decides', () => {
    const writes = ['c', 'a', 'b', 'a', 'b', 'c'].map(key => set(key));
    const store = compacted(storeAfter(keep(''), ...writes));
    expect([oldestOf(store, 'a'), oldestOf(store, 'a', 'b'), oldestOf(store, 'c')]).to.deep.equal([4, 3, 2]);
    store.versions.addPurge({ from: 'a', to: 'b', rev: 1 });
    store.versions.setStart('', { rev: 5 });
    expect(oldestOf(store, 'a')).to.equal(5);
  });

  it('a range is known as far back as the history reaches, whatever was trimmed', () => {
    const store = storeAfter(set('a'), set('a'), keep(''), set('a'), set('a'), { op: 'compact', rev: 1 });
    expect(oldestOf(store, 'a')).to.equal(1);
  });

  slow.it(
    'the kept versions are examined 1,024 keys in a step, and only if the history does not suffice',
    () => {
      const store = fill(storeAfter(keep('/')), 1_024);
      const range = { from: '/', to: '0' };
      expect(yieldsOf(oldestReadableRevision(store, range, new WorkMeter()))).to.equal(0);
      compacted(store);
      expect(yieldsOf(oldestReadableRevision(store, range, new WorkMeter()))).to.equal(1);
      expect(yieldsOf(HistoricalKeys.atRevision(store, range, 1, new WorkMeter()))).to.equal(3);
    },
  );

  it('a key or prefix without kept versions has no changes to scan', () => {
    const store = storeAfter(keep('/'), set('/a'));
    const countOf = (target: object) => [...keptChangesFrom(store, target, { rev: 0, item: 0 })].length;
    expect([{ prefix: '/a' }, { prefix: '/b' }, { key: '/b' }].map(countOf)).to.deep.equal([1, 0, 0]);
  });

  it('the keys of a compacted revision are counted and read in either direction', () => {
    const later = [
      { op: 'remove', key: '/a' },
      set('/b', 'new'),
      set('/d'),
      set('/e'),
      { op: 'remove', key: '/e' },
    ];
    const store = compacted(storeAfter(keep('/', 9), set('/a'), set('/b'), set('/c'), ...later));
    const range = { op: 'range', key: '/', to: '0', rev: 4 };
    const keysOf = (desc: boolean) =>
      read(store, { ...range, desc }).entries.map(({ key }: { key: string }) => key);
    expect([keysOf(false).join(''), keysOf(true).join('')]).to.deep.equal(['/a/b/c', '/c/b/a']);
    expect([3, 4, 5, 8].map(rev => read(store, { ...range, rev, only: 'count' }).count)).to.deep.equal([
      2, 3, 2, 4,
    ]);
  });
});
