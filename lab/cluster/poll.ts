import { setTimeout as sleep } from 'node:timers/promises';

/** Repeats `probe` until its result is truthy or the timeout has expired, and resolves with the last result. */
export async function poll<T>(probe: () => T | Promise<T>, timeoutMs: number, intervalMs = 25): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    // The last probe starts after the deadline, in case this process itself was stalled.
    const isLast = performance.now() >= deadline;
    const result = await probe();
    if (result || isLast) return result;
    await sleep(intervalMs);
  }
}

/** Like `poll`, but rejects at the timeout. A probe that throws is repeated, since its server may still be starting. */
export async function until<T>(
  description: string,
  probe: () => Promise<T | false | undefined>,
  timeoutMs = 30_000,
  intervalMs = 100,
): Promise<T> {
  let lastError = '';
  const onError = (error: Error): undefined => {
    lastError = `; last error: ${error.message}`;
  };
  const result = await poll(() => probe().catch(onError), timeoutMs, intervalMs);
  if (!result) throw new Error(`timed out after ${timeoutMs / 1_000} s: ${description}${lastError}`);
  return result;
}
