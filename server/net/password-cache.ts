import type { User } from '../state/access.ts';
import type { VerifiedPasswords } from './verified-passwords.ts';

/** The maximum number of entries in each table below. */
const MAX_ENTRIES = 10_000;

/** The rate limit for distinct wrong passwords. */
interface GuessRate {
  readonly burst: number;
  readonly intervalMs: number;
}

/** The limit for one user from one address. */
const RATE_PER_ADDRESS: GuessRate = { burst: 10, intervalMs: 10_000 };
/** The combined limit for one user from all addresses that the user has never logged in from. */
const RATE_PER_USER: GuessRate = { burst: 100, intervalMs: 1_000 };

/**
 * Looks up clients' passwords among the verified ones, so that their logins need no slow hash.
 *
 * A lookup is itself a password check: a client that gets no immediate reply knows that its guess was wrong. So misses
 * are rate-limited, and beyond the limit the cache is not consulted, whether the password is right or wrong. A wrong
 * password counts only the first time, since repeating it reveals nothing. So clients with an outdated password slow
 * down nobody else, however many they are and however often they retry.
 */
export class PasswordCache {
  readonly #verified: VerifiedPasswords;
  /** The pairs of login and address from which the correct password was received. */
  readonly #knownSources = new Set<string>();
  /** The pairs of login and wrong-password fingerprint that were already counted. */
  readonly #countedMisses = new Set<string>();
  readonly #missesPerAddress = new LeakyBuckets(RATE_PER_ADDRESS);
  readonly #missesPerUser = new LeakyBuckets(RATE_PER_USER);

  constructor(verified: VerifiedPasswords) {
    this.#verified = verified;
  }

  add({ login, hash }: Pick<User, 'login' | 'hash'>, fingerprint: string, address: string): void {
    this.#verified.add(hash, fingerprint);
    addBounded(this.#knownSources, `${login} ${address}`);
  }

  /** Always false while the rate limit is exceeded. `now` is in monotonic milliseconds. */
  lookUp(
    { login, hash }: Pick<User, 'login' | 'hash'>,
    fingerprint: string,
    address: string,
    now: number,
  ): boolean {
    if (!this.#verified.has(hash)) return false;
    const source = `${login} ${address}`;
    const isNewSource = !this.#knownSources.has(source);
    if (this.#missesPerAddress.isFull(source, now)) return false;
    if (isNewSource && this.#missesPerUser.isFull(`${login}`, now)) return false;
    if (this.#verified.matches(hash, fingerprint)) {
      if (isNewSource) addBounded(this.#knownSources, source);
      return true;
    }
    const missKey = `${login} ${fingerprint}`;
    if (this.#countedMisses.has(missKey)) return false;
    addBounded(this.#countedMisses, missKey);
    this.#missesPerAddress.add(source, now);
    if (isNewSource) this.#missesPerUser.add(`${login}`, now);
    return false;
  }
}

function addBounded(set: Set<string>, entry: string): void {
  if (set.size >= MAX_ENTRIES) set.clear();
  set.add(entry);
}

/** One leaky bucket for each key, stored as the time at which it will be empty. */
class LeakyBuckets {
  readonly #rate: GuessRate;
  readonly #emptyAt = new Map<string, number>();

  constructor(rate: GuessRate) {
    this.#rate = rate;
  }

  isFull(key: string, now: number): boolean {
    const { burst, intervalMs } = this.#rate;
    return (this.#emptyAt.get(key) ?? now) - now > (burst - 1) * intervalMs;
  }

  add(key: string, now: number): void {
    const emptyAt = Math.max(now, this.#emptyAt.get(key) ?? now) + this.#rate.intervalMs;
    // Delete before setting, so that the least recently used bucket comes first in the map.
    this.#emptyAt.delete(key);
    this.#emptyAt.set(key, emptyAt);
    for (const [oldest, time] of this.#emptyAt) {
      if (time > now && this.#emptyAt.size <= MAX_ENTRIES) break;
      this.#emptyAt.delete(oldest);
    }
  }
}
