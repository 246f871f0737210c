import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

function storeAt(level: number = FEATURE_LEVEL.implicitLeases): Store {
  const store = new Store();
  store.raiseFeatureLevel(level);
  return store;
}

const expiring = (key: string) => ({ op: 'set', key, value: '1', ttl: 10 }) as const;

const txn = (...ops: KeyOp[]): Command => ({ op: 'txn', then: ops });

describe('implicit leases', () => {
  it('a key expires after the TTL of its last write', () => {
    const store = storeAt();
    apply(store, { ...expiring('/a'), at: 0 });
    apply(store, { ...expiring('/a'), at: 5_000 });
    apply(store, { op: 'time', at: 14_000 });
    expect([store.size, store.leases.size]).to.deep.equal([1, 1]);
    apply(store, { op: 'time', at: 16_000 });
    expect([store.size, store.leases.size]).to.deep.equal([0, 0]);
  });

  long.unless(IS_MUTATION_RUN)(
    'an implicit lease is revoked with its last key, however the key is removed',
    () => {
      const store = storeAt();
      for (let index = 0; index < 3_000; index += 1) apply(store, expiring(`/many/${index}`));
      apply(store, { op: 'set', key: '/second', value: '', lease: 1 });
      apply(store, { op: 'remove', prefix: '/many/' });
      expect([...store.leases.entries(0)].map(({ id }) => id)).to.deep.equal([1]);
      apply(store, txn({ op: 'remove', key: '/second' }, expiring('/b'), { op: 'remove', key: '/b' }));
      expect(store.leases.size).to.equal(0);
    },
  );

  it('a failed transaction restores the implicit leases of the keys that it overwrote', () => {
    const store = storeAt();
    apply(store, expiring('/a'));
    const { hash } = store;
    expect(apply(store, txn(expiring('/a'), { ...expiring('/b'), if: [{ exists: true }] })).ok).to.equal(
      false,
    );
    expect(store.hash).to.equal(hash);
  });

  it('a lease stays implicit in a snapshot, and in a backup', () => {
    const store = storeAt();
    apply(store, expiring('/a'));
    store.prepareBackup();
    const reader = new ImageReader();
    for (const record of serializeStore(store)) reader.addRecord(JSON.parse(JSON.stringify(record)));
    const restored = reader.finish();
    apply(restored, { op: 'remove', key: '/a' });
    expect(restored.leases.size).to.equal(0);
  });

  it('below the feature level for implicit leases, a lease created by `add` outlives its key', () => {
    const store = storeAt(FEATURE_LEVEL.implicitLeases - 1);
    apply(store, { op: 'add', key: '/a', by: 1, ttl: 10 });
    apply(store, { op: 'remove', key: '/a' });
    expect(store.leases.size).to.equal(1);
  });
});
