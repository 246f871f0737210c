import type { HttpConnection } from '../../net/http-connection.ts';
import type { Identity } from '../../ports/requests.ts';
import type { Work } from '../../state/store.ts';
import type { Request } from '../../wire/ops.ts';
import {
  runInSteps,
  type StreamCall,
  type StreamingMethod,
  type UnaryCall,
  type UnaryMethod,
} from './call.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFromThrown } from './errors.ts';
import { MAX_REPLY_BYTES } from './requests.ts';
import type { RangeResponse, TxnResponse } from './schema.ts';

/** The most keys of a reply that is encoded in one go. */
const MAX_KEYS_ENCODED_AT_ONCE = 2_048;
/** What an anonymous client is charged for a message of a stream. It is high, since each is rejected, which takes time. */
const MESSAGE_BYTES = 65_536;

/** Whether a reply has so many keys that it is encoded step by step. */
export function isLargeReply(reply: object): boolean {
  const { kvs = [], responses = [] } = reply as Partial<RangeResponse & TxnResponse>;
  const addKeyCount = (sum: number, { responseRange }: (typeof responses)[number]) =>
    sum + (responseRange?.kvs?.length ?? 0);
  return kvs.length + responses.reduce(addKeyCount, 0) > MAX_KEYS_ENCODED_AT_ONCE;
}

/**
 * A call that the server has received, over gRPC or with JSON: gives its messages to the method, and tells the method what
 * becomes of the call.
 */
export abstract class ServerCall implements StreamCall<object, object>, UnaryCall {
  identity: Identity;
  readonly deadline: number;
  readonly connection: HttpConnection;
  /** Whether the client wants to stay only at a node that has a leader. */
  readonly needsLeader: boolean;
  /** Set once it is known who calls. */
  protected endpoint: Endpoint | undefined;
  #isFinished = false;
  /** The received bytes of this call that count towards the limit of the server. */
  #reservedBytes = 0;
  #hasReplyReservation = false;
  #onMessage: ((message: object) => void) | undefined;
  #onEnd: (() => void) | undefined;
  #onDrain: (() => void) | undefined;
  readonly #cancelListeners = new Set<() => void>();

  constructor(connection: HttpConnection, deadline: number, needsLeader = false) {
    this.connection = connection;
    this.identity = connection.identity;
    this.deadline = deadline;
    this.needsLeader = needsLeader;
  }

  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Begins the call. What the client has sent before has waited. */
  run(endpoint: Endpoint): void {
    if (this.#isFinished) return;
    this.endpoint = endpoint;
    if (!endpoint.isStreaming) {
      this.#onMessage = request => void this.#runUnary(endpoint.run as UnaryMethod<object, object>, request);
      return;
    }
    try {
      (endpoint.run as StreamingMethod<object, object>)(this);
    } catch (error) {
      this.end(errorFromThrown(error));
    }
  }

  async #runUnary(run: UnaryMethod<object, object>, request: object): Promise<void> {
    this.#onMessage = undefined;
    try {
      const reply = await run(request, this);
      // The connection may have been cut off for a reply of this same turn.
      if (!this.connection.socket.destroyed) this.reply(reply);
    } catch (error) {
      this.end(errorFromThrown(error));
    }
  }

  /** Encodes a long reply in steps, and calls `send` with its parts, unless the call ends before. */
  protected async encode<Part>(
    steps: Work<readonly Part[]>,
    send: (parts: readonly Part[]) => void,
  ): Promise<void> {
    const parts = await runInSteps(steps, () => this.#isFinished);
    if (parts !== undefined && !this.#isFinished) send(parts);
  }

  reserveReply(requests: readonly Request[]): Promise<void> | undefined {
    const bytes = this.#hasReplyReservation ? 0 : this.connection.bytesToReserve(requests, MAX_REPLY_BYTES);
    if (bytes === 0 || this.#isFinished) return undefined;
    this.#hasReplyReservation = true;
    return new Promise(start => this.reserveOutput(bytes, start));
  }

  /** Calls `start` when these bytes are reserved, and releases them when the reply has left or the call is cancelled. */
  protected abstract reserveOutput(bytes: number, start: () => void): void;
  /** Sends the only reply of a call, and ends it. */
  protected abstract reply(message: object): void;
  abstract send(message: object, shared?: object): void;
  abstract readonly encoding: string;
  abstract encodeItems(list: string, items: readonly object[]): Buffer;
  abstract sendWithItems(message: object, list: string, chunks: readonly Buffer[]): void;
  abstract readonly isFull: boolean;
  /** Tells the client that the call is over. */
  protected abstract finish(error: EtcdError | undefined): void;

  // ---- For the protocol, which receives the call ----

  /** Counts received bytes. If too many are under way at this node, the call ends. */
  protected reserveBytes(bytes: number): void {
    if (this.connection.account.reserve(bytes)) this.#reservedBytes += bytes;
    else this.end(new EtcdError('RESOURCE_EXHAUSTED', 'etcdserver: too many requests'));
  }

  /** Messages of a stream count until they were taken, and a single request until it is answered. `rest`: bytes that wait. */
  protected releaseConsumed(bufferedBytes: number): void {
    if (this.endpoint?.isStreaming && !this.#isFinished)
      this.#releaseBytes(this.#reservedBytes - bufferedBytes);
  }

  #releaseBytes(bytes: number): void {
    this.connection.account.release(bytes);
    this.#reservedBytes -= bytes;
  }

  /** Whether the method still waits for its only request. */
  protected get isAwaitingRequest(): boolean {
    return this.endpoint?.isStreaming === false && this.#onMessage !== undefined;
  }

  protected deliver(message: object): void {
    if (this.endpoint?.isStreaming) this.connection.chargeMessage(MESSAGE_BYTES);
    if (!this.connection.socket.destroyed) this.#onMessage?.(message);
  }

  /** The client sends no more. */
  protected deliverEnd(): void {
    this.#onEnd?.();
  }

  handleDrain(): void {
    this.#onDrain?.();
  }

  /** The client has given up the call, or its connection has closed. */
  handleCancel(): void {
    if (this.#isFinished) return;
    this.#markFinished();
    for (const listener of this.#cancelListeners) listener();
  }

  /** This node cannot serve the call any longer. */
  abort(error: EtcdError): void {
    if (this.#isFinished) return;
    this.end(error);
    for (const listener of this.#cancelListeners) listener();
  }

  #markFinished(): void {
    this.#isFinished = true;
    this.#releaseBytes(this.#reservedBytes);
  }

  // ---- For the method ----

  onMessage(listener: (message: object) => void): void {
    this.#onMessage = listener;
  }

  onEnd(listener: () => void): void {
    this.#onEnd = listener;
  }

  onDrain(listener: () => void): void {
    this.#onDrain = listener;
  }

  onCancelled(listener: () => void): () => void {
    this.#cancelListeners.add(listener);
    return () => this.#cancelListeners.delete(listener);
  }

  end(error?: EtcdError): void {
    if (this.#isFinished) return;
    this.#markFinished();
    this.finish(error);
  }
}
