import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

const TTL_SECONDS = 600;

describe(
  'a lock that etcd clients and native clients share',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);

    it('the etcd lock /locks/NAME and the native lock NAME exclude each other', async () => {
      const admin = cluster.client();
      const locks = new EtcdClient(cluster.etcdAddress('n1'));
      const { lease } = await admin.request('grant', { ttl: TTL_SECONDS });
      const holders: string[] = [];

      const first = await admin.lock('report', { ttl: TTL_SECONDS });
      const second = locks.call('Lock', { name: '/locks/report', lease }).finally(() => holders.push('etcd'));
      await eventually('the etcd client waits', async () => Number((await admin.status()).watches) >= 2);
      expect(holders).to.deep.equal([]);
      await first.release();
      const { key } = await second;

      let holderKey: string | undefined;
      const onWait = (holder: { key: string }) => {
        holderKey = holder.key;
      };
      const third = admin.lock('report', { ttl: TTL_SECONDS, onWait }).finally(() => holders.push('native'));
      await eventually('the native client waits for the etcd client', () => holderKey === String(key));
      expect(holders).to.deep.equal(['etcd']);
      await locks.call('Unlock', { key: String(key) });
      await (await third).release();
    });
  }),
);
