import { chmodSync, readFileSync, statSync } from 'node:fs';
import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

slow.describe(
  'the mode of a file of export --to',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const modeOf = (name: string) => statSync(cluster.path(`files/${name}`)).mode & 0o777;
    const modes = () => ({ password: modeOf('password'), token: modeOf('token') });
    const exportFiles = (...flags: string[]) =>
      cluster.run('export', '/app/', '--to', cluster.path('files'), ...flags);

    beforeEach(async function () {
      if (process.platform === 'win32') skip(this, 'needs file modes');
      const recipient = (await cluster.run('secrets', 'keygen', cluster.path('app.key'))).out.trim();
      const policy = ['--sensitive', 'token', '--encrypt', 'password', '--recipient', recipient];
      await cluster.run('policy', 'set', '/app/', ...policy);
      for (const name of ['host', 'password', 'token']) await cluster.run('set', `/app/${name}`, 'first');
    });

    it('is 600 for a new file with a decrypted or sensitive value, and stays for an existing file', async () => {
      const identity = ['--identity', cluster.path('app.key')];
      expect(await exportFiles(...identity)).to.include({ status: 0, err: '' });
      expect(modes()).to.deep.equal({ password: 0o600, token: 0o600 });
      for (const name of ['password', 'token']) {
        chmodSync(cluster.path(`files/${name}`), 0o640);
        await cluster.run('set', `/app/${name}`, 'second');
      }
      expect((await exportFiles(...identity)).out).to.include('2 files written');
      expect(modes()).to.deep.equal({ password: 0o640, token: 0o640 });
    });

    for (const name of ['password', 'token'])
      it(`refuses a ${name} that everybody could read, even unchanged, before it writes any file`, async () => {
        const identity = ['--identity', cluster.path('app.key')];
        const read = (file: string) => readFileSync(cluster.path(`files/${file}`), 'utf8');
        await exportFiles(...identity);
        for (const file of ['host', name]) chmodSync(cluster.path(`files/${file}`), 0o644);
        expect(await exportFiles(...identity), 'unchanged').to.include({ status: 2 });
        for (const key of ['host', name]) await cluster.run('set', `/app/${key}`, 'second');
        const { status, err } = await exportFiles(...identity);
        expect({ status, host: read('host'), secret: read(name) }).to.deep.equal({
          status: 2,
          host: 'first',
          secret: 'first',
        });
        expect(err)
          .to.include(`the secret in ${cluster.path(`files/${name}`)}`)
          .and.include('chmod o-r');
        chmodSync(cluster.path(`files/${name}`), 0o640);
        expect((await exportFiles(...identity)).out).to.include('2 files written');
      });

    it('may let everybody read a sensitive value that is empty or encrypted', async () => {
      const { value: ciphertext } = await cluster.client().get('/app/password');
      await exportFiles();
      chmodSync(cluster.path('files/token'), 0o644);
      for (const value of ['', String(ciphertext)]) {
        await cluster.client().set('/app/token', value);
        expect(await exportFiles()).to.include({ status: 0 });
      }
    });

    it('follows the umask for ciphertext and for other values', async () => {
      await exportFiles();
      const ordinary = statSync(cluster.write('ordinary', '')).mode & 0o777;
      expect({ host: modeOf('host'), ...modes() }).to.deep.equal({
        host: ordinary,
        password: ordinary,
        token: 0o600,
      });
    });
  }),
);
