/** Milliseconds: the upper limit of the first pause, and the highest limit, which is reached by doubling. */
const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;

/**
 * The pause before the nth retry, in milliseconds: a random number between 0 and a limit that doubles each time. So
 * clients that lost the same node at the same moment do not all come back at the same moment.
 */
export function backoffMs(attempt: number): number {
  return Math.random() * Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** Math.min(attempt - 1, 10));
}
