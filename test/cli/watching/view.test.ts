import { existsSync, readFileSync, rmSync } from 'node:fs';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the view of env and render',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    let cache: string[];
    let out: string;
    beforeEach(() => {
      client = cluster.client();
      cache = ['--cache-file', cluster.path('cache.json')];
      out = cluster.path('out');
    });

    const write = (values: Record<string, string>) =>
      client.transaction(tx => {
        for (const [key, value] of Object.entries(values)) tx.set(key, value);
      });
    const waitForOut = (text: string) =>
      eventually(`the file has ${text}`, () => existsSync(out) && readFileSync(out, 'utf8') === text);
    const countWrites = ({ output }: { output: string }) => output.split('is written').length - 1;
    const INDIRECT = '{% assign name = "/current" | key %}{{ "/sites/" | append: name | key }}';

    it('a later layer of env overrides a variable, however its key is spelled, and --sources names it', async () => {
      await write({ '/common/db/host': 'dev', '/common/port': '80', '/prod/DB_HOST': 'pg' });
      const env = ['env', '/common', '/prod', 'optional:/canary/'];
      expect(await cluster.run(...env)).to.deep.equal({ status: 0, out: 'DB_HOST=pg\nPORT=80\n', err: '' });
      expect((await cluster.run(...env, '--sources')).out).to.equal(
        'DB_HOST\t/prod/\t/prod/DB_HOST\nPORT\t/common/\t/common/port\n',
      );
      const { PORT } = JSON.parse((await cluster.run(...env, '--sources', '--json')).out);
      expect(PORT).to.deep.equal({ layer: '/common/', key: '/common/port' });
      const empty = await cluster.run('env', '/a/', '/b/');
      expect([empty.status, empty.err.includes('no key has any of these prefixes')]).to.deep.equal([1, true]);
    });

    it('env does not take a command without -- for a layer', async () => {
      await write({ '/app/password': 'secret' });
      for (const command of ['./server', 'node', process.execPath]) {
        const result = await cluster.run('env', '/app/', command);
        expect(result).to.include({ status: 2, out: '' });
        expect(result.err).to.include('put the command after --');
      }
    });

    slow.it(
      'env prints the variables of its cache file during an outage, with their revision and age',
      async () => {
        await client.set('/common/a', '1');
        const { rev } = await client.set('/prod/a', '2');
        const env = () => cluster.run('env', '/common/', '/prod/', ...cache);
        expect(await env()).to.deep.equal({ status: 0, out: 'A=2\n', err: '' });
        await client.set('/prod/path', 'would replace PATH');
        expect((await env()).status).to.equal(2);
        cluster.node('n1').kill();
        await advance(3 * 3_600_000);
        const stale = await env();
        expect(stale).to.include({ status: 0, out: 'A=2\n' });
        expect(stale.err).to.include(`may be stale: using revision ${rev} from`).and.include('3 h ago');
        const other = await cluster.run('env', '/prod/', ...cache);
        expect(other).to.include({ status: 3, out: '' });
        expect(other.err).to.include('was written for other keys or prefixes');
      },
    );

    slow.it('env does not save a revision that it cannot print', async () => {
      const env = () => cluster.run('env', '/app/', '--format', 'dotenv', ...cache);
      await client.set('/app/a', '1');
      await env();
      await client.set('/app/a', '\'"`\\ #\n$');
      expect((await env()).status).to.equal(2);
      cluster.node('n1').kill();
      expect(await env()).to.include({ status: 0, out: 'A=1\n' });
    });

    slow.it('render keeps its cache file, and says so, if the cluster comes back empty', async () => {
      const template =
        '{% assign hosts = "/hosts/" | keys %}{% for host in hosts %}{{ host.key | key }}{% endfor %}';
      const render = () => cluster.run('render', cluster.write('t', template), ...cache);
      await client.set('/hosts/a', 'pg');
      await render();
      await cluster.stop('n1');
      cluster.node('n1').wipe();
      await cluster.node('n1').start();
      await cluster.leader();
      expect((await render()).err).to.include('the new one has none of its keys');
      cluster.node('n1').kill();
      expect(await render()).to.include({ status: 0, out: 'pg' });
    });

    slow.it('a wrong password fails env and render, although they have a cache file', async () => {
      client = await logIn(cluster, { read: ['/app/'] });
      await write({ '/app/a': '1' });
      const { env } = cluster;
      for (const command of [
        ['env', '/app/'],
        ['render', cluster.write('t', '{{ "/app/a" | key }}')],
      ]) {
        cluster.env = env;
        expect((await cluster.run(...command, ...cache)).status).to.equal(0);
        cluster.env = { ...env, RAFTLINE_PASSWORD: 'wrong' };
        expect(await cluster.run(...command, ...cache)).to.include({ status: 4, out: '' });
      }
    });

    long.it('render --watch watches only the names that the template read last', async () => {
      await write({ '/current': '0', '/sites/0': 'site 0' });
      cluster.launch('render', cluster.write('t', INDIRECT), '--out', out, '--watch');
      for (let site = 1; site <= 5; site += 1) {
        await write({ '/current': String(site), [`/sites/${site}`]: `site ${site}` });
        await waitForOut(`site ${site}`);
      }
      await advance(100);
      expect((await cluster.status('n1')).watches).to.equal(2);
    });

    long.it(
      'render --watch follows a watched key, and reads the keys that exceed the quota with it',
      async () => {
        client = await logIn(cluster, { read: ['/tls/'], limits: { watches: 1 } });
        await write({ '/tls/cert': 'old', '/tls/key': 'old' });
        const template = cluster.write('t', '{{ "/tls/cert" | key }} {{ "/tls/key" | key }}');
        const program = cluster.launch('render', template, '--out', out, '--watch');
        await waitForOut('old old');
        await write({ '/tls/cert': 'new', '/tls/key': 'new' });
        await advance(5_000);
        expect([readFileSync(out, 'utf8'), countWrites(program)]).to.deep.equal(['new new', 2]);
      },
    );

    it('render --watch writes its file once for changes that follow each other within 50 ms', async () => {
      await write({ '/a': '0', '/b': '0' });
      const template = cluster.write('t', '{{ "/a" | key }} {{ "/b" | key }}');
      const program = cluster.launch('render', template, '--out', out, '--watch');
      await waitForOut('0 0');
      await advance(100);
      const first = client.set('/a', '1');
      await advance(20);
      await Promise.all([first, client.set('/b', '1')]);
      await advance(200);
      expect([readFileSync(out, 'utf8'), countWrites(program)]).to.deep.equal(['1 1', 2]);
    });

    long.it('render --watch keeps its watches while its template is broken or empty', async () => {
      await write({ '/a': '0' });
      const template = '{{ "/a" | key }}';
      const program = cluster.launch('render', cluster.write('t', template), '--out', out, '--watch');
      await waitForOut('0');
      cluster.write('t', `{{ typo }}${template}`);
      await write({ '/a': '1' });
      await eventually('it reports the error', () => program.errors.includes('typo'));
      cluster.write('t', '');
      await write({ '/a': '2' });
      await waitForOut('');
      cluster.write('t', template);
      await write({ '/a': '3' });
      await waitForOut('3');
    });

    it('render --watch exits if its template reads no key', async () => {
      const { status, err } = await cluster.run(
        'render',
        cluster.write('t', 'plain'),
        '--out',
        out,
        '--watch',
      );
      expect([status, err, readFileSync(out, 'utf8')]).to.deep.equal([0, '', 'plain']);
    });

    long.it('render --watch starts from the last keys that passed --check, and catches up', async () => {
      await write({ '/current': 'a', '/sites/a': 'good a', '/sites/b': 'bad', '/sites/c': 'good c' });
      const render = ['render', cluster.write('t', INDIRECT), '--out', out, ...cache];
      const check = ['--check', 'grep -q good "$RAFTLINE_FILE"'];
      expect((await cluster.run(...render, ...check)).status).to.equal(0);
      await write({ '/current': 'b' });
      expect((await cluster.run(...render, ...check)).status).to.equal(1);
      await write({ '/current': 'c' });
      cluster.node('n1').kill();
      rmSync(out);
      const program = cluster.launch(...render, '--watch');
      await waitForOut('good a');
      expect(program.errors).to.include('may be stale');
      await cluster.node('n1').start();
      await waitForOut('good c');
      await eventually('it says so', () => program.errors.includes('receiving changes again'));
    });

    it('flags that would destroy a file or have no effect are rejected', async () => {
      for (const [args, message] of [
        [['render', 't', '--out', out, '--cache-file', out], 'must be another file'],
        [['env', '/a/', '--sources', '--', 'true'], '--sources cannot be combined'],
      ] as const) {
        const { status, err } = await cluster.run(...args);
        expect(status).to.equal(2);
        expect(err).to.include(message);
      }
    });
  }),
);
