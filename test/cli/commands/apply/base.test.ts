import { expect } from 'chai';
import { baseKeyOf, formatBase } from '../../../../config/document/base.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Git, skipWithoutGit } from './git.ts';
import { Repository } from './repository.ts';

const UP_TO_DATE = 'the store is up to date, and nothing was written\n';
const OVER_PROD = '{"base":{"name":"../prod/","type":"string"}}';

describe(
  'the base that apply stores',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    const baseEntryOf = (layer: string) => cluster.client().get(baseKeyOf(layer));
    const removeBaseOf = (layer: string) => cluster.client().remove(baseKeyOf(layer));

    it('is shown like a member, and written in the revision of the values', async () => {
      expect(await repo.apply()).to.include('+ (base): /common/\n+ db/host: pg\n');
      const { mod } = await cluster.client().get('/prod/db/host');
      expect(await baseEntryOf('/canary/')).to.include({ value: OVER_PROD, mod });
      expect(await baseEntryOf('/common/')).to.include({ value: null });
    });

    long.it('follows the manifest, and becomes {} once it is dropped', async () => {
      await repo.apply();
      repo.replace('raftline.yaml', 'base: /prod/', 'base: /common/, partial: true');
      expect(await repo.apply()).to.include('~ (base): /prod/ -> /common/\n');
      repo.replace('raftline.yaml', 'base: /common/, partial', 'partial');
      expect(await repo.apply()).to.include('- (base): /common/\n');
      expect(await baseEntryOf('/canary/')).to.include({ value: '{}' });
      expect(await repo.apply()).to.equal(UP_TO_DATE);
    });

    long.it('is restored without --overwrite, also for a blank file', async () => {
      repo.write({ 'canary.yaml': '' });
      await repo.apply();
      await removeBaseOf('/canary/');
      expect(await repo.apply()).to.include('+ (base): /prod/\n');
      expect(await baseEntryOf('/canary/')).to.include({ value: OVER_PROD });
    });

    for (const [base, verb] of [
      ['/common/', 'set in'],
      [undefined, 'removed from'],
    ])
      long.it(`stops a run if it was ${verb} the store`, async () => {
        await repo.apply();
        await cluster.client().set(baseKeyOf('/canary/'), formatBase('/canary/', base));
        await repo.expectNoWrite(
          1,
          `raftline.yaml:6: the base of /canary/ was ${verb} the store in revision`,
        );
        await repo.overwrite();
        expect(await baseEntryOf('/canary/')).to.include({ value: OVER_PROD });
      });

    long.it('is not masked by a pattern for all keys', async () => {
      await cluster.run('policy', 'set', '/', '--sensitive=*');
      expect(await repo.apply()).to.include('+ (base): /common/\n+ db/host: (sensitive)\n');
    });

    long.it('is removed with a pruned layer', async () => {
      repo.setName('shop');
      await repo.apply();
      repo.replace('raftline.yaml', '  /canary/: { file: canary.yaml, base: /prod/ }\n', '');
      expect(await repo.apply('--prune')).to.include('- (base): /prod/\n');
      expect(await baseEntryOf('/canary/')).to.include({ value: null });
    });

    long.it('is left to the manifest that owns the layer, unless the run takes it over', async () => {
      repo.setName('shop');
      await repo.apply();
      await removeBaseOf('/canary/');
      repo.setName('billing');
      expect(await repo.apply()).to.equal(UP_TO_DATE);
      await repo.overwrite('/canary/');
      expect(await baseEntryOf('/canary/')).to.include({ value: OVER_PROD });
    });

    long.it('is not changed back by a checkout that lacks the applied manifest', async function () {
      skipWithoutGit.call(this);
      const history = new Git();
      const git = (...args: string[]) => history.run(repo.path(''), ...args);
      repo.replace('raftline.yaml', 'base: /prod/', `base: /prod/, recipients: [${repo.recipient}]`);
      repo.write({ 'canary.yaml': 'db: {host: pg}' });
      git('init');
      git('add', '.');
      git('commit', '-m', 'first');
      await repo.apply();
      repo.replace('raftline.yaml', 'base: /prod/', 'base: /common/');
      git('commit', '-am', 'second');
      await repo.apply();
      git('checkout', 'HEAD~');
      await repo.expectNoWrite(1, '/canary/ was last applied from commit');
    });
  }),
);
