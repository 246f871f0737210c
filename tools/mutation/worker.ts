/** The thread that runs tests against instrumented code. `TestThread` starts it, and replaces it when a mutant breaks it. */
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { countsAsRule, violatedPropertyOf } from '../../lab/exercises/choices.ts';
import { replaceSources, type Sources } from '../../sim/mutants/loader.ts';
import { loadTests, RealTimeError, type Test } from './mocha-tests.ts';
import { activate, deactivate, step } from './switches.ts';

/** An event of a simulation takes about as much CPU time as this many calls. */
const STEPS_PER_EVENT = 50;

export interface WorkerData {
  readonly includesSimulated: boolean;
  /** Whether the tests run as `npm run learn` runs them for a whole chapter. */
  readonly isGrading: boolean;
  readonly sources: Sources;
  /** Has the position of the running test in its trial. It can be read while the thread is busy, or after it has died. */
  readonly position: Int32Array;
}

export interface TestRun {
  readonly file: string;
  /** The position among the usable tests of the file. */
  readonly index: number;
  readonly maxSteps: number;
}

/** Tests that run until the first of them fails. */
export interface Trial {
  readonly mutant: number;
  readonly tests: readonly TestRun[];
  /** Receives the mutants that the tests reach. */
  readonly reached?: Uint8Array;
}

/** The result of the last test of a trial. */
export interface TrialResult {
  readonly outcome: 'passed' | 'failed' | 'endless' | 'real-time';
  readonly steps: number;
  readonly error: string;
  /** Whether the test was abandoned, so that its simulation, its platform or its patches may still be in place. */
  readonly isDirty: boolean;
}

const { includesSimulated, isGrading, sources, position } = workerData as WorkerData;
replaceSources(sources, 'module');
const testsByFile = new Map<string, Test[]>();
let abort: (error: unknown) => void = () => {};
let children: ChildProcess[] = [];

process.on('uncaughtException', error => abort(error));
process.on('unhandledRejection', error => abort(error));
subscribe('raftline:simulation:step', () => step(STEPS_PER_EVENT));
subscribe('child_process', message => children.push((message as { process: ChildProcess }).process));

// A node writes its warnings straight to the standard error of the process, and mutants provoke many.
const { writeSync } = fs;
fs.writeSync = (fd: number, data: string | NodeJS.ArrayBufferView, ...rest: unknown[]): number =>
  fd === 2 ? Buffer.byteLength(data) : Reflect.apply(writeSync, fs, [fd, data, ...rest]);
syncBuiltinESMExports();

async function testsOf(file: string): Promise<Test[]> {
  const tests = testsByFile.get(file) ?? (await loadTests(file, includesSimulated, isGrading));
  testsByFile.set(file, tests);
  return tests;
}

async function runTest({ file, index, maxSteps }: TestRun, { mutant, reached }: Trial): Promise<TrialResult> {
  const test = (await testsOf(file))[index];
  const errors: unknown[] = [];
  let isDirty = false;
  children = [];
  activate(mutant, maxSteps, reached);
  await new Promise<void>(resolve => {
    abort = error => {
      errors.push(error);
      isDirty = true;
      resolve();
    };
    const ended = Promise.resolve(test?.run(abort)).catch(error => {
      if (!isGrading || countsAsRule(test?.title ?? '', violatedPropertyOf(error))) errors.push(error);
    });
    // Node.js reports an unhandled rejection only in the next turn of the event loop.
    void ended.then(() => setImmediate()).then(resolve);
  });
  const steps = deactivate();
  const result = { steps, error: String(errors[0]), isDirty };
  // The test may have caught the error of `step`.
  if (steps > maxSteps) return { ...result, outcome: 'endless', isDirty: isDirty || !!test?.isSimulated };
  // Another Node.js process runs unmutated code on real time. A helper such as `flock` only stops the simulated clock.
  const hasSpawned = children.some(({ spawnfile }) => spawnfile === process.execPath);
  if (hasSpawned || errors[0] instanceof RealTimeError) return { ...result, outcome: 'real-time' };
  return { ...result, outcome: errors.length === 0 ? 'passed' : 'failed' };
}

async function runTrial(trial: Trial): Promise<TrialResult | undefined> {
  let result: TrialResult | undefined;
  for (const [index, test] of trial.tests.entries()) {
    position[0] = index;
    result = await runTest(test, trial);
    if (result.outcome !== 'passed') break;
  }
  return result;
}

parentPort?.on('message', async (request: string | Trial) => {
  // A test that waits for something that can never happen lets the thread exit.
  parentPort?.unref();
  const reply = typeof request === 'string' ? testsOf(request).then(titlesOf) : runTrial(request);
  parentPort?.postMessage(await reply.catch(error => new Error(String(error))));
  parentPort?.ref();
});

function titlesOf(tests: readonly Test[]): string[] {
  return tests.map(({ title }) => title);
}
