import { execFileSync, spawnSync } from 'node:child_process';
import { renameSync, rmSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from './repository.ts';

const UP_TO_DATE = 'the store is up to date, and nothing was written\n';
const RECORD = '/.raftline-apply/app/record';

describe(
  'the provenance of a layer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    const writeSize = (size: number) => repo.write({ 'app.yaml': `size: ${size}\n` });

    beforeEach(() => {
      repo.write({ 'raftline.yaml': 'layers:\n  /app/: { file: app.yaml }\nname: shop\n' });
      writeSize(1);
    });

    describe('its name', () => {
      const OWNED = 'raftline.yaml:2: /app/ was last applied by the manifest named "shop"';

      for (const name of ['billing', undefined])
        long.it(
          `stops a change by a manifest with ${name ? 'another' : 'no'} name, until it overwrites`,
          async () => {
            await repo.apply();
            repo.setName(name);
            expect(await repo.apply()).to.equal(UP_TO_DATE);
            writeSize(2);
            expect(await repo.expectNoWrite(1, OWNED, '--yes')).to.include('"partial: true"');
            await repo.expectNoWrite(1, OWNED, '--dry-run');
            expect(await repo.overwrite()).to.include(OWNED);
            writeSize(3);
            await repo.apply();
          },
        );

      long.it(
        'passes to another manifest without a change only with its PREFIX and --overwrite',
        async () => {
          await repo.apply();
          repo.setName('billing');
          for (const arg of ['--overwrite', '/app/']) expect(await repo.apply(arg)).to.equal(UP_TO_DATE);
          await repo.overwrite('/app/');
          expect(await repo.apply('/app/', '--overwrite')).to.equal(UP_TO_DATE);
          writeSize(2);
          await repo.apply();
        },
      );

      long.it('keeps another manifest from recording a change that was made in the store', async () => {
        await repo.apply();
        await cluster.run('set', '/app/size', '2');
        repo.setName('billing');
        writeSize(2);
        expect(await repo.apply()).to.equal(UP_TO_DATE);
      });

      long.it('is added without a warning, and without a change to the record that 0.9.0 reads', async () => {
        repo.setName(undefined);
        await repo.apply();
        const { value, mod } = await cluster.client().get(RECORD);
        repo.setName('shop');
        await repo.apply();
        expect(await cluster.client().get(RECORD)).to.include({ value, mod });
        repo.setName('billing');
        writeSize(2);
        await repo.expectNoWrite(1, OWNED);
      });
    });

    describe('its commit', () => {
      const MISSING = 'raftline.yaml:2: /app/ was last applied from commit';
      const UNCOMMITTED = 'raftline.yaml:2: /app/ was last applied from uncommitted changes to commit';
      let seconds = 1_700_000_000;

      /** Each command runs a minute after the previous one. */
      function git(...args: string[]): string {
        seconds += 60;
        const env = { PATH: process.env.PATH, GIT_COMMITTER_DATE: `${seconds} +0000` };
        const user = ['-c', 'user.name=test', '-c', 'user.email=test@example.com'];
        return execFileSync('git', [...user, ...args], {
          cwd: repo.path(''),
          env,
          encoding: 'utf8',
          stdio: 'pipe',
        }).trim();
      }

      function commit(size: number): void {
        writeSize(size);
        git('commit', '--all', '--allow-empty', '-m', `size ${size}`);
      }

      async function deploy(size: number): Promise<string> {
        commit(size);
        return repo.apply();
      }

      before(function () {
        if (spawnSync('git', ['--version']).error !== undefined) skip(this, 'needs git');
      });

      beforeEach(async () => {
        git('init', '--initial-branch=main');
        git('add', '.');
        await deploy(1);
        git('branch', 'old');
      });

      long.it('stops an old checkout until it overwrites, and only warns in a dry run', async () => {
        await deploy(2);
        git('checkout', 'old');
        await repo.expectNoWrite(
          1,
          `${MISSING} ${git('rev-parse', '--short=12', 'main')} of 2023-11-`,
          '--yes',
        );
        await repo.expectNoWrite(0, `warning: ${MISSING}`, '--dry-run');
        expect(await repo.overwrite()).to.include(MISSING);
        await deploy(3);
      });

      long.it('stops a newer commit on an old branch, even if it changes only the policy', async () => {
        repo.replace('raftline.yaml', 'app.yaml', 'app.yaml, keepVersions: 9');
        await deploy(1);
        git('checkout', 'old');
        commit(1);
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('only warns a manifest without a name, and is recorded only with its changes', async () => {
        repo.setName(undefined);
        commit(2);
        await repo.overwrite();
        git('commit', '--amend', '-m', 'reworded');
        expect(await repo.apply()).to.equal(UP_TO_DATE);
        writeSize(3);
        const { status, out, err } = await repo.run(['apply']);
        expect(err).to.include(`warning: ${MISSING}`);
        expect(out).to.include('1 member of 1 layer changed');
        expect(status).to.equal(0);
      });

      long.it('is no field of the record, which 0.9.0 would then have to rewrite', async () => {
        repo.setName(undefined);
        commit(2);
        await repo.overwrite();
        const { value } = await cluster.client().get(RECORD);
        expect(JSON.parse(value ?? '')).to.have.all.keys('version', 'members', 'settings');
      });

      long.it('keeps an old checkout from pruning a layer that was added since', async () => {
        repo.replace('raftline.yaml', 'layers:', 'layers:\n  /new/: { file: app.yaml }');
        await deploy(1);
        git('checkout', 'old');
        await repo.expectNoWrite(1, 'raftline.yaml: /new/ was last applied from commit', '--prune');
      });

      long.it('lets a revert pass, and stays if a commit does not change the layer', async () => {
        await deploy(2);
        git('revert', '--no-edit', 'HEAD');
        expect(await repo.apply()).to.include('size: 2 -> 1');
        expect(await deploy(1)).to.equal(UP_TO_DATE);
      });

      long.it('does not move back to an ancestor with the same files, whatever their times', async () => {
        await deploy(2);
        seconds -= 3600;
        await deploy(1);
        git('checkout', 'old');
        expect(await repo.apply()).to.equal(UP_TO_DATE);
      });

      long.it('catches up with the squash merge of a branch that was applied', async () => {
        git('checkout', '-b', 'feature');
        await deploy(2);
        git('checkout', 'main');
        git('merge', '--squash', 'feature');
        await deploy(2);
        await deploy(3);
      });

      for (const [subject, storeSize] of Object.entries({
        'an uncommitted change': () => repo.apply(),
        'a change in the store': () => cluster.run('set', '/app/size', '2'),
        async 'a change that was recorded without its provenance'() {
          const client = cluster.client();
          const { value } = await client.get(`${RECORD}.from`);
          await repo.apply();
          await client.set(`${RECORD}.from`, value ?? '');
          const record = JSON.parse((await client.get(RECORD)).value ?? '');
          await client.set(RECORD, JSON.stringify({ ...record, version: record.version + 1 }));
        },
        async 'a change from outside git'() {
          renameSync(repo.path('.git'), repo.path('history'));
          await repo.apply();
          renameSync(repo.path('history'), repo.path('.git'));
        },
      }))
        long.it(`catches up with the commit that has ${subject}`, async () => {
          writeSize(2);
          await storeSize();
          await deploy(2);
          git('checkout', 'old');
          await repo.expectNoWrite(1, MISSING);
        });

      long.it('stops a clean checkout of the commit on which uncommitted changes were applied', async () => {
        for (const size of [2, 3]) {
          writeSize(size);
          await repo.apply();
        }
        commit(3);
        git('checkout', 'old');
        await repo.expectNoWrite(1, UNCOMMITTED);
        git('checkout', 'main');
        await deploy(4);
      });

      long.it('is compared by time in a shallow clone', async () => {
        await deploy(2);
        commit(3);
        renameSync(repo.path('.git'), repo.path('remote'));
        const cloneShallow = (branch: string) => {
          rmSync(repo.path('.git'), { recursive: true, force: true });
          git('init');
          git('fetch', '--depth=1', pathToFileURL(repo.path('remote')).href, branch);
          git('checkout', '--force', 'FETCH_HEAD');
        };
        cloneShallow('old');
        await repo.expectNoWrite(1, MISSING);
        cloneShallow('main');
        expect(await repo.apply()).to.include('size: 2 -> 3');
      });

      long.it('is not compared with a repository that does not track the manifest, but is kept', async () => {
        await deploy(2);
        git('checkout', 'old');
        git('rm', '--cached', 'raftline.yaml');
        await repo.apply();
        git('add', 'raftline.yaml');
        writeSize(3);
        await repo.expectNoWrite(1, UNCOMMITTED);
      });

      long.it('is not compared with a repository without commits', async () => {
        git('checkout', '--orphan', 'new');
        writeSize(2);
        await repo.apply();
      });

      long.it('is dropped when a manifest outside git takes over, until that is in git', async () => {
        git('checkout', '--orphan', 'billing');
        repo.setName('billing');
        await repo.overwrite('/app/');
        commit(2);
        expect(await repo.expectNoWrite(0, '--diff-id', '--dry-run')).not.to.include(MISSING);
        await deploy(1);
        git('checkout', 'HEAD~');
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('warns if git cannot read the repository', async () => {
        repo.write({ '.git/config': '[' });
        await repo.expectNoWrite(0, 'warning: git cannot read the repository of raftline.yaml (');
      });

      long.it('is ignored if it is malformed', async () => {
        for (const [index, text] of ['null', '{"name":7,"commit":{"id":"--all","time":""}}'].entries()) {
          await cluster.client().set(`${RECORD}.from`, text);
          await deploy(index + 2);
        }
      });
    });
  }),
);
