import { existsSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const GET = ['get', '/app/password'];
const READERS = [GET, ['env', '/app/'], ['render', '/app/', '--format', 'json']];

long.describe(
  'RAFTLINE_IDENTITY',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    beforeEach(async () => {
      const recipient = (await cluster.run('secrets', 'keygen', cluster.path('app.key'))).out.trim();
      await cluster.run('secrets', 'keygen', cluster.path('other.key'));
      await cluster.run('policy', 'set', '/app/', '--encrypt', 'password', '--recipient', recipient);
      await cluster.run('set', '/app/host', 'pg');
      await cluster.run('set', '/app/password', 'hunter2');
    });

    function runWith(identity: string, args: string[]) {
      Object.assign(cluster.env, { RAFTLINE_IDENTITY: identity, VISUAL: 'true' });
      return cluster.run(...args);
    }

    it('is the default of --identity', async () => {
      for (const args of READERS) {
        const { out } = await runWith(cluster.path('other.key'), [
          ...args,
          '--identity',
          cluster.path('app.key'),
        ]);
        expect(out).to.include('hunter2');
        const result = await runWith(cluster.path('app.key'), args);
        expect(result).to.include({ status: 0, out });
        expect(result.err).not.to.include('warning');
      }
    });

    it('makes export refuse an encrypted value, and write nothing, unless the flag is given too', async () => {
      const [identity, directory] = [cluster.path('app.key'), cluster.path('files')];
      for (const output of [[], ['--format', 'yaml'], ['--to', directory]]) {
        const refusal = await runWith(identity, ['export', '/app/', ...output]);
        expect(refusal).to.include({ status: 2, out: '' });
        expect(refusal.err).to.include('/app/password is encrypted').and.include('--identity');
      }
      expect(existsSync(directory)).to.equal(false);
      expect((await runWith(identity, ['export', '/app/', '--identity', identity])).out).to.include(
        'hunter2',
      );
    });

    it('does not stop an export without secrets, and has no effect if it is empty', async () => {
      expect(await runWith(cluster.path('app.key'), ['export', '/app/host'])).to.include({
        status: 0,
        err: '',
      });
      const { out, err } = await runWith('', ['export']);
      expect(out).to.include('BEGIN AGE').and.not.include('hunter2');
      expect(err).to.equal('');
    });

    it('fails a reader if it cannot decrypt a value, so that no application gets ciphertext', async () => {
      for (const args of [...READERS, ['edit', '/app/password'], ['edit', '/app/', '--format', 'yaml']]) {
        const { status, out, err } = await runWith(cluster.path('other.key'), args);
        expect(status, args.join(' ')).not.to.equal(0);
        expect(out).not.to.include('BEGIN AGE');
        expect(err).to.include('"/app/password" cannot be decrypted');
      }
    });

    it('does not stop a writer that cannot compare the stored secret', async () => {
      const file = cluster.write('app.yaml', 'password: second\n');
      for (const args of [
        ['set', '/app/password', 'first', '--if-changed'],
        ['import', file, '--prefix', '/app/'],
        ['promote', '/app/', '/copy/', '--yes'],
      ])
        expect(await runWith(cluster.path('other.key'), args), args[0]).to.include({ status: 0 });
    });

    it('must name an identity file, and the error shows no secret key', async () => {
      const secretKey = readFileSync(cluster.path('app.key'), 'utf8');
      for (const value of [
        cluster.path('missing'),
        cluster.path('.'),
        cluster.write('empty', ''),
        secretKey,
      ]) {
        const result = await runWith(value, GET);
        expect(result).to.include({ status: 2, out: '' });
        expect(result.err).to.include('RAFTLINE_IDENTITY').and.not.include('AGE-SECRET-KEY');
      }
    });
  }),
);
