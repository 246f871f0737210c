import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { type Exercise, fileOf, PROJECT_ROOT, reactionTestsOf } from '../../../lab/exercises/exercise.ts';
import type { TestResult } from '../../../lab/exercises/test-worker.ts';
import { addCopy } from '../../../sim/mutants/loader.ts';

const RELATIVE_IMPORT = /^(?:import|export) (?!type )[^;']*'(\.[^']+\.ts)';/gm;

const importsByFile = new Map<string, readonly string[]>();

function importsOf(file: string): readonly string[] {
  return importsByFile.getOrInsertComputed(file, () =>
    [...readFileSync(join(PROJECT_ROOT, file), 'utf8').matchAll(RELATIVE_IMPORT)].map(([, specifier = '']) =>
      posix.join(file, '..', specifier),
    ),
  );
}

/** The modules that `entry` loads and that depend on `target`, with `target` itself. */
function dependentsOf(target: string, entry: string): ReadonlySet<string> {
  const importers = new Map<string, string[]>([[entry, []]]);
  for (const file of importers.keys())
    for (const imported of importsOf(file)) importers.getOrInsert(imported, []).push(file);
  const dependents = new Set([target]);
  for (const file of dependents) for (const importer of importers.get(file) ?? []) dependents.add(importer);
  return dependents;
}

/** The URL of a copy of `entry` with other code for `target`. Unaffected modules are shared, and so are loaded only once. */
function copyWith(target: string, code: string, entry: string): string {
  const edit = (file: string, text: string) => (file === target ? code : text);
  return addCopy({ edit, files: dependentsOf(target, entry) })(entry);
}

/** Loads a test file without declaring its tests to Mocha, and returns those of the suites that name the exercise. */
async function loadTests(url: string, name: string) {
  const tests = new Map<string, () => Promise<void>>();
  const hooks: Record<'before' | 'after', (() => unknown)[]> = { before: [], after: [] };
  const mochaGlobals = { describe, it, before, after };
  Object.assign(globalThis, {
    describe: (title: string, declare: () => void) => title.includes(name) && declare.call({ ctx: {} }),
    it: (title: string, test: () => Promise<void>) => tests.set(title, test),
    before: (hook: () => unknown) => hooks.before.push(hook),
    after: (hook: () => unknown) => hooks.after.push(hook),
  });
  try {
    await import(url);
  } finally {
    Object.assign(globalThis, mochaGlobals);
  }
  return { tests, hooks };
}

/**
 * The reaction tests that fail with this text as the learner's file. `judge` starts a worker for each
 * attempt, which is too slow for over a hundred of them, and is only needed for code that may hang.
 */
export async function failedReactions(exercise: Exercise, text: string): Promise<readonly TestResult[]> {
  const { file } = reactionTestsOf(exercise);
  const url = copyWith(fileOf(exercise), text, `test/${file}.test.ts`);
  const failures: TestResult[] = [];
  const { tests, hooks } = await loadTests(url, exercise.name);
  for (const hook of hooks.before) await hook();
  for (const [title, test] of tests) {
    await test().catch(({ message, reaction }: TestResult) =>
      failures.push({ title, file, message, reaction, location: undefined }),
    );
  }
  for (const hook of hooks.after) await hook();
  return failures;
}
