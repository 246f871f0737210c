import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { JsonGateway, WITH_ETCD } from './etcd-cluster.ts';

describe(
  'the first revision for etcd clients',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    it('a node that lacks it reports a size above 0, by which etcdctl divides', async () => {
      await cluster.start('n1', WITH_ETCD);
      const status = await new JsonGateway(cluster).call('maintenance/status', {});
      expect(status).to.include({ dbSize: '1', dbSizeInUse: '1' });
    });

    long.it('is visible to the first serializable read at a follower', async () => {
      await cluster.bootstrap(WITH_ETCD);
      const [, follower = ''] = await cluster.idsFromLeader();
      cluster.delay(follower, 20);
      const client = new EtcdClient(cluster.etcdAddress(follower));
      expect(await client.outcome('Range', { key: 'a', serializable: true })).to.include({ revision: 1 });
    });

    long.it('is created once when all nodes get their first request at the same time', async () => {
      await cluster.bootstrap(WITH_ETCD);
      const clients = cluster.ids.map(id => new EtcdClient(cluster.etcdAddress(id)));
      const replies = await Promise.all(clients.map(client => client.outcome('Range', { key: 'a' })));
      for (const reply of replies) expect(reply).to.include({ revision: 1 });
      await cluster.waitForEqualState(...cluster.ids);
      expect((await cluster.request('n1', { op: 'ping' })).rev).to.equal(1);
    });
  }),
);
