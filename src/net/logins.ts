import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { emitEvent } from '../ports/events.ts';
import type { Access } from '../state/access.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { boundedByHeap } from './heap.ts';
import { PasswordCache } from './password-cache.ts';

/** The cost of a new hash: 16 MiB, and about 0.2 s of a processor (the least that OWASP advises for scrypt). */
const SCRYPT_COST = 'ln=14,r=8,p=5';
const HASH_BYTES = 32;
const SALT_BYTES = 16;

/** Milliseconds until the next attempt after a wrong password. The wait doubles with each further wrong password. */
const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 1_000;
/** Milliseconds before a refusal that needed no hash is sent. It slows down clients that flood a node with logins. */
const REJECTION_DELAY_MS = 200;
/** Milliseconds after which wrong passwords are forgotten, and the number of users and addresses to remember. */
const FAILURE_RETENTION_MS = 600_000;
const MAX_TRACKED_ENTRIES = 10_000;
/** Wrong passwords of one user from one address after which the node prints a warning. */
const FAILURES_BEFORE_WARNING = 20;
/** The most waiting attempts: from one address, and from all addresses. */
const MAX_WAITING_PER_ADDRESS = 32;
const MAX_WAITING_ATTEMPTS = 1_024;
/** The memory of an attempt that shares a pending check, and of all such attempts. It outlasts their connections. */
const JOINED_ATTEMPT_BYTES = 8_192;
const MAX_JOINED_BYTES = 268_435_456;

/** An attempt to log in. */
interface LoginAttempt {
  /** The address and the user, which are slowed down together after a wrong password. */
  readonly source: string;
  readonly password: string;
  readonly hash: string;
  /** Whether the password is in the cache by now, which saves the hash. */
  readonly isCached: () => boolean;
  /** Undefined: the password could not be checked, for example because there was too little memory. */
  readonly done: (isCorrect: boolean | undefined) => void;
}

/** The wrong passwords of one user from one address. */
interface FailedLogins {
  readonly count: number;
  readonly lastFailedAt: number;
}

const BAD_CREDENTIALS = failure('UNAUTHENTICATED', 'the name of the user or the password is wrong');
const BUSY = failure('BUSY', 'the node has too many passwords to check; try again later');

/**
 * Checks passwords. A hash is slow on purpose, so it is computed outside the main thread. Only one is computed at a
 * time, because the same few threads sync the log to disk.
 *
 * Addresses take turns. After a wrong password, the next attempt of this user from this address has to wait. Right
 * passwords are cached as fingerprints, with a key that only this process has. So a thousand clients of one user can
 * connect at once. While somebody guesses, the `PasswordCache` sends right passwords through the queue, too.
 */
export class PasswordVerifier {
  readonly #access: () => Access | undefined;
  readonly #fingerprintKey = randomBytes(32);
  /** Used for users who do not exist or have no password, so that their check takes the same time. */
  readonly #dummyHash = `$scrypt$${SCRYPT_COST}$${randomBytes(SALT_BYTES).toString('base64')}$`;
  readonly #cache = new PasswordCache();
  /** Waiting attempts by address. The address whose turn is next comes first. */
  readonly #waiting = new Map<string, LoginAttempt[]>();
  #waitingCount = 0;
  #joinedCount = 0;
  /**
   * Checks by address, user and password: the pending ones, and `false` for the latest wrong ones. So a program that
   * keeps sending an old password costs one hash, not one for each attempt.
   */
  readonly #checks = new Map<string, Promise<boolean | undefined> | false>();
  readonly #failedLogins = new Map<string, FailedLogins>();
  #isChecking = false;
  #timer: NodeJS.Timeout | undefined;
  #hashQueue: Promise<unknown> = Promise.resolve();

  /** `access`: the users, as this node knows them now. */
  constructor(access: () => Access | undefined) {
    this.#access = access;
  }

  /**
   * Resolves with the login of a user, or with a failure. The failure does not reveal whether the user exists.
   * `isTrusted`: the password is no guess, since it comes from a token or was just accepted on the same connection.
   */
  async logIn(
    name: string,
    password: string,
    remoteAddress: string,
    isTrusted = false,
  ): Promise<number | Failure> {
    const address = networkOf(remoteAddress);
    const user = this.#access()?.user(name);
    const fingerprint = createHmac('sha256', this.#fingerprintKey).update(password).digest();
    const isCached = () => user !== undefined && this.#cache.has(user.login, fingerprint);
    if (user !== undefined) {
      const isHit = isTrusted
        ? isCached()
        : this.#cache.lookUp(user.login, fingerprint, address, performance.now());
      if (isHit) return user.login;
    }
    const attempt = { source: `${address} ${name}`, password, hash: user?.hash || this.#dummyHash, isCached };
    const isCorrect = await this.#check(attempt, address, fingerprint.toString('base64'));
    if (isCorrect === undefined) return BUSY;
    if (!isCorrect || user === undefined) return BAD_CREDENTIALS;
    this.#cache.add(user.login, fingerprint, address);
    return user.login;
  }

  /** Resolves with undefined when the password cannot be checked now. */
  #check(
    attempt: Omit<LoginAttempt, 'done'>,
    address: string,
    fingerprint: string,
  ): Promise<boolean | undefined> {
    const id = `${attempt.source} ${attempt.hash} ${fingerprint}`;
    const existing = this.#checks.get(id);
    if (existing === false) return delayIfRejected(false);
    const attempts = this.#waiting.get(address) ?? [];
    // A full queue also rejects a password that is pending. Otherwise a guess that escapes BUSY would be a hit.
    if (attempts.length >= MAX_WAITING_PER_ADDRESS) return delayIfRejected(undefined);
    if (this.#waitingCount >= MAX_WAITING_ATTEMPTS && !this.#evictFromLongestQueue(attempts.length))
      return delayIfRejected(undefined);
    if (existing !== undefined) return delayIfRejected(this.#joinPendingCheck(existing));
    const check = new Promise<boolean | undefined>(done => {
      attempts.push({ ...attempt, done });
    });
    this.#waiting.set(address, attempts);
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

  /** Shares the result of a pending check; undefined if too many attempts do so already. */
  async #joinPendingCheck(check: Promise<boolean | undefined>): Promise<boolean | undefined> {
    if (this.#joinedCount * JOINED_ATTEMPT_BYTES >= boundedByHeap(MAX_JOINED_BYTES)) return undefined;
    this.#joinedCount += 1;
    const isCorrect = await check;
    this.#joinedCount -= 1;
    return isCorrect;
  }

  /**
   * Refuses the last attempt of the address with the most waiting attempts, so that a few busy addresses cannot keep
   * out all others. `own`: the waiting attempts of the address that needs room. False if no address has more than that
   * address would have with its new attempt.
   */
  #evictFromLongestQueue(ownQueueLength: number): boolean {
    let longest: LoginAttempt[] = [];
    for (const attempts of this.#waiting.values()) if (attempts.length > longest.length) longest = attempts;
    if (longest.length <= ownQueueLength + 1) return false;
    const last = longest.pop();
    this.#waitingCount -= 1;
    setTimeout(() => last?.done(undefined), REJECTION_DELAY_MS).unref();
    return true;
  }

  async #checkNext(): Promise<void> {
    if (this.#isChecking) return;
    clearTimeout(this.#timer);
    const next = this.#takeNextAttempt();
    if (next === undefined) return;
    this.#isChecking = true;
    const { password, hash, source, isCached, done } = next;
    const isCorrect = await (isCached() || verifyPassword(password, hash).catch(() => undefined));
    this.#isChecking = false;
    // A right password does not reset the wait: it may come from another client at the address of a guesser.
    if (isCorrect === false) this.#recordFailure(source);
    done(isCorrect);
    void this.#checkNext();
  }

  /** Removes the next attempt that need not wait, from the address whose turn it is. If there is none, sets a timer. */
  #takeNextAttempt(): LoginAttempt | undefined {
    const now = performance.now();
    let soonest = Number.POSITIVE_INFINITY;
    for (const [address, attempts] of this.#waiting) {
      for (const [index, { source }] of attempts.entries()) {
        const allowedAt = this.#nextAllowedAt(source);
        soonest = Math.min(soonest, allowedAt);
        if (allowedAt > now) continue;
        const [next] = attempts.splice(index, 1);
        this.#waiting.delete(address);
        if (attempts.length > 0) this.#waiting.set(address, attempts);
        this.#waitingCount -= 1;
        return next;
      }
    }
    if (soonest < Number.POSITIVE_INFINITY)
      this.#timer = setTimeout(() => void this.#checkNext(), soonest - now).unref();
    return undefined;
  }

  #nextAllowedAt(source: string): number {
    const failures = this.#failedLogins.get(source);
    if (failures === undefined) return 0;
    return failures.lastFailedAt + Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** (failures.count - 1));
  }

  #recordFailure(source: string): void {
    const now = performance.now();
    const previous = this.#failedLogins.get(source);
    // Deleted first, so that it moves to the end of the map. The oldest come first there.
    this.#failedLogins.delete(source);
    const count = (previous?.count ?? 0) + 1;
    this.#failedLogins.set(source, { count, lastFailedAt: now });
    if (count === FAILURES_BEFORE_WARNING) {
      // The name is left out, since a user may have typed the password in its place.
      const [address = ''] = source.split(' ');
      const message = `${address} has sent ${count} wrong passwords for one user`;
      emitEvent({ event: 'wrong-passwords', level: 'warn', message, address });
    }
    for (const [oldest, { lastFailedAt }] of this.#failedLogins) {
      if (now - lastFailedAt < FAILURE_RETENTION_MS && this.#failedLogins.size <= MAX_TRACKED_ENTRIES) break;
      this.#failedLogins.delete(oldest);
    }
  }

  /** Resolves with the hash of a new password. These hashes, too, are computed one at a time. */
  hash(password: string): Promise<string> {
    const hash = this.#hashQueue.then(() => hashPassword(password));
    this.#hashQueue = hash.catch(() => {});
    return hash;
  }
}

/** The hash of a password, with a salt of its own. */
export async function hashPassword(password: string): Promise<string> {
  const salt = randomBytes(SALT_BYTES).toString('base64').replaceAll('=', '');
  const derived = await deriveKey(password, SCRYPT_COST, salt);
  return `$scrypt$${SCRYPT_COST}$${salt}$${derived.toString('base64').replaceAll('=', '')}`;
}

/**
 * IPv6 addresses with the same first 64 bits usually belong to one customer of a provider, so they count as one
 * address.
 */
function networkOf(address: string): string {
  if (!address.includes(':') || address.includes('.')) return address;
  const [start = [], end] = address.split('::').map(part => part.split(':'));
  const missing = end === undefined ? 0 : 8 - start.length - end.length;
  return [...start, ...Array<string>(Math.max(0, missing)).fill('0'), ...(end ?? [])].slice(0, 4).join(':');
}

/** Resolves with the same result, but delays a refusal. */
async function delayIfRejected<T>(existing: T | Promise<T>): Promise<T> {
  const isCorrect = await existing;
  if (isCorrect !== true) await new Promise(resolve => setTimeout(resolve, REJECTION_DELAY_MS).unref());
  return isCorrect;
}

async function verifyPassword(password: string, hash: string): Promise<boolean> {
  const [, , cost = '', salt = '', encodedHash = ''] = hash.split('$');
  const expected = Buffer.from(encodedHash, 'base64');
  const actual = await deriveKey(password, cost, salt);
  return expected.length === actual.length && timingSafeEqual(expected, actual);
}

/** `cost` and `salt` as in the PHC string format. */
function deriveKey(password: string, cost: string, salt: string): Promise<Buffer> {
  const [ln = 0, r = 0, p = 0] = cost.split(',').map(part => Number(part.split('=')[1]));
  const options = { N: 2 ** ln, r, p, maxmem: 2 ** ln * r * 256 };
  return new Promise((resolve, reject) => {
    scrypt(password, Buffer.from(salt, 'base64'), HASH_BYTES, options, (error, hash) => {
      if (error === null) resolve(hash);
      else reject(error);
    });
  });
}
