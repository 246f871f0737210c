import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { long } from '../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const LARGE_VALUE = 'x'.repeat(900_000);

describe(
  'a cluster on slow links',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3, limits: { tail: 0, catchUp: 0 } });
    let [leader, follower, other] = ['', '', ''];
    let term = 0;

    function bytesSent(from: string, to: string): number {
      const sockets = simulation().network.socketsOf(from, to);
      return sockets.reduce((sum, { bytesWritten }) => sum + bytesWritten, 0);
    }

    beforeEach(async () => {
      [leader = '', follower = '', other = ''] = await cluster.idsFromLeader();
      ({ term } = await cluster.status(leader));
    });

    async function expectSameLeader(): Promise<void> {
      expect(await cluster.status(leader)).to.include({ role: 'leader', term });
    }

    it('an entry that takes several election timeouts to arrive is sent once, and deposes nobody', async () => {
      cluster.throttle(1_000_000);
      const start = now();
      expect(await cluster.set(leader, '/a', 'x'.repeat(250_000))).to.include({ ok: true });
      expect(now() - start).to.be.at.least(2_000);
      await advance(500);
      expect(bytesSent(leader, follower)).to.be.within(250_000, 300_000);
      await expectSameLeader();
    });

    for (const megabits of [5, 10])
      long.it(`writes of 900 kB commit at ${megabits} Mbit/s, also when they are forwarded`, async () => {
        cluster.throttle(megabits * 1_000_000);
        for (const id of [leader, follower, other, leader, follower, other])
          expect(await cluster.set(id, '/a', LARGE_VALUE)).to.include({ ok: true });
        await expectSameLeader();
      });

    long.it('a snapshot with large values is installed over a slow link', async () => {
      await cluster.stop(follower);
      // The leader retains its log for a follower until it finds it unreachable.
      await advance(5_000);
      // One snapshot only: a leader finishes the transfer that it has begun, even if there is a newer one.
      for (let key = 0; key < 6; key += 1) await cluster.set(leader, `/${key}`, LARGE_VALUE);
      for (const id of [leader, other]) await cluster.request(id, { op: 'snapshot' });
      cluster.throttle(5_000_000);
      await cluster.node(follower).start();
      await cluster.stop(other);
      await cluster.waitForEqualState(leader, follower);
      const { snapshot } = await cluster.status(follower);
      expect(snapshot.bytes).to.be.above(6 * LARGE_VALUE.length);
      expect(bytesSent(leader, follower), 'little is sent twice').to.be.below(9 * LARGE_VALUE.length);
      await expectSameLeader();
    });

    for (const role of ['the leader', 'a follower'])
      long.it(`reads and renewals at ${role} do not wait for a backlog of large writes`, async () => {
        const id = role === 'the leader' ? leader : follower;
        const { lease } = await cluster.request(id, { op: 'grant', ttl: 3 });
        cluster.throttle(5_000_000);
        const writer = await LineClient.connect(cluster.address(id));
        const write = { op: 'set', key: '/a', value: 'x'.repeat(400_000), timeout: 60_000 };
        writer.send(...Array(20).fill(write));
        let replies: { ok?: boolean }[] | undefined;
        void writer.readReplies(20).then(all => (replies = all));
        for (; replies === undefined; await advance(500)) {
          expect(await cluster.request(id, { op: 'renew', lease, timeout: 1_800 })).to.include({ ok: true });
          expect(await cluster.request(id, { op: 'get', key: '/b', timeout: 400 })).to.include({ ok: true });
        }
        await writer.close();
        expect(replies.filter(({ ok }) => ok)).to.have.length(20);
        await expectSameLeader();
      });
  }),
);
