import { cpSync, existsSync, mkdirSync, realpathSync, renameSync, rmSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { RESERVED_BYTES } from '../../../../client/config/commit.ts';
import { LIMITS } from '../../../../src/wire/limits.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Git, skipWithoutGit, withFailingGit } from './git.ts';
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

      long.it('is added without a warning, and without a change to the digests', async () => {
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
      const UNSEEN = 'raftline.yaml:2: /app/ was last applied with';
      const OUTSIDE = 'but these files are not in git';
      const runner = new Git();
      const git = (...args: string[]) => runner.run(repo.path(''), ...args);

      function cloneWith(option: string, branch: string): void {
        if (!existsSync(repo.path('remote'))) renameSync(repo.path('.git'), repo.path('remote'));
        rmSync(repo.path('.git'), { recursive: true, force: true });
        git('--git-dir=remote', 'config', 'uploadpack.allowFilter', 'true');
        git('init');
        git('remote', 'add', 'origin', pathToFileURL(repo.path('remote')).href);
        git('fetch', option, 'origin', branch);
        git('checkout', '--force', 'FETCH_HEAD');
      }

      const cloneShallow = (branch: string) => cloneWith('--depth=1', branch);
      const cloneTreeless = (branch: string) => cloneWith('--filter=tree:0', branch);

      function returnToFullClone(): void {
        rmSync(repo.path('.git'), { recursive: true });
        renameSync(repo.path('remote'), repo.path('.git'));
      }

      /** Runs `action` on a copy of the files, as an image or an archive has them. */
      async function outsideGit<Result>(action: () => Promise<Result>): Promise<Result> {
        renameSync(repo.path('.git'), repo.path('history'));
        try {
          return await action();
        } finally {
          renameSync(repo.path('history'), repo.path('.git'));
        }
      }

      function commit(size: number): void {
        writeSize(size);
        git('commit', '--all', '--allow-empty', '-m', `size ${size}`);
      }

      async function deploy(size: number): Promise<string> {
        commit(size);
        return repo.apply();
      }

      before(skipWithoutGit);

      beforeEach(async () => {
        git('init', '--initial-branch=main');
        git('add', '.');
        await deploy(1);
        git('branch', 'old');
      });

      long.it('stops an old checkout until it ignores the history, and only warns in a dry run', async () => {
        await deploy(2);
        git('checkout', 'old');
        await repo.expectNoWrite(
          1,
          `${MISSING} ${git('rev-parse', '--short=12', 'main')} of 2023-11-`,
          '--yes',
        );
        await repo.expectNoWrite(0, `warning: ${MISSING}`, '--dry-run');
        expect(await repo.ignoreHistory()).to.include(MISSING);
        await deploy(3);
      });

      long.it('needs one flag for an old checkout and another for a change in the store', async () => {
        await deploy(2);
        await cluster.run('set', '/app/extra', 'emergency');
        git('checkout', 'old');
        await repo.expectNoWrite(1, 'or add --ignore-history --overwrite to undo the changes above');
        await repo.expectNoWrite(1, 'or add --ignore-history to undo the changes above', '--overwrite');
        await repo.expectNoWrite(1, 'or add --overwrite to undo the changes above', '--ignore-history');
        await repo.overwrite('--ignore-history');
      });

      long.it('stops the --overwrite of a checkout from before its manifest was renamed', async () => {
        repo.setName('billing');
        commit(2);
        await repo.overwrite();
        git('checkout', 'old');
        await repo.expectNoWrite(1, 'or add --ignore-history to undo the changes above', '--overwrite');
      });

      long.it('stops a newer commit on an old branch, even if it changes only the policy', async () => {
        repo.replace('raftline.yaml', 'app.yaml', 'app.yaml, keepVersions: 9');
        await deploy(1);
        git('checkout', 'old');
        commit(1);
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('stops an old checkout of a manifest without a name', async () => {
        repo.setName(undefined);
        commit(2);
        await repo.overwrite();
        git('checkout', 'old');
        repo.setName(undefined);
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('stops another repository with the same manifest', async () => {
        rmSync(repo.path('.git'), { recursive: true });
        git('init');
        git('add', '.');
        commit(2);
        await repo.expectNoWrite(1, MISSING);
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
        runner.seconds -= 3600;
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
        'a change from outside git': () => outsideGit(() => repo.ignoreHistory()),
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

      long.it('stops a shallow clone until it has fetched the history', async () => {
        await deploy(2);
        commit(3);
        cloneShallow('old');
        await repo.expectNoWrite(1, MISSING);
        cloneShallow('main');
        await repo.expectNoWrite(1, 'is a shallow clone; run git fetch --unshallow');
        git('fetch', '--unshallow', 'origin', 'main');
        expect(await repo.apply()).to.include('size: 2 -> 3');
      });

      long.it('lets a shallow clone pass that changes nothing, or has the applied file', async () => {
        commit(1);
        cloneShallow('main');
        await repo.apply();
        await repo.expectNoWrite(1, '--strict needs the whole history', '--strict');
        await repo.expectNoWrite(0, 'warning: --strict needs the whole history', '--strict', '--dry-run');
        expect(await deploy(2)).to.include('size: 1 -> 2');
      });

      for (const [subject, command] of Object.entries({
        'does not track the manifest': ['rm', '--cached', 'raftline.yaml'],
        'has no commit': ['checkout', '--orphan', 'new'],
      }))
        long.it(`takes a repository that ${subject} for files outside git`, async () => {
          git(...command);
          writeSize(2);
          await repo.expectNoWrite(1, OUTSIDE);
        });

      long.it('stops files outside git until they ignore the history once', async () => {
        await outsideGit(async () => {
          expect(await repo.apply()).to.equal(UP_TO_DATE);
          writeSize(2);
          expect(await repo.expectNoWrite(1, OUTSIDE)).not.to.include('pull');
          await repo.expectNoWrite(0, `warning: ${MISSING}`, '--dry-run');
          await repo.ignoreHistory();
          writeSize(3);
          expect(await repo.apply()).to.include('size: 2 -> 3');
        });
      });

      long.it('counts an --ignore-history from outside git for a layer that it does not change', async () => {
        await outsideGit(async () => {
          await repo.apply('--ignore-history');
          writeSize(2);
          await repo.apply();
        });
      });

      long.it('does not take a failure of git for files outside git', async () => {
        await outsideGit(() => repo.apply('--ignore-history'));
        writeSize(2);
        await withFailingGit('ls-files', () => repo.expectNoWrite(1, 'make git log work'));
      });

      for (const name of ['shop', undefined])
        long.it(
          `protects a change from outside git, made ${name ? 'with' : 'without'} its name`,
          async () => {
            repo.setName(name);
            writeSize(2);
            await outsideGit(() => (name ? repo.ignoreHistory() : repo.overwrite('--ignore-history')));
            commit(3);
            await repo.expectNoWrite(1, UNCOMMITTED);
            commit(2);
            await deploy(4);
            writeSize(5);
            await outsideGit(() => repo.expectNoWrite(1, OUTSIDE));
          },
        );

      long.it('protects a change from outside git to a generated file', async () => {
        git('rm', '--cached', 'app.yaml');
        await deploy(2);
        writeSize(3);
        await outsideGit(() => repo.ignoreHistory());
        commit(4);
        await repo.expectNoWrite(1, UNCOMMITTED);
        await deploy(3);
        await deploy(4);
      });

      long.it('keeps a rollback from being recorded by old files outside git', async () => {
        const { rev } = await cluster.client().ping();
        await deploy(2);
        await cluster.run('rollback', '/app/', `--rev=${rev}`);
        writeSize(1);
        expect(await outsideGit(() => repo.apply())).to.equal(UP_TO_DATE);
        commit(3);
        await repo.expectNoWrite(1, '/app/size was set in the store');
      });

      long.it('lets only a first run change a layer if git cannot read the repository', async () => {
        repo.write({ '.git/config': '[', 'raftline.yaml': 'layers:\n  /new/: { file: app.yaml }\n' });
        const { status, err } = await repo.run(['apply']);
        expect(err).to.include('warning: git cannot read the repository of raftline.yaml (');
        expect(status).to.equal(0);
        writeSize(2);
        await repo.expectNoWrite(1, 'make git log work');
      });

      for (const [run, removed] of Object.entries({
        'a first run': '/',
        'a first run that changes nothing': RECORD,
      }))
        long.it(`is not needed to protect ${run}, if git fails`, async () => {
          await deploy(2);
          await cluster.client().remove({ prefix: removed });
          const { status, err } = await withFailingGit('ls-files', () => repo.run(['apply']));
          expect(status, err).to.equal(0);
          git('checkout', 'old');
          await repo.expectNoWrite(1, `${UNSEEN} a change to app.yaml`);
          git('checkout', 'main');
          await deploy(3);
        });

      long.it('is not needed to protect the last of several runs under a failing git', async () => {
        await cluster.client().remove({ prefix: '/' });
        for (const size of [2, 3]) {
          commit(size);
          await withFailingGit('ls-files', () => repo.run(['apply', '--ignore-history']));
        }
        git('checkout', 'HEAD~');
        await repo.expectNoWrite(1, UNSEEN);
        git('checkout', 'main');
        await deploy(4);
      });

      describe('of a working tree that has applied an uncommitted edit', () => {
        beforeEach(async () => {
          // What came before the edit does not matter.
          writeSize(9);
          git('stash');
          writeSize(2);
          await repo.apply();
        });

        long.it('may have another edit, after new branches and commits', async () => {
          git('checkout', '-b', 'work');
          for (const size of [3, 4]) commit(size);
          git('commit', '--amend', '-m', 'better');
          writeSize(5);
          await repo.apply();
          await deploy(6);
        });

        const interruptions: Record<string, string[]> = {
          'a stash': ['stash'],
          'a stash and a new branch': ['stash', 'checkout -b other'],
          'a stash of that file': ['stash push -- app.yaml'],
          'a reset': ['reset --hard'],
          'a commit on a branch that it has left': ['checkout -b fix', 'commit -a -m fix', 'checkout main'],
        };
        for (const [interruption, lines] of Object.entries(interruptions))
          long.it(`may not have another edit after ${interruption}`, async () => {
            repo.write({ 'app.yaml': 'size: 2 # touched since\n' });
            for (const line of lines) git(...line.split(' '));
            writeSize(3);
            await repo.expectNoWrite(1, 'uncommitted change');
            commit(3);
            await repo.expectNoWrite(1, `${UNSEEN} an uncommitted change to app.yaml`);
          });

        long.it('may not have another edit in a copy of that working tree', async () => {
          commit(3);
          const copy = cluster.path('copy');
          cpSync(repo.path(''), copy, { recursive: true });
          expect(await cluster.run('apply', '--file', `${copy}/raftline.yaml`)).to.include({ status: 1 });
          await withFailingGit('--walk-reflogs', () => repo.expectNoWrite(1, '(fatal: injected failure)'));
          await repo.apply();
        });
      });

      long.it('may be amended, but not be left by a reset', async () => {
        await deploy(2);
        writeSize(3);
        git('commit', '--all', '--amend', '-m', 'better');
        await repo.apply();
        git('reset', '--hard', 'HEAD~');
        commit(4);
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('does not hide an uncommitted edit from the next merge', async () => {
        writeSize(2);
        await repo.apply();
        commit(1);
        const err = await repo.expectNoWrite(1, `${UNSEEN} an uncommitted change to app.yaml`);
        expect(err).to.include('commit that edit where it was applied');
        await repo.expectNoWrite(0, `warning: ${UNSEEN}`, '--dry-run');
      });

      long.it('does not hide the fix of a branch from a newer shallow clone', async () => {
        git('checkout', '-b', 'fix');
        await deploy(2);
        git('checkout', 'main');
        commit(1);
        cloneShallow('main');
        await repo.expectNoWrite(1, 'is a shallow clone');
      });

      for (const isShallow of [false, true])
        long.it(
          `protects a revert from a ${isShallow ? 'shallow' : 'full'} clone until it is merged`,
          async () => {
            await deploy(2);
            git('checkout', '-b', 'fix');
            commit(1);
            if (isShallow) {
              cloneShallow('fix');
              await repo.ignoreHistory();
              returnToFullClone();
            } else await repo.apply();
            git('checkout', 'main');
            commit(3);
            await repo.expectNoWrite(1, MISSING);
            commit(1);
            await deploy(4);
          },
        );

      long.it('protects a revert from a treeless clone', async () => {
        await deploy(2);
        git('revert', '--no-edit', 'HEAD');
        cloneTreeless('main');
        expect(await repo.apply()).to.include('size: 2 -> 1');
        returnToFullClone();
        git('checkout', 'HEAD~');
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('does not tell a shallow clone of a revert to pull', async () => {
        await deploy(2);
        git('revert', '--no-edit', 'HEAD');
        cloneShallow('main');
        expect(await repo.expectNoWrite(1, MISSING))
          .to.include('may lack')
          .and.include('is a shallow clone')
          .and.not.include('pull');
      });

      long.it('does not tell a treeless clone of the newest commit to pull', async () => {
        writeSize(2);
        await repo.apply();
        for (const size of [2, 3]) commit(size);
        cloneTreeless('main');
        expect(await repo.expectNoWrite(1, 'is a partial clone')).not.to.include('pull');
        cloneWith('--filter=blob:none', 'main');
        expect(await repo.apply()).to.include('size: 2 -> 3');
      });

      for (const command of ['ls-files', 'rev-parse', 'rev-list', 'ls-tree', 'merge-base', 'log'])
        long.it(`is unknown if git ${command} fails, which stops the run`, async () => {
          // Only the log shows that this checkout has seen an uncommitted edit, and only commits cover a generated file.
          if (command === 'merge-base') git('rm', '--cached', 'app.yaml');
          writeSize(2);
          await repo.apply();
          for (const size of [2, 3]) commit(size);
          await withFailingGit(command, async () => {
            const err = await repo.expectNoWrite(1, '(fatal: injected failure)');
            expect(err).not.to.match(/pull|commit it first/);
          });
          await repo.apply();
        });

      long.it('finds an edit that was committed with the CRLF of the index', async () => {
        repo.write({ 'app.yaml': 'size: 1\r\n' });
        git('commit', '--all', '-m', 'CRLF');
        git('config', 'core.autocrlf', 'true');
        for (const size of [2, 3]) {
          repo.write({ 'app.yaml': `size: ${size}\r\n` });
          await repo.apply();
          git('commit', '--all', '-m', 'change');
        }
      });

      long.it('stops the delayed job of a commit whose revert has run first', async () => {
        for (const size of [2, 3]) {
          commit(size);
          commit(1);
          expect(await repo.apply()).to.include('which is recorded');
          expect(await repo.apply()).to.equal(UP_TO_DATE);
          git('checkout', 'HEAD~');
          await repo.expectNoWrite(1, MISSING);
          git('checkout', 'old');
          expect(await repo.apply()).to.equal(UP_TO_DATE);
          git('checkout', 'main');
        }
        await deploy(4);
      });

      long.it('records a revert after a run that lacked its history', async () => {
        commit(2);
        cloneShallow('main');
        await repo.ignoreHistory();
        returnToFullClone();
        for (const size of [3, 2]) commit(size);
        await repo.apply();
        git('checkout', 'HEAD~');
        await repo.expectNoWrite(1, MISSING);
      });

      for (const [subject, prepare] of Object.entries({
        'a revert': async () => [2, 1].map(commit),
        'a rewritten commit': async () => git('commit', '--amend', '-m', 'reworded'),
        async 'a change in the store that the file has too'() {
          await cluster.run('set', '/app/size', '2');
          commit(2);
        },
      }))
        long.it(`records ${subject} only if the user may write the record`, async () => {
          await prepare();
          await cluster.run('role', 'set', 'reader', '--read=/');
          await cluster.run('role', 'set', 'writer', '--write=/app/,/.raftline-apply/app/');
          await cluster.launch('user', 'set', 'me', '--all').finish('password');
          for (const name of ['reader', 'writer'])
            await cluster.launch('user', 'set', name, `--roles=${name}`).finish('password');
          await cluster.run('access', 'on');
          const applyAs = (user: string) => {
            cluster.env = { RAFTLINE_USER: user, RAFTLINE_PASSWORD: 'password' };
            return repo.apply();
          };
          expect(await applyAs('reader')).to.equal(UP_TO_DATE);
          expect(await applyAs('writer')).to.include('which is recorded');
        });

      long.it('lets two runs that change nothing race to record their commit', async () => {
        git('commit', '--amend', '-m', 'reworded');
        const [one, other] = await Promise.all([repo.run(['apply']), repo.run(['apply'])]);
        expect([one.status, other.status], one.err + other.err).to.deep.equal([0, 0]);
      });

      async function deployFromSubmodule(): Promise<void> {
        mkdirSync(repo.path('shared'));
        git('-C', 'shared', 'init', '--initial-branch=main');
        for (const size of [2, 3]) {
          repo.write({ 'shared/base.yaml': `size: ${size}\n` });
          git('-C', 'shared', 'add', '.');
          git('-C', 'shared', 'commit', '-m', 'change');
        }
        git('submodule', 'add', repo.path('shared'), 'module');
        repo.replace('raftline.yaml', 'app.yaml', 'module/base.yaml');
        commit(1);
        await repo.apply();
      }

      long.it('does not hide an old submodule that git refuses to read', async () => {
        await deployFromSubmodule();
        await withFailingGit(realpathSync(repo.path('module')), async () => {
          expect(await repo.apply()).to.equal(UP_TO_DATE);
          repo.write({ 'module/base.yaml': 'size: 2\n' });
          await repo.expectNoWrite(1, 'module (fatal: injected failure)');
        });
      });

      long.it('does not hide an old submodule after a first run that could not read it', async () => {
        await deployFromSubmodule();
        await cluster.client().remove({ prefix: '/' });
        await withFailingGit(realpathSync(repo.path('module')), () => repo.apply());
        git('-C', 'module', 'checkout', 'HEAD~');
        await repo.expectNoWrite(1, UNSEEN);
      });

      long.it('does not hide an old submodule, and does not stop the current one', async () => {
        await deployFromSubmodule();
        git('-C', 'module', 'checkout', 'HEAD~');
        await repo.expectNoWrite(1, UNSEEN);
        git('submodule', 'update');
        repo.write({ 'module/base.yaml': 'size: 4\n' });
        git('-C', 'module', 'commit', '--all', '-m', 'change');
        expect(await repo.apply()).to.include('size: 3 -> 4');
      });

      for (const [subject, change] of Object.entries({
        'a schema': () => repo.write({ 'schema.json': '{}' }),
        'a setting': () => repo.replace('raftline.yaml', 'app.yaml', 'app.yaml, keepVersions: 9'),
        'the choice of a file': () => repo.replace('raftline.yaml', 'app.yaml', 'other.yaml'),
      }))
        long.it(`does not hide an uncommitted change to ${subject}`, async () => {
          repo.write({ 'other.yaml': 'size: 7\n' });
          repo.replace('raftline.yaml', 'app.yaml', 'app.yaml, schema: schema.json');
          git('add', '.');
          await deploy(1);
          change();
          await repo.apply();
          git('checkout', '.');
          commit(1);
          await repo.expectNoWrite(1, UNSEEN);
        });

      long.it('keeps a rollback from being recorded by the rerun of an old job', async () => {
        const { rev } = await cluster.client().ping();
        await deploy(2);
        await cluster.run('rollback', '/app/', `--rev=${rev}`);
        commit(2);
        cloneShallow('old');
        expect(await repo.apply()).to.equal(UP_TO_DATE);
        cloneShallow('main');
        await repo.expectNoWrite(1, '/app/size was set in the store');
      });

      long.it('need not be in the history of a checkout that has the applied file', async () => {
        repo.write({ '.git/info/attributes': '*.yaml text eol=crlf\n', 'app.yaml': 'size: 2\r\n' });
        await repo.apply();
        commit(2);
        await deploy(3);
        commit(4);
        await deploy(4);
        git('checkout', 'HEAD~');
        writeSize(5);
        await repo.apply();
      });

      long.it('catches up with an edit that was committed with a comment', async () => {
        writeSize(2);
        await repo.apply();
        repo.write({ 'app.yaml': 'size: 2 # the database is slow\n' });
        git('commit', '--all', '-m', 'explain');
        await repo.apply();
        await deploy(3);
      });

      long.it('alone decides for a file that the checkout generates', async () => {
        git('rm', '--cached', 'app.yaml');
        for (const size of [2, 3]) await deploy(size);
        git('checkout', 'HEAD~');
        writeSize(2);
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('outlasts the squash merge of a generated file, also without a name', async () => {
        repo.setName(undefined);
        git('rm', '--cached', 'app.yaml');
        commit(2);
        await repo.overwrite();
        git('checkout', '-b', 'feature');
        await deploy(3);
        git('checkout', 'main');
        expect(await deploy(3)).to.include('which is recorded');
        await deploy(4);
      });

      long.it('lets a renamed file pass only in a checkout that has the applied commit', async () => {
        await deploy(2);
        const applyRenamed = (branch: string) => {
          git('checkout', branch);
          git('mv', 'app.yaml', 'new.yaml');
          repo.replace('raftline.yaml', 'app.yaml', 'new.yaml');
          repo.write({ 'new.yaml': 'size: 3\n' });
          git('commit', '--all', '-m', 'rename');
          return repo.run(['apply']);
        };
        expect(await applyRenamed('old')).to.include({ status: 1 });
        expect(await applyRenamed('main')).to.include({ status: 0, err: '' });
      });

      long.it('keeps an old checkout from returning to the profile that it names', async () => {
        repo.write({ 'app.yaml': 'spring.profiles: small\nsize: 1\n---\nspring.profiles: large\nsize: 2\n' });
        repo.replace('raftline.yaml', 'app.yaml', 'app.yaml, profile: small');
        git('commit', '--all', '-m', 'profiles');
        await repo.apply();
        repo.replace('raftline.yaml', 'small', 'large');
        git('commit', '--all', '-m', 'grow');
        await repo.apply();
        git('checkout', 'HEAD~');
        await repo.expectNoWrite(1, MISSING);
      });

      long.it('is recorded without the files if the data needs their room', async () => {
        const layers = Array.from({ length: 20 }, (_, index) => `  /${index}/: { file: app.yaml }\n`);
        // This leaves room for the keys and the commit of each layer, but not for two blobs with their commits.
        const length = Math.floor((LIMITS.line - RESERVED_BYTES) / layers.length) - 650;
        repo.write({
          'raftline.yaml': `layers:\n${layers.join('')}`,
          'app.yaml': `text: ${'x'.repeat(length)}\n`,
        });
        git('commit', '--all', '-m', 'grow');
        await repo.apply();
        const { value } = await cluster.client().get('/.raftline-apply/0/record.from');
        expect(JSON.parse(value ?? '').commit).to.have.all.keys('id', 'time');
      });

      long.it('is required by --strict', async () => {
        rmSync(repo.path('.git'), { recursive: true });
        await repo.expectNoWrite(1, 'git has no history of raftline.yaml', '--strict');
        await repo.expectNoWrite(1, 'or add --ignore-history', '--strict', '--overwrite');
        await cluster.run('set', '/app/size', '2');
        await repo.expectNoWrite(1, 'or add --ignore-history --overwrite', '--strict');
        await repo.overwrite('--strict', '--ignore-history');
      });

      long.it('alone decides if the version of a file is malformed', async () => {
        await deploy(2);
        git('checkout', 'old');
        const client = cluster.client();
        const { value } = await client.get(`${RECORD}.from`);
        for (const fault of [{ commit: 'HEAD' }, { path: 'a\0' }, { blob: 7 }, { reverted: 7 }]) {
          const provenance = JSON.parse(value ?? '');
          Object.assign(provenance.commit.files.layer, fault);
          await client.set(`${RECORD}.from`, JSON.stringify(provenance));
          await repo.expectNoWrite(1, MISSING);
        }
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
