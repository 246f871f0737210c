import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import type { Access } from '../state/access.ts';
import { tell } from '../ports/events.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { boundedByHeap } from './heap.ts';
import { PasswordCache } from './password-cache.ts';

/** The cost of a new hash: 16 MiB, and about 0.2 s of a processor (the least that OWASP advises for scrypt). */
const COST = 'ln=14,r=8,p=5';
const HASH_BYTES = 32;
const SALT_BYTES = 16;

/** Milliseconds until the next attempt after a wrong password. The wait doubles with each further wrong password. */
const FIRST_WAIT = 50;
const LONGEST_WAIT = 1_000;
/** Milliseconds before a refusal that needed no hash is sent. It slows down clients that flood a node with logins. */
const PAUSE = 200;
/** Milliseconds after which wrong passwords are forgotten, and the number of users and addresses to remember. */
const FORGET = 600_000;
const MOST_REMEMBERED = 10_000;
/** Wrong passwords of one user from one address after which the node prints a warning. */
const MANY = 20;
/** The most waiting attempts: from one address, and from all addresses. */
const MOST_OF_ADDRESS = 32;
const MOST_WAITING = 1_024;
/** The memory of an attempt that shares a pending check, and of all such attempts. It outlasts their connections. */
const JOINED_ATTEMPT_BYTES = 8_192;
const MAX_JOINED_BYTES = 268_435_456;

/** An attempt to log in. */
interface Attempt {
  /** The address and the user, which are slowed down together after a wrong password. */
  readonly source: string;
  readonly password: string;
  readonly hash: string;
  /** Whether the password is in the cache by now, which saves the hash. */
  readonly isCached: () => boolean;
  /** Undefined: the password could not be checked, for example because there was too little memory. */
  readonly done: (isRight: boolean | undefined) => void;
}

/** The wrong passwords of one user from one address. */
interface Wrong {
  readonly count: number;
  readonly at: number;
}

const REFUSED = failure('UNAUTHENTICATED', 'the name of the user or the password is wrong');
const BUSY = failure('BUSY', 'the node has too many passwords to check; try again later');

/**
 * Checks passwords. A hash is slow on purpose, so it is computed outside the main thread. Only one is computed at a
 * time, because the same few threads sync the log to disk.
 *
 * Addresses take turns. After a wrong password, the next attempt of this user from this address has to wait. Right
 * passwords are cached as fingerprints, with a key that only this process has. So a thousand clients of one user can
 * connect at once. While somebody guesses, the `PasswordCache` sends right passwords through the queue, too.
 */
export class Logins {
  readonly #access: () => Access | undefined;
  readonly #key = randomBytes(32);
  /** Used for users who do not exist or have no password, so that their check takes the same time. */
  readonly #dummyHash = `$scrypt$${COST}$${randomBytes(SALT_BYTES).toString('base64')}$`;
  readonly #cache = new PasswordCache();
  /** Waiting attempts by address. The address whose turn is next comes first. */
  readonly #waiting = new Map<string, Attempt[]>();
  #waitingCount = 0;
  #joinedCount = 0;
  /**
   * Checks by address, user and password: the pending ones, and `false` for the latest wrong ones. So a program that
   * keeps sending an old password costs one hash, not one for each attempt.
   */
  readonly #checks = new Map<string, Promise<boolean | undefined> | false>();
  readonly #wrong = new Map<string, Wrong>();
  #isChecking = false;
  #timer: NodeJS.Timeout | undefined;
  #hashing: Promise<unknown> = Promise.resolve();

  /** `access`: the users, as this node knows them now. */
  constructor(access: () => Access | undefined) {
    this.#access = access;
  }

  /**
   * Resolves with the login of a user, or with a failure. The failure does not reveal whether the user exists.
   * `isTrusted`: the password is no guess, since it comes from a token or was just accepted on the same connection.
   */
  async logIn(name: string, password: string, from: string, isTrusted = false): Promise<number | Failure> {
    const address = networkOf(from);
    const user = this.#access()?.user(name);
    const fingerprint = createHmac('sha256', this.#key).update(password).digest();
    const isCached = () => user !== undefined && this.#cache.has(user.login, fingerprint);
    if (user !== undefined) {
      const isHit = isTrusted
        ? isCached()
        : this.#cache.lookUp(user.login, fingerprint, address, performance.now());
      if (isHit) return user.login;
    }
    const attempt = { source: `${address} ${name}`, password, hash: user?.hash || this.#dummyHash, isCached };
    const isRight = await this.#check(attempt, address, fingerprint.toString('base64'));
    if (isRight === undefined) return BUSY;
    if (!isRight || user === undefined) return REFUSED;
    this.#cache.add(user.login, fingerprint, address);
    return user.login;
  }

  /** Resolves with undefined when the password cannot be checked now. */
  #check(attempt: Omit<Attempt, 'done'>, address: string, fingerprint: string): Promise<boolean | undefined> {
    const id = `${attempt.source} ${attempt.hash} ${fingerprint}`;
    const known = this.#checks.get(id);
    if (known === false) return later(false);
    const tries = this.#waiting.get(address) ?? [];
    // A full queue also rejects a password that is pending. Otherwise a guess that escapes BUSY would be a hit.
    if (tries.length >= MOST_OF_ADDRESS) return later(undefined);
    if (this.#waitingCount >= MOST_WAITING && !this.#makeRoom(tries.length)) return later(undefined);
    if (known !== undefined) return later(this.#join(known));
    const check = new Promise<boolean | undefined>(done => {
      tries.push({ ...attempt, done });
    });
    this.#waiting.set(address, tries);
    this.#waitingCount += 1;
    this.#checks.set(id, check);
    void check.then(isRight => {
      if (isRight === false) this.#checks.set(id, false);
      else this.#checks.delete(id);
      const [oldest = ''] = this.#checks.keys();
      if (this.#checks.size > MOST_REMEMBERED) this.#checks.delete(oldest);
    });
    void this.#checkNext();
    return check;
  }

  /** Shares the result of a pending check; undefined if too many attempts do so already. */
  async #join(check: Promise<boolean | undefined>): Promise<boolean | undefined> {
    if (this.#joinedCount * JOINED_ATTEMPT_BYTES >= boundedByHeap(MAX_JOINED_BYTES)) return undefined;
    this.#joinedCount += 1;
    const isRight = await check;
    this.#joinedCount -= 1;
    return isRight;
  }

  /**
   * Refuses the last attempt of the address with the most waiting attempts, so that a few busy addresses cannot keep
   * out all others. `own`: the waiting attempts of the address that needs room. False if no address has more than that
   * address would have with its new attempt.
   */
  #makeRoom(own: number): boolean {
    let longest: Attempt[] = [];
    for (const tries of this.#waiting.values()) if (tries.length > longest.length) longest = tries;
    if (longest.length <= own + 1) return false;
    const last = longest.pop();
    this.#waitingCount -= 1;
    setTimeout(() => last?.done(undefined), PAUSE).unref();
    return true;
  }

  async #checkNext(): Promise<void> {
    if (this.#isChecking) return;
    clearTimeout(this.#timer);
    const next = this.#take();
    if (next === undefined) return;
    this.#isChecking = true;
    const { password, hash, source, isCached, done } = next;
    const isRight = await (isCached() || matches(password, hash).catch(() => undefined));
    this.#isChecking = false;
    // A right password does not reset the wait: it may come from another client at the address of a guesser.
    if (isRight === false) this.#noteWrong(source);
    done(isRight);
    void this.#checkNext();
  }

  /** Removes the next attempt that need not wait, from the address whose turn it is. If there is none, sets a timer. */
  #take(): Attempt | undefined {
    const now = performance.now();
    let soonest = Number.POSITIVE_INFINITY;
    for (const [address, tries] of this.#waiting) {
      for (const [at, { source }] of tries.entries()) {
        const due = this.#dueAt(source);
        soonest = Math.min(soonest, due);
        if (due > now) continue;
        const [next] = tries.splice(at, 1);
        this.#waiting.delete(address);
        if (tries.length > 0) this.#waiting.set(address, tries);
        this.#waitingCount -= 1;
        return next;
      }
    }
    if (soonest < Number.POSITIVE_INFINITY)
      this.#timer = setTimeout(() => void this.#checkNext(), soonest - now).unref();
    return undefined;
  }

  #dueAt(source: string): number {
    const wrong = this.#wrong.get(source);
    if (wrong === undefined) return 0;
    return wrong.at + Math.min(LONGEST_WAIT, FIRST_WAIT * 2 ** (wrong.count - 1));
  }

  #noteWrong(source: string): void {
    const now = performance.now();
    const before = this.#wrong.get(source);
    // Deleted first, so that it moves to the end of the map. The oldest come first there.
    this.#wrong.delete(source);
    const count = (before?.count ?? 0) + 1;
    this.#wrong.set(source, { count, at: now });
    if (count === MANY) {
      // The name is left out, since a user may have typed the password in its place.
      const [address = ''] = source.split(' ');
      const message = `${address} has sent ${count} wrong passwords for one user`;
      tell({ event: 'wrong-passwords', level: 'warn', message, address });
    }
    for (const [oldest, { at }] of this.#wrong) {
      if (now - at < FORGET && this.#wrong.size <= MOST_REMEMBERED) break;
      this.#wrong.delete(oldest);
    }
  }

  /** Resolves with the hash of a new password. These hashes, too, are computed one at a time. */
  hash(password: string): Promise<string> {
    const hash = this.#hashing.then(() => hashOf(password));
    this.#hashing = hash.catch(() => {});
    return hash;
  }
}

/** The hash of a password, with a salt of its own. */
export async function hashOf(password: string): Promise<string> {
  const salt = randomBytes(SALT_BYTES).toString('base64').replaceAll('=', '');
  const derived = await derive(password, COST, salt);
  return `$scrypt$${COST}$${salt}$${derived.toString('base64').replaceAll('=', '')}`;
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
async function later<T>(known: T | Promise<T>): Promise<T> {
  const answer = await known;
  if (answer !== true) await new Promise(resolve => setTimeout(resolve, PAUSE).unref());
  return answer;
}

async function matches(password: string, hash: string): Promise<boolean> {
  const [, , cost = '', salt = '', wanted = ''] = hash.split('$');
  const right = Buffer.from(wanted, 'base64');
  const found = await derive(password, cost, salt);
  return right.length === found.length && timingSafeEqual(right, found);
}

/** `cost` and `salt` as in the PHC string format. */
function derive(password: string, cost: string, salt: string): Promise<Buffer> {
  const [ln = 0, r = 0, p = 0] = cost.split(',').map(part => Number(part.split('=')[1]));
  const options = { N: 2 ** ln, r, p, maxmem: 2 ** ln * r * 256 };
  return new Promise((resolve, reject) => {
    scrypt(password, Buffer.from(salt, 'base64'), HASH_BYTES, options, (error, hash) => {
      if (error === null) resolve(hash);
      else reject(error);
    });
  });
}
