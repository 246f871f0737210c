import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { decodeRecord } from '../../../server/disk/record.ts';
import { listSnapshots } from '../../../server/disk/snapshot-files.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { advance, date, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];

describe(
  'a cluster that is restored twice from one file',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    let firstWriteAt: Date;

    beforeEach(async () => {
      const client = cluster.client();
      await client.request('set-policy', { prefix: '/p/', keepVersions: 10 });
      await client.set('/p/unchanged', 'x');
      await client.set('/p/a', '1');
      await advance(1_000);
      firstWriteAt = new Date(date());
      await advance(1_000);
      await client.set('/p/a', '2');
      await client.close();
      expect(await cluster.run('backup', cluster.path('backup'))).to.include({ status: 0 });
    });

    /** Restores all members, and starts these. */
    async function restore(started = IDS): Promise<Client> {
      const nodes = IDS.map(id => `${id}=${cluster.address(id)}`).join();
      for (const id of IDS) await cluster.node(id).stop();
      for (const id of IDS) {
        cluster.node(id).wipe();
        const flags = ['--data', cluster.node(id).directory, '--id', id, '--nodes', nodes];
        expect(await runInProcess(['restore', cluster.path('backup'), ...flags])).to.include({ status: 0 });
      }
      for (const id of started) await cluster.node(id).start();
      return cluster.client();
    }

    async function issueNumbers(client: Client): Promise<{ readonly fence: number; readonly lease: number }> {
      const lock = await client.lock('job');
      await lock.release();
      const { lease } = await client.request('grant', { ttl: 60 });
      await client.close();
      return { fence: lock.fence, lease: Number(lease) };
    }

    function formatOfNewestSnapshot(id: string): unknown {
      const directory = join(cluster.node(id).directory, 'snapshots');
      const [newest] = listSnapshots(REAL_FILE_SYSTEM, directory).snapshots;
      const [header = ''] = readFileSync(newest?.path ?? '', 'utf8').split('\n');
      return (decodeRecord(header) as { readonly format: unknown }).format;
    }

    long.it('issues higher fencing tokens and lease ids, with any two of its three members', async () => {
      let last = { fence: 0, lease: 0 };
      for (const absent of IDS) {
        const numbers = await issueNumbers(await restore(IDS.filter(id => id !== absent)));
        expect(numbers.fence, `the fence without ${absent}`).to.be.above(last.fence);
        expect(numbers.lease, `the lease id without ${absent}`).to.be.above(last.lease);
        last = numbers;
      }
    });

    long.it('is above a first restore that was recovered from, too', async () => {
      await restore();
      for (const id of IDS) await cluster.node(id).stop();
      const { fence } = await issueNumbers(await restore(['n2', 'n3']));
      for (const id of IDS) await cluster.node(id).stop();
      // n1 has never started, so it knows nothing of those tokens.
      const recover = ['recover', '--data', cluster.node('n1').directory, '--survivor', '--yes'];
      expect(await runInProcess(recover)).to.include({ status: 0 });
      await cluster.node('n1').start();
      expect((await issueNumbers(cluster.client())).fence).to.be.above(fence);
    });

    slow.it('answers no read with a revision from before its skip', async () => {
      const { fence } = await issueNumbers(await restore());
      await restore([]);
      await Promise.all(IDS.map(id => cluster.node(id).start()));
      const replies = await Promise.all(IDS.map(id => cluster.request(id, { op: 'get', key: '/p/a' })));
      for (const reply of replies) expect(reply.rev).to.be.above(fence);
    });

    long.it(
      'skips alike at a member that starts late, and at one that restarts from the unstarted snapshot',
      async () => {
        const client = await restore(['n1', 'n2']);
        const { rev } = await client.set('/p/a', '3');
        await cluster.node('n3').start();
        expect(await cluster.request('n3', { op: 'get', key: '/p/a' })).to.include({ value: '3', rev });
        expect(formatOfNewestSnapshot('n3')).to.equal(11);
        await cluster.node('n3').restart();
        expect(await cluster.request('n3', { op: 'get', key: '/p/a' })).to.include({ value: '3', rev });
        expect(await cluster.status('n3')).to.include({ level: 10 });
      },
    );

    long.it('keeps the keys and the history of the backup, and can roll back to it', async () => {
      await (await restore()).close();
      const client = await restore();
      expect(await client.get('/p/a')).to.include({ create: 3, mod: 4 });
      await client.set('/p/a', '3');
      for (const id of IDS) await cluster.node(id).restart();
      const { events } = await client.history('/p/a');
      const valuesAt = await Promise.all(
        events.map(async ({ rev }) => (await client.getAt('/p/a', rev)).value),
      );
      expect(valuesAt).to.deep.equal(['1', '2', '3']);
      for (const [flag, value] of [
        [`--rev=${events[1]?.rev}`, '2'],
        [`--at=${firstWriteAt.toISOString()}`, '1'],
      ] as const) {
        expect(await cluster.run('rollback', '/p/', flag, '--yes')).to.include({ status: 0 });
        expect(await client.get('/p/a'), flag).to.include({ value });
      }
    });

    for (const [when, delayMs] of Object.entries({ 'on the same day': 0, 'a day later': 86_400_000 }))
      long.it(`rejects a revision of the first restore ${when}, also after a compaction`, async () => {
        const first = await restore();
        const { rev } = await first.set('/p/unchanged', 'lost');
        await first.close();
        for (const id of IDS) await cluster.node(id).stop();
        await advance(delayMs);
        const client = await restore();
        const written = await client.set('/p/a', '3');
        async function expectErrors(): Promise<void> {
          for (const args of [
            ['get', '/p/unchanged'],
            ['get', '/p/a'],
            ['export', '/p/'],
            ['rollback', '/p/', '--yes'],
          ])
            expect((await cluster.run(...args, `--rev=${rev}`)).err, args.join(' ')).to.match(
              /compacted|restore/,
            );
          const { error } = await cluster.request('n1', { op: 'range', key: '/p/a', rev });
          expect(error).to.include({ code: 'COMPACTED' });
        }
        await expectErrors();
        await client.request('compact', { rev: written.rev });
        await expectErrors();
      });
  }),
);
