import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { FaultyCluster } from '../../shared/faulty-cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const { tick, electionTicks, heartbeatTicks } = DEFAULT_TIMING;
/** No election timeout ends this soon after the leader has fallen silent. */
const BEFORE_ANY_TIMEOUT_MS = (electionTicks - heartbeatTicks - 1) * tick;
/** A reconnect delay, and some round trips and fsyncs. */
const FAILOVER_MS = 100;

describe(
  'failover',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    /** Starts a cluster, and resolves with its ids, leader first. */
    async function start(nodes = 3): Promise<[string, ...string[]]> {
      await cluster.bootstrap({ nodes });
      await advance(500); // until the followers are connected to each other too
      return (await cluster.idsFromLeader()) as [string, ...string[]];
    }

    const termsOf = (ids: readonly string[]) =>
      Promise.all(ids.map(async id => (await cluster.status(id)).term));

    for (const [nodes, through] of [
      [3, 'leader'],
      [3, 'follower'],
      [5, 'leader'],
    ] as const) {
      long.unless(nodes === 3 && through === 'leader')(
        `a client of the ${through} of ${nodes} nodes writes again, exactly once, right after the leader is killed`,
        async () => {
          const ids = await start(nodes);
          const client = cluster.client(through === 'leader' ? ids : ids.slice(1));
          await client.add('/count', 1);
          const inFlight = client.add('/count', 1);
          await advance(1);
          cluster.node(ids[0]).kill();
          const killedAt = now();
          await Promise.all([inFlight, client.add('/count', 1)]);
          // With five nodes, the vote is occasionally split.
          if (nodes === 3) expect(now() - killedAt).to.be.lessThan(FAILOVER_MS);
          expect(await client.get('/count')).to.include({ value: '3' });
        },
      );
    }

    long.it('a leader that falls silent is replaced only after the election timeout', async () => {
      const [leader, ...followers] = await start();
      const terms = await termsOf(followers);
      cluster.node(leader).pause();
      await advance(BEFORE_ANY_TIMEOUT_MS);
      expect(await termsOf(followers)).to.deep.equal(terms);
      expect(await cluster.leader(...followers)).to.be.oneOf(followers);
    });

    slow.it('a write that was forwarded to a frozen leader fails soon after the election', async () => {
      const [leader, follower = ''] = await start();
      cluster.node(leader).pause();
      const pausedAt = now();
      const { error } = await cluster.request(follower, { op: 'set', key: '/k', value: '', timeout: 30_000 });
      expect(error).to.include({ code: 'LEADER_LOST', definite: false });
      expect(now() - pausedAt).to.be.below(3_000);
    });

    const bothWays = (a: string, b: string) => [[a, b] as const, [b, a] as const];
    const PROXIES: Record<string, (leader: string, followers: string[]) => (readonly [string, string])[]> = {
      'in front of the leader': (leader, followers) => followers.map(id => [id, leader]),
      'for the connections that the leader opens': (leader, followers) => followers.map(id => [leader, id]),
      'between the leader and one follower': (leader, [follower = '']) => bothWays(leader, follower),
      'between all nodes': (leader, [a = '', b = '']) => [
        ...bothWays(leader, a),
        ...bothWays(leader, b),
        ...bothWays(a, b),
      ],
    };
    for (const [place, pathsOf] of Object.entries(PROXIES)) {
      slow.orLong(place !== 'in front of the leader')(
        `the restart of a proxy ${place} does not depose the leader`,
        async () => {
          const [leader, ...followers] = await start();
          const terms = await termsOf(cluster.ids);
          for (const outageMs of [0, 30, 100]) {
            for (const [from, to] of pathsOf(leader, followers)) simulation().network.refuse(from, to);
            await advance(outageMs);
            cluster.heal();
            await advance(1_000);
          }
          expect(await termsOf(cluster.ids)).to.deep.equal(terms);
          expect(await cluster.leader()).to.equal(leader);
        },
      );
    }

    long.it(
      'a running leader that is taken for crashed returns no stale value, and its leases last',
      async () => {
        const [leader, ...followers] = await start();
        await cluster.client([leader]).set('/leased', 'here', { ttl: 2 });
        await cluster.set(leader, '/key', 'old');
        for (const id of followers)
          for (const [from, to] of bothWays(leader, id)) simulation().network.refuse(from, to);
        await cluster.client(followers).set('/key', 'new');
        expect(await cluster.status(leader)).to.include({ role: 'leader' });
        const read = cluster.request(leader, { op: 'get', key: '/key' });
        await advance(50);
        cluster.heal();
        expect(await read).to.include({ value: 'new' });
        expect(await cluster.request(leader, { op: 'get', key: '/leased' })).to.include({ value: 'here' });
      },
    );
  }),
);

describe(
  'a leader whose disk is full',
  simulated(() => {
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;

    slow.it('hands over to a follower with space, so that writes go on', async () => {
      await nodes.bootstrap();
      nodes.disk('n1').freeBytes = 0;
      const client = cluster.client(['n2', 'n3']);
      for (let count = 1; count <= 20; count += 1) {
        expect(await client.add('/count', 1, { timeout: 2_000 })).to.include({ value: count });
        await advance(100);
      }
      expect(await cluster.leader()).to.be.oneOf(['n2', 'n3']);
    });
  }),
);
