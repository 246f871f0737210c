import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import { generateKeyPair } from '../../../../client/age/age.ts';
import type { Client } from '../../../../client/client.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the secrets in a promotion or a rollback',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let identity: string;
    let client: Client;

    beforeEach(async () => {
      const { secretKey, recipient } = await generateKeyPair();
      identity = cluster.write('p.key', secretKey);
      client = cluster.client();
      const policy = { encrypt: ['*password'], recipients: [recipient], sensitive: ['*token'] };
      await client.setPolicy('/p/', { ...policy, keepVersions: 3 });
    });

    /** Writes one revision, and resolves with it. */
    async function write(prefix: string, values: Record<string, string>): Promise<number> {
      const then = Object.entries(values).map(([path, value]) => ({
        op: 'set' as const,
        key: prefix + path,
        value,
      }));
      return (await client.txn({ then })).rev;
    }

    async function stored(prefix = '/p/'): Promise<Record<string, string | null>> {
      const values: Record<string, string | null> = {};
      for await (const { key, value } of cluster
        .client(cluster.ids, { identity })
        .list(prefix, { values: true }))
        values[key.slice(prefix.length)] = value;
      return values;
    }

    const promote = (...flags: string[]) => cluster.run('promote', '/s/', '/p/', ...flags);
    const rollBack = (rev: number, ...flags: string[]) =>
      cluster.run('rollback', '/p/', `--rev=${rev}`, ...flags);

    slow.it(
      'rollback restores the members beside a secret whose ciphertext is the same, without an identity',
      async () => {
        const rev = await write('/p/', { db: '{"host":"old","password":"hunter2"}' });
        const original = (await client.get('/p/db')).value as string;
        await write('/p/', { db: original.replace('"old"', '"new"') });
        // Other recipients would otherwise make the rollback encrypt the secret again.
        await client.setPolicy('/q/', { recipients: [(await generateKeyPair()).recipient] });
        expect(await rollBack(rev)).to.include({ status: 0, err: '' });
        expect(await client.get('/p/db')).to.include({ value: original });

        await write('/p/', { db: '{"host":"new","password":"another"}' });
        await rollBack(rev);
        expect(await stored()).to.deep.equal({ db: '{"host":"new","password":"another"}' });
      },
    );

    slow.it(
      'promote leaves a key alone if a sensitive part would change, unless it is told to copy it',
      async () => {
        const production = {
          token: 'p',
          old_token: 'p',
          users: '[{"token":"p"}]',
          api: '{"token":"same","v":1}',
        };
        const staging = { token: 's', users: '[{"token":"s"}]', api: '{"v":2,"token":"same"}', size: '2' };
        await write('/p/', production);
        await write('/s/', staging);
        expect((await promote('--prune')).err).to.include(
          'promote: 3 sensitive keys (old_token, token, users) left alone',
        );
        expect(await stored()).to.deep.equal({ ...production, api: staging.api, size: '2' });
        await promote('--prune', '--include-encrypted');
        expect(await stored()).to.deep.equal(staging);
      },
    );

    slow.it(
      'promote does not copy what only its source masks, and warns that the target lacks it',
      async () => {
        await client.setPolicy('/s/', { sensitive: ['pin'] });
        await write('/s/', { pin: '1234' });
        expect((await promote()).err).to.include('warning: the target lacks a secret in "/p/pin"');
        expect(await stored()).to.deep.equal({});
      },
    );

    slow.it('the plans of the library and the console name the sensitive keys that stay', async () => {
      await write('/p/', { token: 'p' });
      await write('/s/', { token: 's' });
      expect(await client.planPromote('/s/', '/p/')).to.deep.include({
        differences: [],
        sensitive: ['token'],
      });
      const request = { source: '/s/', target: '/p/', exclude: '', prune: false };
      const { leftAlone } = await createBackend(() => client).planPromote(request);
      expect(leftAlone).to.equal('1 sensitive key (token) left alone');
    });

    slow.it(
      'an exclusion is read with slashes for its dots, unless it matches as it is written',
      async () => {
        await write('/s/', { 'db/host': 's', 'log.level': 's', 'log/level': 's' });
        const { err } = await promote('--exclude=db.host,log.level,no.such');
        expect(err).to.equal(
          'raftline: promote: warning: --exclude "no.such" matches no key in /s/ or /p/\n',
        );
        expect(await stored()).to.deep.equal({ 'log/level': 's' });
      },
    );

    for (const name of ['password', 'token'])
      slow.it(`promote refuses a value in the place of a section whose ${name} stays`, async () => {
        await write('/p/', { [`db/${name}`]: 'p' });
        await write('/s/', { db: 'none' });
        for (const { status, err } of [await promote(), await promote('--prune')]) {
          expect(err).to.include(`section that has the secret "/p/db/${name}"`);
          expect(status).to.equal(2);
        }
        expect(await stored()).to.deep.equal({ [`db/${name}`]: 'p' });
      });

    slow.it('rollback refuses a value in the place of a section whose secret stays', async () => {
      const rev = await write('/p/', { db: 'none' });
      await client.remove('/p/db');
      await write('/p/', { 'db/password': 'new' });
      expect((await rollBack(rev)).err).to.include('section that has the secret "/p/db/password"');
      await client.remove('/p/db/password');
      await rollBack(rev);
      expect(await stored()).to.deep.equal({ db: 'none' });
    });

    slow.it(
      'rollback restores a missing and a sensitive secret, and keeps an encrypted one that has changed',
      async () => {
        const old = { 'db/password': 'old', 'mail/password': 'old', token: 'old' };
        const rev = await write('/p/', old);
        await client.remove({ prefix: '/p/db/' });
        await write('/p/', { token: 'new' });
        await write('/p/', { 'mail/password': 'new' });
        expect(await rollBack(rev)).to.include({ status: 0 });
        expect(await stored()).to.deep.equal({ ...old, 'mail/password': 'new' });
      },
    );

    describe('after a revision that wrote a user and a password', () => {
      const [OLD, NEW] = [
        { user: 'ann', password: 'old' },
        { user: 'bob', password: 'new' },
      ];

      slow.it('rollback stops, also if both were written again and only kept versions show it', async () => {
        const rev = await write('/p/', OLD);
        const splitRev = await write('/p/', NEW);
        await write('/p/', { user: 'eve' });
        await write('/p/', { password: 'newer' });
        let lastRev = 0;
        for (const visits of '12345') lastRev = await write('/p/', { visits });
        await client.request('compact', { rev: lastRev });
        const { status, err } = await rollBack(rev, '--exclude=visits');
        expect(err)
          .to.include(`revision ${splitRev} wrote the secret "/p/password"`)
          .and.include('"/p/user"');
        expect(status).to.equal(2);
        expect(await client.planRollback('/p/', rev, { exclude: ['visits'] }).catch(String)).to.include(
          'would stay',
        );
        expect(await stored()).to.deep.equal({ user: 'eve', password: 'newer', visits: '5' });
      });

      for (const [flag, expected] of [
        ['--include-encrypted', OLD],
        ['--exclude=password', { ...OLD, password: 'new' }],
        ['--exclude=user', NEW],
      ] as const)
        slow.it(`rollback goes on with ${flag}`, async () => {
          const rev = await write('/p/', OLD);
          await write('/p/', NEW);
          expect(await rollBack(rev, flag)).to.include({ status: 0 });
          expect(await stored()).to.deep.equal(expected);
        });

      slow.it('rollback goes on if an identity shows that the password is unchanged', async () => {
        const rev = await write('/p/', OLD);
        await write('/p/', { ...OLD, user: 'bob' });
        expect(await rollBack(rev)).to.include({ status: 2 });
        expect(await rollBack(rev, '--identity', identity)).to.include({ status: 0 });
        expect(await stored()).to.deep.equal(OLD);
      });
    });

    slow.it('rollback goes on if a secret was written only together with an outline', async () => {
      const rev = await write('/p/', { size: '1', '.raftline-outline': '{"size":"number"}' });
      await write('/p/', { password: 'new', '.raftline-outline': '{"size":"string","password":"string"}' });
      await write('/p/', { size: '2' });
      expect(await rollBack(rev)).to.include({ status: 0 });
      expect(await stored()).to.include({ size: '1', password: 'new' });
    });
  }),
);
