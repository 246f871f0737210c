import { writeFileSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import Mocha, { type Hook, type MochaOptions, type Runner, type Suite, type Test } from 'mocha';
import { breaksRule, describeBrokenRule, type Failure, mostBasicFirst } from './broken-rule.ts';
import { cpuTimeIn } from './cpu-time.ts';
import { RUNS_LONG_TESTS } from './long.ts';

const { Base } = Mocha.reporters;
const EVENTS = Mocha.Runner.constants;
const ROOT = join(import.meta.dirname, '../../');
/** How many failures a run of a whole stage prints with their stack traces. */
const MAX_DETAILED_FAILURES = 3;
/** How many of its most expensive files a run lists at its end. */
const EXPENSIVE_FILES = 10;

const seconds = (milliseconds: number): string => `${Math.round(milliseconds / 1_000)} s`;

/** The results of one test file so far. */
class Tally {
  readonly file: string;
  passed = 0;
  failed = 0;
  skipped = 0;
  /** Milliseconds that its tests and hooks took. */
  elapsedMs = 0;
  /** Its CPU time, with that of its child processes. */
  cpuMs = 0;

  constructor(file: string) {
    this.file = file;
  }

  get line(): string {
    const { file, passed, failed, skipped, elapsedMs, cpuMs } = this;
    const tests = passed + failed;
    if (tests === 0) return `  - ${file}: ${skipped} skipped`;
    const count = failed > 0 ? `${failed} of ${tests} failed` : `${tests} passed`;
    const skippedNote = skipped > 0 ? `, ${skipped} skipped` : '';
    const cpuTime = RUNS_LONG_TESTS && cpuMs > 0 ? ` (CPU ${(cpuMs / 1_000).toFixed(1)} s)` : '';
    const time = elapsedMs < 1_000 ? '' : `, ${seconds(elapsedMs)}${cpuTime}`;
    const mark = failed > 0 ? Base.color('fail', Base.symbols.err) : Base.color('checkmark', Base.symbols.ok);
    return `  ${mark} ${file}: ${count}${skippedNote}${Base.color('light', time)}`;
  }
}

/**
 * Prints one line for each file, each failure as soon as it is known, and a summary. Files run in parallel, and a
 * worker reports its results only when its file has finished. A run of one file or of stages also prints the titles,
 * which state the rules, and a failed run of one stage ends with the most basic broken rule.
 */
class PerFileReporter extends Base {
  #tally: Tally | undefined;
  readonly #finishedTallies: Tally[] = [];
  /** The number of skipped tests for each reason. */
  readonly #skipCounts = new Map<string, number>();
  /** The suites of the last title that was printed. */
  #printedSuites: readonly string[] = [];

  constructor(runner: Runner, options: MochaOptions & { readonly files?: readonly string[] }) {
    super(runner, options);
    const names = options.files?.map(nameOf) ?? [];
    const showsTitles = names.length === 1 || names.every(name => name.startsWith('stages/'));
    const stages = new Set(names.map(name => /^stages\/\d+/.exec(name)?.[0]));
    const isOneStage = stages.size === 1 && !stages.has(undefined);
    const failures: (Failure & { readonly test: Test })[] = [];
    runner.on(EVENTS.EVENT_TEST_PASS, test => {
      this.#tallyFor(test).passed += 1;
      if (showsTitles) this.#printTitle(test);
    });
    runner.on(EVENTS.EVENT_TEST_PENDING, test => {
      this.#tallyFor(test).skipped += 1;
      const reason = / \[skipped: (.*)\]$/.exec(test.title)?.[1] ?? 'no reason given'; // see skip.ts
      this.#skipCounts.set(reason, (this.#skipCounts.get(reason) ?? 0) + 1);
    });
    runner.on(EVENTS.EVENT_TEST_FAIL, (test, error) => {
      this.#tallyFor(test).failed += 1;
      const suite = test.titlePath().slice(0, -1).join(' › ');
      failures.push({ test, title: test.title, suite, file: this.#tallyFor(test).file, error });
      print(`  ${Base.color('fail', `${Base.symbols.err} ${test.titlePath().join(' › ')}`)}`);
      print(`      ${firstLine(error)}`);
    });
    runner.on(EVENTS.EVENT_TEST_END, test => {
      this.#tallyFor(test).elapsedMs += test.duration ?? 0;
    });
    runner.on(EVENTS.EVENT_HOOK_END, hook => {
      // A hook without a file belongs to the current one.
      const tally = hook.file === undefined ? this.#tally : this.#tallyFor(hook);
      if (tally === undefined) return;
      tally.elapsedMs += hook.duration ?? 0;
      // A serial run measures only the sum of its files.
      if (options.parallel || names.length === 1) tally.cpuMs += cpuTimeIn(hook) ?? 0;
    });
    runner.on(EVENTS.EVENT_SUITE_END, (suite: Suite) => {
      if (suite.root) this.#flushTally();
    });
    runner.once(EVENTS.EVENT_RUN_END, () => {
      this.#flushTally();
      if (!showsTitles) this.#printExpensiveFiles();
      this.#printSkipped();
      if (isOneStage && names.length > 1)
        this.failures = mostBasicFirst(failures)
          .slice(0, MAX_DETAILED_FAILURES)
          .map(({ test }) => test);
      this.epilogue();
      const { STAGE_RESULT_FILE: file } = process.env; // see tools/build/stage-tests.mjs
      const failsOnlyChoices = failures.length > 0 && !failures.some(breaksRule);
      if (file) writeFileSync(file, JSON.stringify({ passes: this.stats.passes, failsOnlyChoices }));
      if (isOneStage && failures.length > 0)
        for (const line of [...describeBrokenRule(failures), '']) print(`  ${line}`.trimEnd());
      else if (!RUNS_LONG_TESTS) print('  Long tests run with npm test [STAGE] -- --all\n');
    });
  }

  /** Prints a title below those of its suites, unless the previous test had the same ones. */
  #printTitle(test: Test): void {
    const suites = test.titlePath().slice(0, -1);
    let isNew = false;
    for (const [depth, title] of suites.entries()) {
      isNew ||= title !== this.#printedSuites[depth];
      if (isNew) print(`${depth === 0 ? '\n' : ''}  ${'  '.repeat(depth)}${title}`);
    }
    print(`  ${'  '.repeat(suites.length)}${Base.color('checkmark', Base.symbols.ok)} ${test.title}`);
    this.#printedSuites = suites;
  }

  #printExpensiveFiles(): void {
    const tallies = this.#finishedTallies.filter(({ cpuMs }) => cpuMs > 0).sort((a, b) => b.cpuMs - a.cpuMs);
    if (tallies.length <= EXPENSIVE_FILES) return;
    const totalMs = tallies.reduce((sum, { cpuMs }) => sum + cpuMs, 0);
    print(`\n  The most expensive files, of ${seconds(totalMs)} of CPU time with child processes:`);
    for (const { file, cpuMs } of tallies.slice(0, EXPENSIVE_FILES))
      print(`    ${(cpuMs / 1_000).toFixed(1).padStart(6)} s  ${file}`);
  }

  /** Prints each reason once. This replaces Mocha's count of "pending" tests, which suggests unfinished work. */
  #printSkipped(): void {
    if (this.#skipCounts.size > 0) print('\n  Skipped on this machine:');
    for (const [reason, count] of this.#skipCounts)
      print(`    ${count} ${count === 1 ? 'test' : 'tests'}: ${reason}`);
    this.stats.pending = 0;
  }

  #tallyFor({ file }: Test | Hook): Tally {
    const name = file === undefined ? 'outside any file' : nameOf(file);
    if (this.#tally?.file === name) return this.#tally;
    this.#flushTally();
    this.#tally = new Tally(name);
    return this.#tally;
  }

  #flushTally(): void {
    if (this.#tally !== undefined) {
      print(this.#tally.line);
      this.#finishedTallies.push(this.#tally);
    }
    this.#tally = undefined;
    this.#printedSuites = [];
  }
}

/** The name of a test file, as `npm test` takes it. */
function nameOf(file: string): string {
  return relative(ROOT, file)
    .replaceAll(sep, '/')
    .replace(/^test\/|\.test\.ts$/g, '');
}

/** The first informative line of an error. An error from a worker is a plain object. */
function firstLine({ stack, message }: Error): string {
  const lines = (stack ?? message).split('\n');
  return lines.find(line => !/^(\w*Error:)?\s*$/.test(line)) ?? '';
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

// biome-ignore lint/style/noDefaultExport: where Mocha looks for a reporter
export default PerFileReporter;
