import type { Failure } from '../../src/wire/errors.ts';
import { OPS, type OpName, type Request } from '../../src/wire/ops.ts';
import { type Access, limitReached } from '../state/access.ts';

const MAX_RETRY_AFTER_MS = 1_000;
const MAX_TRACKED_USERS = 10_000;

/**
 * Node-local requests are exempt from the rate limit, since clients send them before their real requests. `renew` and
 * `unwatch` are exempt too, so that a busy application does not lose its locks.
 */
function isRateLimited(op: OpName): boolean {
  return OPS[op].kind !== 'node' && op !== 'renew' && op !== 'unwatch';
}

interface TokenBucket {
  /** Refilled at the rate limit, up to one second's worth. */
  tokens: number;
  refilledAt: number;
  /** The retry time given to the most recently rejected request. */
  nextRetryAt: number;
}

/**
 * Limits each user's requests per second at this node. Rejected requests get staggered retry times, to avoid a
 * thundering herd.
 */
export class RateLimiter {
  readonly #buckets = new Map<number, TokenBucket>();

  /** Counts a request. Returns the error if its user has sent too many. */
  checkRate(access: Access, login: number | undefined, { op }: Request, now: number): Failure | undefined {
    const limit = access.limitsOf(login)?.rate;
    const user = access.idOf(login);
    if (limit === undefined || user === undefined || !isRateLimited(op)) return undefined;
    const { max: perSecond } = limit;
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
