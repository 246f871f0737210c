/*
 * Runs the whole system in one process and on simulated time: nodes with their real listeners and protocols, the client
 * library, and CLI commands. Time passes whenever all of them wait, so code simply awaits what it needs.
 *
 * `World` (../world/world.ts) shares the timeline, event loops, network paths and disks, but stays a separate cluster. It is
 * synchronous, so it checks Raft's invariants after every callback and replays in a browser, and it loses, duplicates and
 * reorders single messages, which a TCP stream cannot do.
 */
import { channel } from 'node:diagnostics_channel';
import { replacePlatform } from '../../client/connection/platform.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { Rng } from '../core/rng.ts';
import { Timeline } from '../core/timeline.ts';
import { EventLoop } from '../world/event-loop.ts';
import type { Preemption } from '../world/tuning.ts';
import { SimHost } from './host.ts';
import { SimNetwork } from './network.ts';
import { hasRealWork, observeRealWork } from './real-work.ts';
import { SpinGuard } from './spin-guard.ts';

const START_DATE = Date.UTC(2026, 0, 15, 12);
/** Node.js drains promises and `nextTick` callbacks between two immediates, and polls for I/O only after a batch. */
const STEPS_PER_BATCH = 16;
/**
 * Requests that Node.js makes without its public functions, as the module loader of older versions does, show only in
 * `process.getActiveResourcesInfo`.
 */
const INTERNAL_REQUEST = /Req/;
/**
 * Polling for the end of real work would take a core from that work, and from the other tests. So after this many steps,
 * which outlast most file operations, the thread sleeps once in each batch.
 */
const POLLS_BEFORE_SLEEP = 20 * STEPS_PER_BATCH;
const POLL_SLEEP_MS = 1;
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(4));
/** `npm run mutate` counts the steps, idle ones too, to detect a test that hangs without measuring real time. */
const STEP_CHANNEL = channel('raftline:simulation:step');

export interface HostOptions {
  /** Loopback by default. A node treats a client with another address as remote. */
  readonly ip?: string;
  /** The speed of its monotonic clock; 1 by default. */
  readonly clockRate?: number;
  readonly preemption?: Preemption | undefined;
  /** Receives an exception that would end the process. By default it is an uncaught exception of the real process. */
  readonly onThrow?: (error: unknown) => void;
}

export class Simulation {
  readonly timeline = new Timeline();
  readonly rng: Rng;
  readonly network: SimNetwork;
  /** The process of the code that drives the simulation. It is the current platform while time runs. */
  readonly main: SimHost;
  readonly #spinGuard = new SpinGuard();
  #realPlatform: Platform | undefined;
  #queuedSteps = 0;
  #holds = 0;
  /** How many steps in a row have waited for a file, a child process or the thread pool. */
  #polls = 0;

  constructor(seed: number) {
    this.rng = new Rng(seed);
    this.network = new SimNetwork(this.timeline, this.rng.fork());
    this.main = this.createHost('main');
  }

  /** Starts a process on the machine with this name. */
  createHost(
    name: string,
    { ip = '127.0.0.1', clockRate = 1, preemption, onThrow = rethrow }: HostOptions = {},
  ): SimHost {
    const { timeline, rng } = this;
    const loop = new EventLoop({
      timeline,
      rng: rng.fork(),
      rate: clockRate,
      startDate: START_DATE,
      preemption,
      onThrow,
    });
    const hostRng = rng.fork();
    const clock = this.#spinGuard.wrapClock({ name, onThrow }, loop.clock);
    const random = this.#spinGuard.wrap({ name, onThrow }, () => hostRng.next());
    return new SimHost({ name, ip, loop }, this.network, { clock, random });
  }

  /** Lets time run until `stop`. Only one simulation can run at a time. */
  start(): void {
    observeRealWork();
    this.#realPlatform = replacePlatform(this.main);
    if (this.#queuedSteps === 0) this.#queueBatch();
  }

  stop(): void {
    if (this.#realPlatform !== undefined) replacePlatform(this.#realPlatform);
    this.#realPlatform = undefined;
  }

  /** Stops the clock during real work other than file operations and child processes, such as zlib's. */
  async holdClock<T>(work: Promise<T>): Promise<T> {
    this.#holds += 1;
    try {
      return await work;
    } finally {
      this.#holds -= 1;
    }
  }

  #queueBatch(): void {
    for (; this.#queuedSteps < STEPS_PER_BATCH; this.#queuedSteps += 1) setImmediate(this.#step);
  }

  readonly #step = (): void => {
    this.#queuedSteps -= 1;
    if (this.#realPlatform === undefined) return;
    // Real work, such as reading a file, takes no simulated time. So the speed of the machine has no effect on the order
    // of events.
    this.#polls = this.#holds > 0 || hasRealWork() ? this.#polls + 1 : 0;
    const mayAdvance = this.#polls === 0 && !this.#hasUnobservedWork();
    if (this.#queuedSteps === 0) {
      if (this.#polls > POLLS_BEFORE_SLEEP) Atomics.wait(NEVER_NOTIFIED, 0, 0, POLL_SLEEP_MS);
      this.#queueBatch();
    }
    this.#spinGuard.recordTurn();
    if (!mayAdvance) return;
    STEP_CHANNEL.publish(this);
    if (!this.timeline.isEmpty) this.timeline.step(Number.POSITIVE_INFINITY);
  };

  /** Whether a module is being loaded, or other code has queued an immediate. */
  #hasUnobservedWork(): boolean {
    let immediates = 0;
    for (const resource of process.getActiveResourcesInfo()) {
      if (resource === 'Immediate') immediates += 1;
      else if (INTERNAL_REQUEST.test(resource)) return true;
    }
    return immediates > this.#queuedSteps;
  }
}

function rethrow(error: unknown): never {
  throw error;
}
