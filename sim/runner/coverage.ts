import { on } from 'node:events';
import { readdirSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { join, sep } from 'node:path';
import { Worker } from 'node:worker_threads';
import { PACKAGE } from '../../src/wire/version.ts';
import type { CoverageJob, CoveredFile } from './coverage-worker.ts';
import { SEED_WORKER_OPTIONS } from './pool.ts';
import type { TaskResult } from './task.ts';

/** The directories that the seeds are meant to cover. */
const DIRECTORIES = [
  'server/replica',
  'server/state',
  'server/memory',
  'config/schema',
  'server/peers',
  'server/disk',
];
/** A line without code of its own: a comment, an import or closing brackets. */
const NOT_CODE = /^\s*(\/\/|\/?\*|import |[\])};,\s]*$)/;

export interface FileCoverage {
  readonly file: string;
  /** The characters of code, without comments and indentation, and how many of them were executed. */
  readonly characters: number;
  readonly reached: number;
  /** The source lines with code that was not executed, in ascending order. */
  readonly missedLines: readonly number[];
}

/** Runs the seeds on one core, and returns the coverage of each file. */
export async function measureCoverage(
  seeds: readonly number[],
  onResult: (result: TaskResult) => void,
): Promise<FileCoverage[]> {
  const url = new URL('./coverage-worker.ts', import.meta.url);
  const workerData: CoverageJob = { seeds, files: DIRECTORIES.flatMap(sourcesIn) };
  // Code from the compile cache has no counters for its blocks, and `stripTypeScriptTypes` is experimental.
  const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: '1' };
  const execArgv = ['--disable-warning=ExperimentalWarning'];
  const worker = new Worker(url, { ...SEED_WORKER_OPTIONS, workerData, env, execArgv });
  let files: readonly CoveredFile[] = [];
  for await (const [message] of on(worker, 'message')) {
    if (Array.isArray(message)) {
      files = message;
      break;
    }
    onResult(message);
  }
  await worker.terminate();
  return files.map(({ file, code, ranges }) => ({ file, ...coverageOf(code, ranges) }));
}

function sourcesIn(directory: string): string[] {
  return readdirSync(join(PACKAGE.directory, directory), { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.ts'))
    .map(name => `${directory}/${name.replaceAll(sep, '/')}`)
    .sort();
}

/** The coverage of a file. V8's ranges are nested, and the innermost one has the count of a character. */
export function coverageOf(
  text: string,
  ranges: readonly Profiler.CoverageRange[],
): Omit<FileCoverage, 'file'> {
  const isReached = new Uint8Array(text.length);
  const lengthOf = ({ startOffset, endOffset }: Profiler.CoverageRange) => endOffset - startOffset;
  for (const { startOffset, endOffset, count } of ranges.toSorted((a, b) => lengthOf(b) - lengthOf(a)))
    isReached.fill(Math.sign(count), startOffset, endOffset);
  const missedLines: number[] = [];
  let [characters, reached, lineStart] = [0, 0, 0];
  for (const [number, line] of text.split('\n').entries()) {
    const indent = line.length - line.trimStart().length;
    const flags = isReached.subarray(lineStart + indent, lineStart + line.length);
    lineStart += line.length + 1;
    if (NOT_CODE.test(line)) continue;
    characters += flags.length;
    reached += flags.reduce((sum, flag) => sum + flag, 0);
    if (flags.includes(0)) missedLines.push(number + 1);
  }
  return { characters, reached, missedLines };
}

/** Lists the lines that were not reached, and then the share of each directory that was. */
export function describeCoverage(files: readonly FileCoverage[]): string {
  const percentOf = (group: readonly FileCoverage[]): string => {
    const sum = (field: 'reached' | 'characters') => group.reduce((total, file) => total + file[field], 0);
    return `${((100 * sum('reached')) / sum('characters')).toFixed(1)}%`.padStart(6);
  };
  return [
    'files, with the lines that have code which no seed reached:',
    ...files
      .filter(({ missedLines }) => missedLines.length > 0)
      .map(file => `${percentOf([file])}  ${file.file}: ${describeLines(file.missedLines)}`),
    'directories:',
    ...DIRECTORIES.map(
      directory => `${percentOf(files.filter(({ file }) => file.startsWith(`${directory}/`)))}  ${directory}`,
    ),
  ].join('\n');
}

/** Joins consecutive numbers, as in `3-5 9`. */
function describeLines(lines: readonly number[]): string {
  const starts = lines.filter((line, index) => lines[index - 1] !== line - 1);
  const ends = lines.filter((line, index) => lines[index + 1] !== line + 1);
  return starts.map((start, index) => (start === ends[index] ? start : `${start}-${ends[index]}`)).join(' ');
}
