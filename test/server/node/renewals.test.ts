import { expect } from 'chai';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const TTL_MS = 3_000;
const RENEWAL_INTERVAL_MS = 1_000;
const POLL_INTERVAL_MS = 50;

describe(
  'a lease that is renewed regularly',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 8 });
    let leader: string;
    let follower: string;
    let lease: number;

    const lastCommit = async (): Promise<number> => (await cluster.status(leader)).commit;

    /** Renews the lease after each interval, and returns when the last renewal was sent. */
    async function renew(times: number, node = follower): Promise<number> {
      let sentAt = 0;
      for (let count = 0; count < times; count += 1) {
        await advance(RENEWAL_INTERVAL_MS);
        sentAt = now();
        expect(await cluster.request(node, { op: 'renew', lease })).to.include({ ok: true, lease, ttl: 3 });
      }
      return sentAt;
    }

    async function waitForExpiry(node: string): Promise<number> {
      while ((await cluster.request(node, { op: 'get', key: '/leased' })).value !== null)
        await advance(POLL_INTERVAL_MS);
      return now();
    }

    async function restartAll(): Promise<void> {
      for (const id of cluster.ids) cluster.node(id).kill();
      await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
      leader = await cluster.leader();
    }

    beforeEach(async () => {
      leader = await cluster.leader();
      follower = cluster.ids.find(id => id !== leader) ?? '';
      ({ lease } = await cluster.request(leader, { op: 'grant', ttl: TTL_MS / 1_000 }));
      await cluster.request(leader, { op: 'set', key: '/leased', value: '', lease });
      await advance(500);
      await cluster.request(leader, { op: 'renew', lease });
    });

    slow.it('later renewals add no entries, and the lease expires on time after the last one', async () => {
      await renew(1);
      const commit = await lastCommit();
      const sentAt = await renew(4);
      expect(await lastCommit()).to.equal(commit);
      expect((await waitForExpiry(follower)) - sentAt).to.be.within(TTL_MS, TTL_MS + 600);
    });

    long.it('a minute of renewals takes at most three entries', async () => {
      await renew(3);
      const commit = await lastCommit();
      await renew(60);
      expect((await lastCommit()) - commit).to.be.within(2, 3);
    });

    long.it('the renewals of the client library add no entries', async () => {
      const held = await cluster.client().lease(3);
      await advance(3_000 + TTL_MS);
      const commit = await lastCommit();
      await advance(6_000);
      expect([await lastCommit(), held.lost.aborted]).to.deep.equal([commit, false]);
    });

    long.it('every node reports the time that is left since the last renewal', async () => {
      await renew(4);
      for (const expected of [3, 2]) {
        for (const id of cluster.ids)
          expect((await cluster.request(id, { op: 'leases' })).leases[0]?.left, id).to.equal(expected);
        await advance(1_200);
      }
    });

    long.it(
      'a renewal fails once the lease is revoked, and a new lease with its id has its own TTL',
      async () => {
        await renew(2);
        await cluster.request(follower, { op: 'revoke', lease });
        expect((await cluster.request(follower, { op: 'renew', lease })).error?.code).to.equal(
          'LEASE_NOT_FOUND',
        );
        await cluster.request(follower, { op: 'grant', ttl: 10, lease });
        await advance(8_000);
        expect((await cluster.request(follower, { op: 'leases' })).leases).to.have.length(1);
      },
    );

    for (const isRenewed of [true, false])
      long.it(
        `a generated lease that gets the id of a revoked one lasts for its TTL since its ${isRenewed ? 'renewal' : 'grant'}`,
        async () => {
          await cluster.request(leader, { op: 'revoke', lease });
          lease += 1;
          await cluster.request(leader, { op: 'grant', ttl: TTL_MS / 1_000, lease });
          await renew(3);
          await advance(900);
          let sentAt = now();
          const [, granted] = await Promise.all([
            cluster.request(leader, { op: 'revoke', lease }),
            cluster.request(leader, { op: 'grant', ttl: TTL_MS / 1_000 }),
          ]);
          expect(granted.lease).to.equal(lease);
          await cluster.request(leader, { op: 'set', key: '/leased', value: '', lease });
          if (isRenewed) sentAt = await renew(3);
          expect((await waitForExpiry(leader)) - sentAt).to.be.within(TTL_MS, TTL_MS + 600);
        },
      );

    for (const source of ['log', 'snapshot'])
      long.it(`a follower that restarts from the ${source} reports the time that is left`, async () => {
        const timeLeft = async (id: string): Promise<number> =>
          (await cluster.request(id, { op: 'leases' })).leases[0]?.left;
        await cluster.request(leader, { op: 'revoke', lease });
        await cluster.request(leader, { op: 'grant', ttl: 12, lease });
        for (let count = 0; count < 3; count += 1) {
          await advance(5_000);
          await cluster.request(leader, { op: 'renew', lease });
        }
        if (source === 'snapshot') await cluster.request(follower, { op: 'snapshot' });
        cluster.node(follower).kill();
        await cluster.node(follower).restart();
        await advance(2_500);
        expect(await timeLeft(follower)).to.be.closeTo(await timeLeft(leader), 1);
        await cluster.request(leader, { op: 'renew', lease });
        expect(await timeLeft(follower)).to.equal(12);
      });

    long.it('a leader without a quorum confirms no renewal', async () => {
      await renew(2);
      cluster.partition([[leader]]);
      const { error } = await cluster.request(leader, { op: 'renew', lease });
      expect(error).to.include({ code: 'LEADER_LOST', definite: false });
    });

    long.it('a new leader lets the lease last for its TTL from the election', async () => {
      const sentAt = await renew(5);
      cluster.node(leader).kill();
      await cluster.leader();
      const electedAt = now();
      expect(await waitForExpiry(follower)).to.be.within(sentAt + TTL_MS, electedAt + TTL_MS + 600);
    });

    long.it('a new leader does not extend a lease whose renewals had stopped', async () => {
      const sentAt = await renew(5);
      await advance(2_400);
      cluster.node(leader).kill();
      await cluster.leader();
      const electedAt = now();
      expect(await waitForExpiry(follower)).to.be.within(sentAt + TTL_MS, electedAt + 1_200);
    });

    for (const source of ['log', 'snapshot'])
      long.it(`after a restart of all nodes from the ${source}, the lease lasts for one TTL`, async () => {
        const sentAt = await renew(5);
        if (source === 'snapshot')
          for (const id of cluster.ids) await cluster.request(id, { op: 'snapshot' });
        await restartAll();
        const electedAt = now();
        expect(await waitForExpiry(leader)).to.be.within(sentAt + TTL_MS, electedAt + TTL_MS + 600);
      });
  }),
);
