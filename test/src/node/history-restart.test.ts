import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { withNode, withTempDirectory } from '../../released/release.ts';
import { connectedLeader, eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM, raftline } from '../../shared/program.ts';

const TIMEOUT_MS = 60_000;
const WRITES = 5_000;
const RELEASES = fileURLToPath(new URL('../../../../test/released/', import.meta.url));

/** Sends a request over a new connection, until the node accepts it. */
async function send(address: string, request: object): Promise<Reply> {
  let reply: Reply | undefined;
  await eventually(
    () => `the node accepts ${JSON.stringify(request)}: ${JSON.stringify(reply)}`,
    async () => {
      reply = await LineClient.request(address, request).catch(() => undefined);
      return reply?.ok;
    },
  );
  return reply as Reply;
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
        timeout: TIMEOUT_MS,
      });
    for (const reply of await client.readReplies(100, TIMEOUT_MS)) expect(reply).to.include({ ok: true });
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

describe('the history of real nodes', function () {
  this.timeout(300_000);

  for (const release of ['0.2.0', '0.3.0']) {
    long.it(`a snapshot and a restart keep the history in a data directory from ${release}`, () =>
      withTempDirectory(async directory => {
        const data = join(directory, 'n1');
        cpSync(join(RELEASES, release, 'data'), data, { recursive: true });
        const flags = ['--listen', '127.0.0.1:0'];
        const oldest = async (address: string) =>
          (await send(address, { op: 'changes', prefix: '' })).oldest.rev;
        let before: unknown;
        await withNode(PROGRAM, data, flags, async ({ address }) => {
          before = await oldest(address);
          await write(address);
          await send(address, { op: 'snapshot' });
        });
        await withNode(PROGRAM, data, flags, async ({ address }) => {
          expect(await oldest(address)).to.equal(before);
          await expectWholeHistory(address);
        });
      }),
    );
  }

  long.it('an installed snapshot and a restored backup include the full history', () =>
    withTempDirectory(async directory => {
      const cluster = await startCluster({ nodes: 3, data: join(directory, 'cluster') });
      const backup = join(directory, 'backup.ndjson');
      try {
        const leader = await connectedLeader(cluster);
        const follower = cluster.node(cluster.ids.find(id => id !== leader) ?? '');
        await follower.stop();
        await write(cluster.node(leader).address);
        for (const id of cluster.ids)
          if (id !== follower.id) await send(cluster.node(id).address, { op: 'snapshot' });
        await follower.start();
        await eventually('the follower has installed a snapshot', async () => {
          const { snapshot } = await send(follower.address, { op: 'status' });
          return snapshot.index > 0;
        });
        await expectWholeHistory(follower.address);
        const backupResult = await raftline(['backup', backup, '--address', follower.address]);
        expect(backupResult, backupResult.err).to.include({ status: 0 });
      } finally {
        await cluster.stop();
      }
      const data = join(directory, 'restored');
      const address = `127.0.0.1:${await freePort()}`;
      const restored = await raftline([
        'restore',
        backup,
        '--data',
        data,
        '--id',
        'n1',
        '--nodes',
        `n1=${address}`,
      ]);
      expect(restored, restored.err).to.include({ status: 0 });
      await withNode(PROGRAM, data, ['--listen', address], node => expectWholeHistory(node.address));
    }),
  );
});
