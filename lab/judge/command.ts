import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { exitCodeForSignal, findSpawnProblem } from '../../cli/program/child-command.ts';
import { type Command, type Invocation, UsageError } from '../../cli/program/command-spec.ts';
import { endWithNpm, PROGRAM_NAME } from '../../cli/program/npm.ts';
import { formatCount, ignoreWriteErrors, print, printError } from '../../cli/program/output.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { STAGES } from '../../stages/stages.ts';
import { CHECKS, STAGES_WITHOUT_CHECKS } from './checks/catalog.ts';
import type { Check } from './checks/check.ts';
import { slowdownFactor } from './deadline.ts';
import { type CheckResult, type JudgeOptions, removeDirectory, runJudge } from './judge.ts';
import { buildReport, type FailureReport, formatReport, formatResult } from './report.ts';
import { copyStarter, STARTERS } from './starters.ts';
import { renderTimeline } from './timeline.ts';

const GUIDE = 'docs/guides/build-your-own.md';
const USAGE = 'judge STAGE [--check NAME] [--seed N] [--json] -- PROGRAM [ARG…]';
const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const PROGRESS_INTERVAL_MS = 15_000;

/** `raftline judge`: tests any program against the contract of a stage. */
export const judge: Command = {
  name: 'judge',
  about: 'tests your own Raft, in any language, against the checks of a stage',
  usage: USAGE,
  details: `Starts PROGRAM as a cluster of processes, injects faults, and runs the checks of all stages up to STAGE. It stops at the
first failure, explains it, and keeps the nodes' data and an HTML timeline in a temporary directory. The exit status is 0 if all
checks pass, and 1 if one fails. ${GUIDE} in the package specifies what PROGRAM must do.

  raftline judge --starter python my-raft
  raftline judge 0 -- python3 my-raft/server.py
  raftline judge 6 --check figure-8 --seed 7 -- ./my-server
  raftline judge 6 -- raftline serve --stage 5`,
  flags: {
    check: { type: 'string', value: 'NAME', about: 'run only this check' },
    seed: {
      type: 'integer',
      value: 'N',
      about: 'the seed for the choice of faults and requests (default: random)',
    },
    json: { type: 'boolean', about: 'print the result as one JSON object' },
    starter: {
      type: 'string',
      value: 'LANGUAGE',
      about: `copy a starter program into the directory given in place of STAGE: ${Object.keys(STARTERS).join(', ')}`,
    },
  },
  arity: [0, 1],
  takesCommand: true,
  run: invocation =>
    invocation.flags.starter === undefined ? judgeProgram(invocation) : createProject(invocation),
};

async function createProject({ args: [directory], flags, childArgv }: Invocation): Promise<number> {
  if (directory === undefined || childArgv.length > 0)
    throw new UsageError(
      'judge: --starter needs a directory, and no program. Usage: judge --starter LANGUAGE DIR',
    );
  const { build, run } = copyStarter(String(flags.starter), directory);
  const commands = [
    `cd ${quoteForShell(directory)}`,
    ...(build ? [build] : []),
    `${PROGRAM_NAME} judge 0 -- ${run}`,
  ];
  await print(`Created ${directory}. The contract is in ${join(PACKAGE.directory, GUIDE)}. Next:\n`);
  await print(commands.map(command => `  ${command}`).join('\n'));
  return 0;
}

async function judgeProgram({ args: [stageArg], flags, childArgv: argv }: Invocation): Promise<number> {
  const stage = readStage(stageArg);
  const only = readCheck(flags.check, stage);
  if (argv.length === 0) throw new UsageError(`judge: missing PROGRAM after --. Usage: ${USAGE}`);
  const [program = ''] = argv;
  // Windows also tries extensions such as .exe.
  if (process.platform !== 'win32' && program.includes('/') && !existsSync(program))
    throw new UsageError(
      `judge: cannot run ${quoteForShell(program)}: no such file; build it, or check the path`,
    );
  const spawnProblem = findSpawnProblem(argv, {});
  if (spawnProblem !== undefined) throw new UsageError(`judge: ${spawnProblem}`);
  const seed = Number(flags.seed ?? randomInt(1_000_000));
  // If the reader closes the pipe, the run still ends in order.
  ignoreWriteErrors(process.stdout);
  const printText = (text: string) => flags.json !== true && process.stdout.write(`${text}\n`);
  printText(`Judging stage ${stage} with seed ${seed}. ${STAGES_WITHOUT_CHECKS[stage] ?? ''}`.trim());
  const directory = mkdtempSync(join(tmpdir(), 'raftline-judge-'));
  const options = { argv, stage, seed, only, directory };
  const startedAt = performance.now();
  let report: FailureReport | undefined;
  // A check that waits for a timeout prints nothing, which on a busy machine looks like a hang.
  const printProgress = () => printError(formatProgress(performance.now() - startedAt, slowdownFactor()));
  const progress = flags.json === true ? undefined : setInterval(printProgress, PROGRESS_INTERVAL_MS);
  const onResult = (result: CheckResult) => {
    progress?.refresh();
    printText(formatResult(result));
  };
  try {
    const results = await runUntilSignal({ ...options, onResult });
    if (typeof results === 'string') {
      printError(`judge: stopped by ${results}`);
      return exitCodeForSignal(results);
    }
    report = saveReport(results, options);
    const milliseconds = Math.round(performance.now() - startedAt);
    if (flags.json === true) await print(formatJson(options, results, milliseconds, report));
    printText(report ? formatReport(report).trimEnd() : formatSuccess(options, results.length, milliseconds));
    return report === undefined ? 0 : 1;
  } finally {
    clearInterval(progress);
    if (report === undefined) removeDirectory(directory);
  }
}

/** Resolves with the results, or with the signal that stopped the run. */
async function runUntilSignal(options: JudgeOptions): Promise<CheckResult[] | NodeJS.Signals> {
  const controller = new AbortController();
  const stop = (signal: NodeJS.Signals) => controller.abort(signal);
  for (const signal of STOP_SIGNALS) process.on(signal, stop);
  endWithNpm();
  try {
    return await runJudge({ ...options, signal: controller.signal });
  } catch (error) {
    if (controller.signal.aborted) return controller.signal.reason;
    throw error;
  } finally {
    for (const signal of STOP_SIGNALS) process.off(signal, stop);
  }
}

/** Writes the timeline of the failed check, if there is one. */
function saveReport(
  results: readonly CheckResult[],
  { argv, stage, seed }: JudgeOptions,
): FailureReport | undefined {
  const last = results.at(-1);
  if (last?.failure === undefined) return undefined;
  const check = CHECKS.includes(last.check) ? ` --check ${last.check.name}` : '';
  const repeat = `${PROGRAM_NAME} judge ${stage}${check} --seed ${seed} -- ${argv.map(quoteForShell).join(' ')}`;
  const report = buildReport(last, last.failure, repeat);
  writeFileSync(report.timeline, renderTimeline(report, last.failure.recording));
  return report;
}

function formatJson(
  { stage, seed }: JudgeOptions,
  results: readonly CheckResult[],
  milliseconds: number,
  failure: FailureReport | undefined,
): string {
  const checks = results.map(({ check, ...result }) => ({
    name: check.name,
    stage: check.stage,
    ok: result.failure === undefined,
    milliseconds: result.milliseconds,
  }));
  const roundTimes = (_: string, value: unknown) =>
    typeof value === 'number' ? Math.round(value * 10) / 10 : value;
  return JSON.stringify(
    { ok: failure === undefined, stage, seed, milliseconds, checks, failure },
    roundTimes,
  );
}

function formatProgress(milliseconds: number, slowdown: number): string {
  const progress = `judge: still running after ${Math.round(milliseconds / 1_000)} s`;
  if (slowdown < 2) return progress;
  return `${progress}; the machine is busy, so timeouts are ${Math.round(slowdown)} times as long`;
}

function formatSuccess({ stage, only }: JudgeOptions, count: number, milliseconds: number): string {
  const summary = `\n${formatCount(count, 'check')} passed in ${(milliseconds / 1_000).toFixed(1)} s.`;
  const next = CHECKS.find(check => check.stage > stage);
  return only !== undefined || next === undefined ? summary : `${summary} Stage ${next.stage} is next.`;
}

function readStage(arg: string | undefined): number {
  if (arg === undefined) throw new UsageError(`judge: missing argument STAGE. Usage: ${USAGE}`);
  const stage = STAGES.find(({ number }) => String(number) === arg);
  if (stage !== undefined) return stage.number;
  throw new UsageError(`judge: invalid stage ${JSON.stringify(arg)}: expected 0 to ${STAGES.at(-1)?.number}`);
}

function readCheck(name: unknown, stage: number): Check | undefined {
  if (name === undefined) return undefined;
  const checks = CHECKS.filter(check => check.stage <= stage);
  const check = checks.find(candidate => candidate.name === name);
  if (check !== undefined) return check;
  const names = checks.map(candidate => candidate.name).join(', ');
  throw new UsageError(`judge: stage ${stage} has no check ${JSON.stringify(name)}: choose from ${names}`);
}

function quoteForShell(arg: string): string {
  if (process.platform === 'win32') return /^[\w@+=:,./\\-]+$/.test(arg) ? arg : `"${arg}"`;
  return /^[\w@%+=:,./-]+$/.test(arg) ? arg : `'${arg.replaceAll("'", "'\\''")}'`;
}
