import { expect } from 'chai';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const TTL_MS = 30_000;
const PAUSE_MS = 3_300;
const MAX_LATENESS_MS = 800;

describe(
  'a lease that is not renewed',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    let [leader, follower] = ['', ''];
    let grantedAt = 0;

    beforeEach(async () => {
      [leader = '', follower = ''] = await cluster.idsFromLeader();
      await advance(1_500);
    });

    async function grant(ttlMs = TTL_MS): Promise<number> {
      grantedAt = now();
      const { lease } = await cluster.request(leader, { op: 'grant', ttl: ttlMs / 1_000 });
      return lease;
    }

    async function timeLeftAt(id: string): Promise<number | undefined> {
      return (await cluster.request(id, { op: 'leases' })).leases[0]?.left;
    }

    async function lifetimeMs(): Promise<number> {
      await advance(grantedAt + TTL_MS - 100 - now());
      while ((await timeLeftAt(leader)) !== undefined) await advance(200);
      return now() - grantedAt;
    }

    async function pause(id: string, meanwhile: () => Promise<unknown> = async () => {}): Promise<void> {
      cluster.node(id).pause();
      await meanwhile();
      await advance(PAUSE_MS);
      cluster.node(id).resume();
    }

    async function transferTo(to: string): Promise<void> {
      expect(await cluster.request(to, { op: 'transfer-leader', to })).to.include({ ok: true });
    }

    slow.it('has the same time left at a follower that was paused, even during its grant', async () => {
      await pause(follower, grant);
      expect([await timeLeftAt(follower), await timeLeftAt(leader)]).to.deep.equal([27, 27]);
      await pause(follower);
      expect([await timeLeftAt(follower), await timeLeftAt(leader)]).to.deep.equal([24, 24]);
    });

    const DELAYS: Record<string, () => Promise<void>> = {
      'was paused twice': async () => {
        await grant();
        await pause(follower);
        await advance(300);
        await pause(follower);
      },
      'was paused during the grant': () => pause(follower, grant),
      'was cut off during the grant': async () => {
        cluster.partition([[follower]]);
        await grant();
        await advance(PAUSE_MS);
        cluster.heal();
      },
      'has restarted': async () => {
        await grant();
        await advance(PAUSE_MS);
        await cluster.node(follower).restart();
      },
    };

    for (const [what, delay] of Object.entries(DELAYS))
      long.it(`expires on time under a leader that ${what}`, async () => {
        await delay();
        await advance(400);
        await transferTo(follower);
        expect(await lifetimeMs()).to.be.within(TTL_MS, TTL_MS + MAX_LATENESS_MS);
      });

    long.it('expires on time under a leader that was replaced as the leader during a pause', async () => {
      await grant();
      // Cluster time stands still until the others have a leader, which takes a random time.
      let outageMs = 0;
      await pause(leader, async () => {
        const pausedAt = now();
        await cluster.leader(...cluster.ids.filter(id => id !== leader));
        outageMs = now() - pausedAt;
      });
      await advance(400);
      await transferTo(leader);
      expect(await lifetimeMs()).to.be.within(TTL_MS, TTL_MS + outageMs + MAX_LATENESS_MS);
    });

    long.it('expires on time under a leader that was cut off until its predecessor failed', async () => {
      // Either follower may win the election, so repeat until the absent one does.
      for (let round = 0; round < 20; round += 1) {
        const other = cluster.ids.find(id => id !== leader && id !== follower) ?? '';
        const lease = await grant();
        await advance(1_500);
        cluster.partition([[follower]]);
        await advance(PAUSE_MS);
        cluster.resetConnections(leader, follower);
        cluster.partition([[leader]]);
        const failedAt = now();
        const winner = await cluster.leader(follower, other);
        const outageMs = now() - failedAt;
        leader = winner;
        if (winner === follower) {
          expect(await lifetimeMs()).to.be.within(TTL_MS, TTL_MS + outageMs + MAX_LATENESS_MS);
          return;
        }
        cluster.heal();
        await cluster.request(leader, { op: 'revoke', lease });
        await advance(3_000);
      }
      expect.fail('the follower that was cut off never won');
    });

    long.it('expires on time although grants of its id are rejected all the time', async () => {
      const lease = await grant(3_000);
      for (let count = 0; count < 3; count += 1) {
        await advance(1_000);
        grantedAt = now();
        await cluster.request(leader, { op: 'renew', lease });
      }
      cluster.delay(leader, 30);
      let expiredAt: number | undefined;
      const grantUntilAccepted = async (delayMs: number): Promise<void> => {
        await advance(delayMs);
        while (expiredAt === undefined && now() < grantedAt + 10_000)
          if ((await cluster.request(leader, { op: 'grant', lease, ttl: 60 })).ok) expiredAt = now();
      };
      await Promise.all([0, 20, 40].map(grantUntilAccepted));
      expect((expiredAt ?? now()) - grantedAt).to.be.within(3_000, 3_000 + MAX_LATENESS_MS);
    });
  }),
);

describe(
  'a lease that nobody could renew for longer than its TTL',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    const FROZEN_MS = 12_000;
    /** Long enough for the nodes that have resumed to elect a leader. */
    const RESUME_INTERVAL_MS = 1_500;
    /** The frozen nodes in the order in which they resume. 0 is the leader. */
    const ORDERS = ['120', '102', '012', '12', '10', '01'];

    for (const order of ORDERS) {
      const names = [...order].map(position => (position === '0' ? 'the leader' : 'a follower'));
      (order === '120' ? it : long.it)(
        `survives if the frozen nodes resume as: ${names.join(', ')}`,
        async () => {
          const ids = await cluster.idsFromLeader();
          const [leader = ''] = ids;
          const frozen = [...order].map(position => cluster.node(ids[Number(position)] ?? ''));
          const { lease } = await cluster.request(leader, { op: 'grant', ttl: 10 });
          await advance(1_000);
          for (const node of frozen) node.pause();
          await advance(FROZEN_MS);
          for (const node of frozen) {
            node.resume();
            await advance(RESUME_INTERVAL_MS);
          }
          const { error } = await cluster.request(await cluster.leader(), { op: 'renew', lease });
          expect(error).to.equal(undefined);
        },
      );
    }
  }),
);
