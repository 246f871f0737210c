import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { STAGES } from '../../../stages/stages.ts';
import {
  eventually,
  healCluster,
  leaderOf,
  requesterFor,
  retryUntilFinal,
  startCluster,
} from '../../shared/cluster.ts';
import { long, RUNS_LONG_TESTS } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';

/** For each peer transport, how often the leader is killed and at which stage. */
const RUNS = {
  lines: { stage: 6, kills: RUNS_LONG_TESTS ? 4 : 1 },
  ...(RUNS_LONG_TESTS && { grpc: { stage: STAGES.at(-1)?.number ?? 6, kills: 2 } }),
};

for (const [transport, { stage, kills }] of Object.entries(RUNS))
  describe(`five real nodes over ${transport}`, function () {
    this.timeout(180_000);
    let cluster: Cluster;
    const request = requesterFor(() => cluster);

    before(async () => {
      cluster = await startCluster({ stage, nodes: 5, flags: ['--transport', transport] });
    });
    beforeEach(() => healCluster(cluster));
    after(() => cluster.stop());

    async function waitForEqualHashes(): Promise<void> {
      await eventually('all nodes have the same applied index and hash', async () => {
        const hashes = await Promise.all(cluster.ids.map(id => request(id, { op: 'hash' })));
        const [first] = hashes;
        return hashes.every(({ applied, hash }) => applied === first?.applied && hash === first?.hash);
      });
    }

    it(`no acknowledged write is lost while the leader is killed ${kills === 1 ? 'once' : `${kills} times`}`, async () => {
      const client = connectWithLongTimeout(cluster.addresses);
      const acknowledged: number[] = [];
      let isDone = false;
      const write = async (number: number) => {
        try {
          await client.set(`/written/${number}`, `${number}`, { timeout: 5_000 });
          acknowledged.push(number);
        } catch {
          // Not acknowledged, so it may or may not have been applied.
        }
      };
      const writeLoop = (async () => {
        for (let number = 0; !isDone; number += 4) {
          await Promise.all([0, 1, 2, 3].map(offset => write(number + offset)));
          await pause(10);
        }
      })();
      for (let kill = 0; kill < kills; kill += 1) {
        const leader = await leaderOf(cluster.ids, request);
        await cluster.node(leader).kill();
        const before = acknowledged.length;
        await eventually('writes succeed again', () => acknowledged.length > before + 8);
        await cluster.node(leader).restart();
      }
      isDone = true;
      await writeLoop;
      const found = new Map<string, string | null>();
      for await (const { key, value } of client.list('/written/', { values: true })) found.set(key, value);
      await client.close();
      const lost = acknowledged.filter(number => found.get(`/written/${number}`) !== `${number}`);
      expect(lost).to.deep.equal([]);
      await waitForEqualHashes();
    });

    // The remaining tests do not depend on the transport.
    if (transport !== 'lines') return;

    long.it(
      'a five-node cluster tolerates two failed nodes, and replies with NO_LEADER after three fail',
      async () => {
        const leader = await leaderOf(cluster.ids, request);
        const [second, third, fourth] = cluster.ids.filter(id => id !== leader);
        const rest = cluster.ids.filter(id => ![leader, second, third].includes(id));
        const [last = ''] = rest.filter(id => id !== fourth);
        await request(leader, { op: 'set', key: '/a', value: '1' });
        for (const id of [leader, second ?? '']) await cluster.node(id).kill();
        const remaining = cluster.ids.filter(id => id !== leader && id !== second);
        await leaderOf(remaining, request);
        expect(await retryUntilFinal(request, last, { op: 'set', key: '/a', value: '2' })).to.include({
          ok: true,
        });
        await retryUntilFinal(request, last, { op: 'get', key: '/a' }); // so that this node has applied the write
        await cluster.node(third ?? '').kill();
        await eventually('no leader is known any more', async () => {
          const { error } = await request(last, { op: 'get', key: '/a' });
          return error?.code === 'NO_LEADER';
        });
        // However short its timeout, a write gets a definite NO_LEADER rather than an unknown outcome.
        for (const timeout of [700, 30]) {
          let error: unknown;
          // A node that gets no CPU time just before the deadline can only report the timeout.
          await eventually(`a write fails before its timeout of ${timeout} ms`, async () => {
            const reply = await request(last, { op: 'set', key: '/a', value: '3', timeout });
            error = reply.error;
            return reply.error?.code !== 'TIMEOUT';
          });
          expect(error).to.include({ code: 'NO_LEADER', definite: true, retry: true });
        }
        expect(await request(last, { op: 'get', key: '/a', read: 'stale' })).to.include({ value: '2' });
        await cluster.node(leader).restart();
        await leaderOf(
          cluster.ids.filter(id => id !== second && id !== third),
          request,
        );
        expect(await retryUntilFinal(request, leader, { op: 'get', key: '/a' })).to.include({ value: '2' });
      },
    );

    long.it('no acknowledged write is lost when all nodes are killed at once', async () => {
      const leader = await leaderOf(cluster.ids, request);
      for (let number = 0; number < 20; number += 1) {
        expect((await request(leader, { op: 'set', key: `/a/${number}`, value: `${number}` })).ok).to.equal(
          true,
        );
      }
      await Promise.all(cluster.nodes.map(node => node.kill()));
      await Promise.all(cluster.nodes.map(node => node.restart()));
      await leaderOf(cluster.ids, request);
      const { keys } = await retryUntilFinal(request, 'n3', { op: 'list', prefix: '/a/' });
      expect(keys).to.have.length(20);
      await waitForEqualHashes();
    });
  });
