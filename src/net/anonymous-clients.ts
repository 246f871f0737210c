/*
 * With access control on, unauthenticated connections share a small memory budget of their own, separate from that of
 * logged-in users. When it is exceeded, the connections with the highest product of memory and age are evicted.
 * Rejecting new connections instead would lock users out.
 */
import type { Socket } from 'node:net';
import type { Identity } from '../ports/requests.ts';
import type { MemoryBudget, Reservable } from './client-limits.ts';
import type { RaftService } from './raft-service.ts';

/** The baseline cost of an idle connection. */
const IDLE_CONNECTION_COST_BYTES = 4_096;
/** Eviction continues down to this fraction of the budget, so that the sort in `#shrink` is rarely needed. */
const LOW_WATER_MARK_RATIO = 0.875;
/** How long a connection has to log in before it can lose its slot to a new one. */
const LOGIN_GRACE_MS = 1_000;

export interface MemoryHolder {
  /** An estimate of the memory that the connection currently holds. */
  readonly heldBytes: number;
  /** From the client certificate. Absent during the TLS handshake. */
  readonly identity?: Identity;
  evict(): void;
}

/** The part of the `Frontend` that this budget depends on. */
interface Host {
  readonly service: Pick<RaftService, 'isAccessControlOn' | 'recognizes'>;
  readonly received: MemoryBudget;
  now(): number;
}

export class AnonymousClients {
  readonly #host: Host;
  readonly #maxBytes: number;
  /** The last measured size of each connection, oldest connection first. */
  readonly #bytesByAccount = new Map<Account, number>();
  #totalBytes = 0;

  constructor(host: Host, maxBytes: number) {
    this.#host = host;
    this.#maxBytes = maxBytes;
  }

  /** Without access control nobody logs in, and this budget does not apply. */
  get isEnforced(): boolean {
    return this.#host.service.isAccessControlOn;
  }

  open(socket: Socket): Account {
    const holder = { heldBytes: 0, evict: () => socket.destroy() };
    const account = new Account(this, this.#host.received, holder, this.#host.now());
    this.#bytesByAccount.set(account, 0);
    socket.once('close', () => this.remove(account));
    account.check();
    return account;
  }

  remove(account: Account): void {
    this.#totalBytes -= this.#bytesByAccount.get(account) ?? 0;
    this.#bytesByAccount.delete(account);
  }

  /** Treats a client certificate as a login once its user exists, which can happen at any time. */
  checkCertificate(account: Account): void {
    const { identity } = account.holder;
    if (identity !== undefined && this.#host.service.recognizes(identity)) account.logIn();
  }

  /** Updates a connection's recorded memory use, and evicts connections if the budget is exceeded. */
  measure(account: Account): void {
    this.checkCertificate(account);
    const previousBytes = this.#bytesByAccount.get(account);
    if (previousBytes === undefined) return;
    const bytes = IDLE_CONNECTION_COST_BYTES + account.holder.heldBytes;
    this.#bytesByAccount.set(account, bytes);
    this.#totalBytes += bytes - previousBytes;
    if (this.#totalBytes > this.#maxBytes) this.#shrink();
  }

  /** Measures all connections periodically, since not every protocol reports each byte that it receives. */
  sweep(): void {
    if (this.isEnforced) for (const account of this.#bytesByAccount.keys()) this.measure(account);
  }

  /** Evicts the oldest anonymous connection to free a slot. Returns false if none is past its grace period. */
  evictOldest(): boolean {
    const [oldest] = this.#bytesByAccount.keys();
    if (!this.isEnforced || oldest === undefined) return false;
    if (this.#host.now() - oldest.openedAt < LOGIN_GRACE_MS) return false;
    this.#evict(oldest);
    return true;
  }

  #shrink(): void {
    const now = this.#host.now();
    const costs = Array.from(this.#bytesByAccount, ([account, bytes]) => ({
      account,
      cost: bytes * (now - account.openedAt + 1),
    }));
    // Evict an oversized connection first, so that it does not cause smaller ones to be evicted.
    const oversized = costs.find(
      ({ account }) => (this.#bytesByAccount.get(account) ?? 0) > this.#maxBytes / 2,
    );
    if (oversized !== undefined) oversized.cost = Number.MAX_VALUE;
    for (const { account } of costs.sort((a, b) => b.cost - a.cost)) {
      if (this.#totalBytes <= this.#maxBytes * LOW_WATER_MARK_RATIO) return;
      this.#evict(account);
    }
  }

  #evict(account: Account): void {
    this.remove(account);
    account.holder.evict();
  }
}

/** Charges a connection's memory to the anonymous budget until it logs in, and to the main budget afterwards. */
export class Account implements Reservable {
  readonly openedAt: number;
  /** Replaced when the protocol of the connection is known. */
  holder: MemoryHolder;
  readonly #anonymous: AnonymousClients;
  readonly #requestBudget: MemoryBudget;
  #isLoggedIn = false;
  #reservedBytes = 0;

  constructor(anonymous: AnonymousClients, received: MemoryBudget, holder: MemoryHolder, now: number) {
    this.#anonymous = anonymous;
    this.#requestBudget = received;
    this.holder = holder;
    this.openedAt = now;
  }

  get isAnonymous(): boolean {
    return !this.#isLoggedIn && this.#anonymous.isEnforced;
  }

  /** Called when a user or a peer has authenticated on this connection. */
  logIn(): void {
    this.#isLoggedIn = true;
    this.#anonymous.remove(this);
  }

  /** Call when memory use may have grown. For an anonymous client, this can evict this or other connections. */
  check(): void {
    if (this.isAnonymous) this.#anonymous.measure(this);
  }

  /** Always succeeds for an anonymous client, whose memory is limited by `check` instead. */
  reserve(bytes: number): boolean {
    if (this.isAnonymous) return true;
    if (!this.#requestBudget.reserve(bytes)) return false;
    this.#reservedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    // Some of these bytes may date from before the login, and were never reserved.
    const reserved = Math.min(bytes, this.#reservedBytes);
    this.#reservedBytes -= reserved;
    this.#requestBudget.release(reserved);
  }
}
