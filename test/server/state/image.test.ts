import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

/** A transaction that creates and removes the same key. */
const CREATE_AND_REMOVE_TXN = {
  op: 'txn',
  then: [
    { op: 'set', key: '/gone', value: 'at once' },
    { op: 'remove', key: '/gone' },
  ],
} as const;

describe('the image of a store, as in snapshots and backups', () => {
  it('a store can be restored exactly from its image, whatever its keys', () => {
    return withSeed(random => {
      const store = new Store();
      const names = ['/a', '/a/b', '/ä', '/\uff5e', '/\u{1f600}', '__proto__', '/nul\u0000', '/line\n'];
      for (let change = random.below(200); change > 0; change -= 1) {
        const key = `${random.pick(names)}${random.below(20)}`;
        if (random.chance(0.3)) store.delete(key);
        else store.put(key, `v${random.below(1_000)}`);
        store.commit();
      }
      const copy = read(imageRecords(store));
      expect(copy.hash).to.equal(store.hash);
      expect([...copy.entries('')]).to.deep.equal([...store.entries('')]);
      expect(copy.put('/next', 'x').mod).to.equal(store.put('/next', 'x').mod);
    });
  });

  slow.it('an image shows the store as of one revision, while the store changes', () => {
    const store = new Store();
    for (let key = 0; key < 500; key += 1) store.put(`/k/${key}`, 'before');
    store.commit();
    const { hash } = store;
    const image = serializeStore(new Store(store));
    const records: unknown[] = [];
    for (const record of image) {
      records.push(record);
      store.put(`/k/${records.length}`, 'after');
      store.delete(`/k/${records.length + 1}`);
      store.commit();
    }
    expect(read(records).hash).to.equal(hash);
  });

  for (const level of [FEATURE_LEVEL.historyReferences - 1, FEATURE_LEVEL.historyReferences]) {
    slow.it(
      `at feature level ${level}, an image restores the whole history, even one that is at its size limit`,
      () =>
        withSeed(random => {
          const bounds = { revisions: 150, characters: random.pick([5_000, 20_000, 1_000_000]) };
          let store = new Store(undefined, bounds);
          store.raiseFeatureLevel(level);
          for (let restart = 0; restart < 8; restart += 1) {
            for (let change = random.below(120); change > 0; change -= 1) {
              const key = `/${random.below(3)}/${random.below(10)}`;
              if (random.chance(0.05)) apply(store, { op: 'remove', prefix: key.slice(0, 3) });
              else if (random.chance(0.03)) apply(store, CREATE_AND_REMOVE_TXN);
              else if (random.chance(0.1)) apply(store, { op: 'remove', key });
              else apply(store, { op: 'set', key, value: String(change).padEnd(random.below(600)) });
            }
            if (random.chance(0.2)) rebaseForNewCluster(store);
            const restored = read(imageRecords(store));
            restored.history.setBounds(bounds);
            expect(revisionsOf(restored)).to.deep.equal(revisionsOf(store));
            store = restored;
          }
        }),
    );
  }

  slow.it('a node with less memory than the image’s writer loads only the most recent history', () => {
    const store = new Store();
    for (let rev = 1; rev <= 1_000; rev += 1)
      apply(store, { op: 'set', key: '/a', value: `${rev}`.padEnd(934) });
    const { history } = read(imageRecords(store), store.memory.keys + store.history.bytesAfter(990));
    expect([history.compacted, history.lastRev]).to.deep.equal([990, 1_000]);
    expect(history.at(991)).to.deep.equal(store.history.at(991));
  });

  it('an image contains the time of the last complete backup', () => {
    const store = new Store();
    expect(read(imageRecords(store)).lastBackupAt).to.equal(undefined);
    const outcome = apply(store, { op: 'note-backup', at: 5_000, epoch: 1_700_000_000_000 });
    expect(outcome).to.deep.equal({ ok: true, rev: 0 });
    expect(read(imageRecords(store)).lastBackupAt).to.equal(1_700_000_005_000);
  });

  it('an image stores each value once, unless it must be readable by earlier versions', () => {
    const store = new Store();
    store.raiseFeatureLevel(FEATURE_LEVEL.historyReferences - 1);
    for (const value of ['first', 'second', 'third']) apply(store, { op: 'set', key: '/a', value });
    const values = () => JSON.stringify(imageRecords(store)).match(/first|second|third/g);
    expect(values()).to.have.length(6);
    store.raiseFeatureLevel(FEATURE_LEVEL.historyReferences);
    expect(values()).to.have.members(['first', 'second', 'third']);
  });

  it('an image with a reference to a missing value is rejected', () => {
    const store = new Store();
    apply(store, { op: 'set', key: '/a', value: 'x' });
    expect(() => read([...imageRecords(store), { set: '/b' }])).to.throw('refers to a key');
    expect(() => read([...imageRecords(store), { prev: true }])).to.throw('unknown record type');
  });

  it('an image contains leases, sessions with their results, cluster time and the history', () => {
    const store = new Store();
    for (const command of [
      { op: 'grant', ttl: 10, at: 1_000 },
      { op: 'session', ttl: 60, at: 2_000 },
      { op: 'set', key: '/leased', value: 'x', lease: 1, session: 1, seq: 3, prev: true, at: 3_000 },
      {
        op: 'set',
        key: '/leased',
        value: 'y',
        lease: 1,
        if: [{ absent: true }],
        session: 1,
        seq: 4,
        at: 3_000,
      },
      { op: 'set', key: '/a', value: 'x' },
      { op: 'set', key: '/a', value: 'y' },
      { op: 'remove', prefix: '/' },
      CREATE_AND_REMOVE_TXN,
      { op: 'set', key: '/leased', value: 'z', lease: 1 },
      { op: 'session', at: 4_000 },
      { op: 'time', at: 5_000 },
      { op: 'upgrade', level: 2, version: '0.2.0' },
    ] as const) {
      apply(store, command as Command);
    }
    const copy = read(imageRecords(store));
    expect([copy.hash, copy.time, copy.level]).to.deep.equal([store.hash, 5_000, 2]);
    expect(copy.history.lastRev).to.equal(6);
    expect([...copy.leases.entries(0)]).to.deep.equal([...store.leases.entries(0)]);
    expect(copy.leases.keysOf(1, 10)).to.deep.equal(['/leased']);
    expect([...serializeStore(copy)]).to.deep.equal([...serializeStore(store)]);
    const retry = {
      op: 'set',
      key: '/leased',
      value: 'x',
      lease: 1,
      session: 1,
      seq: 3,
      prev: true,
      at: 6_000,
    } as const;
    for (const target of [store, copy]) {
      expect(apply(target, retry)).to.deep.equal({ ok: true, rev: 1, mod: 1, prev: null });
    }
    for (let rev = 1; rev <= 6; rev += 1) {
      const events = store.history.at(rev)?.map(({ key, entry, prev }) => ({ key, entry, prev }));
      expect(copy.history.at(rev)).to.deep.equal(events).and.not.to.deep.equal([]);
    }
    for (const target of [store, copy]) apply(target, { op: 'time', at: 60_000 });
    expect([copy.hash, copy.size, copy.sessions.size]).to.deep.equal([store.hash, 0, 2]);
  });

  it('a restored history shares its values with the keys, so that none is in memory twice', () => {
    const store = new Store();
    for (const value of ['x', 'y', 'z']) apply(store, { op: 'set', key: '/a', value: value.repeat(1_000) });
    const copy = read(imageRecords(store));
    const pastRevisions = [1, 2, 3].map(rev => copy.history.at(rev)?.[0]);
    expect(pastRevisions[2]?.entry).to.equal(copy.get('/a'));
    expect(pastRevisions[2]?.prev).to.equal(pastRevisions[1]?.entry);
    expect(pastRevisions[1]?.prev).to.equal(pastRevisions[0]?.entry);
  });

  it('a restored history respects the limits of the node that loads it', () => {
    const store = new Store(undefined, { revisions: 100, characters: 1_000_000 });
    for (let step = 0; step < 250; step += 1) apply(store, { op: 'set', key: '/a', value: String(step) });
    const copy = read(imageRecords(store));
    expect([copy.history.compacted, copy.history.lastRev]).to.deep.equal([150, 250]);
    expect(copy.history.at(151)?.[0])
      .to.deep.include({ key: '/a' })
      .and.nested.include({ 'entry.value': '150' });
    const targetStore = new Store(undefined, { revisions: 10, characters: 1_000_000 });
    targetStore.replaceWith(copy);
    expect([targetStore.history.compacted, targetStore.history.lastRev]).to.deep.equal([240, 250]);
  });

  it('an image with a missing, changed, repeated or invalid key is rejected', () => {
    const store = new Store();
    for (const key of ['/a', '/b', '/c']) store.put(key, 'x');
    store.commit();
    const [head, a, b, c] = imageRecords(store) as [unknown, unknown[], unknown[], unknown[]];
    expect(() => read([head, a, b])).to.throw('2 keys');
    expect(() => read([head, a, b, ['/c', 'y', 1, 1, 1]])).to.throw('hash');
    expect(() => read([head, a, b, b])).to.throw('duplicate');
    expect(() => read([head, a, b, ['/c', 'x', 1, 1]])).to.throw('malformed key record');
    expect(() => read([head, a, b, 7])).to.throw('unknown record type');
    expect(() => read([a, b, c])).to.throw('malformed header record');
    expect(() => read([])).to.throw('no record');
  });

  it('replaceWith gives an existing store the revision, hash and key order of another store', () => {
    const targetStore = new Store();
    targetStore.put('/old', 'x');
    targetStore.commit();
    const other = new Store();
    other.put('/\u{1f600}', 'x');
    other.commit();
    other.put('/\uff5e', 'x');
    other.commit();
    targetStore.replaceWith(other);
    expect([targetStore.rev, targetStore.hash]).to.deep.equal([other.rev, other.hash]);
    expect([...targetStore.entries('')].map(([key]) => key)).to.deep.equal(['/\uff5e', '/\u{1f600}']);
  });

  it('a store rebased for a new cluster reuses no id, and its leases restart their TTL', () => {
    const REVISION_JUMP = 1_000_000_000_000;
    const store = new Store();
    const results = (commands: readonly Command[]) => commands.map(command => apply(store, command));
    results([
      { op: 'grant', ttl: 10, at: 0 },
      { op: 'session', at: 0 },
      { op: 'set', key: '/held', value: 'x', lease: 1 },
      { op: 'time', at: 9_000 },
    ]);
    rebaseForNewCluster(store);
    const copy = read(imageRecords(store));
    expect(copy.hash).to.equal(store.hash);
    expect([store.rev, store.history.inherited]).to.deep.equal([REVISION_JUMP + 1, REVISION_JUMP + 1]);
    const [changed, granted, opened, late] = results([
      { op: 'set', key: '/new', value: 'x' },
      { op: 'grant', ttl: 10, at: 9_000 },
      { op: 'session', at: 9_000 },
      { op: 'set', key: '/late', value: 'x', session: 1, seq: 1, at: 9_000 },
    ]);
    expect(changed).to.include({ mod: REVISION_JUMP + 2 });
    expect(granted).to.include({ lease: REVISION_JUMP + 2 });
    expect(opened).to.include({ session: REVISION_JUMP + 2 });
    expect(late).to.have.nested.property('error.code', 'SESSION_EXPIRED');
    apply(store, { op: 'time', at: 18_000 });
    expect(store.get('/held'), 'whoever holds it may still believe so').to.include({ lease: 1 });
    apply(store, { op: 'time', at: 20_000 });
    expect(store.get('/held')).to.equal(undefined);
  });
});

function imageRecords(store: Store): unknown[] {
  return [...serializeStore(store)].map(record => JSON.parse(JSON.stringify(record)) as unknown);
}

function revisionsOf({ history }: Store): unknown[] {
  const { compacted, lastRev: last } = history;
  return [
    compacted,
    ...Array.from({ length: last - compacted }, (_, index) => history.at(compacted + 1 + index)),
  ];
}

function read(records: readonly unknown[], maxBytes?: number): Store {
  const reader = new ImageReader(maxBytes);
  for (const record of records) reader.addRecord(record);
  return reader.finish();
}
