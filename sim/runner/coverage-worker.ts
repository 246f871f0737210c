/* Runs seeds under V8's block coverage, which sees only the code that is compiled after it has started. */
import { Session } from 'node:inspector/promises';
import { parentPort, workerData } from 'node:worker_threads';

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
const { runTask } = await import('./task.ts');
for (const seed of workerData as readonly number[])
  parentPort?.postMessage(await runTask({ kind: 'seed', seed }));
parentPort?.postMessage(await session.post('Profiler.takePreciseCoverage'));
