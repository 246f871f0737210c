import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { Worker, type WorkerOptions } from 'node:worker_threads';
import type { Task, TaskResult } from './task.ts';

const WORKER_URL = new URL('./worker.ts', import.meta.url);

/** Only ends an endless loop. A task takes seconds. */
const TASK_TIMEOUT_MS = 600_000;

/** A seed allocates many short-lived objects. With a larger young generation, fewer of them survive a collection. */
export const SEED_WORKER_OPTIONS: WorkerOptions = { resourceLimits: { maxYoungGenerationSizeMb: 192 } };

/** A worker thread that runs one task after another. */
export class TaskWorker {
  readonly #worker: Worker;
  readonly #endController = new AbortController();

  /** `worker` is the thread's entry module. */
  constructor(worker: URL = WORKER_URL, options: WorkerOptions = {}) {
    this.#worker = new Worker(worker, options);
    this.#worker.on('exit', () => this.#endController.abort(new Error('its thread has ended')));
  }

  /** Rejects if the thread ends, so that its caller stops too. */
  async run(task: Task): Promise<TaskResult> {
    const { signal } = this.#endController;
    const timer = setTimeout(
      () => this.#endController.abort(new Error(`it has not ended within ${TASK_TIMEOUT_MS} ms`)),
      TASK_TIMEOUT_MS,
    );
    try {
      this.#worker.postMessage(task);
      return (await once(this.#worker, 'message', { signal }))[0];
    } catch (error) {
      const cause = (error as Error).name === 'AbortError' ? signal.reason : error;
      throw new Error(`${JSON.stringify(task)}: ${cause.message}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }

  async terminate(): Promise<void> {
    await this.#worker.terminate();
  }
}

export const CORES = availableParallelism();

/** Runs `work` for every item, several at a time. Begins no new item after `work` returns "stop". */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<'go on' | 'stop'>,
): Promise<void> {
  const iterator = items[Symbol.iterator]();
  let isStopped = false;
  const runLane = async () => {
    while (!isStopped) {
      const next = iterator.next();
      if (next.done) return;
      if ((await work(next.value)) === 'stop') isStopped = true;
    }
  };
  await Promise.all(Array.from({ length: concurrency }, runLane));
}

/**
 * Runs seeds on all cores until `onResult` returns "stop". `duration` is the fault phase of each seed, in milliseconds.
 */
export async function runSeeds(
  seeds: Iterable<number>,
  onResult: (result: TaskResult) => 'go on' | 'stop',
  options: { readonly duration?: number } = {},
): Promise<void> {
  const workers = new Set<TaskWorker>();
  const idle: TaskWorker[] = [];
  try {
    await forEachConcurrently(seeds, CORES, async seed => {
      const taskWorker = idle.pop() ?? new TaskWorker(WORKER_URL, SEED_WORKER_OPTIONS);
      workers.add(taskWorker);
      const result = await taskWorker.run({ kind: 'seed', seed, ...options });
      idle.push(taskWorker);
      return onResult(result);
    });
  } finally {
    await Promise.all([...workers].map(taskWorker => taskWorker.terminate()));
  }
}
