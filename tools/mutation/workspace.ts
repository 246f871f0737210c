/**
 * A temporary copy of the compiled code, in which the files of a target are instrumented. Module hooks would save the
 * copy, but they run in another thread, and a simulation would let time pass while it waits for them.
 */
import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { SourceMap } from 'node:module';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { linesToWrite } from '../../lab/exercises/chapter.ts';
import { sourceOf } from '../../lab/exercises/exercise.ts';
import { PRODUCT_DIRECTORIES } from '../../sim/mutants/variants.ts';
import { instrument } from './instrument.ts';
import type { Target } from './targets.ts';
import type { ThreadOptions } from './test-thread.ts';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

export interface SourceMutant {
  readonly id: number;
  readonly name: string;
  /** The TypeScript file, relative to the repository, and the line in it. */
  readonly file: string;
  readonly line: number;
}

export class Workspace {
  readonly root = realpathSync(mkdtempSync(join(tmpdir(), 'raftline-mutation-')));
  /** The compiled code of the target without instrumentation, by its TypeScript file. */
  readonly modules: ReadonlyMap<string, string>;
  readonly testFiles: readonly string[];
  readonly #includesSimulated: boolean;
  /** The lines that are mutated; undefined for all. */
  readonly #lines: readonly number[] | undefined;

  constructor({ sources, testFiles, testImports = /./, includesSimulated, exercise }: Target) {
    this.#lines = exercise && linesToWrite(sourceOf(exercise), exercise.tasks);
    this.#includesSimulated = includesSimulated;
    const isNeeded = (path: string) => !/\.(map|d\.ts)$/.test(path);
    cpSync(join(ROOT, 'dist'), join(this.root, 'dist'), { recursive: true, filter: isNeeded });
    // Tests find packages, protocol definitions and their data relative to their own file.
    for (const entry of readdirSync(ROOT, { withFileTypes: true })) {
      if (entry.name === 'dist' || entry.name.startsWith('.')) continue;
      if (entry.isFile()) cpSync(join(ROOT, entry.name), join(this.root, entry.name));
      else symlinkSync(join(ROOT, entry.name), join(this.root, entry.name), 'junction');
    }
    const files = [...PRODUCT_DIRECTORIES, 'test'].flatMap(typeScriptFilesIn);
    const read = (file: string) => readFileSync(compiledPath(this.root, file), 'utf8');
    this.modules = new Map(files.filter(file => sources.test(file)).map(file => [file, read(file)]));
    this.testFiles = files
      .filter(file => file.endsWith('.test.ts') && testFiles.test(file) && testImports.test(read(file)))
      .map(file => compiledPath(this.root, file));
  }

  /** Compiles in the mutants with these ids, by default all. Returns all mutants of the target. */
  instrument(ids?: ReadonlySet<number>): SourceMutant[] {
    const mutants: SourceMutant[] = [];
    for (const [file, source] of this.modules) {
      const { code, mutants: found } = instrument(source, mutants.length, ids);
      writeFileSync(compiledPath(this.root, file), code);
      const sourceMap = new SourceMap(JSON.parse(readFileSync(`${compiledPath(ROOT, file)}.map`, 'utf8')));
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
    return { includesSimulated: this.#includesSimulated, isGrading, directory: this.root, jobs };
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true, maxRetries: 3 });
  }
}

function typeScriptFilesIn(directory: string): string[] {
  return readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith('.ts'))
    .map(path => `${directory}/${path.replaceAll(sep, '/')}`)
    .sort();
}

function compiledPath(root: string, file: string): string {
  return join(root, 'dist', file.replace(/\.ts$/, '.js'));
}
