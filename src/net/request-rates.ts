import { type Access, limitReached } from '../state/access.ts';
import type { Failure } from '../wire/errors.ts';
import { OPS, type OpName, type Request } from '../wire/ops.ts';

/** The longest time, in milliseconds, that a refused client is told to wait. */
const LONGEST_WAIT = 1_000;
/** The most users whose rate is remembered. */
const MOST_REMEMBERED = 10_000;

/**
 * Whether a request counts. Questions about the node itself do not, since clients ask them before each request that
 * matters. Neither does what keeps a lease or ends a watch: a busy program must not lose its locks.
 */
function counts(op: OpName): boolean {
  return OPS[op].kind !== 'node' && op !== 'renew' && op !== 'unwatch';
}

interface Rate {
  /** How many requests may come at once. It grows by the limit in each second, up to the limit. */
  left: number;
  /** When `left` was computed. */
  at: number;
  /** When the last refused client should come back. */
  expected: number;
}

/**
 * Limits the requests a second of each user at this node. Each refused client is told a later time to come back, so
 * that a thousand refused requests do not all come back at once.
 */
export class RequestRates {
  readonly #users = new Map<number, Rate>();

  /** Counts a request. Returns the error if its user has sent too many. */
  refusal(access: Access, login: number | undefined, { op }: Request, now: number): Failure | undefined {
    const limit = access.limitsOf(login)?.rate;
    const user = access.idOf(login);
    if (limit === undefined || user === undefined || !counts(op)) return undefined;
    const { most } = limit;
    let rate = this.#users.get(user);
    if (rate === undefined) {
      if (this.#users.size >= MOST_REMEMBERED) this.#users.clear();
      rate = { left: most, at: now, expected: now };
      this.#users.set(user, rate);
    }
    rate.left = Math.min(most, rate.left + ((now - rate.at) / 1_000) * most);
    rate.at = now;
    if (rate.left >= 1) {
      rate.left -= 1;
      return undefined;
    }
    const wait = Math.min(Math.max(0, rate.expected - now) + 1_000 / most, LONGEST_WAIT);
    rate.expected = now + wait;
    return limitReached(access, login, 'rate', { retry: true, wait: Math.ceil(wait) });
  }
}
