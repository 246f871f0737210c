import type { Socket } from 'node:net';
import type { Request } from '../../src/wire/ops.ts';
import { Backlog } from './backlog.ts';
import { ABANDONED_CALL_BYTES, type DisconnectCause, type FlowControl } from './flow-control.ts';
import { Account } from './ledger.ts';
import { type Release, ReplyQueue } from './reply-reservations.ts';

/** The memory that an idle connection uses, whatever its protocol. */
export const CONNECTION_BYTES = 4_096;
/** The estimated memory of a pending request of the line protocol, excluding its content. */
export const PENDING_LINE_BYTES = 512;
/** The stream limit announced to clients uses this fraction of the `calls` account. The rest is for calls in flight. */
const ANNOUNCED_CALLS_RATIO = 0.75;
/** A connection whose calls use more memory than this is throttled before the `calls` account is completely full. */
export const LIGHT_CONNECTION_BYTES = 262_144;
const HEAVY_CONNECTION_RATIO = 0.875;
/** A connection with so few pending requests is not paused for the growth that the requests of others may have. */
const SHORT_PIPELINE_BYTES = 8_192;
/** An unlimited dummy account for closed connections, so that a late release of memory needs no special case. */
const NO_ACCOUNT = new Account(Number.POSITIVE_INFINITY);

export interface FlowOwner {
  readonly socket: Socket;
  estimateReply(request: Request, maxBytes?: number): number;
  disconnect(cause: DisconnectCause): void;
}

/** The part of an account that one connection holds. */
export class Share {
  readonly #control: FlowControl;
  #account = NO_ACCOUNT;
  #bytes = 0;

  constructor(control: FlowControl) {
    this.#control = control;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns false if the account is full. An anonymous client is never refused, but may be evicted. */
  reserve(bytes: number): boolean {
    if (this.#account.reserve(bytes)) this.#bytes += bytes;
    else if (this.#account === this.#control.accounts.anonymous) this.add(bytes);
    else return false;
    return true;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
    this.#account.release(bytes);
  }

  /** Charges bytes unconditionally, or releases them if negative. Exceeding the limit can disconnect any client. */
  add(bytes: number): void {
    const account = this.#account;
    this.#bytes += bytes;
    account.charge(bytes);
    if (bytes > 0 && account.bytes > account.maxBytes) this.#control.shed(account);
  }

  transfer(bytes: number, to: Share): void {
    this.release(bytes);
    to.add(bytes);
  }

  moveTo(account: Account): void {
    this.#account.release(this.#bytes);
    this.#account = account;
    account.charge(this.#bytes);
  }
}

/** The memory that one connection holds, whatever its protocol. Closing it releases everything. */
export class ConnectionFlow extends Backlog {
  readonly control: FlowControl;
  readonly openedAt: number;
  readonly requests: Share;
  readonly calls: Share;
  /** Its shares of `DecodedParts`, whether or not it has logged in. */
  readonly parts: Share;
  readonly stalledParts: Share;
  readonly renewalParts: Share;
  readonly #replies: Share;
  readonly #buffers: Share;
  readonly #owner: FlowOwner;
  #chargedTo: 'clients' | 'anonymous' | 'closed' = 'clients';
  /** The part of the unread output that is in the write buffer of the socket. */
  #socketBytes = 0;
  #pendingLines = 0;
  /** Created for the first large reply. */
  #reservations: ReplyQueue | undefined;

  constructor(control: FlowControl, owner: FlowOwner) {
    super(control);
    this.control = control;
    this.#owner = owner;
    this.openedAt = control.clock.now();
    this.requests = new Share(control);
    this.calls = new Share(control);
    this.parts = new Share(control);
    this.parts.moveTo(control.parts.running);
    this.stalledParts = new Share(control);
    this.stalledParts.moveTo(control.parts.stalled);
    this.renewalParts = new Share(control);
    this.renewalParts.moveTo(control.renewalParts.running);
    this.#replies = new Share(control);
    this.#buffers = new Share(control);
    this.#moveShares(undefined);
  }

  get bytes(): number {
    return this.requests.bytes + this.calls.bytes + this.#replies.bytes + this.#buffers.bytes;
  }

  /** Whether it is charged for no call, no unread output and no buffered input. */
  get holdsNothing(): boolean {
    return this.calls.bytes === 0 && this.unreadBytes === 0 && this.#buffers.bytes === CONNECTION_BYTES;
  }

  get partBytes(): number {
    return this.parts.bytes + this.stalledParts.bytes;
  }

  get isAnonymous(): boolean {
    return this.#chargedTo === 'anonymous';
  }

  set isAnonymous(isAnonymous: boolean) {
    if (isAnonymous === this.isAnonymous || this.#chargedTo === 'closed') return;
    const { anonymous, accounts } = this.control;
    this.#chargedTo = isAnonymous ? 'anonymous' : 'clients';
    this.#moveShares(isAnonymous ? accounts.anonymous : undefined);
    if (isAnonymous) anonymous.add(this);
    else anonymous.delete(this);
    if (accounts.anonymous.bytes > accounts.anonymous.maxBytes) this.control.shed(accounts.anonymous);
  }

  /** Charges all of this connection's memory to `account`, or without one, each kind of memory to its usual account. */
  #moveShares(account: Account | undefined): void {
    const { requests, calls, replies, connections } = this.control.accounts;
    this.requests.moveTo(account ?? requests);
    this.calls.moveTo(account ?? calls);
    this.#replies.moveTo(account ?? replies);
    this.#buffers.moveTo(account ?? connections);
  }

  /** Records the size of the protocol's buffers for this connection, such as unparsed input. */
  setBufferedBytes(bytes: number): void {
    const total = CONNECTION_BYTES + bytes + this.#owner.socket.readableLength;
    if (total !== this.#buffers.bytes) this.#buffers.add(total - this.#buffers.bytes);
  }

  /** Charges the pending requests of the line protocol, and the replies that are queued behind them. */
  setPendingLines(count: number, queuedReplyBytes = 0): void {
    this.calls.add(count * PENDING_LINE_BYTES + queuedReplyBytes - this.calls.bytes);
    if (this.#chargedTo === 'closed') return;
    this.control.pendingLines += count - this.#pendingLines;
    this.#pendingLines = count;
  }

  /** The memory left for new calls, from which the stream limit announced to this client is derived. */
  get spareCallBytes(): number {
    const { bytes, maxBytes } = this.control.accounts.calls;
    return Math.max(0, maxBytes * ANNOUNCED_CALLS_RATIO - bytes);
  }

  /** Backpressure: whether the next call has to wait for memory. A connection with no open call never waits. */
  get lacksCallMemory(): boolean {
    return this.#lacksCallMemoryWith(0);
  }

  #lacksCallMemoryWith(extraBytes: number): boolean {
    const { calls } = this.control.accounts;
    const bytes = calls.bytes + extraBytes;
    if (bytes < calls.maxBytes * HEAVY_CONNECTION_RATIO) return false;
    return this.calls.bytes > (bytes < calls.maxBytes ? LIGHT_CONNECTION_BYTES : 0);
  }

  /**
   * Backpressure for a connection or stream that has pending requests. It leaves twice the room that `HeapGuard` demands
   * for their growth, so that other clients are not rejected.
   */
  mayPipeline(): boolean {
    const { growthBytes, heapGuard } = this.control;
    const extraBytes = this.calls.bytes > SHORT_PIPELINE_BYTES ? 2 * growthBytes : 0;
    return !this.#lacksCallMemoryWith(extraBytes) && heapGuard.admit('lasting');
  }

  /** Adds unread output, or subtracts what the client has read if `bytes` is negative. */
  addUnread(bytes: number): void {
    if (this.count(bytes)) {
      this.control.readers.delete(this);
      if (this.unreadBytes > 0 && this.#chargedTo !== 'closed') this.control.readers.add(this);
    }
    this.#replies.add(bytes);
  }

  /** Counts the socket's write buffer as unread output. Call this after a write, and when one may have completed. */
  countSocketOutput(): void {
    const change = this.#owner.socket.writableLength - this.#socketBytes;
    if (change === 0) return;
    this.#socketBytes += change;
    this.addUnread(change);
  }

  estimateReply(request: Request, maxBytes?: number): number {
    return this.#owner.estimateReply(request, maxBytes);
  }

  get hasReservations(): boolean {
    return (this.#reservations?.bytes ?? 0) > 0;
  }

  /**
   * Calls `start` once memory for a large reply is reserved, possibly at once, unless the connection closes first.
   * `isMultiplexed`: whether the client can read its replies in any order.
   */
  reserveReply(bytes: number, isMultiplexed: boolean, start: (release: Release) => void): Release {
    if (this.#chargedTo === 'closed') return () => {};
    this.#reservations ??= new ReplyQueue(this.control.reservations, isMultiplexed);
    return this.#reservations.reserve(bytes, start);
  }

  /** Calls `done` when everything written so far has left this process, or never will. */
  afterWrites(done: () => void): void {
    const { socket } = this.#owner;
    if (socket.writableLength === 0 || !socket.writable) done();
    else socket.write('', done);
  }

  disconnect(cause: DisconnectCause): void {
    this.close();
    this.#owner.disconnect(cause);
  }

  close(): void {
    const { requests, calls, partBytes, renewalParts } = this;
    if (requests.bytes > 0 && this.#chargedTo !== 'closed')
      this.control.addAbandoned(
        ABANDONED_CALL_BYTES + requests.bytes + calls.bytes + partBytes + renewalParts.bytes,
      );
    this.control.pendingLines -= this.#pendingLines;
    this.#pendingLines = 0;
    this.#chargedTo = 'closed';
    this.#moveShares(NO_ACCOUNT);
    this.parts.moveTo(NO_ACCOUNT);
    this.stalledParts.moveTo(NO_ACCOUNT);
    this.renewalParts.moveTo(NO_ACCOUNT);
    this.#reservations?.close();
    this.control.readers.delete(this);
    this.control.anonymous.delete(this);
  }
}
