/** The thread that runs tests against instrumented code. `TestRunner` starts it, and replaces it when a mutant breaks it. */
import { register } from 'node:module';
import { parentPort, workerData } from 'node:worker_threads';
import type { Modules } from './loader.ts';
import { loadTests } from './mocha-tests.ts';
import { execute, NO_MUTANT } from './switches.ts';

export interface Setup {
  readonly modules: Modules;
  readonly testFiles: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** A test that takes more steps than this without a mutant is too expensive, and is left out. */
  readonly maxTestSteps: number;
}

/** A test's coverage and cost without a mutant. */
export interface Profile {
  readonly index: number;
  readonly title: string;
  readonly steps: number;
  readonly cpuMicros: number;
  readonly reached: ReadonlySet<number>;
}

export interface Trial {
  readonly mutant: number;
  readonly tests: readonly { readonly index: number; readonly maxSteps: number }[];
}

/** `contaminated`: the test also fails without the mutant, so a mutant has corrupted state that outlives a test. */
export type TrialResult =
  | { readonly outcome: 'survived' }
  | { readonly outcome: 'failed' | 'endless' | 'contaminated'; readonly index: number };

const { modules, testFiles, maxTestSteps } = workerData as Setup;
register('./loader.js', import.meta.url, { data: modules });
// Mocha loads tests with `require`, which bypasses the hooks but finds the modules that are already imported.
for (const url of modules.keys()) await import(url);
const tests = await loadTests(testFiles);

function profileTests(): Profile[] {
  return tests.flatMap(({ title, run }, index) => {
    const reached = new Set<number>();
    const before = process.cpuUsage();
    const { outcome, steps, error } = execute(run, NO_MUTANT, maxTestSteps, reached);
    if (outcome === 'failed') throw new Error(`"${title}" fails without a mutant: ${error}`);
    return outcome === 'passed'
      ? [{ index, title, steps, cpuMicros: process.cpuUsage(before).user, reached }]
      : [];
  });
}

function runTrial({ mutant, tests: selected }: Trial): TrialResult {
  for (const { index, maxSteps } of selected) {
    const run = () => tests[index]?.run();
    const { outcome } = execute(run, mutant, maxSteps);
    if (outcome === 'passed') continue;
    const control = execute(run, NO_MUTANT, maxSteps);
    return { outcome: control.outcome === 'passed' ? outcome : 'contaminated', index };
  }
  return { outcome: 'survived' };
}

parentPort?.on('message', (request: 'profile' | Trial) => {
  parentPort?.postMessage(request === 'profile' ? profileTests() : runTrial(request));
});
