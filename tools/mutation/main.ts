/** `npm run mutate`: measures how many injected one-line bugs the tests detect. README.md describes the method. */
import { hash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { CoverageCache, measureCoverage, type Profile } from './coverage.ts';
import { JUDGE_USAGE, measureJudge } from './judge.ts';
import { CHAPTER_TARGETS, TARGETS, type Target } from './targets.ts';
import { TestRunner, type Verdict } from './test-runner.ts';
import { TestSelection } from './test-selection.ts';
import { TestThread, type ThreadOptions } from './test-thread.ts';
import { positiveInteger, UsageError } from './usage.ts';
import { ROOT, type SourceMutant, Workspace } from './workspace.ts';

const DEFAULT_BUDGET = '6';

const USAGE = `usage: npm run mutate -- [TARGET…] [FLAGS]
       npm run mutate -- judge --help

Injects small bugs (mutants) into the code of each target, one at a time, and prints those that no test detects.
Exits with 1 if a test fails without a mutant, or a score is below its target: ${TARGETS.map(({ name, minPercent }) => `${name} ${minPercent}%`).join(', ')}.
The target chapters mutates what a student writes, runs the tests that grade it, and allows no survivor without a reason.

  --sample N [--seed N]   a random sample of N mutants of each target (default: all mutants; seed 1)
  --file TEXT             only the files with this text in their path
  --survivors             only the survivors of the previous run; exits with 1 if one still survives
  --tests TEXT            only the test files with this text in their path
  --budget N              the tests of one mutant take up to N million steps (default: ${DEFAULT_BUDGET})
  --jobs N                the number of threads (default: one for each core)
  --help                  shows this help`;

const STATE_DIRECTORY = join(ROOT, '.raftline', 'mutation');
const PROGRESS_INTERVAL = 250;

interface Options {
  readonly sample: number | undefined;
  readonly seed: number;
  readonly file: string;
  readonly survivors: boolean;
  readonly tests: string;
  readonly budget: number;
  readonly jobs: number;
}

const print = (line: string) => process.stdout.write(`${line}\n`);
const keyOf = ({ file, name }: SourceMutant) => `${file} ${name}`;
const reasonsFile = ({ exercise }: Target) =>
  `tools/mutation/${exercise ? 'still-correct' : 'equivalent'}.json`;
const survivorsFile = ({ name }: Target) => join(STATE_DIRECTORY, `${name}-survivors.json`);

/** The keys of the mutants that cannot change behaviour, or in a chapter are still correct. The file gives the reasons. */
function readEquivalents(target: Target): Set<string> {
  const files: Record<string, object> = JSON.parse(readFileSync(join(ROOT, reasonsFile(target)), 'utf8'));
  return new Set(
    Object.entries(files)
      .filter(([file]) => target.sources.test(file))
      .flatMap(([file, reasons]) => Object.keys(reasons).map(name => `${file} ${name}`)),
  );
}

function readSurvivors(target: Target): string[] {
  const path = survivorsFile(target);
  if (!existsSync(path)) throw new UsageError(`--survivors needs an earlier run of ${target.name}`);
  return JSON.parse(readFileSync(path, 'utf8'));
}

function select(target: Target, allMutants: readonly SourceMutant[], options: Options): SourceMutant[] {
  let mutants = allMutants.filter(({ file }) => file.includes(options.file));
  if (options.survivors) {
    const keys = new Set(readSurvivors(target));
    mutants = mutants.filter(mutant => keys.has(keyOf(mutant)));
  }
  // Ranking by a hash keeps most of a sample the same when the code changes.
  return mutants
    .map(mutant => ({
      mutant,
      rank: hash('sha256', `${options.seed} ${keyOf(mutant)}`, 'buffer'),
    }))
    .sort((a, b) => a.rank.compare(b.rank))
    .slice(0, options.sample)
    .map(({ mutant }) => mutant)
    .sort((a, b) => a.id - b.id);
}

/** Runs `work` for every item, in threads that have not loaded any code yet. */
async function inThreads<T>(
  items: readonly T[],
  options: ThreadOptions,
  workIn: (thread: TestThread) => (item: T) => Promise<void>,
): Promise<void> {
  const queue = items.values();
  const threads = Array.from({ length: options.jobs }, () => new TestThread(options));
  const results = await Promise.allSettled(
    threads.map(async thread => {
      const work = workIn(thread);
      for (const item of queue) await work(item);
    }),
  );
  await Promise.all(threads.map(thread => thread.close()));
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

async function profileTests(
  target: Target,
  workspace: Workspace,
  mutantCount: number,
  options: Options,
): Promise<{ profiles: Profile[]; failedFiles: Set<string> }> {
  const testRoot = join(ROOT, 'test');
  const cache = new CoverageCache(
    join(STATE_DIRECTORY, target.name),
    testRoot,
    workspace.modules.values().map(({ code }) => code),
  );
  const files = workspace.testFiles.filter(file => relative(testRoot, file).includes(options.tests));
  if (files.length === 0)
    throw new UsageError(`no test file of ${target.name} has "${options.tests}" in its path`);
  const profiles = new Map<string, readonly Profile[]>();
  const failedFiles = new Set<string>();
  await inThreads(files, workspace.threadOptions(options.jobs), thread => async file => {
    const measure = () =>
      measureCoverage(thread, file, mutantCount, (reason, hasFailed) => {
        print(`left out: ${reason}`);
        if (hasFailed) failedFiles.add(file);
      });
    profiles.set(file, await cache.get(file, measure));
    if (failedFiles.has(file)) cache.forget(file); // so that the next run fails too
  });
  const usable = files.flatMap(file => profiles.get(file) ?? []).filter(({ reached }) => reached.includes(1));
  return { profiles: usable, failedFiles };
}

/** Returns whether the target is met, or undefined if the options select none of its mutants. */
async function mutate(target: Target, workspace: Workspace, options: Options): Promise<boolean | undefined> {
  const allMutants = workspace.instrument();
  const equivalents = readEquivalents(target);
  const candidates = allMutants.filter(mutant => workspace.isInTarget(mutant));
  const allKeys = new Set(candidates.map(keyOf));
  for (const key of equivalents)
    if (!allKeys.has(key)) print(`stale entry in ${reasonsFile(target)}: ${key}`);
  const mutants = select(target, candidates, options);
  if (mutants.length === 0) return undefined;
  const { profiles, failedFiles } = await profileTests(target, workspace, allMutants.length, options);
  const selection = new TestSelection(profiles, options.budget * 1_000_000);
  workspace.instrument(new Set(mutants.map(({ id }) => id)));
  print(`${target.name}: ${mutants.length} of ${candidates.length} mutants, ${profiles.length} tests`);

  const counts: Record<Verdict | 'equivalent', number> = {
    killed: 0,
    endless: 0,
    survived: 0,
    unreached: 0,
    equivalent: 0,
  };
  const survivors: string[] = [];
  let isEquivalentsListCorrect = true;
  await inThreads([...mutants.entries()], workspace.threadOptions(options.jobs), thread => {
    const runner = new TestRunner(thread);
    return async ([done, mutant]) => {
      if (done > 0 && done % PROGRESS_INTERVAL === 0) print(`${target.name}: ${done} mutants done`);
      const isEquivalent = equivalents.has(keyOf(mutant));
      if (isEquivalent && options.survivors) return;
      const verdict = await runner.judge(mutant.id, selection.testsFor(mutant.id, mutant.file));
      const hasSurvived = verdict === 'survived' || verdict === 'unreached';
      const description = `${mutant.file}:${mutant.line} ${mutant.name}`;
      counts[hasSurvived && isEquivalent ? 'equivalent' : verdict] += 1;
      if (hasSurvived && !isEquivalent) {
        survivors.push(keyOf(mutant));
        print(`${verdict} ${description}`);
      } else if (!hasSurvived && isEquivalent) {
        isEquivalentsListCorrect = false;
        print(`killed, but listed in ${reasonsFile(target)}: ${description}`);
      }
    };
  });
  // A run of some of the survivors keeps the others for the next one.
  const tested = new Set(mutants.map(keyOf));
  const untested = options.survivors ? readSurvivors(target).filter(key => !tested.has(key)) : [];
  writeFileSync(survivorsFile(target), JSON.stringify([...untested, ...survivors], undefined, 2));

  const summary = Object.entries(counts).map(([verdict, count]) => `${count} ${verdict}`);
  print(`${target.name}: ${summary.join(', ')}`);
  for (const file of failedFiles)
    print(`${target.name}: a test of ${relative(ROOT, file)} fails without a mutant`);
  if (options.survivors) return survivors.length === 0 && failedFiles.size === 0;
  const detected = counts.killed + counts.endless;
  const total = detected + survivors.length;
  const percent = total === 0 ? 100 : (100 * detected) / total;
  print(
    `${target.name}: score ${percent.toFixed(1)}% (${detected} of ${total}), target ${target.minPercent}%`,
  );
  return percent >= target.minPercent && isEquivalentsListCorrect && failedFiles.size === 0;
}

function targetsNamed(name: string): readonly Target[] {
  if (name === 'chapters') return CHAPTER_TARGETS;
  const target = TARGETS.find(target => target.name === name);
  if (target === undefined) throw new UsageError(`unknown target "${name}"`);
  return [target];
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      sample: { type: 'string' },
      seed: { type: 'string', default: '1' },
      file: { type: 'string', default: '' },
      survivors: { type: 'boolean', default: false },
      tests: { type: 'string', default: '' },
      budget: { type: 'string', default: DEFAULT_BUDGET },
      jobs: { type: 'string', default: String(availableParallelism()) },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) {
    print(USAGE);
    return 0;
  }
  const options: Options = {
    sample: values.sample === undefined ? undefined : positiveInteger('sample', values.sample),
    seed: positiveInteger('seed', values.seed),
    file: values.file,
    survivors: values.survivors,
    tests: values.tests,
    budget: positiveInteger('budget', values.budget),
    jobs: positiveInteger('jobs', values.jobs),
  };
  // Without a handler, a signal would skip the removal of the workspaces.
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(2));
  const results: (boolean | undefined)[] = [];
  for (const target of positionals.length > 0
    ? positionals.flatMap(targetsNamed)
    : [...TARGETS, ...CHAPTER_TARGETS]) {
    const workspace = new Workspace(target);
    process.once('exit', () => workspace.remove());
    results.push(await mutate(target, workspace, options));
  }
  if (results.every(result => result === undefined)) {
    if (!options.survivors) throw new UsageError(`no mutated file has "${options.file}" in its path`);
    print('no survivors are left');
  }
  return results.includes(false) ? 1 : 0;
}

const measuresJudge = process.argv[2] === 'judge';
try {
  process.exitCode = await (measuresJudge ? measureJudge(process.argv.slice(3)) : main());
} catch (error) {
  const { code, message } = error as NodeJS.ErrnoException;
  const isUsageError = error instanceof UsageError || code?.startsWith('ERR_PARSE_ARGS');
  process.stderr.write(
    `mutate: ${message}\n${isUsageError ? `${measuresJudge ? JUDGE_USAGE : USAGE}\n` : ''}`,
  );
  process.exitCode = 2;
}
