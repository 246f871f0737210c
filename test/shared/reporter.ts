import { relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import Mocha, { type Hook, type MochaOptions, type Runner, type Suite, type Test } from 'mocha';
import { RUNS_LONG_TESTS } from './long.ts';

const { Base } = Mocha.reporters;
const EVENTS = Mocha.Runner.constants;
const TEST_ROOT = fileURLToPath(new URL('..', import.meta.url));

/** The results of one test file so far. */
class Tally {
  readonly file: string;
  passed = 0;
  failed = 0;
  skipped = 0;
  readonly skipReasons = new Set<string>();
  /** Milliseconds that its tests and hooks took. */
  elapsedMs = 0;

  constructor(file: string) {
    this.file = file;
  }

  get line(): string {
    const { file, passed, failed, skipped, elapsedMs } = this;
    const tests = passed + failed;
    const reasons = this.skipReasons.size > 0 ? ` (${[...this.skipReasons].join('; ')})` : '';
    if (tests === 0) return `  - ${file}: ${skipped} skipped${reasons}`;
    const count = failed > 0 ? `${failed} of ${tests} failed` : `${tests} passed`;
    const skippedNote = skipped > 0 ? `, ${skipped} skipped${reasons}` : '';
    const time = elapsedMs < 1_000 ? '' : `, ${Math.round(elapsedMs / 1_000)} s`;
    const mark = failed > 0 ? Base.color('fail', Base.symbols.err) : Base.color('checkmark', Base.symbols.ok);
    return `  ${mark} ${file}: ${count}${skippedNote}${Base.color('light', time)}`;
  }
}

/**
 * Prints one line for each file, each failure as soon as it is known, and a summary. Files run in parallel, and a
 * worker reports its results only when its file has finished.
 */
class PerFileReporter extends Base {
  #tally: Tally | undefined;

  constructor(runner: Runner, options: MochaOptions) {
    super(runner, options);
    runner.on(EVENTS.EVENT_TEST_PASS, test => {
      this.#tallyFor(test).passed += 1;
    });
    runner.on(EVENTS.EVENT_TEST_PENDING, test => {
      const tally = this.#tallyFor(test);
      tally.skipped += 1;
      const reason = / \[skipped: (.*)\]$/.exec(test.title)?.[1]; // see skip.ts
      if (reason !== undefined) tally.skipReasons.add(reason);
    });
    runner.on(EVENTS.EVENT_TEST_FAIL, (test, error) => {
      this.#tallyFor(test).failed += 1;
      print(`  ${Base.color('fail', `${Base.symbols.err} ${test.titlePath().join(' › ')}`)}`);
      print(`      ${firstLine(error)}`);
    });
    runner.on(EVENTS.EVENT_TEST_END, test => {
      this.#tallyFor(test).elapsedMs += test.duration ?? 0;
    });
    runner.on(EVENTS.EVENT_HOOK_END, hook => {
      // A hook without a file belongs to the current one.
      const tally = hook.file === undefined ? this.#tally : this.#tallyFor(hook);
      if (tally !== undefined) tally.elapsedMs += hook.duration ?? 0;
    });
    runner.on(EVENTS.EVENT_SUITE_END, (suite: Suite) => {
      if (suite.root) this.#flushTally();
    });
    runner.once(EVENTS.EVENT_RUN_END, () => {
      this.#flushTally();
      this.epilogue();
      if (!RUNS_LONG_TESTS) print('  Long tests run with npm test -- --all\n');
    });
  }

  #tallyFor({ file }: Test | Hook): Tally {
    const path = file === undefined ? 'outside any file' : relative(TEST_ROOT, file);
    const name = path.replace(/\.test\.js$/, '').replaceAll(sep, '/'); // as `npm test` takes it
    if (this.#tally?.file === name) return this.#tally;
    this.#flushTally();
    this.#tally = new Tally(name);
    return this.#tally;
  }

  #flushTally(): void {
    if (this.#tally !== undefined) print(this.#tally.line);
    this.#tally = undefined;
  }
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
