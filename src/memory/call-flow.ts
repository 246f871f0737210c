import { Backlog } from './backlog.ts';
import type { ConnectionFlow, Share } from './connection-flow.ts';
import { isLight, PART_BYTES } from './decoded-parts.ts';
import { ABANDONED_CALL_BYTES } from './flow-control.ts';
import type { Release } from './reply-reservations.ts';

/** Decoded, such a message takes about as much memory as its connection. */
const MAX_SMALL_MESSAGE_BYTES = 512;

/** The part of a connection's memory that one gRPC call or HTTP request holds. Closing it releases everything. */
export class CallFlow extends Backlog {
  readonly #connection: ConnectionFlow;
  #stateBytes = 0;
  #requestBytes = 0;
  #partBytes = 0;
  /** The share that holds those bytes. */
  #parts: Share;
  #stopWaiting: (() => void) | undefined;
  #releaseReply: Release | undefined;
  #isClosed = false;

  /** `stateBytes`: the memory of the objects that the protocol allocates for one call. */
  constructor(connection: ConnectionFlow, stateBytes: number) {
    super(connection.control);
    this.#connection = connection;
    this.#parts = connection.parts;
    this.addState(stateBytes);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get requestBytes(): number {
    return this.#requestBytes;
  }

  addState(bytes: number): void {
    if (this.#isClosed) return;
    this.#stateBytes += bytes;
    this.#connection.calls.add(bytes);
  }

  /** Returns false if the node has no memory for these bytes of a request. */
  reserveRequest(bytes: number): boolean {
    if (this.#isClosed || !this.#connection.requests.reserve(bytes)) return false;
    this.#requestBytes += bytes;
    return true;
  }

  releaseRequest(bytes = this.#requestBytes): void {
    this.#requestBytes -= bytes;
    this.#connection.requests.release(bytes);
    if (this.#partBytes > 0) this.#parts.release(this.#partBytes);
    this.#partBytes = 0;
  }

  /** Whether the node has memory for the request, which may have many parts. A compressed one never counts as small. */
  mayDecode(isCompressed = false): boolean {
    const connection = this.#connection;
    const isSmall = !isCompressed && this.#requestBytes <= MAX_SMALL_MESSAGE_BYTES;
    return connection.control.parts.isAvailable(connection) || (isSmall && isLight(connection));
  }

  /** Called if `mayDecode` is false. Calls `decode` in its turn, unless the call closes first. */
  waitToDecode(decode: () => void): void {
    if (!this.#isClosed) this.#stopWaiting = this.#connection.control.parts.wait(decode, this.#connection);
  }

  /** Calls `decode` once the pending renewals leave room, possibly at once. The call's parts then count among theirs. */
  decodeRenewal(decode: () => void): void {
    const { renewalParts, control } = this.#connection;
    this.#parts = renewalParts;
    if (this.#connection.mayDecodeRenewal()) decode();
    else if (!this.#isClosed) this.#stopWaiting = control.renewalParts.wait(decode);
  }

  /** Charges the parts of the decoded request, until `releaseRequest`. */
  addParts(count: number): void {
    if (this.#isClosed) return;
    this.#partBytes += PART_BYTES * count;
    this.#parts.add(PART_BYTES * count);
  }

  /** Calls `start` once memory for a large reply is reserved, possibly at once, unless the call closes first. */
  reserveReply(bytes: number, start: () => void): void {
    if (this.#isClosed) return;
    this.#moveParts(this.#connection.stalledParts);
    const release = this.#connection.reserveReply(bytes, true, () => {
      this.#moveParts(this.#connection.parts);
      start();
    });
    if (this.#isClosed) release();
    else this.#releaseReply = release;
  }

  #moveParts(to: Share): void {
    this.#parts.transfer(this.#partBytes, to);
    this.#parts = to;
  }

  /** Adds unread output, or subtracts what the client has read if `bytes` is negative. */
  addUnread(bytes: number): void {
    if (this.#isClosed) return;
    this.count(bytes);
    this.#connection.addUnread(bytes);
  }

  /** Called before a call ends early, since its work may go on. */
  abandon(): void {
    if (this.#isClosed) return;
    // Decoded text may take two bytes for each one received.
    this.#connection.control.addAbandoned(ABANDONED_CALL_BYTES + 2 * this.#requestBytes + this.#partBytes);
  }

  close(): void {
    if (this.#isClosed) return;
    if (this.unreadBytes > 0) this.addUnread(-this.unreadBytes);
    this.releaseRequest();
    this.#stopWaiting?.();
    this.#isClosed = true;
    this.#connection.calls.release(this.#stateBytes);
    if (this.#releaseReply !== undefined) this.#connection.releaseAfterWrites(this.#releaseReply);
  }
}
