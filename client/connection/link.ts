import { IndexedQueue } from '../../src/collections/indexed-queue.ts';
import type { Address } from '../../src/wire/address.ts';
import { ERRORS, type ErrorCode } from '../../src/wire/errors.ts';
import type { Success } from '../../src/wire/reply.ts';
import { type ClientError, type CloseReason, replyError } from '../errors.ts';
import type { Call } from './call.ts';

/** A parsed reply line: a success, or an error whose shape has not been validated yet. */
export type Reply = Success | { readonly ok: false; readonly error: unknown };

/** A connection to one node, with the calls that wait for replies, and the streams. */
export interface Link {
  readonly name: string;
  /** The calls awaiting a reply, by attempt id. */
  readonly inFlight: InFlightCalls;
  /** The open streams, by the id that the node assigned. */
  readonly streams: Map<number, LinkStream>;
  readonly dialledAt: number;
  /** For a host name: when its lookup ended, and Infinity until then. */
  readonly resolvedAt?: number | undefined;
  /** Milliseconds that the connection may take to open before the next address is tried. */
  readonly connectTimeoutMs: number;
  /** Whether the TCP connection was accepted, if the protocol can tell. A TLS handshake may still be pending. */
  readonly isAccepted?: boolean;
  readonly isOpen: boolean;
  readonly wasOpen: boolean;
  /** Whether the node has refused the client's certificate, and a new connection would present another one. */
  readonly hasOutdatedCertificate?: boolean;
  /** Bytes that can be written before backpressure applies. */
  readonly writeCapacity: number;
  readonly lastReceivedAt: number;
  write(text: string): void;
  /** Closes the connection. `summary` becomes that of the `CloseReason`. */
  destroy(summary: string): void;
  /** Lets the process exit while the connection is open, if the protocol can. */
  unref?(): void;
  /** Undoes `unref`. */
  ref?(): void;
}

export interface LinkOwner {
  onOpen(link: Link): void;
  onDrain(link: Link): void;
  onReply(link: Link, call: Call, reply: Reply, line: string): void;
  /** Called exactly once, as the last event of the connection. */
  onClose(link: Link, reason: CloseReason): void;
}

/** An address to connect to, and the host name that was resolved to it, if any. */
export interface DialledAddress extends Address {
  readonly name?: string;
}

export type Dial = (address: DialledAddress, owner: LinkOwner) => Link;

/** A watch stream on a connection. When the node closes it, its last message says why. */
export class LinkStream {
  readonly op: string;
  readonly #listener: StreamListener;
  readonly #onFinished: (stream: LinkStream) => void;
  #isFinished = false;

  constructor(op: string, listener: StreamListener, onFinished: (stream: LinkStream) => void) {
    this.op = op;
    this.#listener = listener;
    this.#onFinished = onFinished;
  }

  get isFinished(): boolean {
    return this.#isFinished;
  }

  handleOpen(reply: Success): void {
    this.#listener.onOpen(reply);
  }

  /** `address` identifies the node that sent the message. */
  handlePush(push: Push, size: number, address: string): void {
    if (this.#isFinished) return;
    if (push.closed === undefined) this.#listener.onPush(push, size);
    else this.end(streamClosedError(push.closed, this.op, address));
  }

  end(error: ClientError): void {
    if (this.#isFinished) return;
    this.close();
    this.#listener.onEnd(error);
  }

  close(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#onFinished(this);
  }
}

/** Opening a stream has no side effects, so an unknown error counts as definite and retryable. */
const UNKNOWN_ERROR_TRAITS = { definite: true, retry: true };

/** The error with which a node closed a stream. The node omits `definite` and `retry`, so they follow from the code. */
function streamClosedError(closed: unknown, op: string, address: string): ClientError {
  const { code } = (closed ?? {}) as { code?: unknown };
  const { definite, retry } =
    typeof code === 'string' && Object.hasOwn(ERRORS, code)
      ? ERRORS[code as ErrorCode]
      : UNKNOWN_ERROR_TRAITS;
  return replyError({ definite, retry, ...(closed as object) }, op, address, '');
}

/** A message that a node sends on a stream without a request, such as the events of a watch. */
export interface Push {
  readonly watch: number;
  readonly [field: string]: unknown;
}

/** Handles the events of a stream. No method is called after the stream's `close`. */
export interface StreamListener {
  /** The node has accepted the request. This reply precedes all events. */
  onOpen(reply: Success): void;
  /** `size` is the length of the pushed line in characters. */
  onPush(push: Push, size: number): void;
  /**
   * The last event: the request was rejected, the node closed the stream, or the connection was lost or abandoned. If
   * the error has `retry`, a new request can resume where this stream ended.
   */
  onEnd(error: ClientError): void;
}

export interface Stream {
  /** Ends the stream, and notifies the node if necessary. */
  close(): void;
  /** Asks for a progress notification. `onUnavailable` is called if the node or the protocol cannot provide one. */
  requestProgress(onUnavailable: () => void): void;
}

/** The maximum distance between the oldest and newest id in `#sequential`. */
const MAX_ID_SPAN = 16_384;

/** The calls that wait for replies on one connection, by the ids of their attempts. */
export class InFlightCalls {
  /** Holds most calls. Their ids are consecutive and they usually complete in order, so a queue can index them. */
  readonly #sequential = new IndexedQueue<Call>();
  /** The few other calls: the client's own requests, which have negative ids, and calls that have waited very long. */
  readonly #outOfSequence = new Map<number, Call>();
  /**
   * Calls that were resent to another node because this node is silent. This node may just be slow, and still reply.
   */
  readonly #resent = new Map<number, Call>();

  get size(): number {
    return this.#sequential.size + this.#outOfSequence.size;
  }

  /** Whether no call waits for this connection. */
  get isIdle(): boolean {
    return this.size === 0 && this.#resent.size === 0;
  }

  get(id: number): Call | undefined {
    return this.#sequential.get(id) ?? this.#outOfSequence.get(id);
  }

  /**
   * Removes and returns the call that a reply belongs to, or undefined if the reply should be ignored. For a call that
   * was resent to another node, only a successful reply is accepted.
   */
  takeForReply(id: number, isSuccess: boolean): Call | undefined {
    const call = this.get(id);
    if (call !== undefined) {
      this.delete(id);
      return call;
    }
    const resent = this.#resent.get(id);
    this.#resent.delete(id);
    return isSuccess && resent?.isSettled === false ? resent : undefined;
  }

  /** Records that a call was resent to another node. A late reply on this connection is still accepted. */
  markResent(id: number, call: Call): void {
    this.delete(id);
    this.#resent.set(id, call);
  }

  /** Drops the resent calls that are settled or past their deadline. */
  pruneResent(now: number): void {
    for (const [id, call] of this.#resent)
      if (call.isSettled || call.deadline <= now) this.#resent.delete(id);
  }

  /** Adds a call. Positive ids must be added in increasing order. */
  set(id: number, call: Call): void {
    if (id < 1) {
      this.#outOfSequence.set(id, call);
      return;
    }
    if (this.#sequential.size > 0 && id - this.#sequential.firstIndex >= MAX_ID_SPAN) {
      for (const [oldId, oldCall] of this.#sequential) this.#outOfSequence.set(oldId, oldCall);
      this.#sequential.clear();
    }
    this.#sequential.set(id, call);
  }

  delete(id: number): void {
    if (this.#sequential.get(id) === undefined) this.#outOfSequence.delete(id);
    else this.#sequential.delete(id);
  }

  clear(): void {
    this.#sequential.clear();
    this.#outOfSequence.clear();
    this.#resent.clear();
  }

  /** Yields each id with its call, skipping calls that are deleted during the iteration. */
  *[Symbol.iterator](): Generator<[number, Call], void, void> {
    yield* this.#sequential;
    yield* this.#outOfSequence;
  }

  *values(): Generator<Call, void, void> {
    for (const [, call] of this) yield call;
  }
}
