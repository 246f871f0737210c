import { expect } from 'chai';
import { serializeStore } from '../../../server/state/image.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { ANN, fill, set, storeAfter, storeWithAnn, write, yieldsOf } from './stores.ts';

/** A store in which no part of the state has its initial value. */
function fullStore(): Store {
  const store = storeWithAnn(
    {},
    { op: 'set-policy', prefix: '/', keepVersions: 2 },
    { op: 'grant', ttl: 5, by: ANN, at: 100, epoch: 1_000 },
    { op: 'session', by: ANN },
    { op: 'session' },
    set('/a', 'x'.repeat(1_024), { lease: 1, by: ANN, large: true }),
    { op: 'note-backup' },
    { op: 'token-key', key: 'secret', at: 200 },
  );
  return Object.assign(store, { ancestors: ['first'] });
}

describe('the state of a store as a whole', () => {
  const observe = (store: Store) => ({
    image: JSON.stringify([...serializeStore(store)]),
    usage: store.quotaUsage.forUser(ANN),
    memory: store.memory,
    values: store.maxValueLength,
  });

  it('a copy and a replaced store have every part of the state', () => {
    const replaced = new Store();
    replaced.replaceWith(fullStore());
    for (const store of [new Store(fullStore()), replaced])
      expect(observe(store)).to.deep.equal(observe(fullStore()));
  });

  it('a new store is empty', () => {
    expect(new Store()).to.include({
      maxValueLength: 0,
      bytes: 0,
      hasChanged: false,
    });
  });

  it('a successor cluster records its ancestor, and has neither the token key nor the sessions', () => {
    const store = fullStore();
    rebaseForNewCluster(store, 'second');
    rebaseForNewCluster(store);
    expect(store).to.deep.include({ ancestors: ['first', 'second'], tokenKey: undefined });
    expect(store.quotaUsage.forUser(ANN)).to.include({ leases: 1, sessions: 0 });
    expect([store.sessions.size, store.sessions.lastId]).to.deep.equal([0, 2 * NEW_CLUSTER_OFFSET + 2]);
  });

  it('a backup has no token key', () => {
    const store = fullStore();
    store.prepareBackup();
    expect(store.tokenKey).to.equal(undefined);
  });

  it('the hash covers the cluster time, the last ids, leases, sessions, users and policies', () => {
    const changes: ((store: Store) => unknown)[] = [
      () => {},
      store => store.advanceTime(1),
      store => store.leases.restoreLastId(1),
      store => store.sessions.restoreLastId(1),
      store => store.leases.grant(5, 0, undefined, 9),
      store => store.sessions.restore({ id: 1, ttl: 5, used: 0, floor: 0 }),
      store => store.access.restoreLastId(1, false),
      store => Object.assign(store, { policies: store.policies.with('/', { prefix: '/' }) }),
      store => store.versions.setStart('/', { rev: 0 }),
    ];
    const hashes = changes.map(change => {
      const store = new Store();
      change(store);
      return store.hash;
    });
    expect(new Set(hashes).size).to.equal(changes.length);
  });
});

describe('the keys of a store', () => {
  withThresholds({ visitsPerStep: 1_024 });

  it('a range is counted exactly', () => {
    const store = fill(storeAfter(), 5);
    const ranges = [['/00001', '/00003'], ['/00004'], ['/00005'], ['/00003', '/00001']] as [
      string,
      string?,
    ][];
    expect(ranges.map(([from, to]) => store.count({ from, to }))).to.deep.equal([2, 1, 0, 0]);
    expect(new Store().count({ from: '', to: undefined })).to.equal(0);
  });

  it('a key without an owner counts toward no quota', () => {
    expect(storeAfter(set('/a'), set('/a', 'longer')).quotaUsage.forUser(0)).to.include({
      keys: 0,
      bytes: 0,
    });
  });

  it('a limited rollback undoes the newest changes, and the rest can still be undone', () => {
    const store = storeAfter(set('/a', 'old'));
    const { hash, bytes } = store;
    for (const key of ['/a', '/b', '/c']) store.put(key, 'new');
    expect([store.rollback(2), store.size, store.get('/a')?.value]).to.deep.equal([2, 1, 'new']);
    expect([store.rollback(2), store.hash]).to.deep.equal([1, hash]);
    expect(write(store, set('/d')).bytes - bytes).to.equal(80 + 24 + 56 + 40 + 56);
  });

  it('a commit merges the events of a key, and takes a step for each 1,024 events', () => {
    const yieldsFor = (count: number) => {
      const store = new Store();
      for (let index = 0; index < count; index += 1) store.put('/a', `${index}`);
      return [yieldsOf(store.commitInSteps()), store.history.at(1)?.length];
    };
    expect([1_023, 1_024].map(yieldsFor)).to.deep.equal([
      [0, 1],
      [1, 1],
    ]);
  });

  it('writes of one user share an attribution within 100 ms, unless one has a message', () => {
    const writes = [
      { at: 0, epoch: 0 },
      { at: 99 },
      { message: 'why' },
      {},
      { at: 100 },
      { who: 'ann' },
      { who: 'ann' },
    ];
    const { history } = storeAfter(...writes.map(fields => set('/a', 'x', fields)));
    const isShared = [2, 3, 4, 5, 6, 7].map(
      rev => history.attributionOf(rev) === history.attributionOf(rev - 1),
    );
    expect(isShared).to.deep.equal([true, false, false, false, false, true]);
  });
});
