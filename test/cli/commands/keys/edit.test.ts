import { readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { logIn } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'editing a key with a lease',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let admin: Client;

    beforeEach(async () => {
      admin = await logIn(cluster, { write: ['/app/'] });
      cluster.env.VISUAL = `sh ${cluster.write('editor.sh', 'echo edited > "$1"')}`;
    });

    slow.it(
      'edit detaches a key from the lease of another user, and warns that it will not expire',
      async () => {
        const { lease } = await admin.grant(3_600);
        await admin.set('/app/a', 'original', { lease });
        const { status, err } = await cluster.run('edit', '/app/a');
        expect(status, err).to.equal(0);
        expect(err).to.include(`detached from lease ${lease}`);
        const entry = await admin.get('/app/a');
        expect([entry.value, entry.lease]).to.deep.equal(['edited', undefined]);
      },
    );

    slow.it('edit --keep-lease keeps a lease of the same user', async () => {
      await cluster.run('set', '/app/b', 'original', '--ttl', '3600');
      const { lease } = await admin.get('/app/b');
      expect(lease).to.be.a('number');
      expect(await cluster.run('edit', '/app/b', '--keep-lease')).to.include({ status: 0, err: '' });
      expect(await admin.get('/app/b')).to.include({ value: 'edited', lease });
    });
  }),
);

describe(
  'editing a prefix as a document',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let admin: Client;

    beforeEach(async () => {
      admin = await logIn(cluster, { write: ['/app/'], limits: { keys: 2 } });
      const schema = { properties: { size: { type: 'integer' } } };
      await admin.setPolicy('/app/', { sensitive: ['password'], schema });
      for (const [path, value] of Object.entries({ old: 'x', password: 'hunter2', size: '1' }))
        await admin.set(`/app/${path}`, value);
    });

    function edit(script: string, ...flags: string[]) {
      cluster.env.VISUAL = `sh ${cluster.write('editor.sh', `cp "$1" ${cluster.path('shown')}; ${script}`)}`;
      return cluster.run('edit', '/app', '--format', 'yaml', ...flags);
    }
    const shownText = () => readFileSync(cluster.path('shown'), 'utf8');

    it('edit without --format says that a prefix is taken as one key', async () => {
      cluster.env.VISUAL = 'true';
      const { status, err } = await cluster.run('edit', '/app/');
      expect(status).to.equal(0);
      expect(err).to.include(
        '/app/ is edited as one new key; to edit the keys with that prefix, add --format',
      );
    });

    slow.it('edit --format commits all changes in one revision, and keeps a masked value', async () => {
      const { rev } = await admin.set('/app/lock', 'me', { ttl: 600 });
      const { out } = await edit(`sed -i.bak 's/old:/new:/; s/size: 1/size: 2/' "$1"`, '-m', 'tidy');
      expect(out).to.equal(`/app/: 1 key added, 1 key removed, 1 key changed in revision ${rev + 1}\n`);
      expect(shownText()).to.equal('old: x\npassword: (sensitive, not shown)\nsize: 1\n');
      expect(await admin.get('/app/password')).to.include({ value: 'hunter2', version: 1 });
      expect(await admin.get('/app/lock')).to.include({ value: 'me' });
      expect((await admin.history('/app/new')).events[0]).to.include({ message: 'tidy' });
    });

    long.it('edit --format --reveal shows sensitive values, and a new comment changes nothing', async () => {
      expect(await edit('echo "# note" >> "$1"', '--reveal')).to.include({ out: '/app/ is unchanged\n' });
      expect(shownText()).to.include('password: hunter2');
    });

    for (const [cause, text, after, status] of [
      ['a syntax error', 'size: [', '', 2],
      ['a violation', 'size: many', '', 2],
      ['a quota', '{a: 1, b: 2, c: 3}', '', 4],
      ['a failed editor', 'size: 2', 'exit 1', 2],
      ['an invalid encoding', 'size: 2', 'printf "\\377" >> "$1"', 2],
    ] as const)
      long.it(`after ${cause} nothing is written, and the edits stay in a file`, async () => {
        const { rev } = await admin.ping();
        const result = await edit(`echo '${text}' > "$1"; ${after}`);
        const [, file = ''] = /your edits are saved in (\S+)/.exec(result.err) ?? [];
        expect([result.status, readFileSync(file, 'utf8').split('\n')[0]]).to.deep.equal([status, text]);
        rmSync(dirname(file), { recursive: true });
        expect(await admin.ping()).to.include({ rev });
      });
  }),
);
