import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import {
  brokenSourceOf,
  type Exercise,
  fileOf,
  folderOf,
  MARK,
  moved,
  PROJECT,
  sourceOf,
} from './exercise.ts';
import type { Attempt } from './judge.ts';

/** The learner's folder in the project. Git ignores it. */
const FOLDER = 'exercises';

/** What is remembered of an exercise. */
interface Note {
  readonly isDone: boolean;
  /** How many hints are open. */
  readonly hints: number;
  /** The hash of the original source when the learner's file was made. */
  readonly source: string;
}

/** The learner's files, and what is done. */
export class Workplace {
  readonly #root: string;

  /** `root`: the folder for all files, relative to the project. */
  constructor(root: string = FOLDER) {
    this.#root = root;
  }

  /** The file to edit, relative to the project. */
  pathOf(exercise: Exercise): string {
    return `${this.#folderOf(exercise)}/${basename(fileOf(exercise))}`;
  }

  #folderOf({ name }: Exercise): string {
    return `${this.#root}/${name.replace('/', '-')}`;
  }

  fileOf(exercise: Exercise): string {
    return join(PROJECT, this.pathOf(exercise));
  }

  /** The line where the rule is missing; undefined when there is no mark. */
  lineOf(exercise: Exercise): number | undefined {
    const lines = readFileSync(this.fileOf(exercise), 'utf8').split('\n');
    const at = lines.findIndex(line => line.includes(MARK));
    return at === -1 ? undefined : at + 1;
  }

  has(exercise: Exercise): boolean {
    return existsSync(this.fileOf(exercise));
  }

  /** Writes the file to edit. An earlier one is kept beside it, with `.old` at its end. */
  setUp(exercise: Exercise): void {
    const file = this.fileOf(exercise);
    if (existsSync(file)) renameSync(file, `${file}.old`);
    const folder = this.#folderOf(exercise);
    mkdirSync(join(PROJECT, folder), { recursive: true });
    writeFileSync(join(PROJECT, folder, 'tsconfig.json'), settingsFor(basename(file)));
    writeFileSync(file, moved(brokenSourceOf(exercise), folderOf(exercise), folder));
    this.#note(exercise, { isDone: false, hints: 0, source: hashOf(exercise) });
  }

  read(exercise: Exercise): Attempt {
    const text = readFileSync(this.fileOf(exercise), 'utf8');
    const folder = this.#folderOf(exercise);
    return { text, folder, path: this.pathOf(exercise), settings: join(PROJECT, folder) };
  }

  isDone(exercise: Exercise): boolean {
    return this.#notes[exercise.name]?.isDone === true;
  }

  finish(exercise: Exercise): void {
    this.#note(exercise, { isDone: true });
  }

  /** Whether the original has changed since the learner's file was made from it. */
  isOutdated(exercise: Exercise): boolean {
    const { source } = this.#notes[exercise.name] ?? {};
    return source !== undefined && source !== hashOf(exercise);
  }

  /** Opens one more hint, and returns all that are open. */
  hint(exercise: Exercise): readonly string[] {
    const hints = Math.min(exercise.hints.length, (this.#notes[exercise.name]?.hints ?? 0) + 1);
    this.#note(exercise, { hints });
    return exercise.hints.slice(0, hints);
  }

  get #file(): string {
    return join(PROJECT, this.#root, 'progress.json');
  }

  get #notes(): Readonly<Record<string, Note>> {
    try {
      return JSON.parse(readFileSync(this.#file, 'utf8'));
    } catch {
      return {};
    }
  }

  #note(exercise: Exercise, change: Partial<Note>): void {
    const notes = this.#notes;
    const before = notes[exercise.name] ?? { isDone: false, hints: 0, source: hashOf(exercise) };
    const all = { ...notes, [exercise.name]: { ...before, ...change } };
    writeFileSync(this.#file, `${JSON.stringify(all, undefined, 2)}\n`);
  }
}

function hashOf(exercise: Exercise): string {
  return createHash('sha256').update(sourceOf(exercise)).digest('hex').slice(0, 16);
}

/** The settings of the compiler for the learner's editor: those of the project, without its output. */
export function settingsFor(...files: readonly string[]): string {
  const { compilerOptions } = JSON.parse(readFileSync(join(PROJECT, 'tsconfig.json'), 'utf8'));
  const { composite, tsBuildInfoFile, outDir, rootDir, declaration, sourceMap, inlineSources, ...options } =
    compilerOptions;
  // A rule that is missing leaves variables unused.
  Object.assign(options, { noEmit: true, noUnusedLocals: false, noUnusedParameters: false });
  return `${JSON.stringify({ compilerOptions: options, files }, undefined, 2)}\n`;
}
