import { expect } from 'chai';
import type { Client, ClientError } from '../../../client/client.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { eventually } from '../../shared/cluster.ts';
import { backUpAndRestore, logIn, restoreOffsetOf } from '../../shared/features.ts';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const HISTORY = { revisions: 10, characters: 1_000_000 };

/** Writes unrelated keys until the history has none of the earlier revisions. */
async function evictHistory(client: Client): Promise<void> {
  await Promise.all(Array.from({ length: 3 * HISTORY.revisions }, () => client.add('/limits/ann')));
}

/** Writes a key, and resolves with a time at which that was the last write. */
async function setAndWait(client: Client, key: string, value: string, message = '') {
  const { rev } = await client.set(key, value, { message });
  const date = new Date((await client.history(key)).events.at(-1)?.time ?? '');
  await eventually('writes get a later time', async () => {
    await client.set('/clock', '');
    return new Date((await client.history('/clock')).events.at(-1)?.time ?? '') > date;
  });
  return { rev, date };
}

describe(
  'kept versions on a node',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1, history: HISTORY });

    async function run(name: string, ...args: string[]): Promise<string> {
      const { status, out, err } = await cluster.run(name, ...args);
      expect(status, err).to.equal(0);
      return out;
    }

    long.it('history, get and export reach past other traffic, a restart and a restore', async () => {
      let admin = cluster.client();
      await admin.set('/p/old', 'before the policy');
      await admin.setPolicy('/p/', { keepVersions: 3 });
      admin = await logIn(cluster, { write: ['/p/'] });
      const { rev, date } = await setAndWait(admin, '/p/size', '20', 'first');
      await run('set', '/p/size', '50', '-m', 'raise page size');
      await run('remove', '/p/old');
      await admin.set('/p/new', 'x'.repeat(LIMITS.value), { message: '\u0001'.repeat(1_024) });
      await admin.remove('/p/new', { message: '\u0001'.repeat(1_024) });
      await evictHistory(admin);

      async function expectKeptVersions(offset: number): Promise<void> {
        const history = await run('history', '/p/size', '--who');
        expect(history).to.match(/^\d+\tset\t20\t.+\troot\tfirst\n\d+\tset\t50\t.+\tapp\traise page size\n$/);
        expect(await run('get', '/p/size', '--rev', `${offset + rev}`)).to.equal('20\n');
        expect((await cluster.run('get', '/p/new', '--rev', `${offset + rev}`)).err).to.include(
          'no such key',
        );
        for (const when of [`--rev=${offset + rev}`, `--at=${date.toISOString()}`]) {
          const lines = (await run('export', '/p/', when)).trim().split('\n');
          expect(
            lines.map(line => JSON.parse(line).value),
            when,
          ).to.deep.equal(['before the policy', '20']);
        }
        expect((await cluster.run('export', '/p/', '--at', '2020-01-01 00:00')).err).to.include('compacted');
      }

      await expectKeptVersions(0);
      await admin.request('snapshot');
      await cluster.node('n1').restart();
      await expectKeptVersions(0);

      await admin.request('access', { on: false });
      admin = await backUpAndRestore(cluster, { history: HISTORY });
      const offset = await restoreOffsetOf(admin);
      await expectKeptVersions(offset);

      expect(await run('policy', 'purge', '/p/old')).to.equal('1 kept version discarded\n');
      expect((await cluster.run('export', '/p/', `--rev=${offset + rev}`)).err).to.include('compacted');
      expect((await cluster.run('policy', 'purge', '')).err).to.include('add --yes');
      expect(await admin.namespace('/p/').purge('size')).to.include({ purged: 2 });
    });

    it('a time resolves for one key although a key with a longer name has lost versions', async () => {
      const admin = cluster.client();
      await admin.setPolicy('/p/', { keepVersions: 2 });
      const { date } = await setAndWait(admin, '/p/a', 'old');
      await admin.set('/p/a', 'new');
      for (let count = 0; count < 3; count += 1) await admin.add('/p/a2');
      await evictHistory(admin);
      const { differences } = await admin.diff({ key: '/p/a' }, date);
      expect(differences).to.deep.equal([{ type: 'changed', path: '', before: 'old', after: 'new' }]);
      expect(await admin.diff('/p/', date).catch((error: ClientError) => error.code)).to.equal('COMPACTED');
    });
  }),
);

describe(
  'kept versions in a cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ history: HISTORY });

    long.it(
      'every node has the same versions, including one that was down while they were written',
      async () => {
        const [leader = '', other = '', follower = ''] = await cluster.idsFromLeader();
        const client = cluster.client([leader, other]);
        await client.setPolicy('/p/', { keepVersions: 2 });
        cluster.node(follower).kill();
        for (const value of ['1', '2', '3']) await client.set('/p/a', value, { message: `to ${value}` });
        await evictHistory(client);
        await cluster.node(follower).start();
        const expected = await client.history('/p/a');
        expect(expected.events.map(({ message }) => message)).to.deep.equal(['to 2', 'to 3']);
        for (const id of [other, follower])
          expect(await cluster.client([id]).history('/p/a'), id).to.deep.equal(expected);
      },
    );
  }),
);
