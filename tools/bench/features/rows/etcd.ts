import assert from 'node:assert/strict';
import type { Row } from '../row.ts';

export const ETCD_ROWS: readonly Row[] = [
  {
    feature: 'Range',
    via: 'etcd',
    dimension: 'keys',
    grows: 'input',
    usualSize: 1_000,
    async setUp(fixture, size) {
      const store = await fixture.start({ hasEtcd: true });
      await store.fill(fixture.entries('/app/', size));
      const etcd = await store.etcd();
      return async () => assert.equal((await etcd.getAll().prefix('/app/').exec()).kvs.length, size);
    },
  },
];
