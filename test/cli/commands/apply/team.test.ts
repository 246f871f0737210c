import { basename, join } from 'node:path';
import { expect } from 'chai';
import { Rng } from '../../../../sim/core/rng.ts';
import { long, RUNS_FULL_TESTS } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { skipWithoutGit, withFailingGit } from './git.ts';
import { type Clone, cloneForJob, createTeam, type Edit, type Job, type Knowledge } from './team.ts';

const SEEDS = RUNS_FULL_TESTS ? 6 : 2;
const STEPS = 40;
const FILTERS = [undefined, 'blob:none', 'tree:0'];
const FAILING_COMMANDS = ['log', 'log', 'merge-base', 'ls-tree', 'status', 'diff-index', 'rev-list'];

/** What the store holds, and what a run must therefore do. */
class Expectation {
  size = 0;
  isRolledBack = false;
  #applied: Knowledge | undefined;
  #wasAppliedWithFailure = false;

  verdictOn(run: Knowledge): 'passes' | 'stops' | 'either' {
    const applied = this.#applied;
    if (applied === undefined || run.file.size === this.size) return 'passes';
    // Nobody has put the rollback into the file yet, so the bad value must not return.
    if (this.isRolledBack) return run.file === applied.file ? 'stops' : 'either';
    if (run.seen.includes(applied.file)) return 'passes';
    // A user may replace their own uncommitted edit by another, if they have done nothing but commit since.
    const continuesEdit = applied.editedIn !== undefined && run.stretch === applied.stretch;
    if (continuesEdit && run.file.size !== applied.file.replaces?.size)
      return this.#wasAppliedWithFailure || run.checkouts !== applied.checkouts ? 'either' : 'passes';
    // A run that could not read the reflog has only recorded its working tree.
    if (this.#wasAppliedWithFailure && run.editedIn !== undefined && run.editedIn === applied.editedIn)
      return 'either';
    // The run may start from an edit with the same size. That undoes nothing, unless its next edit was reverted since.
    const isReverted = (edit: Edit | undefined) =>
      edit?.replaces?.size === this.size && applied.seen.includes(edit);
    const twinIndex = run.seen.findLastIndex(({ size }) => size === this.size);
    return twinIndex < 0 || isReverted(run.seen[twinIndex + 1]) ? 'stops' : 'either';
  }

  onRevertRecorded(run: Knowledge): void {
    this.#applied = run;
  }

  onSuccess(run: Knowledge, hasGitFailed: boolean): void {
    const adoptsRollback = this.isRolledBack && run.seen.includes(this.#applied?.file as Edit);
    if (run.file.size === this.size && !adoptsRollback) return;
    this.#applied = run;
    this.#wasAppliedWithFailure = hasGitFailed;
    this.size = run.file.size;
    this.isRolledBack = false;
  }
}

async function play(cluster: TestCluster, rng: Rng): Promise<void> {
  const { main, ann, bob } = createTeam(cluster.temporaryDirectory);
  const client = cluster.client();
  const expected = new Expectation();
  const story: string[] = [];
  const jobs: Job[] = [];
  let beforeLastChange = { rev: 0, size: 0 };
  let lastSize = 1;

  async function apply({ directory, knowledge }: Clone, isTreeless = false): Promise<void> {
    const failing = rng.chance(0.15) ? rng.pick(FAILING_COMMANDS) : undefined;
    const run = (...flags: string[]) => {
      const start = () => cluster.run('apply', '--file', join(directory, 'raftline.yaml'), ...flags);
      return failing === undefined ? start() : withFailingGit(failing, start);
    };
    if (failing !== undefined) story.push(`  git ${failing} fails`);
    const before = { rev: (await client.ping()).rev, size: expected.size };
    const verdict = expected.verdictOn(knowledge);
    let result = await run();
    story.push(
      `  ${basename(directory)} has seen ${knowledge.seen.map(({ size }) => size)}: status ${result.status}`,
    );
    const context = `${story.join('\n')}\n${result.err}`;
    // Without its history, a run may be stopped for that reason, but not be told to pull what it has.
    if (verdict === 'passes' && result.err !== '' && (isTreeless || failing !== undefined))
      expect(result.err, context)
        .to.match(/is a partial clone|injected failure/)
        .and.not.include('pull');
    else if (verdict === 'passes') expect(result, context).to.include({ status: 0, err: '' });
    if (verdict === 'stops') expect(result, context).to.include({ status: 1 });
    if (result.status !== 0 && rng.chance(0.3)) {
      story.push('  and overwrites');
      result = await run('--overwrite', '--ignore-history');
    }
    // Without git, a run that changes nothing cannot show that it is newer than a rollback.
    const isUnrecorded = result.err.includes('cannot record') && result.out.includes('nothing was written');
    if (result.status === 0 && !isUnrecorded) expected.onSuccess(knowledge, failing !== undefined);
    if (expected.size !== before.size) beforeLastChange = before;
    expect(await client.get('/app/size'), context).to.include({ value: String(expected.size) });
  }

  function queueJob(): Job {
    const job: Job = [main.git('rev-parse', 'HEAD'), main.head];
    jobs.push(job);
    return job;
  }

  function runJob(job: Job): Promise<void> {
    const filter = rng.pick(FILTERS);
    return apply(cloneForJob(main, job, filter), filter === 'tree:0');
  }

  const deploy = () => runJob(queueJob());
  const rerunJob = () => runJob(rng.pick(jobs.slice(-3)));

  async function merge(laptop: Clone, mode: '--squash' | '--no-ff'): Promise<void> {
    laptop.commit();
    main.merge(laptop, mode);
    laptop.checkOut('origin/main', main.head);
    if (rng.chance(0.7)) await deploy();
  }

  const actions: Record<string, (laptop: Clone) => unknown> = {
    edits: laptop => laptop.edit(++lastSize),
    'edits and applies'(laptop) {
      laptop.edit(++lastSize);
      if (rng.chance(0.5)) laptop.commit();
      return apply(laptop);
    },
    'reverts and applies'(laptop) {
      laptop.edit(laptop.head.file.replaces?.size || ++lastSize);
      laptop.commit();
      return apply(laptop);
    },
    commits: laptop => laptop.commit(),
    applies: laptop => apply(laptop),
    'starts a branch': laptop => laptop.checkOut('origin/main', main.head),
    merges: laptop => merge(laptop, '--no-ff'),
    squashes: laptop => merge(laptop, '--squash'),
    'merges a change to the README'() {
      main.commit();
      return deploy();
    },
    async 'reverts a commit whose job is delayed'() {
      const good = main.head.file.size;
      main.edit(++lastSize);
      main.commit();
      const delayed = queueJob();
      main.edit(good);
      main.commit();
      queueJob();
      if (expected.size !== good || expected.verdictOn(delayed[1]) !== 'passes') return;
      const args = ['apply', '--file', join(main.directory, 'raftline.yaml')];
      expect(await cluster.run(...args), story.join('\n')).to.include({ status: 0, err: '' });
      expected.onRevertRecorded(main.head);
      await runJob(delayed);
    },
    'reruns a job': rerunJob,
    async 'rolls back'() {
      if (expected.isRolledBack || [0, expected.size].includes(beforeLastChange.size)) return;
      expect(await cluster.run('rollback', '/app/', `--rev=${beforeLastChange.rev}`)).to.include({
        status: 0,
      });
      expected.size = beforeLastChange.size;
      expected.isRolledBack = true;
      story.push(`  to ${expected.size}`);
      await rerunJob();
    },
  };

  await deploy();
  for (let step = 0; step < STEPS; step += 1) {
    const laptop = rng.pick([ann, bob]);
    const [name, act] = rng.pick(Object.entries(actions));
    story.push(`${basename(laptop.directory)} ${name}`);
    await act(laptop);
  }
}

long.describe(
  'a team that uses apply',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    before(skipWithoutGit);

    for (let seed = 1; seed <= SEEDS; seed += 1)
      it(`undoes only what a checkout has seen, and does that in silence (seed ${seed})`, () =>
        play(cluster, new Rng(seed))).timeout(300_000);
  }),
);
