import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { TRANSPORTS } from '../../../server/node/options.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, sample, slow } from '../../shared/long.ts';
import { ProcessCluster } from '../../shared/process-cluster.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNode } from '../../shared/test-node.ts';

/** Kills the leader several times while a client writes, and checks that every acknowledged write is still there. */
async function expectNoLostWrites(
  cluster: Pick<TestCluster, 'client' | 'leader'>,
  kills: number,
  node: (id: string) => Pick<TestNode | NodeProcess, 'kill' | 'restart'>,
): Promise<void> {
  const client = cluster.client();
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
      await sleep(currentPlatform().clock, 10);
    }
  })();
  for (let kill = 0; kill < kills; kill += 1) {
    const leader = await cluster.leader();
    await node(leader).kill();
    const before = acknowledged.length;
    await eventually('writes succeed again', () => acknowledged.length > before + 8);
    await node(leader).restart();
  }
  isDone = true;
  await writeLoop;
  const found = new Map<string, string | null>();
  for await (const { key, value } of client.list('/written/', { values: true })) found.set(key, value);
  await client.close();
  const lost = acknowledged.filter(number => found.get(`/written/${number}`) !== `${number}`);
  expect(lost).to.deep.equal([]);
}

describe(
  'failover among five nodes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 6, nodes: 5 });

    slow.it('no acknowledged write is lost while the leader is killed 4 times', async () => {
      await expectNoLostWrites(cluster, 4, id => cluster.node(id));
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it(
      'a five-node cluster tolerates two failed nodes, and replies with NO_LEADER after three fail',
      async () => {
        const leader = await cluster.leader();
        const [second, third, fourth] = cluster.ids.filter(id => id !== leader);
        const rest = cluster.ids.filter(id => ![leader, second, third].includes(id));
        const [last = ''] = rest.filter(id => id !== fourth);
        await cluster.request(leader, { op: 'set', key: '/a', value: '1' });
        for (const id of [leader, second ?? '']) cluster.node(id).kill();
        const remaining = cluster.ids.filter(id => id !== leader && id !== second);
        await cluster.leader(...remaining);
        expect(await cluster.request(last, { op: 'set', key: '/a', value: '2' })).to.include({
          ok: true,
        });
        await cluster.request(last, { op: 'get', key: '/a' }); // so that this node has applied the write
        cluster.node(third ?? '').kill();
        await eventually('no leader is known any more', async () => {
          const { error } = await cluster.request(last, { op: 'get', key: '/a' });
          return error?.code === 'NO_LEADER';
        });
        // However short its timeout, a write gets a definite NO_LEADER rather than an unknown outcome.
        for (const timeout of [700, 30]) {
          const { error } = await cluster.request(last, { op: 'set', key: '/a', value: '3', timeout });
          expect(error).to.include({ code: 'NO_LEADER', definite: true, retry: true });
        }
        expect(await cluster.request(last, { op: 'get', key: '/a', read: 'stale' })).to.include({
          value: '2',
        });
        await cluster.node(leader).restart();
        await cluster.leader();
        expect(await cluster.request(leader, { op: 'get', key: '/a' })).to.include({ value: '2' });
      },
    );

    long.it('no acknowledged write is lost when all nodes are killed at once', async () => {
      const leader = await cluster.leader();
      for (let number = 0; number < 20; number += 1) {
        expect(
          (await cluster.request(leader, { op: 'set', key: `/a/${number}`, value: `${number}` })).ok,
        ).to.equal(true);
      }
      for (const id of cluster.ids) cluster.node(id).kill();
      await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
      await cluster.leader();
      const { keys } = await cluster.request('n3', { op: 'list', prefix: '/a/' });
      expect(keys).to.have.length(20);
      await cluster.waitForEqualState(...cluster.ids);
    });
  }),
);

// The end-to-end path: real processes, sockets and disks, and SIGKILL.
for (const transport of sample(TRANSPORTS, 1)) {
  long.describe(`failover among five processes over ${transport}`, () => {
    const processes = ProcessCluster.withoutReset({ nodes: 5, transport, hasFailover: true });

    it('no acknowledged write is lost while the leader is killed twice', async () => {
      await expectNoLostWrites(processes, 2, id => processes.cluster.node(id));
      await eventually('all nodes have the same applied index and hash', async () => {
        const hashes = await Promise.all(
          processes.cluster.ids.map(id => processes.request(id, { op: 'hash' })),
        );
        return new Set(hashes.map(({ applied, hash }) => `${applied} ${hash}`)).size === 1;
      });
    }).timeout(180_000);
  });
}
