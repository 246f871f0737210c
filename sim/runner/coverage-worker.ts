/* Runs seeds under V8's block coverage, which sees only the code that is compiled after it has started. */
import { readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { Session } from 'node:inspector/promises';
import { stripTypeScriptTypes } from 'node:module';
import { parentPort, workerData } from 'node:worker_threads';

export interface CoverageJob {
  readonly seeds: readonly number[];
  readonly files: readonly string[];
}

export interface CoveredFile {
  readonly file: string;
  /** The source with spaces in place of its types, as Node.js runs it. */
  readonly code: string;
  readonly ranges: readonly Profiler.CoverageRange[];
}

const { seeds, files } = workerData as CoverageJob;
const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
const { runTask } = await import('./task.ts');
for (const seed of seeds) parentPort?.postMessage(await runTask({ kind: 'seed', seed }));
const { result } = await session.post('Profiler.takePreciseCoverage');
parentPort?.postMessage(
  files.map((file): CoveredFile => {
    const url = new URL(`../../${file}`, import.meta.url);
    const { functions = [] } = result.find(script => script.url === url.href) ?? {};
    const code = stripTypeScriptTypes(readFileSync(url, 'utf8'));
    return { file, code, ranges: functions.flatMap(({ ranges }) => ranges) };
  }),
);
