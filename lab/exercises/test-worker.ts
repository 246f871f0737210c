import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { resolve as resolvePath } from 'node:path';
import { parentPort, workerData } from 'node:worker_threads';
import Mocha from 'mocha';
import type { Sources } from '../../sim/mutants/loader.ts';
import { countsAsRule, violatedPropertyOf } from './choices.ts';
import type { TestSelection } from './exercise.ts';
import { describeError, withoutAdvice } from './findings.ts';

/** The learner's file, and the tests to run with it. */
export interface WorkerJob {
  readonly sources: Sources;
  readonly tests: readonly TestSelection[];
  /** The path of the learner's file, as the learner knows it. */
  readonly path: string;
  /** Omits the results that only compare the learner's code with ours. */
  readonly countsOnlyRules?: boolean;
}

/** A case in which the code reacted wrongly, in words. */
export interface ReactionReport {
  readonly state: string;
  readonly message: string;
  readonly expected: string;
  readonly actual: string;
}

export interface TestResult {
  readonly title: string;
  /** The test's file; undefined for a simulator scenario. */
  readonly file: string | undefined;
  /** Why it failed; undefined if it passed. */
  readonly message: string | undefined;
  /** The property that the simulator found violated, if any. */
  readonly property?: string | undefined;
  /** Whether it is a test of our own choices, or of an exact trace. */
  readonly isChoice?: boolean;
  /** The line of the learner's file where an exception came from. */
  readonly location: string | undefined;
  /** Set by the failure of a reaction test. */
  readonly reaction?: ReactionReport | undefined;
  /** The steps that lead to a violation, if the search has found it. */
  readonly history?: readonly string[] | undefined;
}

/** The worker's messages: a test has started, a test has finished, or all have; a process has started or exited. */
export type WorkerReport =
  { readonly starting: string } | TestResult | 'done' | { readonly pid: number; readonly isRunning: boolean };

const report = (event: WorkerReport) => parentPort?.postMessage(event);

async function playScenario(name: string): Promise<void> {
  const { playScenario: play } = await import('../../sim/scenarios/scenarios.ts');
  report({ starting: name });
  const violation = play(name);
  report({
    title: name,
    file: undefined,
    message: violation?.message,
    property: violation?.property,
    location: locationOf(violation),
  });
}

async function runFile(selection: Extract<TestSelection, { file: string }>): Promise<void> {
  const mocha = new Mocha({ reporter: SilentReporter, timeout: 0 });
  mocha.addFile(resolvePath(import.meta.dirname, '../../test', `${selection.file}.test.ts`));
  await mocha.loadFilesAsync();
  if (selectTests(mocha.suite, selection) === 0)
    throw new Error(`no matching test in test/${selection.file}.test.ts`);
  let hasReportedFailure = false;
  const reportResult = (test: Mocha.Runnable, error?: Error & Pick<TestResult, 'reaction' | 'history'>) => {
    const { title } = test;
    const property = violatedPropertyOf(error);
    if ((workerData as WorkerJob).countsOnlyRules && !countsAsRule(test.fullTitle(), property)) return;
    hasReportedFailure ||= error !== undefined;
    const file = `test/${selection.file}.test.ts`;
    report({
      title,
      file,
      message: error && describeError(error),
      property,
      isChoice: !countsAsRule(test.fullTitle()),
      location: locationOf(error),
      reaction: error?.reaction && { ...error.reaction, actual: withoutAdvice(error.reaction.actual, error) },
      history: error?.history,
    });
  };
  const unfinished = new Set<Mocha.Runnable>();
  mocha.suite.eachTest(test => unfinished.add(test));
  let lastError: Error | undefined;
  await new Promise<void>(resolve => {
    const runner = mocha.run(() => resolve());
    runner.on('test', ({ title }) => report({ starting: title }));
    runner.on('pass', test => reportResult(test));
    runner.on('fail', (test, error) => {
      lastError = error;
      reportResult(test, error);
    });
    runner.on('test end', test => unfinished.delete(test));
  });
  // Mocha omits tests after a failed hook or a late exception, even if that came from a test that does not count.
  for (const test of unfinished)
    if (!hasReportedFailure)
      reportResult(test, new Error(`did not run after this error: ${lastError?.message}`));
}

/** The standard reporters would stringify the values in an error. */
const SilentReporter = class {} as unknown as Mocha.ReporterConstructor;

/** Keeps only the selected tests, and returns how many there are. */
function selectTests(suite: Mocha.Suite, selection: Extract<TestSelection, { file: string }>): number {
  const { titles } = selection;
  if (titles !== undefined)
    suite.tests = suite.tests.filter(test => titles.some(part => test.fullTitle().includes(part)));
  return suite.suites.reduce((sum, inner) => sum + selectTests(inner, selection), suite.tests.length);
}

/** A randomized test wraps the original error to add its seed. */
function causeOf(error: Error | undefined): Error | undefined {
  return error?.cause instanceof Error ? error.cause : error;
}

/** The line of the learner's file that an error came from, if it did. */
function locationOf(error: Error | undefined): string | undefined {
  const { sources, path } = workerData as WorkerJob;
  const [original = path] = Object.keys(sources);
  const [, line] = causeOf(error)?.stack?.replaceAll('\\', '/').split(`${original}:`) ?? [];
  return line && `${path}:${Number.parseInt(line, 10)}`;
}

subscribe('child_process', message => {
  const { process: child } = message as { process: ChildProcess };
  child.on('spawn', () => report({ pid: child.pid as number, isRunning: true }));
  child.on('exit', () => report({ pid: child.pid as number, isRunning: false }));
});
const { tests } = workerData as WorkerJob;
for (const selection of tests) {
  if ('scenario' in selection) await playScenario(selection.scenario);
  else await runFile(selection);
}
report('done');
