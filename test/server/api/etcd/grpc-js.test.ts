import { once } from 'node:events';
import { expect } from 'chai';
import { Etcd3 } from 'etcd3';
import { long, slow } from '../../../shared/long.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { addUsers, asRoot, ONE_NODE, PASSWORD } from './etcd-cluster.ts';

/** The other suites replace the channel of grpc-js. This one has a path through each service on real sockets. */
describe('the etcd port with grpc-js and the package etcd3', () => {
  const cluster = TestCluster.forSuite(ONE_NODE);
  let etcd: Etcd3;
  let client: EtcdClient;

  before(() => {
    etcd = new Etcd3({ hosts: cluster.etcdAddress('n1') });
    client = new EtcdClient(cluster.etcdAddress('n1'));
  });

  after(() => {
    etcd.close();
    client.close();
  });

  slow.it('an election implemented in the client library can be won on an empty store', async () => {
    expect((await cluster.request('n1', { op: 'ping' })).rev).to.equal(0);
    const first = etcd.election('first', 600).campaign('one');
    await first.wait();
    await first.resign();
  });

  slow.it('a watch of a prefix gets the puts and deletes of the client', async () => {
    const watcher = await etcd.watch().prefix('/library/').create();
    const received = new Promise(resolve => {
      const events: string[] = [];
      watcher.on('put', ({ key, value }) => events.push(`${key}=${value}`));
      watcher.on('delete', ({ key }) => resolve([...events, `${key}`]));
    });
    await etcd.put('/library/a').value('b');
    await etcd.delete().key('/library/a');
    expect(await received).to.deep.equal(['/library/a=b', '/library/a']);
    await watcher.cancel();
  });

  it('a client keeps a lease alive, and loses it when the lease is revoked', async () => {
    const lease = etcd.lease(600, { autoKeepAlive: false });
    const id = await lease.grant();
    expect(await lease.keepaliveOnce()).to.include({ TTL: '600' });
    const lost = once(lease, 'lost');
    await cluster.request('n1', { op: 'revoke', lease: Number(id) });
    await lease.keepaliveOnce().catch(() => {});
    expect((await lost)[0]).to.be.an('error');
  });

  it('the Lock and Election services grant what nobody holds', async () => {
    const { ID: lease } = await client.call('LeaseGrant', { TTL: 600 });
    await client.call('Unlock', { key: (await client.call('Lock', { name: 'job', lease })).key });
    await client.call('Campaign', { name: 'boss', value: 'me', lease });
    expect(await client.outcome('Leader', { name: 'boss' })).to.nested.include({ 'kv.value': 'me' });
  });

  slow.it('the Cluster and Maintenance services name the only member as the leader', async () => {
    const { members } = await etcd.cluster.memberList({});
    expect(members.map(({ ID }) => ID)).to.deep.equal([(await etcd.maintenance.status()).leader]);
  });

  long.it('a client logs in with a password', async () => {
    await addUsers(cluster);
    await asRoot(cluster, { op: 'access', on: true });
    const ann = new Etcd3({
      hosts: cluster.etcdAddress('n1'),
      auth: { username: 'ann', password: PASSWORD },
    });
    try {
      expect(await ann.get('/ann/db')).to.equal(null);
      expect(await ann.get('/bob/db').string().catch(String)).to.include('permission denied');
    } finally {
      ann.close();
    }
  });
});
