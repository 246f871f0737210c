/* The simulator's worker thread, with a planted bug. */
import { workerData } from 'node:worker_threads';
import { replaceSources, type Sources } from './loader.ts';

replaceSources(workerData as Sources);
await import('../runner/worker.ts');
