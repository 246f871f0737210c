/*
 * With access control on, connections that have not logged in share a small memory budget of their own, and take nothing
 * from the budget for the requests of users. When it is exceeded, the connections that have held the most for the longest
 * time are closed. Rejecting new ones instead would keep users from logging in.
 */
import type { Socket } from 'node:net';
import type { Identity, Service } from '../ports/requests.ts';
import type { MemoryBudget, Reservable } from './client-limits.ts';

/** The memory of a connection that holds nothing else. */
const CONNECTION_BYTES = 4_096;
/** Evictions go on until this fraction of the budget is used, so that the connections are sorted only now and then. */
const LOW_WATER_MARK = 0.875;
/** Milliseconds that a connection has to log in before it can lose its slot to a new one. */
const LOGIN_GRACE_MS = 1_000;

/** What the budget needs to know about a connection. */
export interface MemoryHolder {
  /** The approximate bytes that the connection holds now. */
  readonly heldBytes: number;
  /** Who the client is, by its certificate. Missing during the handshake. */
  readonly identity?: Identity;
  /** Closes the connection. */
  evict(): void;
}

/** The part of a server that this budget depends on. */
interface Host {
  readonly service: Pick<Service, 'isAccessControlOn' | 'recognizes'>;
  readonly received: MemoryBudget;
  now(): number;
}

/** The connections that have not logged in. */
export class AnonymousClients {
  readonly #host: Host;
  readonly #maxBytes: number;
  /** The bytes of each connection when it was last measured. The oldest comes first. */
  readonly #accounts = new Map<Account, number>();
  #total = 0;

  constructor(host: Host, maxBytes: number) {
    this.#host = host;
    this.#maxBytes = maxBytes;
  }

  /** Without access control nobody logs in, and this budget does not apply. */
  get isEnforced(): boolean {
    return this.#host.service.isAccessControlOn === true;
  }

  /** Opens the account of a new connection. */
  open(socket: Socket): Account {
    const holder = { heldBytes: 0, evict: () => socket.destroy() };
    const account = new Account(this, this.#host.received, holder, this.#host.now());
    this.#accounts.set(account, 0);
    socket.once('close', () => this.remove(account));
    account.check();
    return account;
  }

  remove(account: Account): void {
    this.#total -= this.#accounts.get(account) ?? 0;
    this.#accounts.delete(account);
  }

  /** Counts a client certificate as a login if this node knows its user, which it may learn at any time. */
  checkCertificate(account: Account): void {
    const { identity } = account.holder;
    if (identity !== undefined && this.#host.service.recognizes?.(identity)) account.logIn();
  }

  /** Measures a connection, and evicts some if the budget is exceeded. */
  measure(account: Account): void {
    this.checkCertificate(account);
    const before = this.#accounts.get(account);
    if (before === undefined) return;
    const bytes = CONNECTION_BYTES + account.holder.heldBytes;
    this.#accounts.set(account, bytes);
    this.#total += bytes - before;
    if (this.#total > this.#maxBytes) this.#shrink();
  }

  /** Measures all connections, since not every protocol reports each byte that it receives. Called regularly. */
  sweep(): void {
    if (this.isEnforced) for (const account of this.#accounts.keys()) this.measure(account);
  }

  /** Frees a connection slot for a new client; false if no connection has had its time to log in. */
  evictOldest(): boolean {
    const [oldest] = this.#accounts.keys();
    if (!this.isEnforced || oldest === undefined) return false;
    if (this.#host.now() - oldest.openedAt < LOGIN_GRACE_MS) return false;
    this.#evict(oldest);
    return true;
  }

  #shrink(): void {
    const now = this.#host.now();
    const costs = Array.from(this.#accounts, ([account, bytes]) => ({
      account,
      cost: bytes * (now - account.openedAt + 1),
    }));
    // A connection that exceeds the budget by itself must not take others with it.
    const offender = costs.find(({ account }) => (this.#accounts.get(account) ?? 0) > this.#maxBytes / 2);
    if (offender !== undefined) offender.cost = Number.MAX_VALUE;
    for (const { account } of costs.sort((a, b) => b.cost - a.cost)) {
      if (this.#total <= this.#maxBytes * LOW_WATER_MARK) return;
      this.#evict(account);
    }
  }

  #evict(account: Account): void {
    this.remove(account);
    account.holder.evict();
  }
}

/** Charges the memory of one connection to the anonymous clients until it logs in, and to the users afterwards. */
export class Account implements Reservable {
  readonly openedAt: number;
  /** Replaced when the protocol of the connection is known. */
  holder: MemoryHolder;
  readonly #anonymous: AnonymousClients;
  readonly #received: MemoryBudget;
  #isLoggedIn = false;
  /** The bytes that are reserved in `#received`. */
  #reserved = 0;

  constructor(anonymous: AnonymousClients, received: MemoryBudget, holder: MemoryHolder, now: number) {
    this.#anonymous = anonymous;
    this.#received = received;
    this.holder = holder;
    this.openedAt = now;
  }

  get isAnonymous(): boolean {
    return !this.#isLoggedIn && this.#anonymous.isEnforced;
  }

  /** A user or another node has proved its identity on this connection. */
  logIn(): void {
    this.#isLoggedIn = true;
    this.#anonymous.remove(this);
  }

  /** The connection may hold more than before. If it is anonymous, this may close it or others. */
  check(): void {
    if (this.isAnonymous) this.#anonymous.measure(this);
  }

  /** Reserves memory for a request. That of an anonymous client is measured instead. */
  reserve(bytes: number): boolean {
    if (this.isAnonymous) return true;
    if (!this.#received.reserve(bytes)) return false;
    this.#reserved += bytes;
    return true;
  }

  release(bytes: number): void {
    // Some of them may be from before the login.
    const reserved = Math.min(bytes, this.#reserved);
    this.#reserved -= reserved;
    this.#received.release(reserved);
  }
}
