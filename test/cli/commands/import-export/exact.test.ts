import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { planDocument } from '../../../../cli/documents/document-edit.ts';
import { readDocument } from '../../../../cli/documents/prefix-document.ts';
import type { Client } from '../../../../client/client.ts';
import { Importer } from '../../../../client/tooling/import/import.ts';
import { KEPT_VALUE } from '../../../../config/document/sensitive.ts';
import { long, slow } from '../../../shared/long.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../../shared/warnings.ts';

const VALUES = `python: "3.10"
replicas: 3
user: null
labels: {}
annotations:
  example.com/scrape: "true"
routes:
  /api: 1
  /api/search: 20
`;

describe(
  'a file and its keys',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(/ hides | selects only /);
    let client: Client;
    beforeEach(() => {
      client = cluster.client();
      warnings.length = 0;
    });

    const importText = (text: string, ...flags: string[]) =>
      cluster.run('import', cluster.write('values.yaml', text), '--prefix', '/p/', ...flags);
    const exported = async (prefix = '/p/') =>
      JSON.parse((await cluster.run('export', prefix, '--format', 'json')).out);
    const textAt = async (key: string) => (await client.get(key)).value;
    async function settingsOf<Values extends object>(prefixes: string | string[], defaults: Values) {
      const settings = client.settings(prefixes, defaults, { onInvalid() {} });
      await settings.$ready;
      return settings;
    }

    describe('an import', () => {
      it('stores plain texts, from which the export gives the file back', async () => {
        expect(await importText(VALUES)).to.include({ status: 0, err: '' });
        expect(await exported()).to.deep.equal(parseYaml(VALUES));
        const keys = ['python', 'annotations/example.com/scrape', 'routes/api/search', 'user', 'labels'];
        const texts = await Promise.all(keys.map(path => textAt(`/p/${path}`)));
        expect(texts).to.deep.equal(['3.10', 'true', '20', null, null]);
      });

      long.it('keeps the spelling of unquoted values', async () => {
        const text =
          'a: True\nb: y\nc: 0o644\nd: 0x1F\ne: 2024-01-02\nf: "yes"\ng: -.5\nh: 12345678901234567890\n';
        await importText(text);
        expect((await cluster.run('export', '/p/', '--format', 'yaml')).out).to.equal(text);
        expect(await exported()).to.include({ a: true, b: 'y', c: 420, d: 31, e: '2024-01-02', g: -0.5 });
        expect({ ...(await settingsOf('/p/', { a: false, c: 0 })) }).to.deep.equal({ a: true, c: 420 });
      });

      slow.it(
        'stores an unquoted value as its text where the schema allows a string, but not its type',
        async () => {
          const [text, either] = [{ type: 'string' }, { type: ['string', 'number'] }];
          const properties = {
            tag: text,
            flag: text,
            size: either,
            env: { items: { properties: { value: text } } },
          };
          await client.setPolicy('/p/', { schema: { properties } });
          await importText('tag: 1.10\nflag: True\nsize: 5\nenv: [{value: 80, on: True}]');
          expect(await exported()).to.deep.equal({
            tag: '1.10',
            flag: 'True',
            size: 5,
            env: [{ value: '80', on: true }],
          });
        },
      );

      slow.it('is validated with its own types and names, as are later writes', async () => {
        const properties = {
          port: { type: 'integer' },
          size: { maximum: 5 },
          hosts: { propertyNames: { pattern: '^/' }, additionalProperties: { properties: {} } },
        };
        await client.setPolicy('/p/', { schema: { properties, additionalProperties: false } });
        for (const text of ['port: "80"', 'port: null', 'port: {}', 'other: null', 'hosts: {a: 1}'])
          expect(await importText(text), text).to.include({ status: 2 });
        expect(await importText('port: 80\nsize: "6"\nhosts: {/a/b: 1}')).to.include({
          status: 0,
        });
        await client.set('/p/hosts/a/b', '2');
        await client.set('/p/size', '7');
        expect(await failureOf(client.set('/p/port', 'x'))).to.include({ code: 'BAD_REQUEST' });
        const retyping = client.set('/p/.raftline-outline', '{"port":"string","size":"string"}');
        expect(await failureOf(retyping)).to.include({ code: 'BAD_REQUEST' });
      });

      long.it('applies to a write that the leader receives before it has applied the outline', async () => {
        await client.setPolicy('/p/', { schema: { properties: { port: { type: 'integer' } } } });
        const writes = [client.set('/p/.raftline-outline', '{"port":"string"}'), client.set('/p/port', '80')];
        expect((await Promise.allSettled(writes)).map(({ status }) => status)).to.deep.equal([
          'fulfilled',
          'rejected',
        ]);
      });

      long.it('keeps the type of a masked value through an edit and an import', async () => {
        await client.setPolicy('/p/', { sensitive: ['db/*'] });
        await importText('db: {port: 5432, pin: "1234"}\nname: a\n');
        const origin = await readDocument(client, '/p/', { format: 'yaml' });
        expect(parseYaml(origin.text).db).to.deep.equal({ port: KEPT_VALUE, pin: KEPT_VALUE });
        const { plan } = await planDocument(client, origin, origin.text.replace('name: a', 'name: b'));
        expect(plan.differences.map(({ path }) => path)).to.deep.equal(['name']);
        expect(await importText(origin.text, '--prune', '--compare')).to.include({ status: 0 });
      });

      long.it('updates an object that is stored as one JSON value in place', async () => {
        await client.set('/p/db', '{"host":"a","pool":5}');
        expect(await importText('db: {pool: 9}')).to.include({ err: '' });
        expect(await textAt('/p/db')).to.equal('{"host":"a","pool":9}');
        expect(await exported()).to.deep.equal({ db: { host: 'a', pool: 9 } });
      });

      long.it('merges again if such a value changes before the import is committed', async () => {
        await client.set('/p/db', '{"host":"a","pool":5}');
        const { plan } = Importer.prototype;
        Importer.prototype.plan = async function (request) {
          Importer.prototype.plan = plan;
          await client.set('/p/db', '{"host":"b","pool":5}');
          return this.plan(request);
        };
        expect(await importText('db: {pool: 9}')).to.include({ status: 0, err: '' });
        expect(await textAt('/p/db')).to.equal('{"host":"b","pool":9}');
      });

      long.it('keeps a masked member of such a value, and refuses one that is not stored', async () => {
        await client.set('/p/db', '{"auth":{"password":"real"},"pool":5}');
        const text = (name: string) => `db: {auth: {${name}: "${KEPT_VALUE}"}, pool: 9}`;
        for (const flags of [[], ['--prune']]) {
          expect(await importText(text('password'), ...flags)).to.include({ status: 0 });
          expect(await textAt('/p/db')).to.equal('{"auth":{"password":"real"},"pool":9}');
        }
        const { status, err } = await importText(text('token'));
        expect(status).to.equal(2);
        expect(err).to.include('db/auth/token');
      });

      long.it('keeps the name of an object when only its members are changed', async () => {
        await importText('routes: {/api: {port: 1}}\nexample.com/db: {port: 1}\n/user: null');
        const { rev } = await client.get('/p/routes/api/port');
        const file = cluster.write('port.yaml', 'port: 2');
        for (const prefix of ['/p/routes/api/', '/p/user/', '/staging/'])
          await cluster.run('import', file, '--prefix', prefix);
        await cluster.run('promote', '/staging/', '/p/example.com/db/');
        const expected = (port: number) => ({
          routes: { '/api': { port } },
          'example.com/db': { port: 2 },
          '/user': { port: 2 },
        });
        expect(await exported()).to.deep.equal(expected(2));
        await (await client.planRollback('/p/routes/api/', rev)).apply();
        expect(await exported()).to.deep.equal(expected(1));
      });

      long.it('comes back from an export of all keys, also if some do not start with a slash', async () => {
        await importText('a: 1');
        await client.set('other', '1');
        const file = cluster.write('all.ndjson', (await cluster.run('export')).out);
        await importText('a: "1"');
        expect(await cluster.run('import', file)).to.include({ status: 0 });
        expect(await exported()).to.deep.equal({ a: 1 });
      });

      long.it(
        'stays exact in a subtree, in a backup, and when it is moved into another document',
        async () => {
          await importText(VALUES);
          expect(await exported('/p/annotations/')).to.deep.equal({ 'example.com/scrape': 'true' });
          await cluster.run('backup', cluster.path('all.ndjson'));
          const { out } = await cluster.run(
            'export',
            '/p/',
            '--format',
            'json',
            '--from',
            cluster.path('all.ndjson'),
          );
          expect(JSON.parse(out)).to.deep.equal(parseYaml(VALUES));
          await cluster.run('import', cluster.write('q.json', '{"zip":"10"}'), '--prefix', '/q/');
          expect(await cluster.run('move', '/p/', '/q/')).to.include({ status: 0 });
          expect(await exported('/q/')).to.deep.equal({ ...parseYaml(VALUES), zip: '10' });
          expect(await exported()).to.deep.equal({});
        },
      );

      long.it(
        'reaches running settings, also if only a type changes, and a layer keeps its types',
        async () => {
          await importText('app: {tag: 1, size: 2}\nuser: 5');
          const settings = await settingsOf(['/p/', 'optional:/canary/'], { app: {}, user: null });
          await importText('app: {tag: "1"}\nuser: "5"');
          await advance(100);
          expect({ ...settings }).to.deep.equal({ app: { tag: '1', size: 2 }, user: '5' });
          for (const name of ['tag', 'size']) await client.set(`/canary/app/${name}`, '3');
          await advance(100);
          expect(settings.app).to.deep.equal({ tag: '3', size: 3 });
          await cluster.run('promote', '/canary/', '/p/');
          expect((await exported()).app).to.deep.equal(settings.app);
        },
      );

      long.it('refuses an empty file with --prune', async () => {
        await importText('a: 1');
        expect(await importText('# nothing\n', '--prune')).to.include({ status: 2 });
        expect(await exported()).to.deep.equal({ a: 1 });
      });
    });

    describe('a hidden key', () => {
      for (const command of ['import', 'promote'])
        long.it(
          `${command} removes the placeholder of an empty object in the revision that adds a member`,
          async () => {
            await client.setPolicy('/p/', {
              schema: { required: ['flags'], properties: { flags: { type: 'object' } } },
            });
            await client.set('/p/flags', '{}');
            const { rev } = await client.set('/s/flags/checkout', 'new');
            const result =
              command === 'import'
                ? importText('flags: {checkout: new}')
                : cluster.run('promote', '/s/', '/p/');
            const { status, err } = await result;
            expect(status, err).to.equal(0);
            expect(err).to.match(
              command === 'import'
                ? /^$/
                : /^raftline: promote: warning: an object replaces the value of "\/p\/flags"/,
            );
            expect(await client.get('/p/flags')).to.include({ value: null, rev: rev + 1 });
            expect((await settingsOf('/p/', { flags: {} })).flags).to.deep.equal({ checkout: 'new' });
          },
        );

      slow.it('is reported with the key that hides it, by commands, plans and settings', async () => {
        await client.set('/p/db', '{"pool":5}');
        await client.set('/canary/db/pool', '9');
        const warning = '"/p/db" hides "/p/db/pool"';
        const { hidden } = await client.planPromote('/canary/db/', '/p/db/');
        expect(hidden).to.deep.equal([{ key: '/p/db/pool', hiddenBy: '/p/db' }]);
        expect((await cluster.run('promote', '/canary/', '/p/')).err).to.contain(warning);
        expect(
          (await cluster.run('import', cluster.write('a.ini', '[db]\npool=7'), '--prefix', '/p/')).err,
        ).to.contain(warning);
        await settingsOf('/p/', { db: { pool: 1 } });
        await advance(1);
        expect(warnings.map(text => text.includes(warning))).to.deep.equal([true, true]);
      });
    });

    describe('a prefix that ends in a name', () => {
      long.it('selects no longer names in a plan, but warns of them unless plainPrefix decides', async () => {
        const { rev } = await client.set('/flags/checkout.enabled', 'true');
        await client.remove('/flags/checkout.enabled');
        const sizeWith = async (options: object) =>
          (await client.planRollback('/flags/checkout', rev, options)).differences.length;
        expect([
          await sizeWith({}),
          await sizeWith({ plainPrefix: false }),
          await sizeWith({ plainPrefix: true }),
        ]).to.deep.equal([0, 0, 1]);
        await advance(1);
        expect(warnings).to.have.length(1);
        expect(warnings[0]).to.contain('"/flags/checkout.enabled"');
      });

      long.it(
        'is a plain prefix in a diff only with plainPrefix, and otherwise a warning names that option',
        async () => {
          await client.set('staging:port', '1');
          await client.set('prod:port', '2');
          expect((await client.diff('staging', 'prod', { plainPrefix: true })).differences).to.have.length(1);
          expect((await client.diff('staging', 'prod')).differences).to.deep.equal([]);
          await advance(1);
          expect(warnings).to.have.length(2);
        },
      );
    });
  }),
);
