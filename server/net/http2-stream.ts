import { Exchange, type RequestHead, type ResponseHeaders } from './exchange.ts';
import { type ErrorName, FLAG, FRAME, MAX_FRAME_BYTES, NO_PAYLOAD } from './http2-frames.ts';
import { isRefillDue } from './http2-options.ts';
import type { Http2Output } from './http2-output.ts';
import type { StreamTable } from './http2-stream-table.ts';
import { MessageQueue } from './message-queue.ts';

/** The estimated memory of a stream and its call. An idle watch stream uses about 1,500 bytes. */
export const STREAM_BYTES = 2_048;
/** How long a client may keep sending a request after its HTTP response is complete. */
const LINGER_MS = 5_000;

/** An HTTP/2 stream. It carries a gRPC call, or another HTTP request if the response starts with `writeHead`. */
export class Stream extends Exchange {
  readonly id: number;
  windowDelta = 0;
  readonly #output: Http2Output;
  /** The open streams of the connection. */
  readonly #streams: StreamTable<Stream>;
  /** The response to a HEAD request has no body. */
  readonly #omitsBody: boolean;
  #hasSentHeaders = false;
  #bytesSinceWindowUpdate = 0;
  /** Data blocked by flow control, which can be a hundred thousand small messages. Undefined if there is none. */
  #blockedChunks: MessageQueue | undefined;
  /** The callbacks of `whenSent`, each with the blocked bytes that precede it. */
  #awaitingSend: { bytes: number; readonly done: () => void }[] | undefined;
  /** Ends the response once the blocked data is sent. */
  #pendingEnd: (() => void) | undefined;
  /** The request bytes that `content-length` has announced and that have not arrived. */
  #remainingContentBytes: number | undefined;
  /** Set while an HTTP response is complete and its request is not. */
  #lingeringSince: number | undefined;

  constructor(output: Http2Output, streams: StreamTable<Stream>, id: number, head: RequestHead | undefined) {
    super(output.flow, STREAM_BYTES);
    this.#output = output;
    this.#streams = streams;
    this.id = id;
    streams.add(this);
    this.#omitsBody = head?.get(':method') === 'HEAD';
    const contentLength = head?.get('content-length');
    if (contentLength !== undefined) this.#remainingContentBytes = Number(contentLength);
  }

  override get isFull(): boolean {
    return this.#output.isFull(this);
  }

  /**
   * A stream that is full without blocked data of its own is held up by other streams. It then reports the progress of
   * the whole connection.
   */
  override get msWithoutProgress(): number {
    return this.isBlocked || !this.isFull ? super.msWithoutProgress : this.#output.flow.msWithoutProgress;
  }

  override get isStalled(): boolean {
    return this.isBlocked || !this.isFull ? super.isStalled : this.#output.flow.isStalled;
  }

  get isBlocked(): boolean {
    return this.#blockedChunks !== undefined;
  }

  receive(bytes: Buffer, frameBytes: number, isLast: boolean): void {
    this.#bytesSinceWindowUpdate += frameBytes;
    // Set first, so that a call that ends at once does not reset a stream whose request is complete.
    this.hasEnded = isLast;
    if (bytes.length > 0) this.handler?.handleData(bytes);
    if (isLast) this.onRemoteEnd();
    else if (this.handler?.isPaused !== true) this.resumeInput();
    this.scheduleSweep();
  }

  override resumeInput(): void {
    const { streamWindowBytes } = this.#output.options;
    if (!isRefillDue(this.#bytesSinceWindowUpdate, streamWindowBytes) || this.isClosed) return;
    this.#output.sendUint32Frame(FRAME.WINDOW_UPDATE, this.id, this.#bytesSinceWindowUpdate);
    this.#bytesSinceWindowUpdate = 0;
  }

  /** Counts bytes of the request body. Returns false if they contradict its `content-length`. */
  countContent(bytes: number, isLast: boolean): boolean {
    if (this.#remainingContentBytes === undefined) return true;
    this.#remainingContentBytes -= bytes;
    return isLast ? this.#remainingContentBytes === 0 : this.#remainingContentBytes >= 0;
  }

  override onRemoteEnd(): void {
    if (this.#lingeringSince === undefined) super.onRemoteEnd();
    else this.close();
  }

  get needsSweep(): boolean {
    return !this.isClosed && (this.#lingeringSince !== undefined || this.handler?.needsSweep === true);
  }

  scheduleSweep(): void {
    if (this.needsSweep) this.#streams.markPending(this);
  }

  sweep(now: number): void {
    if (this.#lingeringSince === undefined) this.handler?.sweep(now);
    else if (now - this.#lingeringSince > LINGER_MS) this.reset('NONE');
  }

  reset(error: ErrorName): void {
    if (this.isClosed) return;
    this.#output.sendReset(this.id, error);
    this.cancel();
  }

  cancel(): void {
    if (this.isClosed) return;
    // A cancellation is the usual end of a stream that has had its first reply.
    if (!this.#hasSentHeaders || this.requestBytes > 0) this.abandon();
    this.close();
    this.#blockedChunks = undefined;
    this.handler?.handleCancel();
  }

  /** Starts a response that is not gRPC. It must end with `endBody`. */
  writeHead(status: number, headers: ResponseHeaders): void {
    if (!this.isClosed) this.#sendHeaders(this.#output.encoder.encodeHead(status, headers));
  }

  #sendHeaders(block: Buffer, flags = 0): void {
    this.#hasSentHeaders = true;
    this.#output.sendHeaders(this.id, block, flags);
  }

  write(bytes: Buffer): void {
    if (this.isClosed || this.#omitsBody) return;
    if (!this.#hasSentHeaders) this.#sendHeaders(this.#output.encoder.encodeHeaders());
    const sent = this.isBlocked ? 0 : this.#output.sendData(this, bytes);
    if (sent === bytes.length) return;
    this.#blockedChunks ??= new MessageQueue();
    this.#blockedChunks.push(bytes.subarray(sent));
    this.#output.addBlocked(this);
    this.addUnread(bytes.length - sent);
  }

  /** Calls `done` in a later tick, once everything written so far has left this process. It may not if this closes. */
  whenSent(done: () => void): void {
    const { clock, flow } = this.#output;
    const afterFlush = (): void => void clock.soon(() => flow.afterWrites(done));
    if (!this.isBlocked) afterFlush();
    else {
      this.#awaitingSend ??= [];
      this.#awaitingSend.push({ bytes: this.unreadBytes, done: afterFlush });
    }
  }

  /** Called on a blocked stream when its send windows are open. */
  sendBlockedFrame(): void {
    const chunks = this.#blockedChunks as MessageQueue;
    let frameBytes = 0;
    for (let chunk = chunks.shift(); chunk !== undefined; chunk = chunks.shift()) {
      const maxBytes = MAX_FRAME_BYTES - frameBytes;
      const sent = this.#output.sendData(this, chunk.length > maxBytes ? chunk.subarray(0, maxBytes) : chunk);
      frameBytes += sent;
      if (sent < chunk.length) {
        chunks.putBack(chunk.subarray(sent));
        break;
      }
    }
    this.addUnread(-frameBytes);
    this.#awaitingSend = this.#awaitingSend?.filter(waiter => {
      waiter.bytes -= frameBytes;
      if (waiter.bytes <= 0) waiter.done();
      return waiter.bytes > 0;
    });
    if (!chunks.isEmpty) return;
    this.#blockedChunks = undefined;
    this.#pendingEnd?.();
  }

  /** Ends the stream with a gRPC status, after any blocked data. If the client is still sending, it is then reset. */
  end(status: number, message = '', metadata?: Readonly<Record<string, string>>): void {
    if (this.isClosed) return;
    if (this.isBlocked) {
      this.#pendingEnd = this.end.bind(this, status, message, metadata);
      return;
    }
    const trailers = this.#output.encoder.encodeTrailers(!this.#hasSentHeaders, status, message, metadata);
    this.#sendHeaders(trailers, FLAG.END_STREAM);
    if (!this.hasEnded) this.#output.sendReset(this.id, 'NONE');
    this.close();
  }

  /**
   * Ends an HTTP response, after any blocked data. The stream stays open for the rest of the request, because some
   * clients discard a complete response if a reset interrupts their upload.
   */
  endBody(): void {
    if (this.isClosed) return;
    if (this.isBlocked) {
      this.#pendingEnd = this.endBody.bind(this);
      return;
    }
    this.#output.sendFrame(FRAME.DATA, FLAG.END_STREAM, this.id, NO_PAYLOAD);
    if (this.hasEnded) this.close();
    else this.#lingeringSince = this.#output.clock.now();
    this.scheduleSweep();
  }

  override close(): void {
    this.#streams.delete(this.id);
    this.#output.remove(this);
    super.close();
  }
}
