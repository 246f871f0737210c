// A run of Mocha passes only if it reached its end, and none of its workers died. Mocha alone does not ensure that: it sets
// the exit status last, so a process that ends early has status 0, even after failures. That happens if a test calls
// `process.exit`, or if nothing is left to wait for, as when the pool waits for a worker that has already died.
import { subscribe } from 'node:diagnostics_channel';
import Mocha from 'mocha';
import { log } from './shell.mjs';

/** The pool ends a worker with SIGTERM if it is slow to exit, and Ctrl-C reaches the workers too. */
const STOP_SIGNALS = ['SIGTERM', 'SIGINT'];
const ENDED_EARLY = 'the run ended early, so some tests may not have run';

/** Create it before Mocha loads the test files, and only in the main process. */
export class CompleteRun {
  /** @type {Mocha.Runner | undefined} */
  #runner;
  #hasEnded = false;

  constructor() {
    process.on('exit', status => {
      if (this.#hasEnded) return;
      process.exitCode = status || 1;
      if (this.#runner !== undefined) this.#printSummary(this.#runner);
      else if (status === 0) log(ENDED_EARLY);
    });
  }

  /** @param {Mocha.Runner} runner */
  begin(runner) {
    this.#runner = runner;
    // Mocha's type declarations omit this method.
    if (!(/** @type {Mocha.Runner & { isParallelMode(): boolean }} */ (runner).isParallelMode())) return;
    // Mocha fails the file whose worker dies, but overlooks a worker that dies between files or after its last one.
    subscribe('child_process', message => {
      const worker = /** @type {{ process: import('node:child_process').ChildProcess }} */ (message).process;
      worker.on('exit', (status, signal) => {
        if (status === 0 || STOP_SIGNALS.includes(signal ?? '')) return;
        addFailure(runner, `a worker died with ${signal ?? `status ${status}`}; its error, if any, is above`);
      });
    });
  }

  end() {
    this.#hasEnded = true;
  }

  /** @param {Mocha.Runner} runner */
  #printSummary(runner) {
    if (runner.stats?.end !== undefined) return log(ENDED_EARLY);
    addFailure(runner, ENDED_EARLY);
    runner.emit(Mocha.Runner.constants.EVENT_RUN_END);
  }
}

/**
 * Reports a failure that belongs to no test, with whichever reporter is in use.
 * @param {Mocha.Runner} runner
 * @param {string} message
 */
function addFailure(runner, message) {
  const test = Object.assign(new Mocha.Test('the run is complete', () => {}), { parent: runner.suite });
  runner.failures += 1;
  runner.emit(
    Mocha.Runner.constants.EVENT_TEST_FAIL,
    test,
    Object.assign(new Error(message), { stack: `Error: ${message}` }),
  );
}
