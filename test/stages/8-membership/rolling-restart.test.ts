import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { TRANSPORTS } from '../../../src/node/options.ts';
import { eventually, leaderOf, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long, RUNS_LONG_TESTS } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';

for (const transport of RUNS_LONG_TESTS ? TRANSPORTS : ['lines'])
  describe(`stage 8: a rolling restart over ${transport}`, function () {
    this.timeout(120_000);
    let cluster: Cluster;
    const request = requesterFor(() => cluster);

    before(async () => {
      cluster = await startCluster({ stage: 8, nodes: 3, flags: ['--transport', transport] });
    });
    after(() => cluster.stop());

    long.it(
      'a leader transfers its leadership before it stops, so that no client gets an error',
      async () => {
        await leaderOf(cluster.ids, request);
        // Without a session, a write with an unknown outcome is not retried, so every reply must be definite.
        const client = connectWithLongTimeout(cluster.addresses, { session: false });
        let isDone = false;
        let written = 0;
        const writeLoop = (async () => {
          while (!isDone) {
            await client.set(`/w/${written}`, String(written));
            expect((await client.get(`/w/${written}`)).value).to.equal(String(written));
            written += 1;
            await pause(5);
          }
        })();
        writeLoop.catch(() => {});
        try {
          for (const id of cluster.ids) {
            const leader = await leaderOf(cluster.ids, request);
            const restartedId = id === cluster.ids.at(-1) ? leader : id;
            const others = cluster.ids.filter(other => other !== restartedId);
            const { term } = await request(leader, { op: 'status' });
            await cluster.node(restartedId).stop();
            const after = await request(await leaderOf(others, request), { op: 'status' });
            if (restartedId === leader) expect(after.term).to.equal(term + 1);
            else expect(after).to.include({ node: leader, term });
            await cluster.node(restartedId).start();
            await eventually(`${restartedId} has rejoined`, async () => {
              const { members } = await request(after.node, { op: 'status' });
              return members.every(({ active }: { active: boolean }) => active);
            });
          }
        } finally {
          isDone = true;
          await writeLoop.finally(() => client.close());
        }
        expect(written).to.be.greaterThan(10);
        const [anyId = ''] = cluster.ids;
        expect((await request(anyId, { op: 'remove', prefix: '/w/' })).removed).to.equal(written);
      },
    );

    long.it('restarting all nodes at once loses nothing', async () => {
      const leader = await leaderOf(cluster.ids, request);
      await eventually(
        'the cluster accepts writes',
        async () => (await request(leader, { op: 'set', key: '/a', value: '1' })).ok,
      );
      await Promise.all(cluster.nodes.map(node => node.restart()));
      await leaderOf(cluster.ids, request);
      expect((await request(leader, { op: 'get', key: '/a' })).value).to.equal('1');
    });
  });
