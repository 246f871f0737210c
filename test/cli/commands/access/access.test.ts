import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'role set',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const setRole = (...flags: string[]) => cluster.run('role', 'set', 'web', ...flags);

    async function expectRefusal(text: string, ...flags: string[]): Promise<void> {
      const { status, err } = await setRole(...flags);
      expect(err).to.include(text);
      expect({ status, roles: (await cluster.run('roles')).out }).to.deep.equal({ status: 2, roles: '' });
    }

    it('refuses an empty item in a list, and takes an empty list for all keys', async () => {
      for (const flag of ['--write=/app/,', '--read=,/app/', '--read=/a/,,/b/', '--write=,'])
        await expectRefusal('has an empty item', flag, '--yes');
      expect(await setRole('--read', '')).to.include({ out: 'role web may read ""\n' });
    });

    it('needs --yes for a name that is no stored key', async () => {
      await cluster.client().set('/app/db', 'pg');
      for (const flag of ['--read=/app', '--write=/locks/,/app'])
        await expectRefusal('/app would also grant /app-other/', flag);
      expect(await setRole('--write=/app', '--yes')).to.include({ out: 'role web may write /app\n' });
    });

    it('needs --yes for a stored key only if it matches a longer name', async () => {
      const client = cluster.client();
      for (const key of ['/app/db', '/app/db-admin/password']) await client.set(key, '');
      await expectRefusal('/app/db would also grant /app/db-admin/', '--write=/app/db');
      await client.remove('/app/db-admin/password');
      expect(await setRole('--write=/app/db,/jobs/web-')).to.include({ status: 0, err: '' });
    });
  }),
);

describe(
  'user set without a password',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const setUser = (input: string, ...flags: string[]) =>
      cluster.launch('user', 'set', 'app', ...flags).finish(input);

    it('creates a user', async () => {
      expect((await setUser('')).out).to.include('user app is set, without a password');
    });

    slow.it('is an error for a user who exists, unless a flag says what to do', async () => {
      await setUser('old password');
      const { rev } = await cluster.client().ping();
      for (const input of ['', '\n']) {
        const { status, err } = await setUser(input);
        expect(err).to.include('no password was given for app');
        expect(status).to.equal(2);
      }
      expect(await cluster.client().ping()).to.include({ rev });
      for (const flag of ['--roles=', '--all', '--no-password'])
        expect(await setUser('', flag), flag).to.include({ status: 0, out: 'user app is set\n' });
    });
  }),
);
