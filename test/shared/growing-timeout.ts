const MAX_TIMEOUT_MS = 10_000;

/**
 * For a timeout that a test waits out, but that must outlast some work first. Calls `attempt` with a timeout that
 * doubles for as long as `hasExpiredEarly` is true of its result, and resolves with the last result.
 */
export async function withGrowingTimeout<T>(
  initialTimeoutMs: number,
  attempt: (timeoutMs: number) => Promise<T>,
  hasExpiredEarly: (result: T) => boolean,
): Promise<T> {
  for (let timeoutMs = initialTimeoutMs; ; timeoutMs *= 2) {
    const result = await attempt(timeoutMs);
    if (!hasExpiredEarly(result) || timeoutMs >= MAX_TIMEOUT_MS) return result;
  }
}
