import { expect } from 'chai';
import { createBackend } from '../../../cli/console/backend.ts';
import type { Client } from '../../../client/client.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { Git, skipWithoutGit } from '../commands/apply/git.ts';
import { Repository } from '../commands/apply/repository.ts';
import { callerOf } from './console-requests.ts';

long.describe(
  'a layer of apply in the console',
  simulated(() => {
    before(skipWithoutGit);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    let client: Client;
    let source: string;
    const call = callerOf(createBackend(() => client));
    const sourceOf = async (key: string) => (await call('entry', { key, reveal: false })).source;

    beforeEach(async () => {
      repo.write({
        'raftline.yaml': 'name: shop\nlayers:\n  /app/: { file: app.yaml }\n',
        'app.yaml': 'size: 1\n',
      });
      const git = (...args: string[]) => new Git().run(repo.path(''), ...args);
      git('init');
      git('add', 'raftline.yaml', 'app.yaml');
      git('commit', '-m', 'first');
      await repo.apply();
      const commit = git('rev-parse', 'HEAD').slice(0, 7);
      source = `/app/ is managed by raftline apply: manifest shop, file app.yaml, commit ${commit}`;
      client = cluster.client();
    });

    it('its keys name the manifest, the file and the commit, unless they have a lease', async () => {
      await client.set('/app/online', '', { ttl: 600 });
      expect({
        managed: await sourceOf('/app/size'),
        leased: await sourceOf('/app/online'),
        outside: await sourceOf('/apples'),
      }).to.deep.equal({ managed: `${source}.`, leased: undefined, outside: undefined });
      repo.write({ 'app.yaml': 'size: 2\n' });
      await repo.apply();
      expect(await sourceOf('/app/size')).to.equal(`${source} with uncommitted changes.`);
    });

    it('each review warns that the next run will stop, and the save is allowed', async () => {
      const warnings = [
        `${source}. Make this change in the file too, or the next deployment will stop at it.`,
      ];
      await client.set('/staging/size', '3');
      const promotion = { source: '/staging/', target: '/app/', exclude: '', prune: false };
      expect(await call('planPromote', promotion)).to.deep.include({ warnings, rejections: [] });
      const edit = { key: '/app/size', value: '2', mod: (await client.get('/app/size')).mod };
      expect(await call('review', { ...edit, reveal: false })).to.deep.include({ warnings, rejections: [] });
      await call('save', { ...edit, keepLease: false, message: '' });
      await repo.expectNoWrite(1, 'size');
      repo.write({ 'app.yaml': 'size: 2\n' });
      await repo.apply();
    });

    it('a change back to what was applied gets no advice, and the next run goes on', async () => {
      const { rev } = await client.get('/app/size');
      const { mod: hotfixRev } = await client.set('/app/size', '2');
      const { mod } = await client.set('/app/size', '3');
      await client.set('/app/extra', 'x');
      const rollBack = (to: number) => call('planRollback', { path: '/app/', isPrefix: true, rev: to });
      const save = (value: string) => call('review', { key: '/app/size', value, mod, reveal: false });
      const remove = (key: string) => call('reviewRemoval', { key });
      const isAdvised = async (review: Promise<{ warnings?: readonly string[] }>) =>
        ((await review).warnings ?? []).some(warning => warning.includes('in the file too'));
      expect({
        rollbackToApplied: await isAdvised(rollBack(rev)),
        rollbackToHotfix: await isAdvised(rollBack(hotfixRev)),
        saveOfApplied: await isAdvised(save('1')),
        saveOfOther: await isAdvised(save('4')),
        removalOfExtra: await isAdvised(remove('/app/extra')),
        removalOfApplied: await isAdvised(remove('/app/size')),
      }).to.deep.equal({
        rollbackToApplied: false,
        rollbackToHotfix: true,
        saveOfApplied: false,
        saveOfOther: true,
        removalOfExtra: false,
        removalOfApplied: true,
      });
      await call('applyPlan', { plan: (await rollBack(rev)).plan, message: '' });
      await repo.apply();
    });

    it('a user who may read the record, but only a part of the layer, gets the advice', async () => {
      await logIn(cluster, { write: ['/app/size'], read: ['/.raftline-apply/app/'] });
      client = clientAs(cluster, 'app');
      expect((await call('reviewRemoval', { key: '/app/size' })).warnings).to.have.length(1);
    });

    it('only a user who may read the record sees it', async () => {
      const root = await logIn(cluster, { write: ['/app/'] });
      client = clientAs(cluster, 'app');
      expect(await sourceOf('/app/size')).to.equal(undefined);
      await root.request('set-role', { role: 'app', write: ['/app/'], read: ['/.raftline-apply/app/'] });
      expect(await sourceOf('/app/size')).to.equal(`${source}.`);
    });
  }),
);
