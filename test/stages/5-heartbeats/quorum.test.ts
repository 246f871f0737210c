import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, healCluster, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

describe('heartbeats between real nodes', function () {
  this.timeout(60_000);
  let cluster: Cluster;
  const request = requesterFor(() => cluster);

  before(async () => {
    cluster = await startCluster({ stage: 5, nodes: 3 });
  });
  beforeEach(async () => {
    await healCluster(cluster);
    await eventually(
      'the cluster accepts writes',
      async () => (await request('n2', { op: 'set', key: '/a', value: '1' })).ok,
    );
  });
  after(() => cluster.stop());

  it('an isolated leader replies with NO_QUORUM instead of hanging', async () => {
    const client = await LineClient.connect(cluster.node('n1').address);
    cluster.partition([['n1'], ['n2', 'n3']]);
    // Send the write immediately: a leader that has already noticed the loss of its quorum would reject it up front.
    const inFlight = client.request({ op: 'set', key: '/a', value: '2', timeout: 10_000 }, 20_000);
    expect((await inFlight).error).to.include({ code: 'NO_QUORUM', definite: false });
    await client.close();
    expect((await request('n1', { op: 'set', key: '/a', value: '3' })).error).to.include({
      code: 'NO_QUORUM',
      definite: true,
      retry: true,
    });
    const read = await request('n1', { op: 'get', key: '/a' });
    expect(read.error, 'never the value that may be old').to.include({ code: 'NO_QUORUM', definite: true });
    cluster.heal();
    await eventually(
      'the leader serves reads again',
      async () => (await request('n1', { op: 'get', key: '/a' })).ok,
    );
  });

  it('a read at a follower returns the latest committed value', async () => {
    for (let number = 2; number < 30; number += 1) {
      await request('n1', { op: 'set', key: '/a', value: `${number}` });
      expect(await request('n3', { op: 'get', key: '/a' })).to.include({ value: `${number}` });
    }
  });

  it('an isolated follower returns a value only for stale reads', async () => {
    await eventually(
      'n3 has the value',
      async () => (await request('n3', { op: 'get', key: '/a', read: 'stale' })).value === '1',
    );
    cluster.partition([['n3'], ['n1', 'n2']]);
    await request('n1', { op: 'set', key: '/a', value: '2' });
    expect((await request('n3', { op: 'get', key: '/a', timeout: 1_000 })).error).to.include({
      definite: true,
    });
    expect(await request('n3', { op: 'get', key: '/a', read: 'stale' })).to.include({ value: '1' });
  });

  long.it('status at a follower shows the time since last leader contact', async () => {
    expect((await request('n2', { op: 'status' })).silence).to.be.a('number');
    cluster.node('n1').pause();
    await eventually(
      'the time since last leader contact grows at n2',
      async () => (await request('n2', { op: 'status' })).silence >= 500,
    );
    cluster.node('n1').resume();
    await eventually(
      'n2 hears from the leader again',
      async () => (await request('n2', { op: 'status' })).silence < 300,
    );
  });

  long.it('a write without a reachable leader gets a definite NO_LEADER at once', async () => {
    await cluster.node('n1').kill();
    const removal = () => request('n2', { op: 'remove', key: '/none' });
    await eventually('n2 has lost the connection', async () => (await removal()).error?.definite);
    for (const timeout of [5_000, 100]) {
      const { error } = await request('n2', { op: 'set', key: '/unled', value: '1', timeout });
      expect(error).to.include({ code: 'NO_LEADER', definite: true, retry: true });
    }
    await cluster.node('n1').restart();
    await eventually('n1 is reachable again', async () => (await request('n2', { op: 'get', key: '/a' })).ok);
    expect(await request('n2', { op: 'get', key: '/unled' })).to.include({ value: null });
  });

  it('still breaks: a dead leader is never replaced', async () => {
    await cluster.node('n1').kill();
    await eventually(
      'n2 has had no leader contact for 2 s',
      async () => (await request('n2', { op: 'status' })).silence > 2_000,
    );
    expect(await request('n2', { op: 'status' })).to.deep.include({ role: 'follower', term: 1 });
  });
});
