import { setPriority } from 'node:os';
import { parentPort } from 'node:worker_threads';
import { runTask, type Task } from './task.ts';

// A simulation does not depend on real time, so it runs at a lower priority, which gives other tests three times its
// share of a core. Only Linux has per-thread priorities.
if (process.platform === 'linux') setPriority(5);

parentPort?.on('message', async (task: Task) => parentPort?.postMessage(await runTask(task)));
