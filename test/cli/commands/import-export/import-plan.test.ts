import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { Importer } from '../../../../client/tooling/import/import.ts';
import { parsePlainJson } from '../../../../config/document/tree.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';
import { backUpAndRestore, logIn } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings } from '../../../shared/warnings.ts';

const lines = (count: number, value: string) =>
  Array.from({ length: count }, (_, index) => `k${index}: ${value}\n`).join('');

describe(
  'the plan of an import',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    allowWarnings('attention');

    beforeEach(() => {
      client = cluster.client();
    });

    const importText = (text: string, ...flags: string[]) =>
      cluster.run('import', cluster.write('values.yaml', text), '--prefix', '/p/', '--prune', ...flags);
    const revision = async () => (await client.get('/p/none')).rev;
    async function idOf(text: string): Promise<string> {
      const { status, err } = await importText(text, '--dry-run');
      const [, id = ''] = /--diff-id ([\da-f]{32})\n$/.exec(err) ?? [];
      expect([status, id.length], err).to.deep.equal([0, 32]);
      return id;
    }

    slow.it('sets and removes more keys than one batch has in one revision', async () => {
      const { rev } = await client.set('/p/old', '');
      expect(await importText(lines(130, 'a'))).to.include({ out: '131 keys imported, 1 key removed\n' });
      expect(await revision()).to.equal(rev + 1);
    });

    long.it('a change that exceeds one revision has no id, and is written in batches', async () => {
      const text = `k: &large ${'x'.repeat(400_000)}\n${lines(3, '*large')}`;
      const dryRun = await importText(text, '--dry-run', '--json');
      expect([dryRun.status, dryRun.out.split('\n').length]).to.deep.equal([0, 6]);
      expect(dryRun.err).to.include('has no diff id');
      expect(await importText(text, '--diff-id', 'a'.repeat(32))).to.include({ status: 2 });
      expect(await revision()).to.equal(0);
      expect(await importText(text)).to.include({ out: '5 keys imported\n' });
      expect(await importText(text.replace('k2: *large', 'k2: small'), '--dry-run'))
        .to.have.property('err')
        .that.includes('--diff-id');
      expect(await revision()).to.equal(2);
    });

    slow.it(
      '--diff-id applies the reviewed diff, and none that an edit of the file or the prefix has altered',
      async () => {
        await client.set('/p/лого', 'old');
        const text = 'лого: !!binary /w==\n';
        const id = await idOf(text);
        expect(await importText(`${text}more: 1`, '--diff-id', id)).to.include({ status: 1 });
        await client.set('/p/extra', '1');
        expect(await importText(text, '--diff-id', id)).to.include({ status: 1 });
        expect(await client.get('/p/лого')).to.include({ value: 'old' });
        await client.set('/p/extra', '1', { ttl: 600 });
        expect(await importText(text, '--diff-id', id)).to.include({ status: 0, out: '2 keys imported\n' });
        expect(await client.get('/p/лого')).to.include({ value: encodeBinaryValue(Buffer.of(0xff)) });
      },
    );

    it('a write between reading and committing fails only an import that was reviewed', async () => {
      async function applyAfterWrite(isReviewed: boolean): Promise<unknown> {
        async function* keys() {
          yield { key: '/p/a', value: 'mine' };
        }
        const importer = new Importer(client, {});
        const request = { prefix: '/p/', keys, maskedKeys: [], prune: undefined };
        const plan = await importer.plan({
          ...request,
          isReviewed,
          parseJson: parsePlainJson,
          onProgress() {},
        });
        const writer = await plan.openWriter();
        await client.set('/p/a', 'theirs');
        const code = await importer.apply(writer, {}).then(
          () => undefined,
          error => error.code,
        );
        return [code, (await client.get('/p/a')).value];
      }
      for (const _ of ['a new key', 'an existing key'])
        expect(await applyAfterWrite(true)).to.deep.equal(['CONFLICT', 'theirs']);
      expect(await applyAfterWrite(false)).to.deep.equal([undefined, 'mine']);
    });

    /** Starts the imports at once. Each has a file of its own. */
    async function importConcurrently(documents: readonly object[], ...flags: string[]): Promise<unknown> {
      const results = await Promise.all(
        documents.map((document, index) => {
          const file = cluster.write(`${index}.yaml`, JSON.stringify(document));
          return cluster.run('import', file, '--prefix', '/p/', ...flags);
        }),
      );
      for (const result of results) expect(result).to.include({ status: 0, err: '' });
      return JSON.parse((await cluster.run('export', '/p/', '--format', 'json')).out);
    }

    const { apply } = Importer.prototype;
    afterEach(() => {
      Importer.prototype.apply = apply;
    });

    /** Holds each of the next `count` imports before its commit until all have been planned, so that they conflict. */
    function planTogether(count: number): void {
      const waiting: (() => void)[] = [];
      Importer.prototype.apply = async function (...args) {
        await new Promise<void>(resolve => {
          if (waiting.push(resolve) < count) return;
          Importer.prototype.apply = apply;
          for (const release of waiting) release();
        });
        return this.apply(...args);
      };
    }

    slow.it('concurrent imports of different members all succeed', async () => {
      planTogether(3);
      expect(await importConcurrently([{ a: '1' }, { b: '2' }, { c: null }])).to.deep.equal({
        a: '1',
        b: '2',
        c: null,
      });
    });

    for (const [flags, documents] of [
      [
        ['--prune'],
        [
          { x: 1, a: { port: 1 } },
          { x: 1, b: { port: 2 } },
        ],
      ],
      [
        [],
        [
          { x: 1, y: 2 },
          { x: 2, y: 1 },
        ],
      ],
    ] as const)
      long.it(
        `concurrent imports ${flags.length > 0 ? 'that prune' : 'of the same members'} leave one of the files`,
        async () => {
          await importConcurrently([{ x: 1, y: 1 }]);
          planTogether(2);
          expect(documents).to.deep.include(await importConcurrently(documents, ...flags));
        },
      );

    long.it(
      'an import succeeds soon although an application writes a key before each of its attempts',
      async () => {
        let attempts = 0;
        Importer.prototype.apply = async function (...args) {
          attempts += 1;
          await client.set('/p/counter', String(await revision()));
          return apply.call(this, ...args);
        };
        const result = await importText('a: 1');
        expect(result).to.include({ status: 0, out: '2 keys imported, 1 key removed\n' });
        expect(attempts).to.be.below(10);
      },
    );

    long.it('a user who may only read gets the id, which a writer applies', async () => {
      await client.set('/p/a', '1');
      await logIn(cluster, { read: ['/p/'] });
      const id = await idOf('a: 2');
      expect((await importText('a: 2', '--dry-run')).err).not.to.include('warning');
      cluster.env.RAFTLINE_USER = 'root';
      expect(await importText('a: 2', '--diff-id', id)).to.include({ status: 0 });
    });

    long.it('an import that exceeds a quota fails its dry run, and writes no key', async () => {
      client = await logIn(cluster, { write: ['/p/'], limits: { keys: 200 } });
      const before = await revision();
      expect(await importText(lines(300, 'a'), '--dry-run')).to.include({ status: 4 });
      expect(await importText(lines(300, 'a'))).to.include({ status: 4 });
      expect(await revision()).to.equal(before);
    });

    long.it('a null that the schema forbids is rejected', async () => {
      await client.setPolicy('/p/', { schema: { properties: { host: { type: 'string' } } } });
      const { status, err } = await importText('host: null\nsize: 1\n');
      expect(status).to.equal(2);
      expect(err).to.include('/p/host must be string');
    });

    slow.it('a masked value keeps the stored one, and is rejected if there is none', async () => {
      const text = 'password: (sensitive, not shown)\nsize: 1\n';
      expect((await importText(text)).err).to.include('"/p/password" is masked');
      await client.set('/p/password', 'hunter2');
      expect(await importText(text)).to.include({ out: '2 keys imported, 1 key unchanged\n' });
      expect(await client.get('/p/password')).to.include({ value: 'hunter2' });
    });

    long.it(
      'importing an exported document changes no value, also after a restore and with auth',
      async () => {
        await client.setPolicy('/p/', { sensitive: ['*/password'] });
        const values = {
          ...{
            db: '{"password":"hunter2"}',
            'db/host': 'x',
            cache: '{ "ttl": 1 }',
            flag: 'on',
            'flag/why': '',
          },
          ...{
            none: 'null',
            empty: '{}',
            'dir/': '1.10',
            'a//b': '[1, 2]',
            logo: encodeBinaryValue(Buffer.of(0xff)),
          },
        };
        for (const [path, value] of Object.entries(values)) await client.set(`/p/${path}`, value);
        const id = await idOf('size: 1');
        client = await backUpAndRestore(cluster);
        expect(await idOf('size: 1')).to.equal(id);
        const newSecret = `db: '{"password":"new"}'`;
        const secretId = await idOf(newSecret);
        await client.set('/p/db', values.db);
        expect(await idOf(newSecret), 'the id covers the revision of a secret').not.to.equal(secretId);
        await client.set('/p/lock', 'me', { ttl: 600 });
        client = await logIn(cluster, { write: ['/p/'] });
        const storedValues = () => collect(client.list('/p/', { values: true }));
        const before = await storedValues();
        for (const format of ['yaml', 'json']) {
          const { out } = await cluster.run('export', '/p', '--format', format);
          expect(out).not.to.include('hunter2');
          cluster.env.VISUAL = `sh ${cluster.write('editor.sh', 'echo >> "$1"')}`;
          expect(await cluster.run('edit', '/p', '--format', format)).to.include({
            out: '/p/ is unchanged\n',
          });
          expect(await importText(out, '--format', format, '--compare')).to.include({ status: 0 });
          expect(await importText(out, '--format', format)).to.include({ status: 0 });
          expect(await storedValues()).to.deep.equal(before);
        }
      },
    );
  }),
);
