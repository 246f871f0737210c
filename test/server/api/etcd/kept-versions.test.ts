import { expect } from 'chai';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

describe(
  'kept versions and the etcd API',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);

    it('after Compact, etcd clients get an error and native clients read the kept versions', async () => {
      const etcd = new EtcdClient(cluster.etcdAddress('n1'));
      await cluster.request('n1', { op: 'set-policy', prefix: '/p/', keepVersions: 5 });
      const { rev } = await cluster.set('n1', '/p/a', '1');
      for (const value of ['2', '3']) await etcd.call('Put', { key: '/p/a', value });
      await etcd.call('Compact', { revision: Number(rev) + 2 });
      const range = { key: '/p/a', revision: rev };
      const compacted = { code: 11, error: 'etcdserver: mvcc: required revision has been compacted' };
      expect(await etcd.outcome('Range', range)).to.deep.equal(compacted);
      for (const writes of [[], [{ requestPut: { key: 'k', value: 'v' } }]])
        expect(await etcd.outcome('Txn', { success: [{ requestRange: range }, ...writes] })).to.deep.equal(
          compacted,
        );
      const reply = await cluster.request('n1', { op: 'range', key: '/p/a', rev });
      expect(reply).to.nested.include({ 'entries[0].value': '1' });
    });
  }),
);
