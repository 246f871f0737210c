import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { directoryOf, type Exercise, fileOf, reactionTestsOf } from '../../../lab/exercises/exercise.ts';
import { BUILD_COPIES_DIR, compileAttempt } from '../../../lab/exercises/judge.ts';
import type { TestResult } from '../../../lab/exercises/test-worker.ts';
import { DIST_DIR } from '../../../sim/mutants/variants.ts';

const RELATIVE_IMPORT = /(\b(?:from|import) ?)["'](\.[^"'\n]+\.js)["']/g;

const codeByPath = new Map<string, string>();
let copyCount = 0;

function codeOf(path: string): string {
  const code = codeByPath.get(path) ?? readFileSync(path, 'utf8');
  codeByPath.set(path, code);
  return code;
}

/** The modules that `entry` loads and that depend on `target`, with `target` itself. */
function dependentsOf(target: string, entry: string): ReadonlySet<string> {
  const importers = new Map<string, string[]>([[entry, []]]);
  for (const path of importers.keys()) {
    for (const [, , specifier = ''] of codeOf(path).matchAll(RELATIVE_IMPORT)) {
      const imported = join(dirname(path), specifier);
      importers.set(imported, [...(importers.get(imported) ?? []), path]);
    }
  }
  const dependents = new Set([target]);
  for (const path of dependents) for (const importer of importers.get(path) ?? []) dependents.add(importer);
  return dependents;
}

/** Copies `entry` with other code for `target`. Unaffected modules are shared, and so are loaded only once. */
function copyWith(target: string, code: string, entry: string): string {
  copyCount += 1;
  const directory = join(BUILD_COPIES_DIR, `modules-${copyCount}`);
  mkdirSync(directory, { recursive: true });
  const dependents = dependentsOf(target, entry);
  const copyOf = (path: string) => join(directory, relative(DIST_DIR, path).replace(/[\\/]/g, '_'));
  const urlOf = (path: string) => pathToFileURL(dependents.has(path) ? copyOf(path) : path).href;
  for (const path of dependents) {
    const text = (path === target ? code : codeOf(path))
      .replace(/^\/\/# sourceMappingURL=.*/m, '')
      .replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href))
      .replace(
        RELATIVE_IMPORT,
        (_, keyword: string, specifier: string) => `${keyword}"${urlOf(join(dirname(path), specifier))}"`,
      );
    writeFileSync(copyOf(path), text);
  }
  return urlOf(entry);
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
 * The reaction tests that fail with this text as the learner's file. `judge` copies the whole build and starts a worker
 * for each attempt, which is too slow for over a hundred of them, and is only needed for code that may hang.
 */
export async function failedReactions(exercise: Exercise, text: string): Promise<readonly TestResult[]> {
  const path = fileOf(exercise);
  const code = await compileAttempt(exercise, { text, directory: directoryOf(exercise), path });
  const { file } = reactionTestsOf(exercise);
  const target = join(DIST_DIR, path.replace(/\.ts$/, '.js'));
  const url = copyWith(target, code, join(DIST_DIR, 'test', `${file}.test.js`));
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
