import { existsSync, readFileSync, statSync } from 'node:fs';
import { expect } from 'chai';
import { encryptText, generateKeyPair } from '../../../client/age/age.ts';
import { baseKeyOf } from '../../../config/document/base.ts';
import { over, writeRevision } from '../../shared/bases.ts';
import { logIn } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const [COMMON, PROD] = ['/shop/common/', '/shop/prod/'];
const MANIFEST = `layers:
  ${COMMON}: { file: common.yaml }
  ${PROD}: { file: prod.yaml, base: ${COMMON} }
`;
const INHERITED_PORT = '{{ "/shop/prod/port" | key: "80" }}';

slow.describe(
  'readers of a part of an environment',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const write = (values: Record<string, string | null>) => writeRevision(cluster.client(), values);
    const textOf = (name: string) =>
      existsSync(cluster.path(name)) ? readFileSync(cluster.path(name), 'utf8') : '';
    const render = (template: string, ...flags: string[]) =>
      cluster.run('render', cluster.write('app.liquid', template), ...flags);
    const listOf = (prefix: string) =>
      `{% assign all = "${prefix}" | keys %}{% for one in all %}{{ one.key }}={{ one.value }} {% endfor %}`;

    beforeEach(async () => {
      cluster.write(
        'common.yaml',
        'port: 8080\ndb: { user: app, host: dev, debug: true }\nmail: { host: a }\n',
      );
      cluster.write('prod.yaml', 'db: { pool: 9, host: pg, debug: null }\nmail: null\n');
      const { status, err } = await cluster.run('apply', '--file', cluster.write('raftline.yaml', MANIFEST));
      expect(status, err).to.equal(0);
    });

    it('env and render give a section what the whole layer has there', async () => {
      expect(await cluster.run('env', '/shop/prod/db')).to.deep.equal({
        status: 0,
        out: 'USER=app\nHOST=pg\nPOOL=9\n',
        err: '',
      });
      const { out } = await cluster.run('render', '/shop/prod/db/', '--format=yaml');
      expect(out).to.equal('user: app\npool: 9\nhost: pg\ndebug: null\n');
      expect(await cluster.run('env', '/shop/prod/mail/')).to.include({ status: 1, out: '' });
      expect(await cluster.run('render', '/shop/prod/mail/', '--format=yaml')).to.include({
        status: 1,
        out: '',
      });
    });

    for (const [template, expected] of [
      [INHERITED_PORT, '8080'],
      ['{{ "only:/shop/prod/port" | key: "80" }}', '80'],
      ['{{ "/shop/prod/db/host" | key }}', 'pg'],
      ['{{ "/shop/prod/db/debug" | key: "null" }} {{ "/shop/prod/mail/host" | key: "null" }}', 'null null'],
      [listOf('/shop/prod/db/'), '/shop/prod/db/user=app /shop/prod/db/pool=9 /shop/prod/db/host=pg '],
      [listOf('only:/shop/prod/db/'), '/shop/prod/db/pool=9 /shop/prod/db/host=pg '],
      [listOf('/shop/prod/p'), '/shop/prod/port=8080 '],
      ['{{ "/shop/prod" | keys | map: "name" | join: " " }}', '/port /db/user /db/pool /db/host'],
    ] as const)
      it(`${template} gives ${expected}`, async () => {
        expect(await render(template)).to.deep.equal({ status: 0, out: expected, err: '' });
      });

    it('a template follows the base, and takes no fallback while that is missing', async () => {
      const template = cluster.write('app.liquid', INHERITED_PORT);
      const program = cluster.launch('render', template, '--out', cluster.path('out'), '--watch');
      await write({ '/shop/common/port': '8081', '/other/port': '1' });
      expect(textOf('out')).to.equal('8081');
      await write(over(PROD, '/none/'));
      expect(await cluster.run('render', template)).to.include({ status: 1, out: '' });
      await write(over(PROD, COMMON));
      await write({ [baseKeyOf(PROD)]: null });
      expect(textOf('out')).to.equal('8081');
      expect(program.errors)
        .to.include('"/none/" of "/shop/prod/" is missing')
        .and.include('has lost the key');
      await write(over(PROD, '/other/'));
      expect(textOf('out')).to.equal('1');
    });

    it('a template keeps a value that moves into the first base of its layer', async () => {
      await write({ '/shop/new/port': '8080' });
      const template = cluster.write('app.liquid', '{{ "/shop/new/port" | key: "80" }}');
      const program = cluster.launch('render', template, '--out', cluster.path('out'), '--watch');
      await advance(1_000);
      await write({ '/shop/new/port': null, ...over('/shop/new/', COMMON) });
      expect({ text: textOf('out'), writes: program.output.match(/is written/g)?.length }).to.deep.equal({
        text: '8080',
        writes: 1,
      });
    });

    it('a template starts from a cache file with what it has inherited', async () => {
      const run = () => render(INHERITED_PORT, '--cache-file', cluster.path('cache.json'));
      await run();
      await cluster.stop('n1');
      expect(await run()).to.include({ status: 0, out: '8080' });
    });

    it('a template needs and protects only the secrets that it uses', async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no file modes');
      const { secretKey, recipient } = await generateKeyPair();
      const theirs = await encryptText('x', [(await generateKeyPair()).recipient]);
      await write({
        '/shop/common/ours': await encryptText('secret', [recipient]),
        '/shop/common/theirs': theirs,
      });
      await cluster.client().setPolicy('/shop/prod/mail/', { sensitive: ['*'] });
      await cluster.client().setPolicy('/shop/prod/db/', { sensitive: ['user'] });
      const identity = ['--identity', cluster.write('identity', secretKey)];
      async function fileOf(path: string): Promise<string> {
        const name = path.replace('/', '-');
        await render(`{{ "/shop/prod/${path}" | key }}`, ...identity, '--out', cluster.path(name));
        return `${textOf(name)} ${(statSync(cluster.path(name)).mode & 0o077) === 0 ? 'private' : 'open'}`;
      }
      expect({
        port: await fileOf('port'),
        ours: await fileOf('ours'),
        user: await fileOf('db/user'),
      }).to.deep.equal({
        port: '8080 open',
        ours: 'secret private',
        user: 'app private',
      });
      const { status, err } = await render('{{ "/shop/prod/theirs" | key }}', ...identity);
      expect(status).to.equal(2);
      expect(err).to.include('/shop/common/theirs').and.not.include('there is no identity');
    });

    describe('watch with a command', () => {
      /** Returns a function that gives the input of each run so far. */
      function watch(prefix: string) {
        const program = cluster.launch(
          'watch',
          prefix,
          '--',
          'sh',
          '-c',
          '(cat; echo) >> "$0"',
          cluster.path('runs'),
        );
        const valuesOf = (run: string) =>
          run.replaceAll(/\{"key":"(.*?)","value":"(.*?)".*\n?/g, '$1=$2 ').trim();
        return { program, runs: () => textOf('runs').split('\n\n').slice(0, -1).map(valuesOf) };
      }
      before(function () {
        if (process.platform === 'win32') skip(this, 'Windows has no sh');
      });

      it('runs when the environment changes, and not for a value that it overrides or lacks', async () => {
        const { program, runs } = watch('/shop/prod/db/');
        await advance(1_000);
        await write({ '/shop/common/db/host': 'overridden', '/shop/prod/port': '1' });
        await write({ '/shop/common/db/user': 'new' });
        await write(over(PROD, '/none/'));
        const own = '/shop/prod/db/host=pg /shop/prod/db/pool=9';
        expect(runs()).to.deep.equal([`${own} /shop/prod/db/user=app`, `${own} /shop/prod/db/user=new`]);
        expect(program.errors).to.include('the base "/none/" of "/shop/prod/" is missing');
        expect(await cluster.run('watch', PROD, '--', 'true')).to.include({ status: 1 });
      });

      it('reads the layer alone with only:', async () => {
        const { runs } = watch(`only:${PROD}`);
        await advance(1_000);
        await write({ '/shop/common/db/user': 'new' });
        expect(runs()).to.deep.equal(['/shop/prod/db/host=pg /shop/prod/db/pool=9']);
      });
    });

    it('fail if the user may not read the base, and name only:', async () => {
      await logIn(cluster, { read: [PROD] });
      for (const { status, out, err } of [
        await render(INHERITED_PORT),
        await render(listOf('/shop/prod/db/')),
        await cluster.run('watch', PROD, '--', 'true'),
        await cluster.run('env', '/shop/prod/db/'),
      ]) {
        expect({ hasFailed: status !== 0, out }).to.deep.equal({ hasFailed: true, out: '' });
        expect(err).to.match(
          /the base "\/shop\/common\/" of "\/shop\/prod\/" is denied.*"only:\/shop\/prod\//,
        );
      }
    });
  }),
);
