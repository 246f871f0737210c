import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { backUpAndRestore, clientAs, logIn, restoreOffsetOf } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'rolling back beyond the history',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    beforeEach(async () => {
      client = cluster.client();
      await client.setPolicy('/p/', { keepVersions: 3 });
    });

    const read = async (key: string) => (await client.get(key)).value;
    const compact = async () => client.request('compact', { rev: (await client.set('/other', '')).rev });
    /** Writes each value more than a second after the one before, and resolves with the last revision. */
    async function setSlowly(key: string, ...values: string[]): Promise<number> {
      let rev = 0;
      for (const value of values) {
        await advance(1_300);
        ({ rev } = await client.set(key, value));
      }
      return rev;
    }
    async function shownTimes(prefix: string): Promise<string[]> {
      const lines = (await cluster.run('changes', prefix, '--json')).out.trim().split('\n');
      return lines.map(line => JSON.parse(line)).flatMap(({ type, time }) => (type === 'set' ? [time] : []));
    }

    slow.it(
      'a time in whole seconds means the start of that second, with a warning that names its revision',
      async () => {
        const rev = await setSlowly('/p/a', 'good', 'bad');
        const [time = ''] =
          (await cluster.run('changes', '/p/')).out.trim().split('\n').at(-1)?.split('\t') ?? [];
        expect(time).to.match(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/);
        expect((await cluster.run('rollback', '/p/', '--at', time)).err).to.include(`use --rev ${rev}\n`);
        expect(await read('/p/a')).to.equal('good');
      },
    );

    long.it('each time that changes shows selects its version', async () => {
      await setSlowly('/p/a', '0', '1', '2');
      await advance(2_000);
      await compact();
      const times = await shownTimes('/p/');
      for (const [index, time] of times.entries()) {
        expect(JSON.parse((await cluster.run('export', '/p/', '--at', time)).out).value).to.equal(
          String(index),
        );
      }
      expect(await cluster.run('rollback', '/p/a', '--at', times[0] ?? '')).to.include({
        status: 0,
        err: '',
      });
      expect(await read('/p/a')).to.equal('0');
    });

    it('a time that several revisions share selects the last, and says so', async () => {
      const [{ rev: first }, { rev: last }] = await Promise.all([
        client.set('/p/a', '1'),
        client.set('/p/a', '2'),
      ]);
      await setSlowly('/p/a', '3');
      const { err } = await cluster.run('rollback', '/p/', '--at', (await shownTimes('/p/'))[0] ?? '');
      expect(err).to.include(`${first} to ${last} share that time; using ${last}`);
      expect(await read('/p/a')).to.equal('2');
    });

    long.it(
      'a refusal names the keys that have lost their versions, and its --exclude restores the others',
      async () => {
        await setSlowly('/p/busy', '0', '1');
        const rev = await setSlowly('/p/a', 'good');
        const time = (await shownTimes('/p/a'))[0] ?? '';
        await setSlowly('/p/busy', '2', '3', '4', '5');
        await setSlowly('/p/old/x', '1');
        await client.request('purge', { prefix: '/p/old/' });
        for (const when of [`--rev=${rev}`, `--at=${time}`]) {
          await setSlowly('/p/a', 'bad');
          await compact();
          const { status, err } = await cluster.run('rollback', '/p', when);
          expect(status).to.equal(1);
          expect(err).to.include('/p/old/*, /p/busy').and.include("add --exclude 'old/*,busy'");
          expect(await cluster.run('rollback', '/p', when, '--exclude', 'old/*,*sy')).to.include({
            status: 0,
            err: '',
          });
          expect([await read('/p/a'), await read('/p/busy')]).to.deep.equal(['good', '5']);
          await client.setPolicy('/p/a', { keepVersions: 9 });
        }
      },
    );

    slow.it(
      'a time finds its revision although that is the dropped change of one key, next to an excluded one',
      async () => {
        await setSlowly('/p/a', 'good');
        const when = new Date((await client.history('/p/a')).events[0]?.time ?? '');
        await setSlowly('/p/a', '1', '2', '3');
        await setSlowly('/p/busy', '1', '2', '3', '4');
        await compact();
        const plan = await client.namespace('/p/').planRollback('', when, { exclude: ['busy'] });
        expect(plan.differences).to.deep.equal([{ type: 'changed', path: 'a', before: '3', after: 'good' }]);
      },
    );

    long.it(
      'a rate limiter does not stop a rollback, even on a key that once had no lease, or after a restore',
      async () => {
        await client.set('/p/counter', '0');
        const rev = await setSlowly('/p/a', 'good');
        for (let count = 0; count < 6; count += 1)
          for (const key of ['/p/counter', '/p/rate']) await client.add(key, 1, { window: 600 });
        await client.set('/p/a', 'bad');
        await compact();
        client = await backUpAndRestore(cluster);
        const { status, err } = await cluster.run(
          'rollback',
          '/p/',
          `--rev=${(await restoreOffsetOf(client)) + rev}`,
        );
        expect([status, err.includes('2 keys left out because of a lease')], err).to.deep.equal([0, true]);
        expect([await read('/p/a'), await read('/p/counter'), await read('/p/rate')]).to.deep.equal([
          'good',
          '6',
          '6',
        ]);
      },
    );

    long.it('a lock below a policy can be used more often than the quota has keys', async () => {
      const root = await logIn(cluster, { write: ['/p/'], limits: { keys: 100 } });
      client = clientAs(cluster, 'app');
      for (let count = 0; count < 101; count += 1) await client.namespace('/p/').withLock('job', () => {});
      const { users } = await root.request('users', { usage: true });
      expect((users as object[])[0]).to.include({ user: 'app', keys: 0, bytes: 0 });
    });
  }),
);
