/** Runs tests in a worker thread, and replaces the thread and its temporary files after a test has broken it. */
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { Sources } from '../../sim/mutants/loader.ts';
import type { Trial, TrialResult, WorkerData } from './worker.ts';

/** A backstop for loops that the step limit misses. It counts CPU time, which does not grow with the machine's load. */
const MAX_TEST_CPU_MICROS = 60_000_000;
const CPU_CHECK_INTERVAL_MS = 1_000;
const MAX_HEAP_MB = 2_048;
/** A surviving mutant runs many tests, so the randomised tests run few seeds, and fixed ones. */
const TEST_ENV = { RAFTLINE_TEST: 'mutation', SCHEDULES: '3', SEED: '1', UPDATE_SCENARIOS: '' };
/** The result of a test whose thread has exited, or has run out of CPU time or memory. */
const THREAD_ENDED: TrialResult = {
  outcome: 'endless',
  steps: 0,
  error: 'its thread has ended',
  isDirty: true,
};

export interface ThreadOptions {
  readonly includesSimulated: boolean;
  readonly isGrading?: boolean;
  /** The instrumented code, in JavaScript. */
  readonly sources?: Sources;
  /** The parent of the thread's temporary directory. */
  readonly directory: string;
  /** The number of threads, which Node.js can only measure together. */
  readonly jobs: number;
}

export class TestThread {
  readonly #options: ThreadOptions;
  readonly #data: WorkerData;
  #running: { readonly worker: Worker; readonly directory: string } | undefined;

  constructor(options: ThreadOptions) {
    this.#options = options;
    const { includesSimulated, isGrading = false, sources = {} } = options;
    this.#data = {
      includesSimulated,
      isGrading,
      sources,
      position: new Int32Array(new SharedArrayBuffer(4)),
    };
  }

  /** The titles of the usable tests of a file. */
  async list(file: string): Promise<string[]> {
    const titles = await this.#request<string[]>(file);
    if (titles === undefined) throw new Error(`cannot load ${file}: its thread has ended`);
    return titles;
  }

  /** Resolves with the result of the last test that has run, and its position in the trial. */
  async run(trial: Trial): Promise<TrialResult & { readonly position: number }> {
    const result = (await this.#request<TrialResult>(trial)) ?? THREAD_ENDED;
    if (result.isDirty) await this.close();
    return { ...result, position: this.#data.position[0] ?? 0 };
  }

  /** The next request starts a new thread. */
  async close(): Promise<void> {
    if (this.#running === undefined) return;
    const { worker, directory } = this.#running;
    this.#running = undefined;
    await worker.terminate();
    rmSync(directory, { recursive: true, force: true });
  }

  /** Resolves with undefined if the thread ends first. */
  async #request<Reply>(request: string | Trial): Promise<Reply | undefined> {
    const worker = this.#running?.worker ?? this.#start();
    const { position } = this.#data;
    position[0] = 0;
    let test = { position: 0, startedAt: process.cpuUsage() };
    const watchdog = setInterval(() => {
      if (position[0] !== test.position) test = { position: position[0] ?? 0, startedAt: process.cpuUsage() };
      else if (process.cpuUsage(test.startedAt).user > MAX_TEST_CPU_MICROS * this.#options.jobs)
        void worker.terminate();
    }, CPU_CHECK_INTERVAL_MS);
    const reply = await new Promise<Reply | Error | undefined>(resolve => {
      const onExit = () => resolve(undefined);
      worker.once('exit', onExit).once('message', message => {
        worker.off('exit', onExit);
        resolve(message);
      });
      worker.postMessage(request);
    });
    clearInterval(watchdog);
    if (reply instanceof Error) throw reply;
    return reply;
  }

  #start(): Worker {
    const directory = mkdtempSync(join(this.#options.directory, 'tmp-'));
    const worker = new Worker(new URL('worker.ts', import.meta.url), {
      workerData: this.#data,
      env: { ...process.env, ...TEST_ENV, TMPDIR: directory, TEMP: directory },
      stdout: true,
      stderr: true,
      resourceLimits: { maxOldGenerationSizeMb: MAX_HEAP_MB },
    });
    worker.stdout.resume();
    worker.stderr.resume();
    // An error, such as a full heap, is followed by `exit`.
    worker.on('error', () => {});
    worker.on('exit', () => {
      if (this.#running?.worker === worker) void this.close();
    });
    this.#running = { worker, directory };
    return worker;
  }
}
