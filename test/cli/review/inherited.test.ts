/* The review of a layer sees what it inherits. */
import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import { createBackend } from '../../../cli/console/backend.ts';
import type { Client } from '../../../client/client.ts';
import { baseKeyOf, formatBase } from '../../../config/document/base.ts';
import { CIPHERTEXT } from '../../../sim/generator/secrets.ts';
import { logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const COMMON = `
debug: false
workers: 2
log: {level: INFO}
db: {host: pg, password: hunter2}
users: [{name: ann, password: hunter2}]
`;
const REFERENCE = `$\{DB_PASSWORD}`;

describe(
  'the review of a layer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    /** Resolves with the notes and warnings. */
    async function passes(...args: string[]): Promise<string> {
      const { status, err } = await cluster.run(...args);
      expect(status, err).to.equal(0);
      return err;
    }

    async function refuses(reason: string, ...args: string[]): Promise<void> {
      const { rev } = await client.ping();
      const { status, err } = await cluster.run(...args);
      const [, unsaved] = /saved in (\S+)/.exec(err) ?? [];
      if (unsaved !== undefined) rmSync(dirname(unsaved), { recursive: true });
      expect(err).to.include(reason);
      expect({ status, rev: (await client.ping()).rev }).to.deep.equal({ status: 2, rev });
    }

    const importing = (prefix: string, text: string) => [
      'import',
      cluster.write('values.yaml', text),
      `--prefix=${prefix}`,
    ];
    const documentOf = async (prefix: string) =>
      JSON.parse((await cluster.run('export', prefix, '--format=json', '--reveal')).out);

    beforeEach(async () => {
      client = cluster.client();
      await client.setPolicy('/common/', { sensitive: ['*password'] });
      await passes(...importing('/common/', COMMON));
      await client.set(baseKeyOf('/prod/'), formatBase('/prod/', '/common/'));
      await client.set(baseKeyOf('/canary/'), formatBase('/canary/', '/prod/'));
    });

    it('keeps the type of an inherited member, until --yes', async () => {
      await refuses('"/canary/debug" is a boolean', 'set', '/canary/debug', 'flase');
      await passes('set', '/canary/debug', 'true');
      await refuses('"/canary/debug" is a boolean', 'set', '/canary/debug', 'flase');
      await passes('set', '/canary/workers', '30s', '--yes');
      await passes('set', '/canary/workers', '40s');
    });

    slow.it('keeps inherited sections, values and spellings', async () => {
      await refuses('is a section', 'set', '/canary/log', 'DEBUG');
      await refuses('inherits from "/common/db/host" into a section', 'set', '/canary/db/host/name', 'x');
      await refuses('second spelling of "/canary/db/host"', 'set', '/canary/db/Host', 'x');
      await refuses('second spelling of "/canary/db/host"', 'set', '/canary/db.host', 'x');
      await passes('set', '/canary/db/host', 'other');
      await passes('set', '/canary/db/pool', '5');
    });

    slow.it('lets the nearest layer that lists a member decide', async () => {
      await passes(...importing('/prod/', '{workers: auto, log: quiet, debug: {sql: true}}'));
      await passes('set', '/canary/workers', 'few');
      await passes('set', '/canary/log', 'loud');
      await refuses('is a section', 'set', '/canary/debug', 'true');
      await passes('set', '/canary/debug/http', 'true');
    });

    slow.it(
      'lets a layer override one member of an inherited JSON object, unless that blanks a secret',
      async () => {
        await client.set('/common/mail', JSON.stringify({ host: 'a', token: CIPHERTEXT }));
        await passes('set', '/prod/mail/host', 'b');
        await refuses('would replace the secret', 'set', '/canary/mail/token', REFERENCE);
      },
    );

    slow.it('guards an inherited secret in set, txn, edit and the console', async () => {
      const key = '/canary/db/password';
      const blanked = `would replace the secret "${key}"`;
      await refuses(blanked, 'set', key, REFERENCE);
      await refuses(blanked, 'txn', JSON.stringify({ then: [{ op: 'set', key, value: '' }] }));
      await refuses('contains a mask', 'set', key, '(sensitive, not shown)');
      await refuses('gain plain text', 'set', '/canary/users', '[{"name":"ann","pasword":"x"}]');
      for (const text of ['db: {password: ""}', 'db: {password: null}']) {
        cluster.env.VISUAL = `cp ${cluster.write('saved', text)}`;
        await refuses(blanked, 'edit', '/canary/', '--format=yaml');
      }
      const { rejections } = await createBackend(() => client).review({
        key,
        value: '',
        mod: 0,
        reveal: false,
      });
      expect(JSON.stringify(rejections)).to.include('would replace the secret');
      await passes('set', key, 'another');
    });

    for (const [what, text] of [
      ['a blank', 'db: {password: ""}'],
      ['a reference', `db: {password: "${REFERENCE}"}`],
      ['a null', 'db: {password: null}'],
      ['a null above it', 'db: null'],
    ] as const)
      slow.it(`keeps an inherited secret for which an import has ${what}`, async () => {
        const notes = await passes(...importing('/canary/', `size: 1\n${text}`));
        expect(notes).to.equal('raftline: import: the stored secret stays in "/common/db/password"\n');
        const { size, db = {} } = await documentOf('/canary/');
        expect({ size, db }).to.deep.equal({ size: 1, db: {} });
      });

    slow.it("removes a layer's own members for a null that must not erase an inherited secret", async () => {
      await passes(...importing('/prod/', '{size: 1, db: {host: other}}'));
      await passes(...importing('/prod/', 'db: null'));
      expect(await documentOf('/prod/')).to.deep.equal({ size: 1 });
    });

    slow.it(
      'imports a blank over any other value, and over a secret that a nearer layer has erased',
      async () => {
        await passes('set', '/prod/db/password', '', '--yes');
        const document = { db: { host: '', password: '' }, log: null };
        expect(await passes(...importing('/canary/', JSON.stringify(document)))).to.equal('');
        expect(await documentOf('/canary/')).to.deep.equal(document);
      },
    );

    slow.it(
      'warns of an import that overrides an inherited secret, and refuses one that covers it',
      async () => {
        await refuses(
          'replace the secret "/prod/users/0/password"',
          ...importing('/prod/', 'users: [{name: bob, password: ""}]'),
        );
        await refuses('lose the secret "/prod/db/password"', ...importing('/prod/', 'db: none'));
        expect(await passes(...importing('/prod/', 'db: {password: changeme}'))).to.include(
          'replaces the stored secret',
        );
        await passes(...importing('/prod/', 'users: [{name: bob, password: other}]'));
      },
    );

    long.it('refuses bulk data before its first batch, and keeps an inherited secret in it', async () => {
      const item = (key: string, text: string) => ({ key, flags: 0, value: btoa(text) });
      const padding = Array.from({ length: 20 }, (_, index) => item(`${index}`, 'x'.repeat(900_000)));
      const importOf = (key: string, text: string) => [
        'import',
        cluster.write('consul.json', JSON.stringify([...padding, item(key, text)])),
        '--prefix=/prod/',
      ];
      await refuses('replace the secret', ...importOf('users', '[{"name":"ann","password":""}]'));
      await passes(...importOf('db/password', ''));
      expect(await client.get('/prod/db/password')).to.include({ value: null });
    });

    slow.it('guards an inherited secret, but no inherited type, in a promotion and a move', async () => {
      await client.set('/other/debug', 'flase');
      await passes('promote', '/other/', '/canary/');
      await client.set('/other/db/password', REFERENCE);
      await refuses('would replace the secret', 'promote', '/other/', '/canary/', '--include-encrypted');
      await refuses('would replace the secret', 'move', '/other/db/', '/canary/db/');
    });

    slow.it('guards an inherited secret in apply, whether the run selects its base or not', async () => {
      await passes('set', '/common/mail/password', 'hunter2');
      cluster.write('common.yaml', 'mail: {password: hunter2}');
      cluster.write('prod.yaml', 'mail: smtp/new');
      const layers = '{ /common/: { file: common.yaml }, /prod/: { file: prod.yaml, base: /common/ } }';
      const apply = ['apply', '--file', cluster.write('raftline.yaml', `layers: ${layers}`), '--overwrite'];
      for (const selection of [[], ['/prod/']])
        await refuses('would lose the secret "/prod/mail/password"', ...apply, ...selection);
      cluster.write('prod.yaml', 'mail: {host: smtp}');
      await passes(...apply, '/prod/');
    });

    slow.it('skips a base that the user may not read', async () => {
      await logIn(cluster, { write: ['/prod/'] });
      await passes('set', '/prod/debug', 'flase');
      await passes(...importing('/prod/', 'db: {password: ""}'));
    });

    slow.it('ends at a cycle of bases', async () => {
      await client.set(baseKeyOf('/common/'), formatBase('/common/', '/canary/'));
      await refuses('is a boolean', 'set', '/prod/debug', 'flase');
      await passes(...importing('/prod/', 'size: 1'));
    });
  }),
);
