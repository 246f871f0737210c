import type { Socket } from 'node:net';
import type { Clock } from '../../src/ports/clock.ts';
import { KEEP_ALIVE_INTERVAL_MS, KEEP_ALIVE_TIMEOUT_MS, MAX_UNREAD_BYTES } from '../../src/wire/limits.ts';
import { type ConnectionFlow, LIGHT_CONNECTION_BYTES } from '../memory/connection-flow.ts';
import type { ClientConnection, ConnectionHandler } from './client-connection.ts';
import { type Headers, hasRequestPseudoHeaders, isPseudoHeader } from './http2-fields.ts';
import {
  ConnectionError,
  DEFAULT_WINDOW_BYTES,
  ERROR,
  type ErrorName,
  FLAG,
  FRAME,
  MAX_FRAME_BYTES,
  MAX_FRAME_SIZE_SETTING,
  NO_PAYLOAD,
  SETTING,
} from './http2-frames.ts';
import { type FrameHandler, Http2Input } from './http2-input.ts';
import { DEFAULT_HTTP2_OPTIONS, type Http2Options, isRefillDue } from './http2-options.ts';
import { Http2Output, WRITE_BUFFER_BYTES } from './http2-output.ts';
import { STREAM_BYTES, Stream } from './http2-stream.ts';
import { StreamTable } from './http2-stream-table.ts';
import { EVERY_SWEEP } from './sweep-schedule.ts';

/** The MAX_CONCURRENT_STREAMS that is announced is a multiple of this, so that it rarely changes. */
const STREAM_LIMIT_STEP = LIGHT_CONNECTION_BYTES / STREAM_BYTES;
const STREAM_SWEEP_INTERVAL_MS = 5_000;
/** Mitigates the Rapid Reset attack: the requests of a reset stream still consume resources. */
const MAX_RESETS_PER_SECOND = 10_000;
/** After this many new streams, parsing pauses for one event-loop iteration, since one read can hold thousands. */
const STREAMS_PER_YIELD = 128;

type Connection = Pick<ClientConnection, 'socket' | 'clock' | 'flow' | 'scheduleSweep'>;

/**
 * An HTTP/2 connection (RFC 9113) without server push or priorities: the states and limits of its streams. With
 * `node:http2`, the transport would cost more than the request itself.
 */
export class Http2Session implements FrameHandler, ConnectionHandler {
  readonly flow: ConnectionFlow;
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #onStream: (stream: Stream, headers: Headers) => void;
  readonly #hasRoomToStart: () => boolean;
  readonly #options: Http2Options;
  readonly #input: Http2Input;
  readonly #output: Http2Output;
  readonly #connection: Connection;
  readonly #streams: StreamTable<Stream>;
  #lastStreamId = 0;
  /** The stream ids strictly between these two were skipped by the client. Only the latest gap is retained. */
  #skippedIds: readonly [number, number] = [0, 0];
  /** DATA bytes received since the last connection-level WINDOW_UPDATE. */
  #bytesSinceWindowUpdate = 0;
  #resetCount = 0;
  #resetCountStartedAt = 0;
  #isGoingAway = false;
  #streamsSinceYield = 0;
  /** Whether parsing has stopped in front of a new stream. */
  #isSuspended = false;
  #announcedStreams = 0;
  #lastReceivedAt: number;
  #streamsSweptAt = Number.NEGATIVE_INFINITY;
  /** Whether the client has opened a stream since then. */
  #hasNewStreams = false;

  /**
   * `onStream` sets the handler of a new stream, or responds at once. The first stream also waits for `hasRoomToStart`,
   * since it fills the header tables even if its call is rejected.
   */
  constructor(
    connection: Connection,
    onStream: (stream: Stream, headers: Headers) => void,
    hasRoomToStart: () => boolean = () => true,
    options = DEFAULT_HTTP2_OPTIONS,
  ) {
    const { socket, clock, flow } = connection;
    this.#connection = connection;
    this.#streams = new StreamTable(connection);
    this.#socket = socket;
    this.#clock = clock;
    this.flow = flow;
    this.#lastReceivedAt = clock.now();
    this.#onStream = onStream;
    this.#hasRoomToStart = hasRoomToStart;
    this.#options = options;
    this.#input = new Http2Input(this, options);
    this.#output = new Http2Output(socket, clock, flow, () => this.#resumeReading(), options);
    this.#reportBuffers();
    this.#announceSettings();
    const increment = options.connectionWindowBytes - DEFAULT_WINDOW_BYTES;
    if (increment > 0) this.#output.sendUint32Frame(FRAME.WINDOW_UPDATE, 0, increment);
    socket.on('data', (chunk: Buffer) => this.#onSocketData(chunk));
    socket.once('end', () => this.#output.end());
    socket.once('close', () => this.#cancelStreams());
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** Scans all streams. The simulator checks that this is never true. */
  get skipsPendingStream(): boolean {
    return this.#streams.hasUnmarked;
  }

  /**
   * Backpressure: sets MAX_CONCURRENT_STREAMS to the open streams plus as many as fit in memory. The client queues
   * further calls.
   */
  #announceSettings(): void {
    const affordable = this.#streams.size + this.flow.spareCallBytes / STREAM_BYTES;
    const streams = Math.min(
      this.#options.maxStreams,
      Math.max(1, Math.floor(affordable / STREAM_LIMIT_STEP)) * STREAM_LIMIT_STEP,
    );
    if (streams === this.#announcedStreams) return;
    this.#announcedStreams = streams;
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(SETTING.MAX_CONCURRENT_STREAMS, 0);
    settings.writeUInt32BE(streams, 2);
    settings.writeUInt16BE(SETTING.INITIAL_WINDOW_SIZE, 6);
    settings.writeUInt32BE(this.#options.streamWindowBytes, 8);
    this.#output.sendFrame(FRAME.SETTINGS, 0, 0, settings);
  }

  /**
   * The limit of streams is kept up to date only for a client that opens streams, or that has reached its limit. An idle
   * one gets the current limit in the sweep after its next call.
   */
  get sweepDueAt(): number {
    if (this.#isGoingAway || this.#isSuspended || this.#socket.isPaused()) return EVERY_SWEEP;
    const streamsDueAt = this.#streamsSweptAt + STREAM_SWEEP_INTERVAL_MS;
    if (this.#streams.hasPending || this.#hasNewStreams || this.#streams.size >= this.#announcedStreams)
      return Math.min(streamsDueAt, this.#deadAt);
    return Math.min(Math.max(streamsDueAt, this.#lastReceivedAt + KEEP_ALIVE_INTERVAL_MS), this.#deadAt);
  }

  get #deadAt(): number {
    return this.#lastReceivedAt + KEEP_ALIVE_INTERVAL_MS + KEEP_ALIVE_TIMEOUT_MS;
  }

  /** Times out streams, and closes the connection if it is dead, or idle during a shutdown. */
  sweep(now: number): void {
    const silentMs = now - this.#lastReceivedAt;
    if (this.#isGoingAway && this.#streams.size === 0) this.#output.end();
    else if (now > this.#deadAt) this.#socket.destroy();
    this.#reportBuffers();
    this.#resumeParsing();
    if (now - this.#streamsSweptAt < STREAM_SWEEP_INTERVAL_MS) return;
    this.#streamsSweptAt = now;
    this.#hasNewStreams = false;
    this.#streams.sweep(now);
    // Also ping while parsing is suspended: the socket is not read then, so only a write reveals that its client has gone.
    if (silentMs > KEEP_ALIVE_INTERVAL_MS || this.#isSuspended)
      this.#output.sendFrame(FRAME.PING, 0, 0, Buffer.alloc(8));
    this.#announceSettings();
  }

  #reportBuffers(): void {
    this.flow.setBufferedBytes(WRITE_BUFFER_BYTES + this.#input.bufferedBytes);
  }

  /** Tells the client to open no more streams. */
  shutDown(): void {
    this.#isGoingAway = true;
    this.#sendGoAway(ERROR.NONE);
    for (const stream of this.#streams.values()) stream.handler?.handleShutDown?.();
  }

  /**
   * Cancels the streams without waiting for the socket's `close` event. That fires only after all other sockets have
   * been read, and those may need the streams' memory at once.
   */
  onDisconnect(): void {
    process.nextTick(() => this.#cancelStreams());
  }

  #sendGoAway(code: number, reason = ''): void {
    const payload = Buffer.concat([Buffer.alloc(8), Buffer.from(reason)]);
    payload.writeUInt32BE(this.#lastStreamId, 0);
    payload.writeUInt32BE(code, 4);
    this.#output.sendFrame(FRAME.GOAWAY, 0, 0, payload);
  }

  #cancelStreams(): void {
    for (const stream of this.#streams.values()) stream.cancel();
  }

  // ---- Reading the socket ----

  #onSocketData(chunk: Buffer): void {
    this.#lastReceivedAt = this.#clock.now();
    try {
      const unparsed = this.#input.parse(chunk, this.#socket);
      if (unparsed !== undefined) this.#suspendParsing(unparsed);
      this.#output.sendBlocked();
      this.#reportBuffers();
      if (this.#socket.writableLength >= MAX_UNREAD_BYTES) this.#socket.pause();
      this.#connection.scheduleSweep();
    } catch (error) {
      if (error instanceof ConnectionError) this.#sendGoAway(error.code, error.message);
      else this.#sendGoAway(ERROR.INTERNAL);
      this.#output.flush();
      this.#socket.destroy();
    }
  }

  get acceptsNewStreams(): boolean {
    return this.#streamsSinceYield < STREAMS_PER_YIELD && !this.#lacksStreamMemory;
  }

  get #lacksStreamMemory(): boolean {
    return this.flow.lacksCallMemory || (this.#lastStreamId === 0 && !this.#hasRoomToStart());
  }

  /** Pauses the socket, so that further input stays unparsed, most of it in the kernel's buffer. */
  #suspendParsing(unparsed: Buffer): void {
    this.#streamsSinceYield = 0;
    this.#isSuspended = true;
    this.#socket.pause().unshift(unparsed);
    this.#clock.soon(() => this.#resumeParsing());
  }

  #resumeParsing(): void {
    if (!this.#isSuspended || this.#lacksStreamMemory) return;
    this.#isSuspended = false;
    this.#resumeReading();
  }

  /**
   * Only output in the socket's own buffer keeps it paused. Data that waits for a send window does not, or the client's
   * WINDOW_UPDATE would never be read.
   */
  #resumeReading(): void {
    const socket = this.#socket;
    if (socket.isPaused() && !this.#isSuspended && socket.writableLength < MAX_UNREAD_BYTES) socket.resume();
  }

  // ---- Frames ----

  /** Returns undefined if the stream is closed, and throws if it was never opened (RFC 9113 §5.1). */
  #findStream(id: number): Stream | undefined {
    const stream = this.#streams.get(id);
    if (stream !== undefined) return stream;
    const [after, before] = this.#skippedIds;
    if (id % 2 === 0 || id > this.#lastStreamId || (id > after && id < before))
      throw new ConnectionError('PROTOCOL', `stream ${id} was never opened`);
    return undefined;
  }

  onData(id: number, bytes: Buffer, frameBytes: number, isLast: boolean): void {
    const stream = this.#findStream(id);
    this.#bytesSinceWindowUpdate += frameBytes;
    if (isRefillDue(this.#bytesSinceWindowUpdate, this.#options.connectionWindowBytes)) {
      this.#output.sendUint32Frame(FRAME.WINDOW_UPDATE, 0, this.#bytesSinceWindowUpdate);
      this.#bytesSinceWindowUpdate = 0;
    }
    if (stream === undefined) {
      if (id > this.#output.maxResetId) this.#output.sendReset(id, 'STREAM_CLOSED');
    } else if (stream.hasEnded) throw new ConnectionError('STREAM_CLOSED', 'DATA after END_STREAM');
    else if (stream.countContent(bytes.length, isLast)) stream.receive(bytes, frameBytes, isLast);
    else this.#failStream(stream, 'PROTOCOL');
  }

  onHeaders(id: number, headers: Headers | undefined, isLast: boolean): void {
    if (id <= this.#lastStreamId) this.#onTrailers(id, headers, isLast);
    else this.#openStream(id, headers, isLast);
  }

  #openStream(id: number, headers: Headers | undefined, isLast: boolean): void {
    if (id > this.#lastStreamId + 2) this.#skippedIds = [this.#lastStreamId, id];
    this.#lastStreamId = id;
    this.#streamsSinceYield += 1;
    this.#hasNewStreams = true;
    if (this.#isGoingAway || this.#streams.size >= this.#options.maxStreams) {
      this.#output.sendReset(id, 'REFUSED_STREAM');
      return;
    }
    const stream = new Stream(this.#output, this.#streams, id, headers);
    if (headers === undefined || !hasRequestPseudoHeaders(headers) || !stream.countContent(0, isLast)) {
      stream.reset('PROTOCOL');
      return;
    }
    this.#onStream(stream, headers);
    if (isLast) stream.onRemoteEnd();
    stream.scheduleSweep();
  }

  #onTrailers(id: number, trailers: Headers | undefined, isLast: boolean): void {
    const stream = this.#findStream(id);
    if (stream === undefined && id <= this.#output.maxResetId) return;
    if (stream === undefined || stream.hasEnded)
      throw new ConnectionError('STREAM_CLOSED', `HEADERS on the closed stream ${id}`);
    const isValid = isLast && trailers !== undefined && ![...trailers.keys()].some(isPseudoHeader);
    if (isValid && stream.countContent(0, true)) stream.onRemoteEnd();
    else this.#failStream(stream, 'PROTOCOL');
  }

  onReset(id: number): void {
    const stream = this.#findStream(id);
    if (stream === undefined) return;
    this.#countReset();
    stream.cancel();
  }

  /** Resets a stream whose client violated the protocol. This counts towards `MAX_RESETS_PER_SECOND` too. */
  #failStream(stream: Stream, error: ErrorName): void {
    this.#countReset();
    stream.reset(error);
  }

  #countReset(): void {
    if (this.#lastReceivedAt - this.#resetCountStartedAt > 1_000) {
      this.#resetCountStartedAt = this.#lastReceivedAt;
      this.#resetCount = 0;
    }
    this.#resetCount += 1;
    if (this.#resetCount > MAX_RESETS_PER_SECOND)
      throw new ConnectionError('ENHANCE_YOUR_CALM', 'too many stream resets');
  }

  onSettings(settings: Buffer): void {
    if (settings.length % 6 !== 0) throw new ConnectionError('FRAME_SIZE', 'each setting must have 6 bytes');
    for (let offset = 0; offset < settings.length; offset += 6)
      this.#applySetting(settings.readUInt16BE(offset), settings.readUInt32BE(offset + 2));
    this.#output.sendFrame(FRAME.SETTINGS, FLAG.ACK, 0, NO_PAYLOAD);
  }

  #applySetting(name: number, value: number): void {
    if (name === SETTING.HEADER_TABLE_SIZE) this.#output.encoder.setTableSize(value);
    else if (name === SETTING.INITIAL_WINDOW_SIZE) this.#output.setInitialWindow(value);
    else if (name === SETTING.ENABLE_PUSH && value > 1)
      throw new ConnectionError('PROTOCOL', 'SETTINGS_ENABLE_PUSH must be 0 or 1');
    else if (name === SETTING.MAX_FRAME_SIZE && (value < MAX_FRAME_BYTES || value > MAX_FRAME_SIZE_SETTING))
      throw new ConnectionError('PROTOCOL', 'SETTINGS_MAX_FRAME_SIZE is out of range');
  }

  onPing(payload: Buffer): void {
    if (!this.#output.bdpPings.hold(payload)) this.#output.sendFrame(FRAME.PING, FLAG.ACK, 0, payload);
  }

  onWindowUpdate(id: number, increment: number): void {
    if (id === 0) {
      if (increment === 0) throw new ConnectionError('PROTOCOL', 'WINDOW_UPDATE must not be 0');
      if (this.#output.growWindow(increment)) return;
      throw new ConnectionError('FLOW_CONTROL', 'flow-control window overflow');
    }
    const stream = this.#findStream(id);
    if (stream === undefined) return;
    if (increment === 0) this.#failStream(stream, 'PROTOCOL');
    else if (!this.#output.growWindow(increment, stream)) this.#failStream(stream, 'FLOW_CONTROL');
  }
}
