/** The code that is mutated, the tests that run against it, and the score that they must reach. */
import { readdirSync, readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { join, sep } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { instrument } from './instrument.ts';
import type { Setup } from './worker.ts';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

export interface Target {
  readonly name: string;
  readonly sources: RegExp;
  /** A test file is used if it imports a path that matches. */
  readonly testImports: RegExp;
  /** The share of non-equivalent mutants that must be killed. */
  readonly minPercent: number;
}

export const TARGETS: readonly Target[] = [
  {
    name: 'raft',
    sources: /^(src\/raft|stages\/[4-8]-[^/]+)\//,
    testImports: /\/(src\/raft|stages|sim\/core(?!\/rng))\//,
    minPercent: 95,
  },
  { name: 'state', sources: /^src\/(kv|state)\//, testImports: /\/src\/(kv|state)\//, minPercent: 85 },
];

const TEST_FILES =
  /^test\/((stages|src\/(kv|state|replica|disk))\/.+|released\/levels|sim\/(model|replay))\.test\.ts$/;
/** A surviving mutant runs every test that reaches it, so the randomised tests run few seeds, and fixed ones. */
const TEST_ENV = { SCHEDULES: '3', SEED: '1' };
const MAX_TEST_STEPS = 5_000_000;

export interface SourceMutant {
  readonly id: number;
  readonly name: string;
  /** The TypeScript file, relative to the repository, and the line in it. */
  readonly file: string;
  readonly line: number;
}

/** Instruments the compiled code of a target, and finds its tests. */
export function prepare({ sources, testImports }: Target): { mutants: SourceMutant[]; setup: Setup } {
  const files = ['src', 'stages', 'test'].flatMap(typeScriptFilesIn);
  const mutants: SourceMutant[] = [];
  const modules = new Map<string, string>();
  for (const file of files.filter(file => sources.test(file))) {
    const path = compiledPath(file);
    const { code, mutants: found } = instrument(readFileSync(path, 'utf8'), mutants.length);
    const sourceMap = new SourceMap(JSON.parse(readFileSync(`${path}.map`, 'utf8')));
    modules.set(pathToFileURL(path).href, code);
    for (const { id, name, line, column } of found) {
      const entry = sourceMap.findEntry(line, column);
      mutants.push({ id, name, file, line: 'originalLine' in entry ? entry.originalLine + 1 : 0 });
    }
  }
  const testFiles = files
    .filter(file => TEST_FILES.test(file))
    .map(compiledPath)
    .filter(path => testImports.test(readFileSync(path, 'utf8')));
  return { mutants, setup: { modules, testFiles, env: TEST_ENV, maxTestSteps: MAX_TEST_STEPS } };
}

function typeScriptFilesIn(directory: string): string[] {
  return readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith('.ts'))
    .map(path => `${directory}/${path.replaceAll(sep, '/')}`)
    .sort();
}

function compiledPath(file: string): string {
  return join(ROOT, 'dist', file.replace(/\.ts$/, '.js'));
}
