import { existsSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import type { Client } from '../../../../client/client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'render without a template',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const RENDER = ['render', 'optional:/common/', 'optional:/prod/', 'optional:/canary/'];
    let client: Client;
    beforeEach(() => {
      client = cluster.client();
    });

    const write = (values: Record<string, string>) =>
      client.transaction(tx => {
        for (const [key, value] of Object.entries(values)) tx.set(key, value);
      });

    slow.it('YAML and JSON have the document that settings sees in the same layers', async () => {
      await write({ '/common/db/host': 'dev', '/common/db/port': '5432', '/prod/db/host': 'no' });
      await write({ '/common/hosts': '["a","b"]', '/prod/hosts': '["c"]', '/common/limits/cpu': '1' });
      await write({ '/prod/limits': '{"disk":2}', '/canary/limits/memory': '3' });
      const defaults = { db: { host: '', port: 0 }, hosts: [], limits: { cpu: 0, disk: 0, memory: 0 } };
      const settings = client.settings(RENDER.slice(1), defaults);
      await settings.$ready;
      expect(settings.limits).to.deep.equal({ disk: 2, memory: 3 });
      const json = await cluster.run(...RENDER, '--format', 'json');
      expect([JSON.parse(json.out), json.err]).to.deep.equal([{ ...settings }, '']);
      const yaml = await cluster.run(...RENDER, '--format', 'yaml');
      expect(parseYaml(yaml.out, { version: '1.1' })).to.deep.equal({ ...settings });
    });

    for (const format of ['json', 'properties'])
      slow.it(`a binary value is written to ${format} as its data URL, with a warning`, async () => {
        const file = cluster.write(
          'probe.yaml',
          'key: !!binary AAH/gA==\nname: x\nsteps:\n  - send: !!binary AAH/gA==\n',
        );
        expect(await cluster.run('import', file, '--prefix', '/prod/')).to.include({ status: 0 });
        const { out, err } = await cluster.run(...RENDER, '--format', format);
        expect(out).to.include('base64,AAH/gA');
        expect(err)
          .to.include('a binary value in "/prod/key"')
          .and.include('/prod/steps')
          .and.not.include('/prod/name');
        expect(await cluster.run(...RENDER, '--format', format, '--quiet')).to.include({ out, err: '' });
      });

    slow.it('properties have the names that Spring binds, and Java’s escapes', async () => {
      const app = { hosts: [{ name: 'a' }, 'b'], none: [], unset: null, map: {}, 'x.y': 1.5 };
      await write({ '/prod/app': JSON.stringify({ ...app, routes: { '/a b': true, '[/c]': 1 } }) });
      await write({ '/prod/text': ' é😀=\\\n#' });
      expect((await cluster.run(...RENDER, '--format', 'properties')).out.split('\n')).to.deep.equal([
        ...['app.hosts[0].name=a', 'app.hosts[1]=b', 'app.none=', 'app.unset=', 'app.x.y=1.5'],
        ...['app.routes[/a\\ b]=true', 'app.routes[/c]=1', 'text=\\ \\u00e9\\ud83d\\ude00\\=\\\\\\n\\#', ''],
      ]);
      await cluster.run(
        'import',
        cluster.write('clash.yaml', 'app: {x: {y: 2}, x.y: 3}'),
        '--prefix=/canary/',
      );
      const clash = await cluster.run(...RENDER, '--format', 'properties');
      expect([clash.status, clash.out, clash.err.includes('app.x.y is the property name')]).to.deep.equal([
        2,
        '',
        true,
      ]);
    });

    it('properties warn if a later layer has only some members of a list item', async () => {
      await write({ '/prod/db[0]/host': 'a', '/prod/db[0]/port': '1', '/prod/db[1]/host': 'b' });
      await write({ '/canary/db[0]/port': '2' });
      const render = () => cluster.run(...RENDER, '--format', 'properties');
      const partial = await render();
      expect(partial).to.include({ status: 0, out: 'db[0].port=2\n' });
      expect(partial.err).to.include('the output lacks "db[0].host", because');
      await write({ '/canary/db[0]/host': 'c' });
      expect(await render()).to.deep.equal({ status: 0, out: 'db[0].host=c\ndb[0].port=2\n', err: '' });
    });

    it('JSON lacks the tail of a list of properties that a later layer replaces', async () => {
      const render = async () => JSON.parse((await cluster.run(...RENDER, '--format', 'json')).out);
      await write({ '/common/app/hosts[0]': 'a', '/common/app/hosts[1]': 'b', '/prod/app/hosts[1]': 'y' });
      expect(await render()).to.deep.equal({ app: { 'hosts[0]': 'a', 'hosts[1]': 'y' } });
      await write({ '/canary/app/hosts[0]': 'x' });
      expect(await render()).to.deep.equal({ app: { 'hosts[0]': 'x' } });
    });

    it('two spellings of a property with equal values are one', async () => {
      await write({ '/prod/server.timeout': '5', '/prod/server/timeout': '5' });
      const render = () => cluster.run(...RENDER, '--format', 'properties');
      const expected = { status: 0, out: 'server.timeout=5\n', err: '' };
      expect(await render(), 'from one revision').to.deep.equal(expected);
      await write({ '/prod/server/timeout': '5' });
      expect(await render(), 'from two revisions').to.deep.equal(expected);
    });

    slow.it(
      'a key below a value of its own layer is an error, unless a later layer replaces both',
      async () => {
        const render = (format = 'json') => cluster.run(...RENDER, '--format', format);
        await write({ '/common/log': 'info', '/common/log/db': 'debug' });
        for (const format of ['json', 'yaml']) {
          const { status, out, err } = await render(format);
          expect({ status, out }).to.deep.equal({ status: 2, out: '' });
          expect(err).to.match(/\/common\/log has a value, so \w+ has no place for \/common\/log\/db/);
        }
        expect(await render('properties')).to.include({ status: 0, out: 'log=info\nlog.db=debug\n' });
        await write({ '/prod/log/http': 'warn' });
        expect(await render(), 'with another key below it').to.include({ status: 2 });
        await write({ '/prod/log/db': 'warn' });
        expect(JSON.parse((await render()).out)).to.deep.equal({ log: { db: 'warn', http: 'warn' } });
        await client.remove('/prod/log/db');
        await write({ '/canary/log': 'error' });
        expect(JSON.parse((await render()).out)).to.deep.equal({ log: 'error' });
      },
    );

    slow.it('--watch waits until no key is below a value', async () => {
      const out = cluster.path('app.yaml');
      await write({ '/prod/log': 'info', '/prod/log/db': 'debug' });
      const program = cluster.launch(...RENDER, '--out', out, '--watch');
      await eventually('it names the keys', () => program.errors.includes('has no place for'));
      await client.remove('/prod/log');
      await eventually('the file is written', () => existsSync(out));
      expect(readFileSync(out, 'utf8')).to.equal('log:\n  db: debug\n');
    });

    slow.it(
      'a sensitive password of digits is a string, also from a cache file, but a port is not',
      async () => {
        await client.setPolicy('/common/', { sensitive: ['db/*'] });
        await write({
          '/common/db/port': '5432',
          '/prod/db/password': '123456',
          '/prod/other/password': '1',
        });
        const flags = ['--format', 'json', '--cache-file', cluster.path('cache'), '--timeout', '200'];
        const render = async () => JSON.parse((await cluster.run(...RENDER, ...flags)).out);
        const expected = { db: { port: 5432, password: '123456' }, other: { password: 1 } };
        expect(await render()).to.deep.equal(expected);
        cluster.node('n1').kill();
        expect(await render(), 'from the file').to.deep.equal(expected);
      },
    );

    slow.it('a sensitive number is a string if a pattern ends in its name, also in an export', async () => {
      await client.setPolicy('/common/', {
        sensitive: ['*token', 'pin', '/a/code', 'db', 'db2/*', '*nonce*'],
      });
      const strings = { token: '1', 'api/my_token': '2', pin: '3', 'a/code': '4' };
      const others = { 'db/port': 5, 'db2/port': 6, nonce: 7, 'a/pin': 8, token_ttl: 9, use_token: true };
      const expected = { ...strings, ...others };
      for (const prefix of ['/common/', '/prod/']) {
        await write(
          Object.fromEntries(Object.entries(expected).map(([path, value]) => [prefix + path, String(value)])),
        );
        const command = prefix === '/prod/' ? RENDER : ['export', prefix, '--reveal'];
        const document = JSON.parse((await cluster.run(...command, '--format', 'json')).out);
        for (const [path, value] of Object.entries(expected))
          expect(document, command[0]).to.have.nested.property(path.replace('/', '.'), value);
      }
    });

    it('YAML quotes the texts for which PyYAML or SnakeYAML would refuse the file', async () => {
      await write({ '/prod/<<': '<<', '/prod/a': '=', '/prod/b': '\uffff' });
      expect((await cluster.run(...RENDER, '--format', 'yaml')).out).to.equal(
        '"<<": "<<"\na: "="\nb: "\\uffff"\n',
      );
    });

    slow.it('a schema types every layer, also during an outage, and a risky guess is noted', async () => {
      const render = () => cluster.run(...RENDER, '--format', 'json', '--cache-file', cluster.path('cache'));
      await write({ '/canary/python': '3.10' });
      expect((await render()).err).to.include('"/canary/python" is written as a number');
      await client.setPolicy('/prod/', { schema: { properties: { python: { type: 'string' } } } });
      const out = '{\n  "python": "3.10"\n}\n';
      expect(await render()).to.deep.equal({ status: 0, out, err: '' });
      cluster.node('n1').kill();
      expect(await render()).to.include({ status: 0, out });
    });

    slow.it(
      'an exact import keeps its types under an override, and env and templates show no outline',
      async () => {
        const file = cluster.write('app.yaml', 'python: "3.9"\nuser: null\nlabels: {}\nroutes: {/api: 1}\n');
        await cluster.run('import', file, '--prefix', '/common/');
        await write({ '/canary/python': '3.10' });
        const { out, err } = await cluster.run(...RENDER, '--format', 'yaml');
        const document = { python: '3.10', user: null, labels: {}, routes: { '/api': 1 } };
        expect([parseYaml(out), err]).to.deep.equal([document, '']);
        expect((await cluster.run('env', '/common/')).out).to.equal('PYTHON=3.9\nROUTES_API=1\n');
        const template = '{% assign all = "/common/" | keys %}{{ all | map: "name" | join: " " }}';
        expect((await cluster.run('render', cluster.write('t', template))).out).to.equal('python routes/api');
      },
    );

    it('env drops what an exact null removes, and warns of a variable that the document lacks', async () => {
      await write({ '/common/proxy/host': 'dev', '/common/db/host': 'old' });
      await cluster.run('import', cluster.write('a.yaml', 'proxy: null\n'), '--prefix', '/prod/');
      const env = () => cluster.run('env', ...RENDER.slice(1));
      expect(await env()).to.deep.equal({ status: 0, out: 'DB_HOST=old\n', err: '' });
      await write({ '/canary/db': 'off' });
      const { out, err } = await env();
      expect(out).to.equal('DB_HOST=old\nDB=off\n');
      expect(err).to.include(
        'include "/common/db/host", which settings, JSON and YAML lack because of "/canary/db"',
      );
    });

    long.it('--watch rewrites the file, unless --check fails or all layers are empty', async () => {
      const [out, log] = [cluster.path('app.yml'), cluster.path('log')];
      const commands = ['--check', 'grep -qv bad "$RAFTLINE_FILE"', '--then', `cat "${out}" >> "${log}"`];
      const program = cluster.launch(...RENDER, '--out', out, '--watch', ...commands);
      const waitForErrors = (text: string, count = 1) =>
        eventually(text, () => program.errors.split(text).length > count);
      const waitForLog = (text: string) =>
        eventually(text, () => existsSync(log) && readFileSync(log, 'utf8') === text);
      await waitForErrors('no key has any of these prefixes');
      await write({ '/common/a': '1' });
      await waitForLog('a: 1\n');
      await write({ '/canary/a': 'bad' });
      await waitForErrors('was not changed');
      await write({ '/canary/a': '2' });
      await waitForLog('a: 1\na: 2\n');
      await client.request('remove', { prefix: '/' });
      await waitForErrors('no key has any of these prefixes', 2);
      expect(readFileSync(out, 'utf8')).to.equal('a: 2\n');
    });

    it('empty layers and an unknown format are errors', async () => {
      for (const [args, status, message] of [
        [['/a', '--format', 'json'], 1, 'no key has this prefix'],
        [['/a/', '--out', cluster.path('a.toml')], 2, 'need --format'],
        [['/a/', '--format', 'xml'], 2, 'need --format'],
        [['/a', '/b'], 2, 'give one template'],
        [['/a/', '--format', 'json', '--bytes'], 2, 'requires a template'],
      ] as const) {
        const result = await cluster.run('render', ...args);
        expect([result.status, result.err.includes(message)], result.err).to.deep.equal([status, true]);
      }
    });
  }),
);
