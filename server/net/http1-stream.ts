import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { PARTIAL_REQUEST_TIMEOUT_MS } from '../../src/wire/limits.ts';
import type { ClientConnection, ConnectionHandler } from './client-connection.ts';
import { Http1Exchange } from './http1-exchange.ts';
import { EVERY_SWEEP, NO_SWEEP } from './sweep-schedule.ts';

/** Reading stops when this much input waits. Below that it goes on, so that a disconnect is noticed. */
const MAX_QUEUED_BYTES = 16_384;
/**
 * Parsing yields to the event loop after this many header blocks or body lines, so that a body of line feeds cannot
 * block the node.
 */
const PIECES_PER_YIELD = 256;
/** The estimated memory of this stream and its `node:http` parser. */
const PARSER_BYTES = 16_384;
/** One second more than `node:http` announces, so that a client does not reuse a connection that is being closed. */
const IDLE_TIMEOUT_MS = 6_000;
/** A client that has closed its side may be gone, so its pipelined requests wait only this long for a response. */
const HALF_CLOSED_TIMEOUT_MS = 1_000;
const LINE_FEED = 0x0a;
const NO_INPUT: Buffer = Buffer.alloc(0);

type WriteCallback = (error?: Error | null) => void;

/**
 * A connection as `node:http` sees it: one request at a time, and with timeouts on the node's clock.
 *
 * The parser creates kilobytes of objects for every request in the bytes that it is given, and one read can hold
 * thousands of requests. So it gets one head or one line of a body at a time, and nothing while a complete request
 * awaits its response. Pipelined requests wait as bytes, most of them in the kernel.
 */
export class Http1Stream extends Duplex implements ConnectionHandler {
  readonly connection: ClientConnection;
  readonly #socket: Socket;
  #input = NO_INPUT;
  /** The request whose response is in progress. */
  exchange: Http1Exchange | undefined;
  /** When the connection was accepted, or a response last began or closed. */
  #changedAt: number;
  /** Whether a response has closed, and no input has been parsed since. */
  #isIdle = false;
  #isFeedScheduled = false;
  #isShuttingDown = false;
  /** True until the head of a request has been parsed. */
  isFirstRequest = true;

  constructor(connection: ClientConnection) {
    super({ decodeStrings: false });
    this.connection = connection;
    this.#socket = connection.socket;
    connection.protocol = 'http';
    this.#changedAt = connection.clock.now();
    this.#socket
      .on('data', (chunk: Buffer) => {
        this.#input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
        this.#feed();
      })
      .on('end', () => {
        if (this.#input.length === 0 && !this.exchange?.survivesHalfClose) this.push(null);
        connection.scheduleSweep();
      })
      .on('error', () => this.destroy())
      .on('close', () => this.destroy());
    this.on('resume', () => this.#feed());
  }

  /** Whether the connection is between two requests. */
  get isIdle(): boolean {
    return this.#isIdle && this.#input.length === 0;
  }

  beginResponse(response: ServerResponse): void {
    this.exchange = new Http1Exchange(this.connection, response);
    if (this.#isShuttingDown) response.setHeader('connection', 'close');
    this.isFirstRequest = false;
    this.#changedAt = this.connection.clock.now();
    response.once('close', () => {
      this.exchange = undefined;
      this.#changedAt = this.connection.clock.now();
      this.#isIdle = response.req.complete;
      if (this.#input.length > 0 || this.#socket.readableEnded) this.#feedSoon();
      this.connection.scheduleSweep();
    });
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    if (this.isIdle) this.destroy();
  }

  get sweepDueAt(): number {
    if (this.#isShuttingDown || this.#socket.readableEnded || this.exchange?.handler?.needsSweep)
      return EVERY_SWEEP;
    if (this.exchange !== undefined) return NO_SWEEP;
    return this.#changedAt + (this.isIdle ? IDLE_TIMEOUT_MS : PARTIAL_REQUEST_TIMEOUT_MS);
  }

  /** A request that times out is reported as a socket error, which `rejectOtherProtocols` turns into a 408 response. */
  sweep(now: number): void {
    const waitedMs = now - this.#changedAt;
    this.exchange?.handler?.sweep(now);
    if (this.isIdle && (this.#isShuttingDown || waitedMs >= IDLE_TIMEOUT_MS)) this.destroy();
    else if (this.exchange === undefined && waitedMs >= PARTIAL_REQUEST_TIMEOUT_MS && this.writable)
      this.emit('error', Object.assign(new Error('request timeout'), { code: 'ERR_HTTP_REQUEST_TIMEOUT' }));
    else if (this.#socket.readableEnded && waitedMs >= HALF_CLOSED_TIMEOUT_MS) this.end();
  }

  /** Waits for the next event-loop iteration, so that pipelining gives a client no larger share of the node. */
  #feedSoon(): void {
    if (this.#isFeedScheduled) return;
    this.#isFeedScheduled = true;
    this.connection.clock.soon(() => {
      this.#isFeedScheduled = false;
      this.#feed();
    });
  }

  #feed(): void {
    // What follows the last response is read and dropped, since closing with unread input resets the connection.
    if (this.writableEnded) this.#input = NO_INPUT;
    for (let pieces = 1; this.#input.length > 0 && this.#mayParse; pieces += 1) {
      const piece = this.#input.subarray(0, this.#lengthOfNextPiece());
      this.#input = piece.length === this.#input.length ? NO_INPUT : this.#input.subarray(piece.length);
      this.#isIdle = false;
      // `emit` runs the parser at once, whereas `push` may buffer. `#mayParse` must see whether the request is complete.
      this.emit('data', piece);
      if (pieces === PIECES_PER_YIELD) this.#feedSoon();
    }
    this.connection.flow.setBufferedBytes(PARSER_BYTES + this.#input.length);
    this.connection.scheduleSweep();
    if (this.#input.length >= MAX_QUEUED_BYTES) this.#socket.pause();
    else this.#socket.resume();
    // `node:http` closes the connection at the end of its input, which would drop the last pipelined response.
    if (this.#input.length === 0 && this.#socket.readableEnded && !this.exchange) this.push(null);
  }

  /** Only an empty line can complete a head, so the lines before it need not be parsed one by one. */
  #lengthOfNextPiece(): number {
    for (let start = 0; ;) {
      const end = this.#input.indexOf(LINE_FEED, start) + 1;
      if (end === 0) return this.#input.length;
      if (this.exchange !== undefined || end - start <= '\r\n'.length) return end;
      start = end;
    }
  }

  get #mayParse(): boolean {
    if (this.#isFeedScheduled || this.isPaused() || !this.writable || this.#socket.destroyed) return false;
    return this.exchange?.response.req.complete !== true;
  }

  override _read(): void {}

  override _writev(
    chunks: { chunk: Buffer | string; encoding: BufferEncoding }[],
    done: WriteCallback,
  ): void {
    this.#socket.cork();
    for (const [index, { chunk, encoding }] of chunks.entries())
      this.#socket.write(chunk, encoding, index === chunks.length - 1 ? done : undefined);
    this.#socket.uncork();
  }

  override _final(done: WriteCallback): void {
    this.#socket.end(done);
    this.#feed();
  }

  override _destroy(error: Error | null, done: WriteCallback): void {
    this.#socket.destroy();
    done(error);
  }

  /** `node:http` calls this after the last response of a connection. */
  destroySoon(): void {
    this.end(() => this.destroy());
  }
}
