/** The instrumented code of a target, which the threads of the tests load in place of its sources. */
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import { transformSync } from 'esbuild';
import { linesToWrite } from '../../lab/exercises/chapter.ts';
import { sourceOf } from '../../lab/exercises/exercise.ts';
import { instrument } from './instrument.ts';
import type { Target } from './targets.ts';
import type { ThreadOptions } from './test-thread.ts';

export const ROOT = join(import.meta.dirname, '../../');

const DIRECTORIES = ['src', 'stages', 'config', 'server', 'sim', 'client', 'cli', 'lab', 'bin', 'test'];

export interface SourceMutant {
  readonly id: number;
  readonly name: string;
  /** The TypeScript file, relative to the repository, and the line in it. */
  readonly file: string;
  readonly line: number;
}

export class Workspace {
  /** For the temporary files of the tests. */
  readonly #directory = realpathSync(mkdtempSync(join(tmpdir(), 'raftline-mutation-')));
  /** The code of the target without instrumentation, by its TypeScript file. */
  readonly modules: ReadonlyMap<string, JavaScript>;
  readonly #instrumented: Record<string, string> = {};
  readonly testFiles: readonly string[];
  readonly #includesSimulated: boolean;
  /** The lines that are mutated; undefined for all. */
  readonly #lines: readonly number[] | undefined;

  constructor({ sources, testFiles, testImports = /./, includesSimulated, exercise }: Target) {
    this.#lines = exercise && linesToWrite(sourceOf(exercise), exercise.tasks);
    this.#includesSimulated = includesSimulated;
    const files = DIRECTORIES.flatMap(typeScriptFilesIn);
    this.modules = new Map(files.filter(file => sources.test(file)).map(file => [file, javaScriptOf(file)]));
    this.testFiles = files
      .filter(
        file =>
          file.endsWith('.test.ts') &&
          testFiles.test(file) &&
          testImports.test(read(file).replace(/^import type [^;]*;/gm, '')),
      )
      .map(file => join(ROOT, file));
  }

  /** Compiles in the mutants with these ids, by default all. Returns all mutants of the target. */
  instrument(ids?: ReadonlySet<number>): SourceMutant[] {
    const mutants: SourceMutant[] = [];
    for (const [file, { code: source, map }] of this.modules) {
      const { code, mutants: found } = instrument(source, mutants.length, ids);
      this.#instrumented[file] = code;
      const sourceMap = new SourceMap(JSON.parse(map));
      for (const { id, name, line, column } of found) {
        const entry = sourceMap.findEntry(line, column);
        mutants.push({ id, name, file, line: 'originalLine' in entry ? entry.originalLine + 1 : 0 });
      }
    }
    return mutants;
  }

  isInTarget({ line }: SourceMutant): boolean {
    return this.#lines?.includes(line) ?? true;
  }

  threadOptions(jobs: number): ThreadOptions {
    const isGrading = this.#lines !== undefined;
    return {
      includesSimulated: this.#includesSimulated,
      isGrading,
      directory: this.#directory,
      jobs,
      sources: this.#instrumented,
    };
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

function typeScriptFilesIn(directory: string): string[] {
  return readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith('.ts'))
    .map(path => `${directory}/${path.replaceAll(sep, '/')}`)
    .sort();
}

const read = (file: string) => readFileSync(join(ROOT, file), 'utf8');

type JavaScript = Readonly<Record<'code' | 'map', string>>;

/** The parser takes no types. Comments and line breaks go too, so the names of mutants do not depend on them. */
export function javaScriptOf(file: string): JavaScript {
  const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: true, useDefineForClassFields: true } };
  return transformSync(read(file), { loader: 'ts', target: 'node26', sourcemap: true, tsconfigRaw });
}
