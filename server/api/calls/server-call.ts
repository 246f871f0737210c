import { yieldToEventLoop } from '../../../src/ports/clock.ts';
import { hasRoom } from '../../../src/ports/room.ts';
import {
  MAX_PENDING_REQUESTS,
  PARTIAL_REQUEST_TIMEOUT_MS,
  STALLED_CLIENT_TIMEOUT_MS,
} from '../../../src/wire/limits.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Admission, EncodedMessage, ProtocolCosts, Wait } from '../../memory/admission.ts';
import type { WorkKind } from '../../memory/heap-guard.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { Exchange, ExchangeHandler } from '../../net/exchange.ts';
import type { Identity } from '../../ports/requests.ts';
import type { Work } from '../../state/work.ts';
import { CallError, callErrorOf } from './call-error.ts';
import { EMPTY_BUFFER, IncomingBytes } from './incoming-bytes.ts';
import { PacedOutput } from './paced-output.ts';

/** A method of a service. */
export interface CallEndpoint {
  readonly path: string;
  /** Whether `run` gets only the call, and listens for its messages. Otherwise it gets the one request first. */
  readonly isStreaming: boolean;
  /** Whether such a listener is done with a message when it returns. The next one then never waits for memory. */
  readonly isSynchronous?: boolean;
  readonly lists: EncodedMessage['lists'];
  /** A method with one request resolves with its reply, or returns nothing and ends the call itself. */
  readonly run: (...args: never[]) => unknown;
  sizeOf?(request: object): number;
}

/** What the calls of one API differ in from those of another. */
export interface CallRules {
  readonly costs: ProtocolCosts;
  /**
   * Charged to an anonymous client for each stream message, until its call ends. This far exceeds the message's size, so
   * that the memory limit of anonymous clients also bounds the CPU time spent on their messages.
   */
  readonly anonymousMessageBytes: number;
  /** The errors for a request that does not fit into memory, and for one that takes too long to arrive. */
  readonly busy: CallError;
  readonly timedOut: CallError;
}

/** The memory of a stream message that is being handled: its decoded form, and the promises that wait for it. */
const PENDING_MESSAGE_BYTES = 2_048;

const NO_ROOM_MESSAGE =
  'the request was executed, but this node has no memory left for its reply; read fewer keys at a time';

/**
 * A call as its method sees it: messages, cancellation and backpressure in both directions. A subclass supplies the
 * framing and the encoding of gRPC or of the JSON gateway.
 */
export abstract class ServerCall<Endpoint extends CallEndpoint> implements ExchangeHandler {
  isUrgent = false;
  identity: Identity;
  readonly deadline: number;
  readonly connection: ClientConnection;
  onFinished: (() => void) | undefined;
  /** Set once the caller is authenticated. */
  protected endpoint: Endpoint | undefined;
  protected readonly incoming = new IncomingBytes();
  readonly admission: Admission;
  readonly #exchange: Exchange;
  readonly #rules: CallRules;
  #state: 'receiving' | 'received' | 'finished' = 'receiving';
  /** When a sweep first found the call waiting for its current message. */
  #awaitingSince: number | undefined;
  #unaryRequest: object | undefined;
  #isWaiting = false;
  /** Whether the next message has already waited for admission. */
  #hasTurn = false;
  /** The number of stream messages that the method has not finished handling. */
  #pendingMessages = 0;
  #isReadScheduled = false;
  /** Set while a large message is being written as fast as the client reads it. */
  #paced: PacedOutput | undefined;
  #onMessage: ((message: object) => Promise<void> | void) | undefined;
  #onEnd: (() => void) | undefined;
  #onDrain: (() => void) | undefined;
  #isCancelled = false;
  readonly #cancelListeners = new Set<() => void>();

  constructor(exchange: Exchange, connection: ClientConnection, rules: CallRules, deadline: number) {
    this.#exchange = exchange;
    this.admission = exchange.admit(rules.costs);
    this.connection = connection;
    this.identity = connection.identity;
    this.deadline = deadline;
    this.#rules = rules;
  }

  /** Where the message that begins at `start` ends; undefined if it is incomplete. */
  protected abstract endOfMessage(bytes: Buffer, start: number): number | undefined;
  protected abstract decode(endpoint: Endpoint, bytes: Buffer, start: number, end: number): object;
  /** Decodes what is left at the end of the request, which may be nothing. */
  protected abstract decodeRest(endpoint: Endpoint, bytes: Buffer): object | undefined;
  /** Sends the only reply of a call, and ends it. */
  protected abstract reply(endpoint: Endpoint, message: object): void;
  protected abstract write(endpoint: Endpoint, message: object, shared?: object): void;
  /** Sends the final status. */
  protected abstract finish(error: CallError | undefined): void;

  protected get isCompressed(): boolean {
    return false;
  }

  /** This much of a request is received even if other requests have taken the memory. */
  protected get guaranteedBytes(): number {
    return 0;
  }

  get isFinished(): boolean {
    return this.#state === 'finished';
  }

  get requestBytes(): number {
    return (this.#unaryRequest && this.endpoint?.sizeOf?.(this.#unaryRequest)) ?? 0;
  }

  /** Returns false if the node has no memory for this call. An urgent call and its requests are always admitted. */
  admit(kind: WorkKind): boolean {
    this.isUrgent = kind === 'urgent';
    return this.connection.flow.control.heapGuard.admit(kind);
  }

  /** Starts the method, and passes it the input that has arrived meanwhile. */
  run(endpoint: Endpoint): void {
    if (this.isFinished) return;
    this.endpoint = endpoint;
    try {
      if (endpoint.isStreaming) (endpoint.run as (call: this) => void)(this);
    } catch (error) {
      this.end(callErrorOf(error));
    }
    this.#resume();
  }

  #runUnary(endpoint: Endpoint, request: object): void {
    this.#unaryRequest = request;
    const run = endpoint.run as (request: object, call: this) => Promise<object> | undefined;
    const result = run(request, this);
    if (result !== undefined) void this.#replyWith(endpoint, result);
  }

  async #replyWith(endpoint: Endpoint, result: Promise<object>): Promise<void> {
    try {
      const reply = await result;
      // Another reply in this tick may have caused the client to be disconnected.
      if (!this.isFinished && !this.connection.socket.destroyed) this.reply(endpoint, reply);
    } catch (error) {
      this.end(callErrorOf(error));
    }
  }

  // ---- Receiving ----

  handleData(bytes: Buffer): void {
    if (this.isFinished) return;
    if (this.admission.receive(bytes.length, this.guaranteedBytes)) this.#readMessages(bytes);
    else this.abort(this.#rules.busy);
  }

  /** A call is also paused until its caller is authenticated, since its request may exceed the anonymous limit. */
  get isPaused(): boolean {
    return !this.isFinished && (this.#isWaiting || this.endpoint === undefined);
  }

  /** Delivers no further message until `wait` is over. */
  protected pause(wait: Wait): void {
    this.#isWaiting = true;
    wait(() => {
      this.#isWaiting = false;
      this.#resume();
    });
  }

  #resume(): void {
    this.#readBuffered();
    if (!this.isPaused) this.#exchange.resumeInput();
  }

  handleEnd(): void {
    this.#readBuffered();
  }

  #readBuffered(): void {
    if (this.incoming.size > 0 || this.#exchange.hasEnded) this.#readMessages(EMPTY_BUFFER);
  }

  /** Backpressure: further messages stay encoded while many are being handled, or their replies are queued. */
  get #acceptsMessages(): boolean {
    if (this.#state !== 'receiving' || this.#isWaiting || this.connection.socket.destroyed) return false;
    const pending = this.#pendingMessages + (this.#paced?.size ?? 0);
    return pending === 0 || (pending < MAX_PENDING_REQUESTS && this.connection.flow.mayPipeline());
  }

  /** Delivers the complete messages, and buffers the rest. */
  #readMessages(received: Buffer): void {
    const { endpoint } = this;
    const exchange = this.#exchange;
    const bytes = this.incoming.append(received);
    let start = 0;
    try {
      // The answer depends on the heap, so it may change from one moment to the next.
      let accepts = this.#acceptsMessages;
      for (; endpoint !== undefined && start < bytes.length && accepts; accepts = this.#acceptsMessages) {
        const end = this.endOfMessage(bytes, start);
        if (end === undefined || !this.#takeTurn(endpoint)) break;
        const bytesOfOtherMessages = this.admission.bytes - (end - start);
        const message = this.decode(endpoint, bytes, start, end);
        start = end;
        // The message's reserved size is computed after decoding, since decompression increases it.
        this.#deliver(endpoint, message, this.admission.bytes - bytesOfOtherMessages);
      }
      this.incoming.keepRemainder(bytes, start);
      if (endpoint === undefined || !exchange.hasEnded || !accepts || this.#isWaiting) return;
      const last = this.decodeRest(endpoint, this.incoming.append(EMPTY_BUFFER));
      this.#state = 'received';
      if (last !== undefined) this.#deliver(endpoint, last, 0);
      this.#onEnd?.();
    } catch (error) {
      this.abort(callErrorOf(error));
    }
  }

  /** Returns whether the next message may be decoded now. Otherwise it is read again in its turn. */
  #takeTurn({ lists }: Endpoint): boolean {
    const { isCompressed } = this;
    const wait = this.#hasTurn ? undefined : this.admission.beforeDecoding({ lists, isCompressed });
    this.#hasTurn = wait !== undefined;
    if (wait !== undefined) this.pause(wait);
    return wait === undefined;
  }

  /** A message keeps its bytes reserved until it is handled. For a unary call, that is when the call ends. */
  #deliver(endpoint: Endpoint, message: object, bytes: number): void {
    const exchange = this.#exchange;
    this.#awaitingSince = undefined;
    if (endpoint.isStreaming && this.connection.isAnonymous)
      exchange.addState(this.#rules.anonymousMessageBytes);
    if (this.connection.socket.destroyed) return;
    if (!endpoint.isStreaming) {
      if (this.#unaryRequest === undefined) this.#runUnary(endpoint, message);
      return;
    }
    if (endpoint.isSynchronous) {
      this.admission.release(bytes);
      this.#onMessage?.(message);
      return;
    }
    this.#pendingMessages += 1;
    exchange.addState(PENDING_MESSAGE_BYTES);
    void Promise.resolve(this.#onMessage?.(message)).then(() => {
      this.#pendingMessages -= 1;
      exchange.addState(-PENDING_MESSAGE_BYTES);
      if (this.isFinished) return;
      this.admission.release(bytes);
      if (this.incoming.size === 0) this.#readBuffered();
      else this.#readBufferedSoon();
    });
  }

  /**
   * A message may be handled without any I/O. A long backlog would then block the event loop, and with it the updates
   * of the memory limits, from which each new watch takes a part.
   */
  #readBufferedSoon(): void {
    if (this.#isReadScheduled) return;
    this.#isReadScheduled = true;
    this.connection.clock.soon(() => {
      this.#isReadScheduled = false;
      if (!this.isFinished) this.#readBuffered();
    });
  }

  /** Whether the call is waiting for its request, and so may time out. A streaming call may stay idle. */
  protected get isAwaitingInput(): boolean {
    return this.endpoint?.isStreaming === false && this.#unaryRequest === undefined;
  }

  get needsSweep(): boolean {
    return this.endpoint === undefined || this.isAwaitingInput || this.#paced !== undefined;
  }

  sweep(now: number): void {
    // Give up on a client that stops reading a paced message. The rest of the message stays in memory until it is
    // written, and the memory ledger does not count it.
    if (this.#paced !== undefined && this.#exchange.msWithoutProgress > STALLED_CLIENT_TIMEOUT_MS) {
      const message = `the client has not read a large message for ${STALLED_CLIENT_TIMEOUT_MS} ms`;
      this.abort(new CallError('UNAVAILABLE', message));
    }
    this.#awaitingSince =
      this.isAwaitingInput && this.#acceptsMessages ? (this.#awaitingSince ?? now) : undefined;
    if (now - (this.#awaitingSince ?? now) > PARTIAL_REQUEST_TIMEOUT_MS) this.abort(this.#rules.timedOut);
  }

  onMessage(listener: (message: object) => Promise<void> | void): void {
    this.#onMessage = listener;
  }

  onEnd(listener: () => void): void {
    this.#onEnd = listener;
  }

  // ---- Sending ----

  beforeServing(request: Request): Promise<void> | undefined {
    const wait = this.isFinished ? undefined : this.admission.beforeServing(request);
    return wait && new Promise(wait);
  }

  /** Encodes a large reply incrementally, and passes the parts to `send` unless the call has ended. */
  protected async encodeThenSend<Part>(
    steps: Work<readonly Part[]>,
    send: (parts: readonly Part[]) => void,
  ): Promise<void> {
    // No memory account covers the entries of a reply, and the heap may fill up between two steps.
    while (!this.isFinished && hasRoom()) {
      const step = steps.next();
      if (step.done) return send(step.value);
      await yieldToEventLoop(this.connection.clock);
    }
    this.end(new CallError('UNAVAILABLE', NO_ROOM_MESSAGE));
  }

  send(message: object, shared?: object): void {
    const { endpoint } = this;
    if (this.isFinished || endpoint === undefined) return;
    if (this.#paced === undefined) this.write(endpoint, message, shared);
    else this.#paced.add(() => this.write(endpoint, message, shared));
  }

  sendPaced(steps: Work<void>): void {
    if (this.isFinished) return;
    this.#paced ??= new PacedOutput(this.#exchange, this.connection.clock, error => {
      this.#paced = undefined;
      if (error !== undefined) this.abort(error);
      if (this.isFinished) return;
      this.handleDrain();
      this.#readBuffered();
    });
    this.#paced.add(() => !steps.next().done);
    this.#exchange.scheduleSweep();
  }

  get isPacing(): boolean {
    return this.#paced !== undefined;
  }

  get isFull(): boolean {
    return this.isPacing || this.#exchange.isFull;
  }

  get isStalled(): boolean {
    return !this.isPacing && this.#exchange.isStalled;
  }

  handleDrain(): void {
    if (this.#paced === undefined) this.#onDrain?.();
    else this.#paced.resume();
  }

  onDrain(listener: () => void): void {
    this.#onDrain = listener;
  }

  // ---- Ending ----

  end(error?: CallError): void {
    if (this.#paced !== undefined) this.#paced.add(() => this.#end(error));
    else this.#end(error);
  }

  #end(error: CallError | undefined): void {
    if (this.isFinished) return;
    this.#markFinished();
    this.finish(error);
  }

  /** Ends a call at once, even in the middle of a message. Its method sees a cancellation and releases what it holds. */
  abort(error: CallError): void {
    if (this.isFinished) return;
    if (this.#unaryRequest !== undefined || this.endpoint?.isStreaming) this.#exchange.abandon();
    this.#end(error);
    this.#cancelMethod();
  }

  handleCancel(): void {
    if (this.isFinished) return;
    this.#markFinished();
    this.#cancelMethod();
  }

  #cancelMethod(): void {
    this.#isCancelled = true;
    if (this.#pendingMessages > 0)
      this.connection.flow.control.addAbandoned(PENDING_MESSAGE_BYTES * this.#pendingMessages);
    for (const listener of this.#cancelListeners) listener();
  }

  #markFinished(): void {
    this.#state = 'finished';
    this.#paced?.stop();
    this.admission.release();
    this.onFinished?.();
  }

  onCancelled(listener: () => void): () => void {
    if (this.#isCancelled) listener();
    else this.#cancelListeners.add(listener);
    return () => this.#cancelListeners.delete(listener);
  }
}
