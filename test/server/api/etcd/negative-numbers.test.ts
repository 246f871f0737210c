import { expect } from 'chai';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';

const [EQUAL, GREATER, LESS, NOT_EQUAL] = [0, 1, 2, 3];
const LEASE_TARGET = 4;

describe(
  'negative numbers in etcd requests',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let client: EtcdClient;

    before(async () => {
      client = new EtcdClient(cluster.etcdAddress('n1'));
    });

    it('a transaction compares negative lease ids as numbers', async () => {
      await simulatedEtcd3(cluster.etcdAddress('n1')).leaseClient.leaseGrant({ ID: -5, TTL: 600 });
      await client.outcome('Put', { key: 'a', lease: -5 });
      const compare = (result: number, lease: number) =>
        client.outcome('Txn', { compare: [{ key: 'a', target: LEASE_TARGET, result, lease }] });
      expect(await compare(EQUAL, -5)).to.include({ succeeded: true });
      expect(await compare(NOT_EQUAL, -5)).to.include({ succeeded: false });
      expect(await compare(LESS, -4)).to.include({ succeeded: true });
      expect(await compare(GREATER, -4)).to.include({ succeeded: false });
    });

    it('a compaction at a negative revision is rejected as compacted', async () => {
      expect(await client.outcome('Compact', { revision: -1 })).to.deep.equal({
        code: 11,
        error: 'etcdserver: mvcc: required revision has been compacted',
      });
    });
  }),
);
