/** `npm run mutate -- judge`: measures how often `raftline judge` accuses a correct Raft, and catches a faulty one. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { alignColumns } from '../../cli/program/layout.ts';
import { CHECKS } from '../../lab/judge/checks/catalog.ts';
import { removeDirectory, runJudge } from '../../lab/judge/judge.ts';
import { buildReport, type FailureReport, formatReport } from '../../lab/judge/report.ts';
import { PROPERTIES } from '../../lab/judge/violation.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { GO, PYTHON, type Raft } from './judge-rafts.ts';
import { positiveInteger, UsageError } from './usage.ts';

export const JUDGE_USAGE = `usage: npm run mutate -- judge [correct | MISTAKE | CHECK]… [FLAGS]

Runs the judge at stage 8 on the Rafts in test/lab/judge, as they are and with each planted mistake, and counts the failures.
A mistake runs only the check that aims at it, or all checks if there is none. CHECK selects the mistakes that it aims at.
Without a selection, it measures the correct programs and every mistake that has a check.
Exits with 1 if a correct program fails, or if a check catches its mistake in fewer than nine runs of ten.

  --raft NAME    only this Raft: python or go
  --runs N       runs of each program, with the seeds 1 to N (default: 10 for a mistake, 20 for a correct program)
  --jobs N       runs at a time (default: 4)
  --check NAME   runs this check instead, or all checks with "all"
  --help         shows this help`;

const RAFTS = [PYTHON, GO];
const CORRECT = 'correct';
const STAGE = 8;
const DEFAULT_RUNS = { correct: 20, mistake: 10 };
const MIN_DETECTION_RATE = 0.9;
/** In any other program, a crash may come from the way in which the mistake was planted, and does not count. */
const CRASHING_MISTAKES = ['torn-record-crashes', 'installed-snapshot-not-persisted'];
/** Has the programs, and the report and data of each failure, until the next measurement of the same program. */
const OUTPUT_DIRECTORY = join(PACKAGE.directory, '.raftline/mutation/judge');

/** One program, and the failures of its runs. */
interface Row {
  readonly raft: string;
  readonly name: string;
  /** Undefined for all checks. */
  readonly check: string | undefined;
  readonly argv: readonly string[];
  readonly runs: number;
  readonly failures: FailureReport[];
}

const print = (line: string) => process.stdout.write(`${line}\n`);
const directoryOf = ({ raft, name }: Row) => join(OUTPUT_DIRECTORY, raft, name);

function select(raft: Raft, words: readonly string[]): Raft['mistakes'] {
  return [{ name: CORRECT, check: undefined }, ...raft.mistakes].filter(({ name, check }) =>
    words.length === 0
      ? name === CORRECT || check !== undefined
      : words.some(word => word === name || word === check),
  );
}

/** The judge runs in this process, since starting it would take more CPU time than most checks. */
async function judge(row: Row, seed: number): Promise<FailureReport | undefined> {
  const directory = join(directoryOf(row), `seed-${seed}`);
  mkdirSync(directory, { recursive: true });
  const checks = CHECKS.filter(({ name }) => name === (row.check ?? name));
  const last = (await runJudge({ argv: row.argv, stage: STAGE, seed, checks, directory })).at(-1);
  if (last?.failure === undefined) return undefined;
  const repeat = `raftline judge ${STAGE} --check ${last.check.name} --seed ${seed} -- ${row.argv.join(' ')}`;
  const report = buildReport(last, last.failure, repeat);
  writeFileSync(`${directory}.txt`, formatReport(report));
  return report;
}

/** Whether a failure is evidence of the planted mistake. Every failure of a correct program counts. */
export function counts(
  name: string,
  { check, property }: Pick<FailureReport, 'check' | 'property'>,
): boolean {
  if (name === CORRECT) return true;
  const isCrash = property === PROPERTIES.crash.name || property === PROPERTIES.startup.name;
  return check !== 'ping' && (!isCrash || CRASHING_MISTAKES.includes(name));
}

const countFailures = ({ name, failures }: Row) => failures.filter(failure => counts(name, failure)).length;

const describeFailure = (name: string, failure: FailureReport) =>
  `${failure.check}: ${failure.property}${counts(name, failure) ? '' : ', not counted'}`;

function formatRow(row: Row): string[] {
  const causes = row.failures.map(failure => describeFailure(row.name, failure));
  const summary = [...new Set(causes)].map(
    cause => `${cause} (${causes.filter(other => other === cause).length})`,
  );
  return [row.raft, row.name, `${countFailures(row)} of ${row.runs}`, summary.join('; ')];
}

function meetsTarget(row: Row): boolean {
  if (row.name === CORRECT) return row.failures.length === 0;
  return row.check === undefined || countFailures(row) >= MIN_DETECTION_RATE * row.runs;
}

/** Spreads the runs of each row evenly. A run of all checks has several clusters, so many at once would overload the machine. */
function schedule(rows: readonly Row[]): { row: Row; seed: number }[] {
  const runsOf = (row: Row, position: number) =>
    Array.from({ length: row.runs }, (_, index) => ({
      row,
      seed: index + 1,
      progress: (index + position / rows.length) / row.runs,
    }));
  return rows.flatMap(runsOf).sort((a, b) => a.progress - b.progress);
}

function rejectUnknown(what: string, word: string | undefined, choices: readonly string[]): void {
  if (word !== undefined && !choices.includes(word))
    throw new UsageError(`unknown ${what} "${word}": choose from ${[...new Set(choices)].join(', ')}`);
}

/** Returns the exit status. */
export async function measureJudge(args: string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      raft: { type: 'string' },
      runs: { type: 'string' },
      jobs: { type: 'string', default: '4' },
      check: { type: 'string' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) {
    print(JUDGE_USAGE);
    return 0;
  }
  const runs = values.runs === undefined ? undefined : positiveInteger('runs', values.runs);
  const jobs = positiveInteger('jobs', values.jobs);
  rejectUnknown('Raft', values.raft, [PYTHON.name, GO.name]);
  rejectUnknown('check', values.check, ['all', ...CHECKS.map(({ name }) => name)]);
  const rafts = RAFTS.filter(({ name }) => name === (values.raft ?? name));
  const words = rafts.flatMap(({ mistakes }) => mistakes.flatMap(({ name, check }) => [name, check ?? name]));
  for (const word of positionals) rejectUnknown('mistake or check', word, [CORRECT, ...words]);

  const rows = rafts.flatMap(raft => {
    const directory = join(OUTPUT_DIRECTORY, raft.name);
    mkdirSync(directory, { recursive: true });
    const argvFor = raft.build(directory);
    return select(raft, positionals).map(
      ({ name, check }): Row => ({
        raft: raft.name,
        name,
        check: values.check === 'all' ? undefined : (values.check ?? check),
        argv: argvFor(name === CORRECT ? undefined : name),
        runs: runs ?? (name === CORRECT ? DEFAULT_RUNS.correct : DEFAULT_RUNS.mistake),
        failures: [],
      }),
    );
  });
  for (const row of rows) removeDirectory(directoryOf(row));
  const queue = schedule(rows).values();
  const work = async () => {
    for (const { row, seed } of queue) {
      const startedAt = performance.now();
      const failure = await judge(row, seed);
      if (failure !== undefined) row.failures.push(failure);
      const seconds = Math.round((performance.now() - startedAt) / 1_000);
      const verdict = failure === undefined ? 'passed' : `failed ${describeFailure(row.name, failure)}`;
      print(`${row.raft} ${row.name}, seed ${seed}, ${seconds} s: ${verdict}`);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));

  const heading = ['Raft', 'program', 'failed', 'check and violated property'];
  print(`\n${alignColumns([heading, ...rows.map(formatRow)]).join('\n')}`);
  print(`\nThe reports are in ${OUTPUT_DIRECTORY}.`);
  return rows.every(meetsTarget) ? 0 : 1;
}
