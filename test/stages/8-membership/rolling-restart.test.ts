import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Restarts each node in turn while a client writes. */
async function expectSeamlessRestarts(cluster: TestCluster): Promise<void> {
  // Without a session, a write with an unknown outcome is not retried, so every reply must be definite.
  const client = cluster.client(cluster.ids, { session: false });
  let isDone = false;
  let written = 0;
  const writeLoop = (async () => {
    while (!isDone) {
      await client.set(`/w/${written}`, String(written));
      expect((await client.get(`/w/${written}`)).value).to.equal(String(written));
      written += 1;
      await sleep(currentPlatform().clock, 5);
    }
  })();
  writeLoop.catch(() => {});
  try {
    for (const id of cluster.ids) {
      const writtenBefore = written;
      await eventually('the client writes', () => written > writtenBefore + 3);
      const leader = await cluster.leader();
      const restartedId = id === cluster.ids.at(-1) ? leader : id;
      const others = cluster.ids.filter(other => other !== restartedId);
      const { term } = await cluster.status(leader);
      await cluster.node(restartedId).stop();
      const after = await cluster.request(await cluster.leader(...others), { op: 'status' });
      if (restartedId === leader) expect(after.term).to.equal(term + 1);
      else expect(after).to.include({ node: leader, term });
      await cluster.node(restartedId).start();
      await eventually(`${restartedId} has rejoined`, async () => {
        const { members } = await cluster.request(after.node, { op: 'status' });
        return members.every(({ active }: { active: boolean }) => active);
      });
    }
  } finally {
    isDone = true;
    await writeLoop.finally(() => client.close());
  }
  expect(written).to.be.greaterThan(10);
  const [anyId = ''] = cluster.ids;
  expect((await cluster.request(anyId, { op: 'remove', prefix: '/w/' })).removed).to.equal(written);
}

const RULE = 'a leader transfers its leadership before it stops, so that no client gets an error';

describe(
  'stage 8: a rolling restart',
  simulated(() => {
    const cluster = TestCluster.forEachTest({});

    slow.it(RULE, () => expectSeamlessRestarts(cluster));

    long.it('restarting all nodes at once loses nothing', async () => {
      const leader = await cluster.leader();
      await eventually(
        'the cluster accepts writes',
        async () => (await cluster.request(leader, { op: 'set', key: '/a', value: '1' })).ok,
      );
      await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
      await cluster.leader();
      expect((await cluster.request(leader, { op: 'get', key: '/a' })).value).to.equal('1');
    });
  }),
);

// On real time, because of grpc-js. The leadership moves only by transfer.
long.describe('stage 8: a rolling restart over gRPC', () => {
  const cluster = TestCluster.forEachTest();

  it(RULE, async () => {
    await cluster.bootstrapPinned(3, () => ({ transport: 'grpc' }));
    await expectSeamlessRestarts(cluster);
    await cluster.elect('n1');
  });
});
