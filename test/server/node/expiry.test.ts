import { expect } from 'chai';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const TTL_MS = 3_000;
const ttl = TTL_MS / 1_000;
const POLL_INTERVAL_MS = 20;

describe(
  'leases and sessions in a cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 6 });
    let leader: string;
    const others = () => cluster.ids.filter(id => id !== leader);

    /** Waits until a key has expired, and returns the time when it was first found missing. */
    async function waitForExpiry(id: string, key: string): Promise<number> {
      while ((await cluster.request(id, { op: 'get', key })).value !== null) await advance(POLL_INTERVAL_MS);
      return now();
    }

    beforeEach(async () => {
      leader = await cluster.leader();
    });

    slow.it('a lease keeps its remaining TTL when the leader dies, and expires afterwards', async () => {
      const [survivor = ''] = others();
      const { lease } = await cluster.request(leader, { op: 'grant', ttl });
      await cluster.request(leader, { op: 'set', key: '/leased', value: '', lease });
      const sentAt = now();
      expect(await cluster.request(survivor, { op: 'renew', lease })).to.include({ ok: true });
      cluster.node(leader).kill();
      await cluster.leader();
      expect((await waitForExpiry(survivor, '/leased')) - sentAt).to.be.within(TTL_MS, TTL_MS + 1_500);
      await cluster.node(leader).restart();
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it(
      'a lease renewed while the leader is paused is still valid when that leader resumes',
      async () => {
        const [survivor = ''] = others();
        const { lease } = await cluster.request(survivor, { op: 'grant', ttl });
        await cluster.request(survivor, { op: 'set', key: '/leased', value: '', lease });
        cluster.node(leader).pause();
        const end = now() + TTL_MS + 2_000;
        await cluster.leader();
        const renewal = { op: 'renew', lease };
        for (; now() < end; await advance(100))
          expect(await cluster.request(survivor, renewal)).to.include({ ok: true });
        cluster.node(leader).resume();
        await cluster.waitForEqualState(...cluster.ids);
        for (const id of cluster.ids) {
          expect(await cluster.request(id, { op: 'get', key: '/leased' }), id).to.include({
            value: '',
            lease,
          });
        }
        const sentAt = now();
        await cluster.request(leader, renewal);
        const missedAt = await waitForExpiry(leader, '/leased');
        expect(missedAt - sentAt, 'too early').to.be.at.least(TTL_MS);
        await cluster.waitForEqualState(...cluster.ids);
      },
    );

    long.it('a lease expires only when a majority is available', async () => {
      const { lease } = await cluster.request(leader, { op: 'grant', ttl });
      expect(await cluster.request(leader, { op: 'set', key: '/leased', value: '', lease })).to.include({
        ok: true,
      });
      for (const id of others()) cluster.node(id).pause();
      await advance(2 * TTL_MS);
      expect((await cluster.status(leader)).role).to.not.equal('leader');
      expect(await cluster.request(leader, { op: 'get', key: '/leased', read: 'stale' })).to.include({
        value: '',
        lease,
      });
      for (const id of others()) cluster.node(id).resume();
      await waitForExpiry(leader, '/leased');
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it(
      'a write in a session is applied once, whichever nodes receive it and whichever node leads',
      async () => {
        const { session } = await cluster.request(leader, { op: 'session' });
        const change = { op: 'set', key: '/once', value: 'v', prev: true, session, seq: 1 };
        const first = await cluster.request(leader, change);
        expect(first).to.include({ ok: true, prev: null });
        for (const id of cluster.ids) expect(await cluster.request(id, change), id).to.deep.equal(first);
        cluster.node(leader).kill();
        await cluster.leader();
        for (const id of others()) expect(await cluster.request(id, change), id).to.deep.equal(first);
        await cluster.node(leader).restart();
        for (const id of cluster.ids) cluster.node(id).kill();
        await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
        await cluster.leader();
        expect(await cluster.request('n1', change)).to.deep.equal(first);
        expect(await cluster.request('n1', { op: 'get', key: '/once' })).to.include({ version: 1 });
        await cluster.waitForEqualState(...cluster.ids);
      },
    );
  }),
);
