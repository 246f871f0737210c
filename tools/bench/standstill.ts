import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { isMainThread, parentPort, Worker } from 'node:worker_threads';

/** Milliseconds for which each thread computes. */
const DURATION_MS = 4_000;

/**
 * The longest pause in milliseconds of a thread while all cores are busy, which is a lower bound for any server on this
 * machine. A hypervisor may throttle a virtual machine that has used up its CPU share.
 */
export async function measureStandstill(): Promise<number> {
  const threads = Array.from({ length: availableParallelism() }, () => new Worker(new URL(import.meta.url)));
  const gaps = await Promise.all(threads.map(thread => once(thread, 'message')));
  return Math.max(...gaps.map(([gap]) => gap as number));
}

function longestGap(): number {
  const end = performance.now() + DURATION_MS;
  let maxGapMs = 0;
  for (let previous = performance.now(); previous < end; ) {
    const now = performance.now();
    maxGapMs = Math.max(maxGapMs, now - previous);
    previous = now;
  }
  return maxGapMs;
}

if (!isMainThread) parentPort?.postMessage(longestGap());
