import { randomBytes, timingSafeEqual } from 'node:crypto';
import { sleep, type Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { type Failure, failure, rejectRequest } from '../../src/wire/errors.ts';
import { FAILED_LOGINS_BEFORE_WARNING } from '../../src/wire/limits.ts';
import type { Account } from '../memory/ledger.ts';
import { emitEvent } from '../ports/events.ts';
import type { Access } from '../state/access.ts';
import { PasswordCache } from './password-cache.ts';
import { SerialQueue } from './serial-queue.ts';
import { fingerprintOf, VerifiedPasswords } from './verified-passwords.ts';

/** 16 MiB and about 0.2 s of CPU time per hash, the minimum that OWASP recommends for scrypt. */
const SCRYPT_COST = 'ln=14,r=8,p=5';
const HASH_BYTES = 32;
const SALT_BYTES = 16;

/** The delay after a wrong password. It doubles with each further failure. */
const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;
/** Delays rejections that skip the password hash, to slow down login floods. */
const REJECTION_DELAY_MS = 200;
const FAILURE_RETENTION_MS = 600_000;
const MAX_TRACKED_ENTRIES = 10_000;
const MAX_WAITING_PER_ADDRESS = 32;
const MAX_WAITING_ATTEMPTS = 1_024;
/** The memory charged per attempt that joins a pending check. */
const DUPLICATE_ATTEMPT_COST_BYTES = 8_192;
/** The memory of a request that waits for its new password to be hashed, without its fields. */
const QUEUED_HASH_COST_BYTES = 2_048;

/** Whether a password is correct; undefined if it could not be checked, for example for lack of memory. */
type Verdict = boolean | undefined;

interface LoginAttempt {
  /** The address and the user name. Backoff applies to each such pair. */
  readonly source: string;
  readonly password: string;
  readonly hash: string;
  /** Whether the password was cached while this attempt was queued, in which case it need not be hashed. */
  readonly isCached: () => boolean;
  readonly done: (isCorrect: Verdict) => void;
}

interface FailedLogins {
  readonly count: number;
  readonly lastFailedAt: number;
}

const BAD_CREDENTIALS = failure('UNAUTHENTICATED', 'invalid user name or password');
const BUSY = failure('BUSY', 'too many pending password checks; try again later');

/**
 * Verifies passwords. Hashing is deliberately slow, so it runs on the thread pool, and only one hash at a time,
 * because the same few threads sync the log.
 *
 * Addresses are served round-robin, with backoff per user and address after a wrong password. Correct passwords are
 * cached (see `VerifiedPasswords`), so a thousand clients of one user can connect at once. During a guessing
 * attack the cache is bypassed (see `PasswordCache`), so correct passwords wait in the queue as well.
 */
export class PasswordVerifier {
  readonly verified: VerifiedPasswords;
  readonly #access: () => Access | undefined;
  readonly #platform: Platform;
  readonly #memory: Account;
  /** Used for users who do not exist or have no password, so that their check takes the same time. */
  readonly #dummyHash = `$scrypt$${SCRYPT_COST}$${randomBytes(SALT_BYTES).toString('base64')}$`;
  readonly #cache: PasswordCache;
  /** Queued attempts by address, in round-robin order. */
  readonly #attemptsByAddress = new Map<string, LoginAttempt[]>();
  #waitingCount = 0;
  /**
   * Maps each address, user and password to its pending check, or to `false` if the check recently failed. A client
   * that keeps retrying an old password thus costs one hash, not one per attempt.
   */
  readonly #checks = new Map<string, Promise<Verdict> | false>();
  readonly #failedLogins = new Map<string, FailedLogins>();
  #isChecking = false;
  #timer: Timer | undefined;
  readonly #hashQueue = new SerialQueue();

  constructor(access: () => Access | undefined, platform: Platform, memory: Account) {
    this.#memory = memory;
    this.#access = access;
    this.#platform = platform;
    this.verified = new VerifiedPasswords(access);
    this.#cache = new PasswordCache(this.verified);
  }

  /**
   * Resolves with the user's login id, or with a failure that does not reveal whether the user exists. `isTrusted`:
   * the password cannot be a guess, because it comes from a token or was just accepted on this connection.
   */
  async logIn(name: string, password: string, remote: string, isTrusted = false): Promise<number | Failure> {
    const address = networkOf(remote);
    const user = this.#access()?.user(name);
    const hash = user?.hash || this.#dummyHash;
    const fingerprint = fingerprintOf(password, hash);
    const isCached = () => this.verified.matches(hash, fingerprint);
    if (user !== undefined) {
      const isHit = isTrusted
        ? isCached()
        : this.#cache.lookUp(user, fingerprint, address, this.#platform.clock.now());
      if (isHit) return user.login;
    }
    const attempt = { source: `${address} ${name}`, password, hash, isCached };
    const isCorrect = await this.#check(attempt, address, fingerprint);
    if (isCorrect === undefined) return BUSY;
    if (!isCorrect || user === undefined) return BAD_CREDENTIALS;
    this.#cache.add(user, fingerprint, address);
    return user.login;
  }

  #check(attempt: Omit<LoginAttempt, 'done'>, address: string, fingerprint: string): Promise<Verdict> {
    const id = `${attempt.source} ${attempt.hash} ${fingerprint}`;
    const existing = this.#checks.get(id);
    if (existing === false) return this.#delayIfRejected(false);
    const attempts = this.#attemptsByAddress.get(address) ?? [];
    // A full queue gives BUSY even if this very password is already being checked. Otherwise an attacker could fill the
    // queue, and learn from the missing BUSY that a guess equals the password that another client has just sent.
    if (attempts.length >= MAX_WAITING_PER_ADDRESS) return this.#delayIfRejected(undefined);
    if (this.#waitingCount >= MAX_WAITING_ATTEMPTS && !this.#evictFromLongestQueue(attempts.length))
      return this.#delayIfRejected(undefined);
    if (existing !== undefined) return this.#delayIfRejected(this.#joinPendingCheck(existing));
    const check = new Promise<Verdict>(done => {
      attempts.push({ ...attempt, done });
    });
    this.#attemptsByAddress.set(address, attempts);
    this.#waitingCount += 1;
    this.#checks.set(id, check);
    void check.then(isCorrect => {
      if (isCorrect === false) this.#checks.set(id, false);
      else this.#checks.delete(id);
      const [oldest = ''] = this.#checks.keys();
      if (this.#checks.size > MAX_TRACKED_ENTRIES) this.#checks.delete(oldest);
    });
    void this.#checkNext();
    return check;
  }

  async #delayIfRejected(verdict: Verdict | Promise<Verdict>): Promise<Verdict> {
    const isCorrect = await verdict;
    if (isCorrect !== true) await sleep(this.#platform.clock, REJECTION_DELAY_MS);
    return isCorrect;
  }

  /** Waits for the result of an identical pending check; undefined if too many attempts are already waiting. */
  async #joinPendingCheck(check: Promise<Verdict>): Promise<Verdict> {
    if (!this.#memory.reserve(DUPLICATE_ATTEMPT_COST_BYTES)) return undefined;
    const isCorrect = await check;
    this.#memory.release(DUPLICATE_ATTEMPT_COST_BYTES);
    return isCorrect;
  }

  /**
   * Rejects the newest attempt in the longest queue, so that a few busy addresses cannot starve the rest. Returns
   * false if the caller's own queue would be at least as long with its new attempt.
   */
  #evictFromLongestQueue(ownQueueLength: number): boolean {
    let longestQueue: LoginAttempt[] = [];
    for (const attempts of this.#attemptsByAddress.values())
      if (attempts.length > longestQueue.length) longestQueue = attempts;
    if (longestQueue.length <= ownQueueLength + 1) return false;
    const last = longestQueue.pop();
    this.#waitingCount -= 1;
    void this.#delayIfRejected(undefined).then(last?.done);
    return true;
  }

  async #checkNext(): Promise<void> {
    if (this.#isChecking) return;
    this.#timer?.stop();
    const next = this.#takeNextAttempt();
    if (next === undefined) return;
    this.#isChecking = true;
    const { password, hash, source, isCached, done } = next;
    const isCorrect = await (isCached() ||
      verifyPassword(this.#platform, password, hash).catch(() => undefined));
    this.#isChecking = false;
    // Success does not reset the backoff: it may come from another client at the attacker's address.
    if (isCorrect === false) this.#recordFailure(source);
    done(isCorrect);
    void this.#checkNext();
  }

  /** Dequeues the next attempt that is not backing off. If all are, sets a timer for the earliest. */
  #takeNextAttempt(): LoginAttempt | undefined {
    const now = this.#platform.clock.now();
    let earliest = Number.POSITIVE_INFINITY;
    for (const [address, attempts] of this.#attemptsByAddress) {
      for (const [index, { source }] of attempts.entries()) {
        const allowedAt = this.#nextAllowedAt(source);
        earliest = Math.min(earliest, allowedAt);
        if (allowedAt > now) continue;
        const [next] = attempts.splice(index, 1);
        this.#attemptsByAddress.delete(address);
        if (attempts.length > 0) this.#attemptsByAddress.set(address, attempts);
        this.#waitingCount -= 1;
        return next;
      }
    }
    if (earliest < Number.POSITIVE_INFINITY)
      this.#timer = this.#platform.clock.after(earliest - now, () => void this.#checkNext());
    return undefined;
  }

  #nextAllowedAt(source: string): number {
    const failures = this.#failedLogins.get(source);
    if (failures === undefined) return 0;
    return failures.lastFailedAt + Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** (failures.count - 1));
  }

  #recordFailure(source: string): void {
    const now = this.#platform.clock.now();
    const previous = this.#failedLogins.get(source);
    // Delete before setting, to keep the map in LRU order.
    this.#failedLogins.delete(source);
    const count = (previous?.count ?? 0) + 1;
    this.#failedLogins.set(source, { count, lastFailedAt: now });
    if (count === FAILED_LOGINS_BEFORE_WARNING) {
      // Omit the user name, since the user may have typed the password there by mistake.
      const [address = ''] = source.split(' ');
      const message = `${address} has sent ${count} wrong passwords for one user`;
      emitEvent({ event: 'wrong-passwords', level: 'warn', message, address });
    }
    for (const [oldest, { lastFailedAt }] of this.#failedLogins) {
      if (now - lastFailedAt < FAILURE_RETENTION_MS && this.#failedLogins.size <= MAX_TRACKED_ENTRIES) break;
      this.#failedLogins.delete(oldest);
    }
  }

  /** Rejects the queued attempts with BUSY. Otherwise a node that has stopped would keep hashing their passwords. */
  dropQueuedAttempts(): void {
    this.#timer?.stop();
    for (const attempts of this.#attemptsByAddress.values()) for (const { done } of attempts) done(undefined);
    this.#attemptsByAddress.clear();
    this.#waitingCount = 0;
  }

  /**
   * Hashes a new password. Such hashes run one at a time, in a queue separate from that of the password checks. The queue
   * keeps a request of `requestBytes` even after it has timed out, and throws BUSY if it has no memory for that.
   */
  hash(password: string, requestBytes: number): Promise<string> {
    const bytes = QUEUED_HASH_COST_BYTES + requestBytes;
    if (!this.#memory.reserve(bytes))
      rejectRequest('BUSY', 'too many new passwords are waiting to be hashed; try again later');
    const hash = this.#hashQueue.run(async () => {
      const newHash = await hashPassword(this.#platform, password);
      this.verified.add(newHash, fingerprintOf(password, newHash));
      return newHash;
    });
    const release = (): void => this.#memory.release(bytes);
    void hash.then(release, release);
    return hash;
  }
}

/** Returns a salted scrypt hash in the PHC string format. */
export async function hashPassword(platform: Platform, password: string): Promise<string> {
  const salt = randomBytes(SALT_BYTES).toString('base64').replaceAll('=', '');
  const derived = await deriveKey(platform, password, SCRYPT_COST, salt);
  return `$scrypt$${SCRYPT_COST}$${salt}$${derived.toString('base64').replaceAll('=', '')}`;
}

/** An IPv6 /64 usually belongs to one subscriber, so it counts as one address. */
function networkOf(address: string): string {
  if (!address.includes(':') || address.includes('.')) return address;
  const [start = [], end] = address.split('::').map(part => part.split(':'));
  const missing = end === undefined ? 0 : 8 - start.length - end.length;
  return [...start, ...Array<string>(Math.max(0, missing)).fill('0'), ...(end ?? [])].slice(0, 4).join(':');
}

async function verifyPassword(platform: Platform, password: string, hash: string): Promise<boolean> {
  const [, , cost = '', salt = '', encodedHash = ''] = hash.split('$');
  const expected = Buffer.from(encodedHash, 'base64');
  const actual = await deriveKey(platform, password, cost, salt);
  return expected.length === actual.length && timingSafeEqual(expected, actual);
}

/** `cost` and `salt` as in the PHC string format. */
function deriveKey(platform: Platform, password: string, cost: string, salt: string): Promise<Buffer> {
  const [ln = 0, r = 0, p = 0] = cost.split(',').map(part => Number(part.split('=')[1]));
  const options = { N: 2 ** ln, r, p, maxmem: 2 ** ln * r * 256 };
  return platform.scrypt(password, Buffer.from(salt, 'base64'), HASH_BYTES, options);
}
