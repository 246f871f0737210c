import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { isMainThread, parentPort, Worker } from 'node:worker_threads';

/** Milliseconds for which each thread computes. */
const DURATION = 4_000;

/**
 * The longest time in milliseconds for which a thread stands still while all processors compute. No server on the same
 * machine has shorter pauses. The host of a virtual machine may stop it when it has used up its share of the processors.
 */
export async function measureStandstill(): Promise<number> {
  const threads = Array.from({ length: availableParallelism() }, () => new Worker(new URL(import.meta.url)));
  const gaps = await Promise.all(threads.map(thread => once(thread, 'message')));
  return Math.max(...gaps.map(([gap]) => gap as number));
}

function longestGap(): number {
  const end = performance.now() + DURATION;
  let longest = 0;
  for (let before = performance.now(); before < end; ) {
    const now = performance.now();
    longest = Math.max(longest, now - before);
    before = now;
  }
  return longest;
}

if (!isMainThread) parentPort?.postMessage(longestGap());
