import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parentPort, workerData } from 'node:worker_threads';
import Mocha from 'mocha';
import type { Trial } from './exercise.ts';

/** The compiled program with the learner's file in it, and the tests to run there. */
export interface Work {
  readonly tree: string;
  readonly trials: readonly Trial[];
  /** The learner's file, as stacks name it. */
  readonly path: string;
}

/** A test that has ended. */
export interface Finding {
  readonly title: string;
  /** Where the test is; undefined for a scenario of the simulator. */
  readonly file: string | undefined;
  /** Why it failed; undefined if it passed. */
  readonly message: string | undefined;
  /** The line of the learner's file where an exception came from. */
  readonly place: string | undefined;
}

/** What the worker tells: a test begins, a test has ended, or all have. */
export type Report = { readonly begins: string } | Finding | 'done';

type SimulatorScenarios = typeof import('../../sim/scenarios.ts');

/** The most characters of a value in a message. */
const MOST_SHOWN = 300;

const report = (news: Report) => parentPort?.postMessage(news);

async function perform({ tree, trials }: Work): Promise<void> {
  for (const trial of trials) {
    if ('scenario' in trial) await playScenario(tree, trial.scenario);
    else await runFile(tree, trial);
  }
}

async function playScenario(tree: string, name: string): Promise<void> {
  const module = await import(pathToFileURL(join(tree, 'sim', 'scenarios.js')).href);
  const { playScenario: play } = module as SimulatorScenarios;
  report({ begins: name });
  const violation = play(name);
  report({ title: name, file: undefined, message: violation?.message, place: placeOf(violation) });
}

async function runFile(tree: string, trial: Extract<Trial, { file: string }>): Promise<void> {
  const mocha = new Mocha({ reporter: Silent, timeout: 0 });
  mocha.addFile(join(tree, 'test', `${trial.file}.test.js`));
  await mocha.loadFilesAsync();
  if (select(mocha.suite, trial) === 0)
    throw new Error(`there is no such test in test/${trial.file}.test.ts`);
  const told = (test: Mocha.Runnable, error?: Error) => {
    const { title } = test;
    const file = `test/${trial.file}.test.ts`;
    report({ title, file, message: error && messageOf(error), place: placeOf(error) });
  };
  await new Promise<void>(resolve => {
    const runner = mocha.run(() => resolve());
    runner.on('test', ({ title }) => report({ begins: title }));
    runner.on('pass', test => told(test));
    runner.on('fail', (test, error) => told(test, error));
  });
}

/** The standard reporters turn the values in an error into text. */
const Silent = class {} as unknown as Mocha.ReporterConstructor;

/** Keeps only the tests that the trial names, and returns how many there are. */
function select(suite: Mocha.Suite, trial: Extract<Trial, { file: string }>): number {
  const { titles } = trial;
  if (titles !== undefined)
    suite.tests = suite.tests.filter(test => titles.some(part => test.fullTitle().includes(part)));
  return suite.suites.reduce((sum, inner) => sum + select(inner, trial), suite.tests.length);
}

/** What chai shortens to `{ ok: true, …(4) }` is written out. */
function messageOf(error: Error): string {
  const { message, actual, expected } = error as Error & { actual?: unknown; expected?: unknown };
  const [about = '', ...rest] = message.split(/(?:^|: )expected /);
  if (rest.length === 0 || !message.includes('…(')) return message || String(error);
  const texts = [actual, expected].map(value => JSON.stringify(value) ?? String(value));
  if (texts.some(text => text.length > MOST_SHOWN)) return message;
  return `${about && `${about}: `}got ${texts[0]}, and not ${texts[1]}`;
}

/** The line of the learner's file that an error came from, if it did. */
function placeOf(error: Error | undefined): string | undefined {
  const cause = error?.cause instanceof Error ? error.cause : error;
  const { path } = workerData as Work;
  const [, line] = cause?.stack?.replaceAll('\\', '/').split(`${path}:`) ?? [];
  return line && `${path}:${Number.parseInt(line, 10)}`;
}

process.setSourceMapsEnabled(true);
await perform(workerData as Work);
report('done');
