/*
 * The judge's time limits grow with the load of the machine. It cannot simulate time for a foreign program, and a fixed
 * limit would accuse a correct one that waits for a CPU. Nothing else in this project should estimate the load.
 */
import { createHash } from 'node:crypto';
import { availableParallelism, loadavg } from 'node:os';

/** The input of the calibration hash, and the time that hashing it takes on an idle machine. */
const CALIBRATION_INPUT = Buffer.alloc(4_194_304);
const IDLE_CALIBRATION_MS = 12;

const MEASUREMENT_TTL_MS = 5_000;

let measuredAt = Number.NEGATIVE_INFINITY;
let factor = 1;

/**
 * How many times slower this machine is now than an idle one; at least 1. The load average covers the last minute (except on
 * Windows), and the calibration hash detects momentary load and slow processors.
 */
export function slowdownFactor(): number {
  const startedAt = performance.now();
  if (startedAt - measuredAt < MEASUREMENT_TTL_MS) return factor;
  createHash('sha512').update(CALIBRATION_INPUT).digest();
  measuredAt = performance.now();
  const [load = 0] = loadavg();
  factor = Math.max(1, load / availableParallelism(), (measuredAt - startedAt) / IDLE_CALIBRATION_MS);
  return factor;
}

/** If the judge does not run for this long, the heartbeats that it forwards may come too late. */
const STALL_MS = 150;

let watchers = 0;
let lastTickAt = 0;
let totalStallMs = 0;

/** For how long this process has been stalled so far. It is the nodes' network, so a stall is a fault for them. */
export function stalledMs(): number {
  const now = performance.now();
  if (watchers > 0) totalStallMs += Math.max(0, now - lastTickAt - STALL_MS);
  lastTickAt = now;
  return totalStallMs;
}

/** Measures stalls until the returned function is called. */
export function watchForStalls(): () => void {
  stalledMs();
  watchers += 1;
  const timer = setInterval(stalledMs, STALL_MS / 3);
  return () => {
    watchers -= 1;
    clearInterval(timer);
  };
}

const runningTimeMs = (): number => performance.now() - stalledMs();

/**
 * A timeout that is specified for an idle machine. It is scaled by the load, which slows the judged program. It also
 * pauses while the judge is stalled: that cuts the nodes' network, and need not show in the load.
 */
export class Deadline {
  readonly #startedAt = runningTimeMs();
  readonly #idleTimeoutMs: number;

  constructor(idleTimeoutMs: number) {
    this.#idleTimeoutMs = idleTimeoutMs;
  }

  get remainingMs(): number {
    const elapsedMs = runningTimeMs() - this.#startedAt;
    if (elapsedMs < this.#idleTimeoutMs) return this.#idleTimeoutMs - elapsedMs;
    return Math.max(0, this.#idleTimeoutMs * slowdownFactor() - elapsedMs);
  }
}
