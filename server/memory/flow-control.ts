/*
 * The limits that all connections of a node share. admission.ts explains how a request passes them. The accounts
 * `replies` and `anonymous` count memory that is already allocated, so at their limits this class disconnects clients.
 */
import type { Clock } from '../../src/ports/clock.ts';
import { CLIENT_STALLED_AFTER_MS } from '../../src/wire/limits.ts';
import { DecodedParts } from './decoded-parts.ts';
import { DecompressionBudget } from './decompression-budget.ts';
import { HeapGuard } from './heap-guard.ts';
import type { Account, Ledger } from './ledger.ts';
import { ReplyReservations } from './reply-reservations.ts';

/** Calls that are charged at most this much fit into the margins of any heap. */
const ALWAYS_FITTING_CALL_BYTES = 524_288;
/** What an abandoned call or connection keeps alive besides its requests. */
export const ABANDONED_CALL_BYTES = 8_192;
/** Nothing tells when abandoned requests are freed, so their total decays. */
const ABANDONED_HALF_LIFE_MS = 10_000;
/** What a pending line may yet take, as it is logged or forwarded, applied and answered. */
const GROWTH_BYTES_PER_LINE = 768;
/** Eviction continues down to this fraction of the account, so that the connections are rarely sorted. */
const LOW_WATER_MARK_RATIO = 0.875;
/** How long a connection has to log in before it can lose its slot to a new one. */
const LOGIN_GRACE_MS = 1_000;

/** Why the node takes memory back from a client: it does not read, it has not logged in, or the heap is full of clients. */
export type DisconnectCause = 'stalled' | 'anonymous' | 'crowded';

/** A `ConnectionFlow`, as a candidate for disconnection. */
interface Holder {
  readonly bytes: number;
  readonly openedAt: number;
  readonly isAnonymous: boolean;
  readonly msWithoutProgress: number;
  readonly hasReservations: boolean;
  readonly stalledParts: { readonly bytes: number };
  disconnect(cause: DisconnectCause): void;
}

export class FlowControl {
  readonly accounts: Ledger['accounts'];
  readonly clock: Clock;
  readonly reservations: ReplyReservations;
  readonly parts: DecodedParts;
  /** Renewals have a limit of their own, since they must not wait for transactions. */
  readonly renewalParts: DecodedParts;
  readonly decompression: DecompressionBudget;
  readonly heapGuard: HeapGuard;
  /** The pending requests of the line protocol. Other calls are charged more than they can grow to. */
  pendingLines = 0;
  /** The node's running time. Only `sweep` advances it, so a pause of this process is not blamed on clients. */
  elapsedMs = 0;
  /** The connections with unread output. The one that has made no progress for the longest time comes first. */
  readonly readers = new Set<Holder>();
  /** The connections that are charged to the `anonymous` account, oldest first. */
  readonly anonymous = new Set<Holder>();
  #abandonedBytes = 0;

  constructor({ accounts, heap }: Ledger, clock: Clock) {
    this.accounts = accounts;
    this.clock = clock;
    this.reservations = new ReplyReservations(accounts.replies.maxBytes, clock);
    this.parts = new DecodedParts(accounts, clock);
    this.renewalParts = new DecodedParts(accounts, clock);
    this.decompression = new DecompressionBudget(clock);
    this.heapGuard = new HeapGuard(
      heap.capacityBytes,
      () => this.#isCrowded,
      () => this.growthBytes,
    );
  }

  get #isCrowded(): boolean {
    const { calls, anonymous } = this.accounts;
    return calls.bytes + anonymous.bytes + this.#abandonedBytes > ALWAYS_FITTING_CALL_BYTES;
  }

  /**
   * A request that is cancelled, times out or loses its connection leaves its accounts at once. But it may live on, in a
   * queue or in work that cannot be interrupted, and its client can send the next one meanwhile.
   */
  addAbandoned(bytes: number): void {
    this.#abandonedBytes += bytes;
    this.heapGuard.reset();
  }

  /** What the pending requests may take beyond their charges. */
  get growthBytes(): number {
    return GROWTH_BYTES_PER_LINE * this.pendingLines;
  }

  sweep(intervalMs: number): void {
    this.elapsedMs += intervalMs;
    this.#abandonedBytes *= 0.5 ** (intervalMs / ABANDONED_HALF_LIFE_MS);
    const { reservations, parts } = this;
    if (!reservations.isContended && !parts.isContended) return;
    for (const flow of this.readers) {
      const blocksOthers = reservations.isContended || flow.stalledParts.bytes > 0;
      if (flow.msWithoutProgress > CLIENT_STALLED_AFTER_MS && flow.hasReservations && blocksOthers)
        flow.disconnect('stalled');
    }
  }

  /** Called when an account exceeds its limit. */
  shed(account: Account): void {
    account.dropCache?.();
    if (account === this.accounts.anonymous) this.#evictAnonymous();
    if (account !== this.accounts.replies) return;
    for (const slowest of this.readers) {
      if (account.bytes <= account.maxBytes) return;
      if (!slowest.isAnonymous) slowest.disconnect('stalled');
    }
  }

  /** Disconnects unauthenticated clients, highest memory × age first. Refusing new ones would lock users out. */
  #evictAnonymous(): void {
    const { anonymous: account } = this.accounts;
    const now = this.clock.now();
    // An oversized connection goes first, so that it does not cause smaller ones to be evicted.
    const costOf = ({ bytes, openedAt }: Holder): number =>
      bytes > account.maxBytes / 2 ? Number.MAX_VALUE : bytes * (now - openedAt + 1);
    for (const flow of [...this.anonymous].sort((a, b) => costOf(b) - costOf(a))) {
      if (account.bytes <= account.maxBytes * LOW_WATER_MARK_RATIO) return;
      flow.disconnect('anonymous');
    }
  }

  /** Frees a connection slot. Returns false if no anonymous connection is past its grace period. */
  evictOldestAnonymous(): boolean {
    const [oldest] = this.anonymous;
    if (oldest === undefined || this.clock.now() - oldest.openedAt < LOGIN_GRACE_MS) return false;
    oldest.disconnect('anonymous');
    return true;
  }
}
