const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;

/** Exponential backoff with full jitter, so that clients that lost the same node do not all reconnect at once. */
export function backoffMs(attempt: number, random: () => number): number {
  return random() * Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** Math.min(attempt - 1, 10));
}

const INITIAL_REFUSAL_BACKOFF_MS = 1_000;

/** The backoff after a refused login or permission. It is longer, and never near 0, since a person has to act first. */
export function refusalBackoffMs(refusals: number, maxMs: number, random: () => number): number {
  return (Math.min(maxMs, INITIAL_REFUSAL_BACKOFF_MS * 2 ** Math.max(0, refusals - 1)) * (1 + random())) / 2;
}
