import { IndexedQueue } from '../collections/indexed-queue.ts';
import type { ConnectionFlow } from '../memory/connection-flow.ts';
import type { Clock } from '../ports/clock.ts';
import { Exchange, type RequestHead, type ResponseHeaders } from './exchange.ts';
import { type ErrorName, MAX_FRAME_BYTES } from './http2-frames.ts';

export const STREAM_RECEIVE_WINDOW_BYTES = 4_194_304;
/** What a stream takes, with the objects of its call. An idle watch stream has about 1,500 bytes. */
export const STREAM_BYTES = 2_048;
/** How long a client may keep sending a request after its HTTP response is complete. */
const LINGER_MS = 5_000;

/** What a stream needs from its connection. */
export interface StreamOwner {
  readonly clock: Clock;
  readonly flow: ConnectionFlow;
  isFull(stream: Stream): boolean;
  sendHead(id: number, status: number, headers: ResponseHeaders): void;
  sendHeaders(id: number): void;
  sendData(stream: Stream, bytes: Buffer): number;
  sendEndOfBody(id: number): void;
  sendTrailers(stream: Stream, isTrailersOnly: boolean, status: number, message: string): void;
  onBlocked(stream: Stream): void;
  resetStream(stream: Stream, error: ErrorName): void;
  removeStream(stream: Stream): void;
}

/** An HTTP/2 stream. It carries a gRPC call, or another HTTP request if the response starts with `writeHead`. */
export class Stream extends Exchange {
  readonly id: number;
  /** The send window relative to the initial one: increments received, minus bytes sent. */
  windowDelta = 0;
  readonly #session: StreamOwner;
  /** The response to a HEAD request has no body. */
  readonly #omitsBody: boolean;
  #hasSentHeaders = false;
  #bytesSinceWindowUpdate = 0;
  /** Data blocked by flow control, which can be a hundred thousand small messages. Undefined if there is none. */
  #blockedChunks: IndexedQueue<Buffer> | undefined;
  /** Ends the response once the blocked data is sent. */
  #pendingEnd: (() => void) | undefined;
  /** The request bytes that `content-length` has announced and that have not arrived. */
  #remainingContentBytes: number | undefined;
  /** Set while an HTTP response is complete and its request is not. */
  #lingeringSince: number | undefined;

  constructor(session: StreamOwner, id: number, head: RequestHead | undefined) {
    super(session.flow, STREAM_BYTES);
    this.#session = session;
    this.id = id;
    this.#omitsBody = head?.get(':method') === 'HEAD';
    const contentLength = head?.get('content-length');
    if (contentLength !== undefined) this.#remainingContentBytes = Number(contentLength);
  }

  override get isFull(): boolean {
    return this.#session.isFull(this);
  }

  /** A stream that is full without blocked data of its own waits for its connection. */
  override get msWithoutProgress(): number {
    return this.isBlocked || !this.isFull ? super.msWithoutProgress : this.#session.flow.msWithoutProgress;
  }

  override get isStalled(): boolean {
    return this.isBlocked || !this.isFull ? super.isStalled : this.#session.flow.isStalled;
  }

  get isBlocked(): boolean {
    return this.#blockedChunks !== undefined;
  }

  /** Counts received data, and returns the WINDOW_UPDATE increment to send, or 0. */
  consume(bytes: number): number {
    this.#bytesSinceWindowUpdate += bytes;
    if (this.#bytesSinceWindowUpdate < STREAM_RECEIVE_WINDOW_BYTES / 2) return 0;
    const consumed = this.#bytesSinceWindowUpdate;
    this.#bytesSinceWindowUpdate = 0;
    return consumed;
  }

  /** Counts bytes of the request body. Returns false if they contradict its `content-length`. */
  countContent(bytes: number, isLast: boolean): boolean {
    if (this.#remainingContentBytes === undefined) return true;
    this.#remainingContentBytes -= bytes;
    return isLast ? this.#remainingContentBytes === 0 : this.#remainingContentBytes >= 0;
  }

  override onRemoteEnd(): void {
    if (this.#lingeringSince === undefined) super.onRemoteEnd();
    else this.#remove();
  }

  sweep(now: number): void {
    if (this.#lingeringSince === undefined) this.handler?.sweep(now);
    else if (now - this.#lingeringSince > LINGER_MS) this.reset('NONE');
  }

  reset(error: ErrorName): void {
    if (this.isClosed) return;
    this.#session.resetStream(this, error);
    this.cancel();
  }

  cancel(): void {
    if (this.isClosed) return;
    this.close();
    this.#blockedChunks = undefined;
    this.handler?.handleCancel();
  }

  /** Starts a response that is not gRPC. It must end with `endBody`. */
  writeHead(status: number, headers: ResponseHeaders): void {
    if (this.isClosed) return;
    this.#hasSentHeaders = true;
    this.#session.sendHead(this.id, status, headers);
  }

  write(bytes: Buffer): void {
    if (this.isClosed || this.#omitsBody) return;
    if (!this.#hasSentHeaders) {
      this.#hasSentHeaders = true;
      this.#session.sendHeaders(this.id);
    }
    const sent = this.isBlocked ? 0 : this.#session.sendData(this, bytes);
    if (sent === bytes.length) return;
    this.#blockedChunks ??= new IndexedQueue();
    this.#blockedChunks.push(bytes.subarray(sent));
    this.#session.onBlocked(this);
    this.addUnread(bytes.length - sent);
  }

  /** Called on a blocked stream when its send windows are open. */
  sendBlockedFrame(): void {
    const chunks = this.#blockedChunks as IndexedQueue<Buffer>;
    let frameBytes = 0;
    for (let chunk = chunks.first; chunk !== undefined; chunk = chunks.first) {
      const maxBytes = MAX_FRAME_BYTES - frameBytes;
      const sent = this.#session.sendData(
        this,
        chunk.length > maxBytes ? chunk.subarray(0, maxBytes) : chunk,
      );
      frameBytes += sent;
      if (sent < chunk.length) {
        chunks.set(chunks.firstIndex, chunk.subarray(sent));
        break;
      }
      chunks.shift();
    }
    this.addUnread(-frameBytes);
    if (chunks.size > 0) return;
    this.#blockedChunks = undefined;
    this.#pendingEnd?.();
  }

  /** Ends the stream with a gRPC status, after any blocked data. */
  end(status: number, message = ''): void {
    if (this.isClosed) return;
    if (this.isBlocked) {
      this.#pendingEnd = this.end.bind(this, status, message);
      return;
    }
    this.#session.sendTrailers(this, !this.#hasSentHeaders, status, message);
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
    this.#session.sendEndOfBody(this.id);
    if (this.hasEnded) this.#remove();
    else this.#lingeringSince = this.#session.clock.now();
  }

  #remove(): void {
    this.#session.removeStream(this);
    this.close();
  }
}
