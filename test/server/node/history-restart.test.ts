import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { startFromBackup } from '../../shared/features.ts';
import { long } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

const WRITES = 5_000;
const RELEASES = join(import.meta.dirname, '../../../test/released/');

async function send(address: string, request: object): Promise<Reply> {
  const reply = await LineClient.request(address, request);
  expect(reply.error).to.equal(undefined);
  return reply;
}

/** Writes revisions of 1 KB to a hundred keys. */
async function write(address: string): Promise<void> {
  await send(address, { op: 'set', key: '/ready', value: '' });
  const client = await LineClient.connect(address);
  for (let first = 0; first < WRITES; first += 100) {
    for (let key = 0; key < 100; key += 1)
      client.send({
        op: 'set',
        key: `/h/${key}`,
        value: String(first + key).padEnd(1_000),
      });
    for (const reply of await client.readReplies(100)) expect(reply).to.include({ ok: true });
  }
  await client.close();
}

/** Checks that a node has every revision of `write`, each with its previous value. */
async function expectWholeHistory(address: string): Promise<void> {
  const values: (readonly [number, number | undefined])[] = [];
  let after: string | undefined;
  do {
    const page = await send(address, { op: 'changes', prefix: '/h/', after });
    for (const { value, prev } of page.changes.filter(({ type }: Reply) => type === 'set'))
      values.push([Number(value), prev ? Number(prev.value) : undefined]);
    after = page.next ?? undefined;
  } while (after !== undefined);
  expect(values.length).to.equal(WRITES);
  expect(values).to.deep.equal(values.map((_, index) => [index, index < 100 ? undefined : index - 100]));
}

describe(
  'the history after a restart',
  simulated(() => {
    allowWarnings('attention'); // a released data directory has another address
    const cluster = TestCluster.forEachTest();

    for (const release of ['0.2.0', '0.3.0']) {
      long.it(`a snapshot and a restart keep the history in a data directory from ${release}`, async () => {
        const node = cluster.node('n1');
        cpSync(join(RELEASES, release, 'data'), node.directory, { recursive: true });
        const oldest = async () => (await send(node.address, { op: 'changes', prefix: '' })).oldest.rev;
        await node.start();
        await cluster.leader();
        const before = await oldest();
        await write(node.address);
        await send(node.address, { op: 'snapshot' });
        await node.restart();
        expect(await oldest()).to.equal(before);
        await expectWholeHistory(node.address);
      });
    }

    long.it('an installed snapshot and a restored backup include the full history', async () => {
      await cluster.bootstrap();
      const [leader = '', other = '', follower = ''] = await cluster.idsFromLeader();
      await cluster.stop(follower);
      await write(cluster.address(leader));
      for (const id of [leader, other]) await send(cluster.address(id), { op: 'snapshot' });
      await cluster.node(follower).start();
      await eventually(
        'the follower has installed a snapshot',
        async () => (await cluster.status(follower)).snapshot.index > 0,
      );
      await expectWholeHistory(cluster.address(follower));
      const backup = cluster.path('backup.ndjson');
      const result = await runInProcess(['backup', backup, '--address', cluster.address(follower)]);
      expect(result, result.err).to.include({ status: 0 });
      for (const id of cluster.ids) await cluster.stop(id);
      await startFromBackup(cluster, backup);
      await expectWholeHistory(cluster.address('n1'));
    });
  }),
);
