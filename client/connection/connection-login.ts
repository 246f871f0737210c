/*
 * How a connection recovers from UNAUTHENTICATED. A refusal may be temporary: a password is changed in two steps, in
 * its file and in the cluster, and a client may notice either step first.
 */
import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Failure } from '../../src/wire/errors.ts';
import type { SentRequest } from '../../src/wire/request-fields.ts';
import { refusalBackoffMs } from './backoff.ts';
import type { Reply } from './link.ts';
import { basicAuthHeader, type Login } from './login.ts';

/** The id of the login request. The ids of calls are numbers. */
export const LOGIN_REQUEST_ID = 'login';
/**
 * This timeout is long because password hashing is slow when many clients log in, and requests handled before the login
 * completes would count as anonymous.
 */
const LOGIN_TIMEOUT_MS = 60_000;
/**
 * Requests wait behind a login. A login that repeats a refused password will probably fail, so it gets a short timeout.
 */
const REPEATED_LOGIN_TIMEOUT_MS = 1_000;
const BUSY_RETRY_DELAY_MS = 200;
const MAX_LOGIN_BACKOFF_MS = 8_000;
/**
 * A password that does not come from a file cannot change. Once it has been rejected for this long, errors have
 * `needsRestart`.
 */
const FIXED_PASSWORD_GRACE_MS = 60_000;

export function isUnauthenticated(error: unknown): error is Failure {
  return (error as Partial<Failure> | null | undefined)?.code === 'UNAUTHENTICATED';
}

/** Chooses the current password or, while the cluster refuses that, the last one that it has accepted. */
class Passwords {
  static readonly #byLogin = new WeakMap<Login, Passwords>();
  readonly #login: Login;
  #accepted: string | undefined;
  #refused: string | undefined;
  #lockedOutSince: number | undefined;

  /** All links of a client share one instance, since the client may reconnect in the middle of a password change. */
  static of(login: Login): Passwords {
    return Passwords.#byLogin.getOrInsertComputed(login, () => new Passwords(login));
  }

  constructor(login: Login) {
    this.#login = login;
  }

  get next(): string {
    const password = this.#login.password();
    return password === this.#refused ? (this.#accepted ?? password) : password;
  }

  recordAccepted(password: string): void {
    this.#accepted = password;
    this.#lockedOutSince = undefined;
  }

  recordRefused(password: string): void {
    if (password === this.#accepted) this.#accepted = undefined;
    else this.#refused = password;
  }

  /**
   * Records that no password works at present, and returns the error to report. After `FIXED_PASSWORD_GRACE_MS`, the
   * error for a fixed password has `needsRestart`. Retry loops that can give up all check that flag, so nested loops
   * end together.
   */
  recordLockout(error: Failure, now: number): Failure {
    this.#lockedOutSince ??= now;
    const needsRestart = this.#login.isFixed && now - this.#lockedOutSince >= FIXED_PASSWORD_GRACE_MS;
    return needsRestart ? { ...error, needsRestart } : error;
  }
}

interface LoginChannel {
  send(request: SentRequest<'auth'>): void;
  idsInFlight(): Iterable<number>;
}

/** The login of a connection with the line protocol. The node handles later requests only after it has checked it. */
export class LineLogin {
  readonly #login: Login;
  readonly #passwords: Passwords;
  readonly #clock: Clock;
  readonly #random: () => number;
  readonly #channel: LoginChannel;
  #sentPassword = '';
  #isPending = false;
  /** Why the last login has failed. */
  #error: Failure | undefined;
  /**
   * The refusal that made the last login repeat a password. It remains the error to report unless that login succeeds.
   */
  #refusal: Failure | undefined;
  /**
   * The calls that were in flight when the last login was sent. The node may have checked them against the previous
   * login.
   */
  #idsBeforeLogin: ReadonlySet<number> = new Set();
  #failures = 0;
  /** When the same password may be sent again. */
  #repeatAt = 0;
  #retryTimer: Timer | undefined;

  constructor(
    login: Login,
    { clock, random }: { clock: Clock; random: () => number },
    channel: LoginChannel,
  ) {
    this.#login = login;
    this.#passwords = Passwords.of(login);
    this.#clock = clock;
    this.#random = random;
    this.#channel = channel;
  }

  start(): void {
    this.#send(this.#login.password(), undefined);
  }

  stop(): void {
    this.#retryTimer?.stop();
  }

  #send(password: string, refusal: Failure | undefined): void {
    this.#sentPassword = password;
    this.#refusal = refusal;
    this.#isPending = true;
    this.#idsBeforeLogin = new Set(this.#channel.idsInFlight());
    const timeout = refusal === undefined ? LOGIN_TIMEOUT_MS : REPEATED_LOGIN_TIMEOUT_MS;
    this.#channel.send({ id: LOGIN_REQUEST_ID, op: 'auth', user: this.#login.user, password, timeout });
  }

  handleReply(reply: Reply): void {
    const error = reply.ok ? undefined : (reply.error as Failure | undefined);
    this.#isPending = false;
    if (reply.ok) this.#passwords.recordAccepted(this.#sentPassword);
    this.#error = error?.retry === true ? (this.#refusal ?? error) : error;
    if (this.#error?.retry === true) {
      this.#retryTimer = this.#clock.after(BUSY_RETRY_DELAY_MS, () => this.start());
      return;
    }
    // It is a lockout only if a request was refused too. A cluster without access control serves a connection whose
    // login failed.
    if (isUnauthenticated(error) && !error.retry && this.#refusal !== undefined)
      this.#error = this.#passwords.recordLockout(error, this.#clock.now());
    this.#failures = reply.ok ? 0 : this.#failures + 1;
    // A node may accept a login and still refuse the requests, so a repeated login is followed by a pause in any case.
    const needsPause = !reply.ok || this.#refusal !== undefined;
    const pauseMs = needsPause ? refusalBackoffMs(this.#failures, MAX_LOGIN_BACKOFF_MS, this.#random) : 0;
    this.#repeatAt = this.#clock.now() + pauseMs;
  }

  /**
   * Returns the error to report for a request or a stream. After UNAUTHENTICATED, logs in again if the password has changed
   * or the backoff has passed. The error is retryable if a newer login may help, and otherwise that of the failed login.
   */
  handleError(error: unknown, id?: number): unknown {
    if (!isUnauthenticated(error)) return error;
    if (!this.#isPending && this.#error?.retry !== true) {
      const isOutdated = this.#error === undefined && id !== undefined && this.#idsBeforeLogin.has(id);
      if (isOutdated) return { ...error, retry: true };
      this.#passwords.recordRefused(this.#sentPassword);
      const password = this.#passwords.next;
      if (password !== this.#sentPassword) this.#send(password, undefined);
      else if (this.#clock.now() >= this.#repeatAt) this.#send(password, this.#error ?? error);
    }
    if (this.#isPending) return { ...error, retry: true };
    // The node accepts the login but refuses the request. It may be behind, and not know that the leader has
    // invalidated the login.
    return this.#error ?? (id === undefined ? { ...error, retry: true } : { ...error, loginAccepted: true });
  }
}

/** The login of one gRPC call. */
export interface CallLogin {
  readonly authorization: string;
  recordAccepted(): void;
  /** Returns the error to report. It is retryable if another password may help, or the call was an open stream. */
  handleError(error: Failure, wasAccepted: boolean): Failure;
}

/** Over gRPC, each call is a login. */
export function loginForCall(login: Login, clock: Clock): CallLogin {
  const passwords = Passwords.of(login);
  const password = passwords.next;
  return {
    authorization: basicAuthHeader(login.user, password),
    recordAccepted: () => passwords.recordAccepted(password),
    handleError(error, wasAccepted) {
      if (!isUnauthenticated(error)) return error;
      passwords.recordRefused(password);
      if (wasAccepted || passwords.next !== password) return { ...error, retry: true };
      return passwords.recordLockout(error, clock.now());
    },
  };
}
