import { parseArgs } from 'node:util';
import { simulateApplications, simulateRecovery } from './applications/simulate.ts';
import { checkDocuments } from './checks/documents.ts';
import type { Violation } from './checks/violation.ts';
import {
  type Bounds,
  FIGURE_8_SEARCH,
  formatBounds,
  InvalidBoundError,
  parseBounds,
} from './explore/bounds.ts';
import { saveCounterexample, toCounterexample } from './explore/counterexample.ts';
import { loadOpenCore } from './explore/open-core.ts';
import { describeExtent, Search } from './explore/search.ts';
import { MUTANTS } from './mutants/mutants.ts';
import { testMutants } from './mutants/mutation-testing.ts';
import { describeCoverage, measureCoverage } from './runner/coverage.ts';
import { CORES, runSeeds } from './runner/pool.ts';
import { playAnyScenario, SCENARIO_NAMES } from './runner/scenarios.ts';
import { describeFinding, replayUrl, Summary, taskName } from './runner/summary.ts';
import { SCENARIOS } from './scenarios/scenarios.ts';
import { simulate } from './world/simulate.ts';

const USAGE = `usage: npm run sim -- [FLAGS]

Runs whole clusters in one process, with simulated time, network and disks. A seed decides every fault and every delay,
so a seed that fails can be repeated exactly. Each seed has three runs. They check Raft and the state machine, what
applications on the client library observe, and that these applications recover when a fault has passed.

  (no flags)                 300 seeds, on all cores
  --seeds N [--from SEED]    N seeds, from SEED on (default 1)
  --seed N [--trace]         one seed; --trace prints everything that happens
  --coverage [--seeds N]     60 or N seeds on one core; lists the code that they did not reach
  --scenarios                all scenarios (scripted fault schedules)
  --scenario NAME [--trace]  one scenario
  --planted                  injects known bugs (mutants) into the production code, and shows which test kills each
  --plant WORDS              the same, only for mutants whose name contains WORDS
  --explore [BOUNDS]         searches every history of three Raft cores, and prints a shortest one that fails
  --help                     shows this help

The bounds of --explore, with their defaults. Without any, it takes terms=4 contenders=1, as Figure 8 needs.

  stage=8                    the wiring of stage 6, 7 or 8
  terms=2                    the highest term
  contenders=2               how many nodes campaign or lead at once
  late=0                     how many messages are late at once; the others arrive in the next step or never
  writes=0                   the writes in a history, besides the no-ops of its leaders
  snapshots=0                the snapshots in a history
  changes=0                  the changes of the voters in a history
  states=5000000             stops after this many states`;

/** The number of seeds to try against a mutant that no scenario catches. */
const SEEDS_PER_MUTANT = 150;

class UsageError extends Error {}

const print = (text: string) => process.stdout.write(`${text}\n`);

/** Keys can contain NUL, which would make `grep` treat the trace as binary. */
const printTrace = (text: string): boolean => print(text.replaceAll('\0', '\\0'));

/** Runs seeds on all cores, and prints its progress. Returns the exit status. */
async function runMany(count: number, from: number): Promise<number> {
  const summary = new Summary();
  const startedAt = performance.now();
  let printedAt = startedAt;
  const seeds = Array.from({ length: count }, (_, index) => from + index);
  await runSeeds(seeds, result => {
    summary.add(result);
    if (result.finding !== undefined) print(describeFinding(result));
    if (performance.now() - printedAt > 5_000) {
      printedAt = performance.now();
      print(`${summary.seeds} of ${count} seeds after ${((printedAt - startedAt) / 1_000).toFixed(0)} s`);
    }
    return summary.findings.length < 10 ? 'go on' : 'stop';
  });
  print(summary.text);
  print(`${((performance.now() - startedAt) / 1_000).toFixed(0)} s on ${CORES} cores`);
  return summary.findings.length === 0 ? 0 : 1;
}

async function runWithCoverage(count: number, from: number): Promise<number> {
  const summary = new Summary();
  const seeds = Array.from({ length: count }, (_, index) => from + index);
  const files = await measureCoverage(seeds, result => {
    summary.add(result);
    if (result.finding !== undefined) print(describeFinding(result));
  });
  print(summary.text);
  print(describeCoverage(files));
  return summary.findings.length === 0 ? 0 : 1;
}

function report(label: string, violation: Violation | undefined): number {
  print(violation === undefined ? `${label}: nothing was violated` : `FAILED ${label}: ${violation.message}`);
  return violation === undefined ? 0 : 1;
}

async function runScenarios(): Promise<number> {
  let status = 0;
  for (const name of SCENARIO_NAMES) status = Math.max(status, report(name, await playAnyScenario(name)));
  return status;
}

async function runMutants(nameFilter: string): Promise<number> {
  const mutants = MUTANTS.filter(mutant => mutant.name.includes(nameFilter));
  if (mutants.length === 0)
    throw new UsageError(`no mutant has "${nameFilter}" in its name; sim/mutants lists them`);
  let survivors = 0;
  await testMutants(
    mutants,
    { fallbackSeeds: SEEDS_PER_MUTANT },
    ({ mutant, killedBy, finding, elapsedMs, runs }) => {
      if (killedBy === undefined) survivors += 1;
      const killer = killedBy === undefined ? `NOT CAUGHT in ${runs} runs` : taskName(killedBy);
      const property = finding === undefined || killedBy?.kind === 'test' ? '' : `: ${finding.property}`;
      print(`${mutant.name}\n  ${(elapsedMs / 1_000).toFixed(1)} s  ${killer}${property}`);
    },
  );
  print(`${mutants.length - survivors} of ${mutants.length} mutants killed`);
  return survivors === 0 ? 0 : 1;
}

async function explore(bounds: Bounds): Promise<number> {
  print(`searching ${formatBounds(bounds)}`);
  const make = await loadOpenCore(bounds.stage);
  let printedAt = performance.now();
  const result = new Search(make, bounds).run(progress => {
    if (performance.now() - printedAt < 5_000) return;
    printedAt = performance.now();
    print(`so far: ${describeExtent(progress)}`);
  });
  if (result.failingHistory !== undefined) {
    print(saveCounterexample(bounds.stage, toCounterexample(make, result.failingHistory)).join('\n'));
    return 1;
  }
  print(`nothing was violated; searched ${describeExtent(result)}`);
  print(
    result.isExhausted
      ? 'the bounds are exhausted'
      : 'the bounds are not exhausted: raise states= to go further',
  );
  return 0;
}

function parseInteger(flag: string, text: string | undefined): number | undefined {
  if (text === undefined || /^\d{1,15}$/.test(text)) return text === undefined ? undefined : Number(text);
  throw new UsageError(`--${flag} ${text}: expected a non-negative integer`);
}

async function main(): Promise<number> {
  const { values: flags, positionals } = parseArgs({
    allowPositionals: process.argv.includes('--explore'),
    options: {
      seed: { type: 'string' },
      seeds: { type: 'string' },
      from: { type: 'string' },
      coverage: { type: 'boolean' },
      trace: { type: 'boolean' },
      scenario: { type: 'string' },
      scenarios: { type: 'boolean' },
      planted: { type: 'boolean' },
      plant: { type: 'string' },
      explore: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  });
  if (flags.help) {
    print(USAGE);
    return 0;
  }
  if (flags.explore) return explore(positionals.length === 0 ? FIGURE_8_SEARCH : parseBounds(positionals));
  const trace = flags.trace ? printTrace : undefined;
  if (flags.planted || flags.plant !== undefined) return runMutants(flags.plant ?? '');
  if (flags.scenarios) return runScenarios();
  if (flags.scenario !== undefined) {
    if (!SCENARIO_NAMES.includes(flags.scenario))
      throw new UsageError(`no scenario is named "${flags.scenario}"; --scenarios lists them`);
    const status = report(flags.scenario, await playAnyScenario(flags.scenario, trace));
    if (SCENARIOS.some(({ name }) => name === flags.scenario))
      print(`see it: npm run site -- --serve, then ${replayUrl(flags.scenario)}`);
    return status;
  }
  const seed = parseInteger('seed', flags.seed);
  const [count, from = 1] = [parseInteger('seeds', flags.seeds), parseInteger('from', flags.from)];
  if (flags.coverage) return runWithCoverage(seed === undefined ? (count ?? 60) : 1, seed ?? from);
  if (seed === undefined) return runMany(count ?? 300, from);
  const run = simulate(seed, { onWorld: checkDocuments, ...(trace && { trace }) });
  const status = report(`seed ${seed}`, run.violation);
  print(`see it: npm run site -- --serve, then ${replayUrl(seed, status === 0 ? 0 : run.seconds)}`);
  if (status !== 0) return status;
  const { violation } = await simulateApplications(seed, { trace });
  if (report(`the applications of seed ${seed}`, violation) !== 0) return 1;
  return report(`the recovery of seed ${seed}`, (await simulateRecovery(seed, { trace })).violation);
}

try {
  process.exitCode = await main();
} catch (error) {
  const isUsage =
    error instanceof UsageError ||
    error instanceof InvalidBoundError ||
    (error instanceof TypeError && 'code' in error && String(error.code).startsWith('ERR_PARSE_ARGS'));
  process.stderr.write(
    isUsage ? `${error.message}\n${USAGE}\n` : `${error instanceof Error ? error.stack : error}\n`,
  );
  process.exitCode = 2;
}
