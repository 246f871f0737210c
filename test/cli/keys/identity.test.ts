import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const GET = ['get', '/app/password'];
const READERS = [
  GET,
  ['env', '/app/'],
  ['render', '/app/', '--format', 'json'],
  ['export', '/app/'],
  ['export', '/app/', '--format', 'yaml'],
];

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
        expect(await runWith(cluster.path('app.key'), args)).to.include({ status: 0, out, err: '' });
      }
    });

    it('causes only a warning if it cannot decrypt a value, unlike --identity', async () => {
      for (const args of [...READERS, ['edit', '/app/password'], ['edit', '/app/', '--format', 'yaml']]) {
        const { out } = await runWith('', args);
        const result = await runWith(cluster.path('other.key'), args);
        expect(result, args.join(' ')).to.include({ status: 0, out });
        expect(result.err.match(/RAFTLINE_IDENTITY: "\/app\/password" cannot be decrypted/g)).to.have.length(
          1,
        );
        const explicit = await runWith(cluster.path('app.key'), [
          ...args,
          '--identity',
          cluster.path('other.key'),
        ]);
        expect(explicit.status, args.join(' ')).not.to.equal(0);
      }
    });

    it('does not stop a writer that cannot compare the stored secret', async () => {
      const file = cluster.write('app.yaml', 'password: second\n');
      for (const args of [
        ['set', '/app/password', 'first', '--if-changed'],
        ['import', file, '--prefix', '/app/', '--exact'],
        ['promote', '/app/', '/copy/', '--yes'],
      ])
        expect(await runWith(cluster.path('other.key'), args), args[0]).to.include({ status: 0 });
    });

    it('is ignored if it names no identity file, with a warning that shows no secret key', async () => {
      const { out } = await runWith('', GET);
      const secretKey = readFileSync(cluster.path('app.key'), 'utf8');
      for (const value of [
        cluster.path('missing'),
        cluster.path('.'),
        cluster.write('empty', ''),
        secretKey,
      ]) {
        const result = await runWith(value, GET);
        expect(result).to.include({ status: 0, out });
        expect(result.err).to.include('warning: RAFTLINE_IDENTITY').and.not.include('AGE-SECRET-KEY');
      }
    });
  }),
);
