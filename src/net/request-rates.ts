import { type Access, limitReached } from '../state/access.ts';
import type { Failure } from '../wire/errors.ts';
import { OPS, type OpName, type Request } from '../wire/ops.ts';

/** The longest time, in milliseconds, that a refused client is told to wait. */
const MAX_RETRY_AFTER_MS = 1_000;
/** The most users whose rate is remembered. */
const MAX_TRACKED_USERS = 10_000;

/**
 * Whether a request counts. Questions about the node itself do not, since clients ask them before each request that
 * matters. Neither does what keeps a lease or ends a watch: a busy program must not lose its locks.
 */
function isRateLimited(op: OpName): boolean {
  return OPS[op].kind !== 'node' && op !== 'renew' && op !== 'unwatch';
}

interface TokenBucket {
  /** How many requests may come at once. It grows by the limit in each second, up to the limit. */
  tokens: number;
  /** When `left` was computed. */
  refilledAt: number;
  /** When the last refused client should come back. */
  nextRetryAt: number;
}

/**
 * Limits the requests a second of each user at this node. Each refused client is told a later time to come back, so
 * that a thousand refused requests do not all come back at once.
 */
export class RateLimiter {
  readonly #buckets = new Map<number, TokenBucket>();

  /** Counts a request. Returns the error if its user has sent too many. */
  checkRate(access: Access, login: number | undefined, { op }: Request, now: number): Failure | undefined {
    const limit = access.limitsOf(login)?.rate;
    const user = access.idOf(login);
    if (limit === undefined || user === undefined || !isRateLimited(op)) return undefined;
    const { most: perSecond } = limit;
    let bucket = this.#buckets.get(user);
    if (bucket === undefined) {
      if (this.#buckets.size >= MAX_TRACKED_USERS) this.#buckets.clear();
      bucket = { tokens: perSecond, refilledAt: now, nextRetryAt: now };
      this.#buckets.set(user, bucket);
    }
    bucket.tokens = Math.min(perSecond, bucket.tokens + ((now - bucket.refilledAt) / 1_000) * perSecond);
    bucket.refilledAt = now;
    if (bucket.tokens >= 1) {
      bucket.tokens -= 1;
      return undefined;
    }
    const waitMs = Math.min(Math.max(0, bucket.nextRetryAt - now) + 1_000 / perSecond, MAX_RETRY_AFTER_MS);
    bucket.nextRetryAt = now + waitMs;
    return limitReached(access, login, 'rate', { retry: true, wait: Math.ceil(waitMs) });
  }
}
