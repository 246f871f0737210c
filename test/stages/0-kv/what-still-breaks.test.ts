import { expect } from 'chai';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'what still breaks at stage 0',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    it('a restart loses all data, acknowledged writes included', async () => {
      await cluster.start('n1', { stage: 0 });
      expect(await cluster.set('n1', '/app/db', 'pg')).to.include({ ok: true, mod: 1 });
      await cluster.node('n1').restart();
      expect(await cluster.request('n1', { op: 'get', key: '/app/db' })).to.include({ value: null, rev: 0 });
    });
  }),
);
