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

/** The bytes charged to an anonymous client per stream message. The charge is high because rejections cost time. */
const ANONYMOUS_MESSAGE_COST_BYTES = 65_536;

/** The protocol-independent part of a call. It passes messages, cancellation and backpressure to the method. */
export abstract class ServerCall implements StreamCall<object, object>, UnaryCall {
  identity: Identity;
  readonly deadline: number;
  readonly connection: HttpConnection;
  /** etcd's `hasleader` metadata: the call fails if this node has no leader. */
  readonly needsLeader: boolean;
  /** Set once the caller is authenticated. */
  protected endpoint: Endpoint | undefined;
  #unaryRequest: object | undefined;
  #isFinished = false;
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

  get requestBytes(): number {
    return (this.#unaryRequest && this.endpoint?.sizeOf(this.#unaryRequest)) ?? 0;
  }

  /** Starts the method. The subclass buffers any input that arrives before this. */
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
    this.#unaryRequest = request;
    try {
      const reply = await run(request, this);
      // Another reply in this tick may have caused the client to be disconnected.
      if (!this.connection.socket.destroyed) this.reply(reply);
    } catch (error) {
      this.end(errorFromThrown(error));
    }
  }

  /** Encodes a large reply incrementally, and passes the parts to `send` unless the call has ended. */
  protected async encode<Part>(
    steps: Work<readonly Part[]>,
    send: (parts: readonly Part[]) => void,
  ): Promise<void> {
    const parts = await runInSteps(this.connection.clock, steps, () => this.#isFinished);
    if (parts !== undefined && !this.#isFinished) send(parts);
  }

  reserveReply(requests: readonly Request[]): Promise<void> | undefined {
    const bytes = this.#hasReplyReservation ? 0 : this.connection.bytesToReserve(requests, MAX_REPLY_BYTES);
    if (bytes === 0 || this.#isFinished) return undefined;
    this.#hasReplyReservation = true;
    return new Promise(start => this.reserveOutput(bytes, start));
  }

  /** Calls `start` once `bytes` are reserved, and releases them when the reply is sent or the call is cancelled. */
  protected abstract reserveOutput(bytes: number, start: () => void): void;
  /** Sends the only reply of a call, and ends it. */
  protected abstract reply(message: object): void;
  abstract send(message: object, shared?: object): void;
  abstract readonly encoding: string;
  abstract encodeItems(list: string, items: readonly object[]): Buffer;
  abstract sendWithItems(message: object, list: string, chunks: Iterable<Buffer>, bytes: number): Work<void>;
  abstract readonly isFull: boolean;
  /** Sends the final status. */
  protected abstract finish(error: EtcdError | undefined): void;

  // ---- Called by the transport (gRPC or JSON) ----

  /** Reserves memory for received bytes, or ends the call if the request budget is exhausted. */
  protected reserveBytes(bytes: number): void {
    if (this.connection.account.reserve(bytes)) this.#reservedBytes += bytes;
    else this.abort(new EtcdError('RESOURCE_EXHAUSTED', 'etcdserver: too many requests'));
  }

  /** For a streaming call, releases all reserved bytes except `bufferedBytes`. Unary calls release when they end. */
  protected releaseConsumed(bufferedBytes: number): void {
    if (this.endpoint?.isStreaming && !this.#isFinished)
      this.#releaseBytes(this.#reservedBytes - bufferedBytes);
  }

  #releaseBytes(bytes: number): void {
    this.connection.account.release(bytes);
    this.#reservedBytes -= bytes;
  }

  /** Whether this is a unary call whose request has not arrived yet. */
  protected get isAwaitingRequest(): boolean {
    return this.endpoint?.isStreaming === false && this.#onMessage !== undefined;
  }

  protected deliver(message: object): void {
    if (this.endpoint?.isStreaming) this.connection.chargeMessage(ANONYMOUS_MESSAGE_COST_BYTES);
    if (!this.connection.socket.destroyed) this.#onMessage?.(message);
  }

  protected deliverEnd(): void {
    this.#onEnd?.();
  }

  handleDrain(): void {
    this.#onDrain?.();
  }

  /** The client has cancelled the call or disconnected. */
  handleCancel(): void {
    if (this.#isFinished) return;
    this.#markFinished();
    for (const listener of this.#cancelListeners) listener();
  }

  /** Ends a call from outside its method, which sees a cancellation and releases what it holds. */
  abort(error: EtcdError): void {
    if (this.#isFinished) return;
    this.end(error);
    for (const listener of this.#cancelListeners) listener();
  }

  #markFinished(): void {
    this.#isFinished = true;
    this.#releaseBytes(this.#reservedBytes);
  }

  // ---- Called by the service method ----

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
