import { on } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { SourceMap } from 'node:module';
import { join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { DIST_DIR } from '../mutants/variants.ts';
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
/** A compiled line without code of its own: a comment, an import or closing brackets. */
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
  const url = new URL('./coverage-worker.js', import.meta.url);
  const worker = new Worker(url, { ...SEED_WORKER_OPTIONS, workerData: seeds });
  let scripts: readonly Profiler.ScriptCoverage[] = [];
  for await (const [message] of on(worker, 'message')) {
    if ('result' in message) {
      scripts = message.result;
      break;
    }
    onResult(message);
  }
  await worker.terminate();
  return DIRECTORIES.flatMap(compiledFilesIn).map(file => {
    const path = join(DIST_DIR, file);
    const { functions = [] } = scripts.find(script => script.url === pathToFileURL(path).href) ?? {};
    const ranges = functions.flatMap(({ ranges }) => ranges);
    const map = new SourceMap(JSON.parse(readFileSync(`${path}.map`, 'utf8')));
    return { file: file.replace(/\.js$/, '.ts'), ...coverageOf(readFileSync(path, 'utf8'), ranges, map) };
  });
}

function compiledFilesIn(directory: string): string[] {
  return readdirSync(join(DIST_DIR, '..', directory), { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.ts'))
    .map(name => `${directory}/${name.replaceAll(sep, '/').replace(/\.ts$/, '.js')}`)
    .sort();
}

/** The coverage of a compiled file. V8's ranges are nested, and the innermost one has the count of a character. */
export function coverageOf(
  text: string,
  ranges: readonly Profiler.CoverageRange[],
  map?: SourceMap,
): Omit<FileCoverage, 'file'> {
  const isReached = new Uint8Array(text.length);
  const lengthOf = ({ startOffset, endOffset }: Profiler.CoverageRange) => endOffset - startOffset;
  for (const { startOffset, endOffset, count } of ranges.toSorted((a, b) => lengthOf(b) - lengthOf(a)))
    isReached.fill(Math.sign(count), startOffset, endOffset);
  const missedLines = new Set<number>();
  let [characters, reached, lineStart] = [0, 0, 0];
  for (const [number, line] of text.split('\n').entries()) {
    const indent = line.length - line.trimStart().length;
    const flags = isReached.subarray(lineStart + indent, lineStart + line.length);
    lineStart += line.length + 1;
    if (NOT_CODE.test(line)) continue;
    characters += flags.length;
    reached += flags.reduce((sum, flag) => sum + flag, 0);
    if (!flags.includes(0)) continue;
    const origin = map ? map.findEntry(number, indent + flags.indexOf(0)) : {};
    missedLines.add(1 + ('originalLine' in origin ? Number(origin.originalLine) : number));
  }
  return { characters, reached, missedLines: [...missedLines].sort((a, b) => a - b) };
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
