import { chmodSync, existsSync, readFileSync, statSync } from 'node:fs';
import { expect } from 'chai';
import { over, writeRevision } from '../../shared/bases.ts';
import { slow } from '../../shared/long.ts';
import { InProcessProgram } from '../../shared/program.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const MANIFEST = `layers:
  /shop/common/: { file: common.yaml }
  /shop/production/: { file: production.yaml, base: /shop/common/ }
  /shop/canary/: { file: canary.yaml, base: /shop/production/ }
`;
/** So long that the node's own work does not count. */
const ROUND_TRIP_MS = 200;

slow.describe(
  'env and render of applied layers',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const write = (values: Record<string, string | null>) => writeRevision(cluster.client(), values);
    const textOf = (name: string) =>
      existsSync(cluster.path(name)) ? readFileSync(cluster.path(name), 'utf8') : '';
    const PRODUCTION = { status: 0, out: 'DB=production\nWORKERS=2\n', err: '' };

    beforeEach(async () => {
      cluster.write('common.yaml', 'db: development\nworkers: 2\n');
      cluster.write('production.yaml', 'db: production\n');
      cluster.write('canary.yaml', '');
      const { status, err } = await cluster.run('apply', '--file', cluster.write('raftline.yaml', MANIFEST));
      expect(status, err).to.equal(0);
    });

    it('one name gives the common values too, as a list of all bases does', async () => {
      expect(await cluster.run('env', '/shop/production/')).to.deep.equal(PRODUCTION);
      expect(await cluster.run('env', '/shop/common/', '/shop/production/')).to.deep.equal(PRODUCTION);
      expect(await cluster.run('render', '/shop/canary/', '--format=yaml')).to.deep.equal({
        ...PRODUCTION,
        out: 'db: production\nworkers: 2\n',
      });
    });

    it('a list that skips production does not give the development database', async () => {
      expect(await cluster.run('env', '/shop/common/', '/shop/canary/')).to.deep.equal(PRODUCTION);
    });

    it('a list with production before common is refused', async () => {
      for (const command of [['env'], ['render', '--format=json']]) {
        const { status, out, err } = await cluster.run(...command, '/shop/production/', '/shop/common/');
        expect({ status, out }).to.deep.equal({ status: 1, out: '' });
        expect(err).to.include('"/shop/common/" is a base of "/shop/production/", but is named after it');
      }
    });

    it('only: reads a layer alone, which may be empty while it has a base', async () => {
      expect(await cluster.run('env', 'only:/shop/production')).to.include({ out: 'DB=production\n' });
      const render = (layer: string) => cluster.run('render', `only:${layer}`, '--format=yaml');
      expect(await render('/shop/production/')).to.include({ status: 0, out: 'db: production\n' });
      expect(await render('/shop/canary/')).to.include({ status: 0, out: '{}\n' });
      await cluster.client().request('remove', { prefix: '/shop/canary/' });
      expect(await render('/shop/canary/')).to.include({ status: 1, out: '' });
    });

    it('render has no document for an empty layer over empty bases', async () => {
      for (const file of ['common.yaml', 'production.yaml']) cluster.write(file, '{}');
      const applied = await cluster.run('apply', '--file', cluster.path('raftline.yaml'), '--yes');
      expect(applied.status, applied.err).to.equal(0);
      expect(await cluster.run('render', '/shop/canary/', '--format=yaml')).to.include({
        status: 1,
        out: '',
      });
    });

    it('an override does not move a rule past one that only its base has', async () => {
      cluster.write('common.yaml', '/api/**: user\n/internal/**: admin\n/**: anyone\n');
      cluster.write('production.yaml', '/**: user\n/api/**: staff\n');
      await cluster.run('apply', '--file', cluster.path('raftline.yaml'), '--yes');
      const { out } = await cluster.run('render', '/shop/production/', '--format=yaml');
      expect(out).to.equal('/api/**: staff\n/internal/**: admin\n/**: user\n');
    });

    it('a cache file has the bases', async () => {
      const run = () => cluster.run('env', '/shop/canary/', '--cache-file', cluster.path('cache.json'));
      await run();
      await cluster.stop('n1');
      expect(await run()).to.include({ status: 0, out: PRODUCTION.out });
    });

    it('a reader that is holding its values keeps a usable cache file', async () => {
      const cacheFile = ['--cache-file', cluster.path('cache.json')];
      const out = cluster.write('out.yaml', '');
      const check = `test -e '${cluster.path('go')}'`;
      const program = cluster.launch(
        'render',
        '/shop/canary/',
        '--out',
        out,
        '--watch',
        '--check',
        check,
        ...cacheFile,
      );
      await advance(500);
      await write(over('/shop/production/', '/none/'));
      // The retry of the check saves the file during the hold.
      cluster.write('go', '');
      await advance(10_000);
      program.kill('SIGTERM');
      await program.finish();
      await cluster.stop('n1');
      expect(await cluster.run('env', '/shop/canary/', ...cacheFile)).to.include({
        status: 0,
        out: PRODUCTION.out,
      });
    });

    it('render keeps a sensitive value of a base from other users', async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no file modes');
      await cluster.client().setPolicy('/shop/common/', { sensitive: ['token'] });
      await write({ '/shop/common/token': 'hunter2' });
      const out = cluster.path('out.yaml');
      await cluster.run('render', '/shop/canary/', '--out', out);
      expect((statSync(out).mode & 0o777).toString(8)).to.equal('600');
    });

    it('render --watch follows a new base, and its policies', async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no file modes');
      await cluster.client().setPolicy('/vault/', { sensitive: ['pin'] });
      await write({ '/other/workers': '4', '/vault/pin': 'hunter2' });
      chmodSync(cluster.write('out.yaml', ''), 0o644);
      const program = cluster.launch('render', '/shop/canary/', '--out', cluster.path('out.yaml'), '--watch');
      await advance(1_000);
      await write(over('/shop/production/', '/other/'));
      expect(textOf('out.yaml')).to.equal('workers: 4\ndb: production\n');
      await write(over('/shop/production/', '/vault/'));
      expect(textOf('out.yaml')).to.not.include('hunter2');
      expect(program.errors).to.include('/vault/pin');
    });

    it('each base that is not named takes one round trip, and no other layer takes any', async () => {
      let runs = 0;
      async function durationOf(...args: string[]): Promise<number> {
        runs += 1;
        const host = simulation().createHost(`far${runs}`);
        simulation().network.delay(host.name, 'n1', ROUND_TRIP_MS);
        const start = now();
        const program = new InProcessProgram(args, { RAFTLINE_ADDRESS: cluster.address('n1') }, host);
        expect(await program.finish()).to.include({ status: 0 });
        return now() - start;
      }
      const getMs = await durationOf('get', '/shop/common/db');
      const roundTripsOf = async (...layers: string[]) =>
        1 + Math.round(((await durationOf('env', ...layers)) - getMs) / ROUND_TRIP_MS);
      expect({
        withoutBase: await roundTripsOf('/shop/common/'),
        alone: await roundTripsOf('only:/shop/production/'),
        allNamed: await roundTripsOf('/shop/common/', '/shop/production/', '/shop/canary/'),
        oneBase: await roundTripsOf('/shop/production/'),
        twoBases: await roundTripsOf('/shop/canary/'),
      }).to.deep.equal({ withoutBase: 1, alone: 1, allNamed: 1, oneBase: 2, twoBases: 3 });
    });
  }),
);
