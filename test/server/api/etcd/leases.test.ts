import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';

const MAX_INT64 = '9223372036854775807';

describe(
  'the etcd Lease service',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let leases: EtcdClient;

    before(async () => {
      leases = new EtcdClient(cluster.etcdAddress('n1'));
    });

    const detailsOf = (call: Promise<unknown>) =>
      call.then(
        () => 'no error',
        // The package `etcd3` reports the details only in the message.
        ({ code, details, message }) => (code === undefined ? message : `${code} ${details}`),
      );

    it('a lease id is chosen by the client (up to 63 bits) or assigned by the node', async () => {
      const client = simulatedEtcd3(cluster.etcdAddress('n1')).leaseClient;
      const { ID, TTL } = await client.leaseGrant({ TTL: 30, ID: MAX_INT64 });
      expect([ID, TTL]).to.deep.equal([MAX_INT64, '30']);
      const grant = await client.leaseGrant({ TTL: 30 });
      expect((await client.leaseLeases()).leases).to.deep.equal([{ ID: grant.ID }, { ID: MAX_INT64 }]);
      expect(await detailsOf(client.leaseGrant({ TTL: 30, ID: MAX_INT64 }))).to.include(
        'lease already exists',
      );
      for (const { ID: lease } of (await client.leaseLeases()).leases)
        await client.leaseRevoke({ ID: lease });
      expect((await client.leaseLeases()).leases).to.deep.equal([]);
    });

    it('a new cluster does not assign the ids of an old one, and native clients see them as numbers', async () => {
      const ids: unknown[] = [];
      for (let count = 0; count < 2; count += 1) {
        const other = new TestCluster();
        try {
          await other.bootstrap(ONE_NODE);
          await new EtcdClient(other.etcdAddress('n1')).call('LeaseGrant', { TTL: 600 });
          ids.push((await other.request('n1', { op: 'leases' })).leases[0].lease);
        } finally {
          await other.close();
        }
      }
      for (const id of ids) expect(id).to.be.within(2 ** 52, Number.MAX_SAFE_INTEGER);
      expect(ids[0]).not.to.equal(ids[1]);
    });

    it('an id that a client has chosen is not assigned', async () => {
      const { ID } = await leases.call('LeaseGrant', { TTL: 600 });
      const chosen = Number(ID) + 1;
      await leases.call('LeaseGrant', { TTL: 600, ID: chosen });
      expect((await leases.call('LeaseGrant', { TTL: 600 })).ID).not.to.be.oneOf([ID, chosen]);
    });

    it('a lease TTL below 2 s is raised to 2 s, and an excessive TTL is rejected', async () => {
      expect(await leases.call('LeaseGrant', { TTL: 1 })).to.include({ TTL: 2 });
      expect(await leases.call('LeaseGrant', { TTL: 0 })).to.include({ TTL: 2 });
      const tooLongGrant = leases.call('LeaseGrant', { TTL: 9_000_000_001 });
      expect(await detailsOf(tooLongGrant)).to.equal('11 etcdserver: too large lease TTL');
    });

    slow.it('a lease can have a negative id and etcd’s maximum TTL', async () => {
      const client = simulatedEtcd3(cluster.etcdAddress('n1'));
      const { leaseClient } = client;
      const ids = ['-9223372036854775808', '-9007199254740992', '-1'];
      const TTL = '9000000000';
      for (const ID of ids) {
        expect(await leaseClient.leaseGrant({ TTL, ID })).to.include({ ID, TTL });
        await client.kv.put({ key: Buffer.from(ID), value: Buffer.from('x'), lease: ID });
        expect((await client.kv.range({ key: Buffer.from(ID) })).kvs[0]?.lease).to.equal(ID);
        expect(await leaseClient.leaseTimeToLive({ ID })).to.include({ grantedTTL: TTL });
      }
      expect((await leaseClient.leaseLeases()).leases.slice(0, 3)).to.deep.equal(ids.map(ID => ({ ID })));
      const renewals = leases.stream('LeaseKeepAlive');
      renewals.end({ ID: -1 });
      expect((await renewals.toArray())[0]).to.include({ ID: -1, TTL: Number(TTL) });
      for (const ID of ids) {
        await leaseClient.leaseRevoke({ ID });
        expect((await client.kv.range({ key: Buffer.from(ID) })).kvs).to.deep.equal([]);
      }
    });

    long.it('a lease expires one TTL after its last keep-alive', async () => {
      const { ID } = await leases.call('LeaseGrant', { TTL: 5 });
      await advance(4_000);
      expect((await leases.stream('LeaseKeepAlive', { ID }).toArray())[0]).to.include({ ID, TTL: 5 });
      await advance(4_900);
      expect(await leases.call('LeaseTimeToLive', { ID })).to.include({ grantedTTL: 5 });
      await advance(2_100);
      expect((await leases.stream('LeaseKeepAlive', { ID }).toArray())[0]).to.include({ ID, TTL: 0 });
    });

    it('TimeToLive returns the remaining seconds and the keys, and -1 for a revoked lease', async () => {
      const { ID } = await leases.call('LeaseGrant', { TTL: 40 });
      for (const key of ['/b', '/a']) await cluster.request('n1', { op: 'set', key, value: 'x', lease: ID });
      const { keys, ...times } = await leases.call('LeaseTimeToLive', { ID, keys: true });
      expect((keys as Buffer[]).map(String)).to.deep.equal(['/a', '/b']);
      expect(times).to.include({ ID, grantedTTL: 40 });
      expect(times.TTL).to.be.within(39, 40);
      expect((await leases.call('LeaseTimeToLive', { ID })).keys).to.deep.equal([]);
      await leases.call('LeaseRevoke', { ID });
      expect((await cluster.request('n1', { op: 'get', key: '/a' })).value).to.equal(null);
      expect(await leases.call('LeaseTimeToLive', { ID })).to.include({ ID, TTL: -1, grantedTTL: 0 });
      const secondRevoke = leases.call('LeaseRevoke', { ID });
      expect(await detailsOf(secondRevoke)).to.equal('5 etcdserver: requested lease not found');
    });

    slow.it('keep-alives from many clients share log entries, and an unknown lease gets TTL 0', async () => {
      const ids = [];
      for (let count = 0; count < 20; count += 1) ids.push((await leases.call('LeaseGrant', { TTL: 30 })).ID);
      const replies: unknown[] = [];
      const streams = [...ids, 987_654, -1].map(ID => {
        const stream = leases.stream('LeaseKeepAlive');
        stream.on('data', reply => replies.push([reply.ID, reply.TTL]));
        return { ID, stream };
      });
      const { applied } = await cluster.request('n1', { op: 'status' });
      for (const { ID, stream } of streams) stream.write({ ID });
      await eventually('all are answered', () => replies.length === 22);
      expect(replies).to.have.deep.members([...ids.map(ID => [ID, 30]), [987_654, 0], [-1, 0]]);
      expect((await cluster.request('n1', { op: 'status' })).applied - applied).to.be.below(10);
      for (const { stream } of streams) stream.end();
    });
  }),
);
