/** `npm run mutate -- judge`: measures how often `raftline judge` accuses a correct Raft, and catches a faulty one. */
import { execFile, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { alignColumns } from '../../cli/program/layout.ts';
import type { FailureReport } from '../../lab/judge/report.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { MISTAKES, type Mistake, sourceWith } from './judge-mistakes.ts';
import { positiveInteger, UsageError } from './usage.ts';

export const JUDGE_USAGE = `usage: npm run mutate -- judge [correct] [MISTAKE…] [FLAGS]

Runs \`raftline judge 8\` on the Python Raft in test/lab/judge, as it is and with each planted mistake, and counts the failures.
Exits with 1 if the correct program fails, or if a check catches its mistake in fewer than nine runs of ten.

  --runs N       runs of each program, with the seeds 1 to N (default: 10)
  --jobs N       runs at a time (default: 2)
  --all-checks   runs all checks on a mistake, instead of only the one that aims at it
  --help         shows this help`;

const CORRECT: Mistake = { name: 'correct', patches: [] };
const MIN_DETECTION_RATE = 0.9;
const MAX_REPORT_BYTES = 64 << 20;
const JUDGE = join(PACKAGE.directory, 'dist/raftline.cjs');
/** Has the programs, and the report and data of each failure, until the next run of the same program. */
const OUTPUT_DIRECTORY = join(PACKAGE.directory, '.raftline/mutation/judge');

const print = (line: string) => process.stdout.write(`${line}\n`);

/** The interpreter itself, since a launcher such as pyenv's would slow down every restart of a node. */
export function findPython(): string | undefined {
  const { status, stdout } = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], {
    encoding: 'utf8',
  });
  return status === 0 ? stdout.trim() : undefined;
}

function programNamed(name: string): Mistake {
  const program = [CORRECT, ...MISTAKES].find(program => program.name === name);
  if (program !== undefined) return program;
  throw new UsageError(`unknown mistake "${name}": choose ${MISTAKES.map(({ name }) => name).join(', ')}`);
}

function judge(args: readonly string[], directory: string): Promise<FailureReport | undefined> {
  const options = { env: { ...process.env, TMPDIR: directory }, maxBuffer: MAX_REPORT_BYTES };
  return new Promise((resolve, reject) => {
    execFile(process.execPath, [JUDGE, 'judge', '8', '--json', ...args], options, (error, stdout) => {
      if (error === null) resolve(undefined);
      else if (error.code === 1 && stdout !== '') resolve(JSON.parse(stdout).failure);
      else reject(error);
    });
  });
}

function summarise(failures: readonly FailureReport[]): string {
  const counts = new Map<string, number>();
  for (const { check, property } of failures) {
    const cause = `${check}: ${property}`;
    counts.set(cause, (counts.get(cause) ?? 0) + 1);
  }
  return [...counts].map(([cause, count]) => `${cause} (${count})`).join(', ');
}

/** Returns the exit status. */
export async function measureJudge(args: string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      runs: { type: 'string', default: '10' },
      jobs: { type: 'string', default: '2' },
      'all-checks': { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) {
    print(JUDGE_USAGE);
    return 0;
  }
  const runs = positiveInteger('runs', values.runs);
  const jobs = positiveInteger('jobs', values.jobs);
  const programs =
    positionals.length > 0 ? [...new Set(positionals)].map(programNamed) : [CORRECT, ...MISTAKES];
  const python = findPython();
  if (python === undefined) throw new Error('cannot run python3, which the judged programs need');

  const results = programs.map(program => {
    const directory = join(OUTPUT_DIRECTORY, program.name);
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, 'raft.py'), sourceWith(program));
    return { program, directory, failures: [] as FailureReport[] };
  });
  const seeds = Array.from({ length: runs }, (_, index) => String(index + 1));
  const queue = seeds.flatMap(seed => results.map(result => ({ ...result, seed }))).values();
  const work = async () => {
    for (const { program, directory, failures, seed } of queue) {
      const only = program.check === undefined || values['all-checks'] ? [] : ['--check', program.check];
      const failure = await judge(
        ['--seed', seed, ...only, '--', python, join(directory, 'raft.py')],
        directory,
      );
      print(
        `${program.name}, seed ${seed}: ${failure ? `failed ${failure.check}: ${failure.property}` : 'passed'}`,
      );
      if (failure === undefined) continue;
      failures.push(failure);
      writeFileSync(join(directory, `seed-${seed}.json`), JSON.stringify(failure, undefined, 2));
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));

  const rows = results.map(({ program, failures }) => [
    program.name,
    `${failures.length} of ${runs}`,
    summarise(failures),
  ]);
  print(`\n${alignColumns([['program', 'failed', 'check and violated property'], ...rows]).join('\n')}`);
  print(`\nThe reports are in ${OUTPUT_DIRECTORY}.`);
  const meetsTarget = results.every(({ program, failures }) =>
    program === CORRECT
      ? failures.length === 0
      : program.check === undefined || failures.length >= MIN_DETECTION_RATE * runs,
  );
  return meetsTarget ? 0 : 1;
}
