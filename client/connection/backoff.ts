const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;

/** Exponential backoff with full jitter, so that clients that lost the same node do not all reconnect at once. */
export function backoffMs(attempt: number, random: () => number): number {
  return random() * Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** Math.min(attempt - 1, 10));
}
