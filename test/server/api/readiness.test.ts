import { credentials, loadPackageDefinition } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { expect } from 'chai';
import { protoPath } from 'grpc-health-check';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import type { Any } from './etcd/etcd-client.ts';
import { sendHttp } from './http/http-client.ts';

describe(
  'readiness',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ http: ANY_PORT, etcd: ANY_PORT });
    const readyz = (id: string) => sendHttp(cluster.httpAddress(id), '/readyz');
    const etcdStatus = async (id: string, path: string) =>
      (await sendHttp(cluster.etcdAddress(id), path)).status;

    it('every node of a new cluster is ready before any client has written', async () => {
      for (const id of cluster.ids) expect(await readyz(id), id).to.include({ status: 200 });
    });

    it('the survivor of a lost quorum passes the local health checks of etcd, and only those', async () => {
      const [survivor = '', ...others] = await cluster.idsFromLeader();
      for (const id of others) cluster.node(id).kill();
      await eventually('it has no leader', async () => (await cluster.status(survivor)).leader === null);
      for (const path of ['/health?serializable=true', '/readyz?exclude=linearizable_read'])
        expect(await etcdStatus(survivor, path), path).to.equal(200);
      for (const path of [
        '/health',
        '/readyz',
        '/health?serializable=false',
        '/readyz?exclude=data_corruption',
      ])
        expect(await etcdStatus(survivor, path), path).to.equal(503);
    });

    long.it('a node that has a leader is not ready until it has caught up', async () => {
      const [leader = '', behind = ''] = await cluster.idsFromLeader();
      await cluster.stop(behind);
      for (let n = 0; n < 10; n += 1) await cluster.set(leader, `/${n}`, 'x'.repeat(50_000));
      cluster.throttle(1_000_000);
      await cluster.node(behind).start();
      await eventually('it has a leader', async () => (await cluster.status(behind)).leader !== null);
      const [http, ready, health, serializable] = await Promise.all([
        readyz(behind),
        ...['/readyz', '/health', '/health?serializable=true'].map(path => etcdStatus(behind, path)),
      ]);
      expect(http).to.include({ status: 503, text: `${behind} has not caught up with its cluster\n` });
      expect({ ready, health, serializable }).to.deep.equal({ ready: 503, health: 503, serializable: 200 });
      await eventually('it is ready', async () => (await readyz(behind)).status === 200);
      expect(await cluster.status(behind)).to.include({ keys: 10 });
    });

    long.it('a node that was ready is not ready while it falls behind', async () => {
      const [leader = '', behind = ''] = await cluster.idsFromLeader();
      const probe = async () => {
        const [http, etcd] = await Promise.all([readyz(behind), etcdStatus(behind, '/readyz')]);
        return { http: http.status, etcd };
      };
      expect(await probe()).to.deep.equal({ http: 200, etcd: 200 });
      simulation().network.throttle(leader, behind, 1_000_000);
      for (let n = 0; n < 10; n += 1) await cluster.set(leader, `/${n}`, 'x'.repeat(50_000));
      expect(await probe()).to.deep.equal({ http: 503, etcd: 503 });
      expect(await cluster.status(behind), 'the lag is its only problem')
        .to.nested.include({ 'leader.id': leader })
        .and.not.have.any.keys('stalled');
      await cluster.waitForEqualState(leader, behind);
      expect(await probe()).to.deep.equal({ http: 200, etcd: 200 });
    });

    long.it('a follower stays ready although constant writes keep it behind the leader', async () => {
      const [leader = '', follower = ''] = await cluster.idsFromLeader();
      const client = cluster.client([leader]);
      cluster.delay(follower, 100);
      const checks = [];
      for (let n = 0; n < 60; n += 1) {
        await client.set('/a', `${n}`);
        checks.push(readyz(follower));
        await advance(50);
      }
      for (const check of checks) expect(await check).to.include({ status: 200 });
    });
  }),
);

describe('readiness over gRPC', () => {
  const cluster = TestCluster.forEachTest();

  long.it('a watch of the health of Kv reports when the node becomes ready', async () => {
    const { Health } = (loadPackageDefinition(loadSync(protoPath, { enums: String })) as Any).grpc.health.v1;
    await cluster.start('n1', { grpcListen: ANY_PORT });
    const health = new Health(cluster.node('n1').running?.grpcAddress, credentials.createInsecure());
    const stream = health.Watch({ service: 'raftline.v1.Kv' });
    const replies = stream.on('error', () => {})[Symbol.asyncIterator]();
    try {
      expect((await replies.next()).value).to.deep.equal({ status: 'NOT_SERVING' });
      await cluster.initialise('n1');
      expect((await replies.next()).value).to.deep.equal({ status: 'SERVING' });
    } finally {
      stream.cancel();
      health.close();
    }
  });
});
