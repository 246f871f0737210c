import type { Socket } from 'node:net';
import { TransientMap } from '../collections/transient-map.ts';
import { type ConnectionFlow, LIGHT_CONNECTION_BYTES } from '../memory/connection-flow.ts';
import type { Clock } from '../ports/clock.ts';
import { KEEP_ALIVE_INTERVAL_MS, KEEP_ALIVE_TIMEOUT_MS, MAX_UNREAD_BYTES } from '../wire/limits.ts';
import { BdpPings } from './bdp-pings.ts';
import type { ClientConnection, ConnectionHandler } from './client-connection.ts';
import type { ResponseHeaders } from './exchange.ts';
import { HeaderDecoder, ReplyHeaderEncoder } from './hpack.ts';
import { type Headers, hasRequestPseudoHeaders, isPseudoHeader } from './http2-fields.ts';
import {
  ACK,
  CONTINUATION,
  ConnectionError,
  checkNoStream,
  checkPriority,
  checkSize,
  DATA,
  DEFAULT_WINDOW_BYTES,
  ENABLE_PUSH,
  END_HEADERS,
  END_STREAM,
  ERROR,
  type ErrorName,
  FRAME_HEADER_BYTES,
  GOAWAY,
  HAS_PRIORITY,
  HEADER_TABLE_SIZE,
  HEADERS,
  INITIAL_WINDOW_SIZE,
  MAX_CONCURRENT_STREAMS,
  MAX_FRAME_BYTES,
  MAX_FRAME_SIZE,
  MAX_FRAME_SIZE_SETTING,
  MAX_WINDOW_BYTES,
  PING,
  PREFACE,
  PRIORITY,
  PRIORITY_BYTES,
  PUSH_PROMISE,
  RST_STREAM,
  SETTINGS,
  WINDOW_UPDATE,
  withoutPadding,
} from './http2-frames.ts';
import { STREAM_BYTES, STREAM_RECEIVE_WINDOW_BYTES, Stream, type StreamOwner } from './http2-stream.ts';

const RECEIVE_WINDOW_BYTES = 16_777_216;
/**
 * Deliberately high: a client queues calls beyond this limit, so calls waiting for a lock could block the Unlock call
 * that they depend on.
 */
const MAX_STREAMS = 16_384;
/** The announced limit is a multiple of this, so that it rarely changes. */
const MIN_STREAMS = LIGHT_CONNECTION_BYTES / STREAM_BYTES;
const STREAM_SWEEP_INTERVAL_MS = 5_000;
const MAX_HEADER_BLOCK_BYTES = 65_536;
const WRITE_BUFFER_BYTES = 16_384;
/** Mitigates the Rapid Reset attack: the requests of a reset stream still consume resources. */
const MAX_RESETS_PER_SECOND = 10_000;
/** After this many new streams, parsing pauses for one event-loop iteration, since one read can hold thousands. */
const STREAMS_PER_YIELD = 128;
const MAX_RETAINED_RESET_IDS = 64;

/**
 * An HTTP/2 server (RFC 9113), without server push or priorities. With `node:http2`, the transport costs more than the
 * request itself. Here a response is three small frames, and all responses of a tick share one write.
 */
export class Http2Session implements StreamOwner, ConnectionHandler {
  readonly clock: Clock;
  readonly flow: ConnectionFlow;
  readonly #socket: Socket;
  readonly #onStream: (stream: Stream, headers: Headers) => void;
  readonly #decoder = new HeaderDecoder();
  readonly #encoder = new ReplyHeaderEncoder();
  readonly #streams = new TransientMap<Stream>();
  #lastStreamId = 0;
  /** The stream ids strictly between these two were skipped by the client. Only the latest gap is retained. */
  #skippedIds: readonly [number, number] = [0, 0];
  /** The streams that this side reset most recently, and the highest id evicted from that list. */
  readonly #resetIds: number[] = [];
  #maxEvictedResetId = 0;
  #partialFrame: Buffer | undefined;
  #hasPreface = false;
  /** A header block that awaits a CONTINUATION frame. */
  #headerBlock: { readonly id: number; readonly flags: number; readonly parts: Buffer[] } | undefined;
  /** DATA bytes received since the last connection-level WINDOW_UPDATE. */
  #bytesSinceWindowUpdate = 0;
  #resetCount = 0;
  #resetCountStartedAt = 0;
  /** The connection's send window, and the initial send window of each stream. */
  #sendWindow = DEFAULT_WINDOW_BYTES;
  #initialStreamWindow = DEFAULT_WINDOW_BYTES;
  #hasWindowGrown = false;
  #writeBuffer = Buffer.allocUnsafe(WRITE_BUFFER_BYTES);
  #writeOffset = 0;
  /** If the last frame in the write buffer is DATA that can be extended: its stream and offset. The id is 0 otherwise. */
  #openDataStreamId = 0;
  #openDataOffset = 0;
  #isFlushScheduled = false;
  readonly #bdpPings: BdpPings;
  /** In round-robin order. */
  readonly #blockedStreams = new Set<Stream>();
  readonly #awaitingDrain = new Set<Stream>();
  #isGoingAway = false;
  #streamsSinceYield = 0;
  /** Whether parsing has stopped in front of a new stream. */
  #isSuspended = false;
  #announcedStreams: number;
  #lastReceivedAt: number;
  #streamsSweptAt = Number.NEGATIVE_INFINITY;

  /** `onStream` sets the handler of a new stream, or responds at once. */
  constructor(
    { socket, clock, flow }: Pick<ClientConnection, 'socket' | 'clock' | 'flow'>,
    onStream: (stream: Stream, headers: Headers) => void,
  ) {
    this.#socket = socket;
    this.clock = clock;
    this.flow = flow;
    this.#lastReceivedAt = clock.now();
    this.#bdpPings = new BdpPings(clock, payload => this.#sendFrame(PING, ACK, 0, payload));
    this.#onStream = onStream;
    this.#announcedStreams = this.#affordableStreams;
    this.#sendSettings();
    this.#sendUint32Frame(WINDOW_UPDATE, 0, RECEIVE_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
    socket.on('data', this.#onSocketData);
    socket.once('end', () => socket.end());
    socket.once('close', () => this.#cancelStreams());
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** Backpressure: the streams that this client has, and those for which the node has memory. Clients queue the rest. */
  get #affordableStreams(): number {
    const count = this.#streams.size + this.flow.spareCallBytes / STREAM_BYTES;
    return Math.min(MAX_STREAMS, Math.max(1, Math.floor(count / MIN_STREAMS)) * MIN_STREAMS);
  }

  #sendSettings(): void {
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(MAX_CONCURRENT_STREAMS, 0);
    settings.writeUInt32BE(this.#announcedStreams, 2);
    settings.writeUInt16BE(INITIAL_WINDOW_SIZE, 6);
    settings.writeUInt32BE(STREAM_RECEIVE_WINDOW_BYTES, 8);
    this.#sendFrame(SETTINGS, 0, 0, settings);
  }

  /** Times out streams, and closes the connection if it is dead, or idle during a shutdown. */
  sweep(now: number): void {
    const silentMs = now - this.#lastReceivedAt;
    if (this.#isGoingAway && this.#streams.size === 0) this.#socket.end();
    else if (silentMs > KEEP_ALIVE_INTERVAL_MS + KEEP_ALIVE_TIMEOUT_MS) this.#socket.destroy();
    this.#reportBuffers();
    this.#resumeParsing();
    if (now - this.#streamsSweptAt < STREAM_SWEEP_INTERVAL_MS) return;
    this.#streamsSweptAt = now;
    for (const stream of this.#streams.values()) stream.sweep(now);
    // While a socket is not read, only a write reveals that its client has gone.
    if (silentMs > KEEP_ALIVE_INTERVAL_MS || this.#isSuspended) this.#sendFrame(PING, 0, 0, Buffer.alloc(8));
    if (this.#announcedStreams === this.#affordableStreams) return;
    this.#announcedStreams = this.#affordableStreams;
    this.#sendSettings();
  }

  #reportBuffers(): void {
    const headerBytes = (this.#headerBlock?.parts.length ?? 0) * MAX_FRAME_BYTES;
    this.flow.setBufferedBytes(WRITE_BUFFER_BYTES + headerBytes + (this.#partialFrame?.length ?? 0));
  }

  /** Tells the client to open no more streams. */
  shutDown(): void {
    this.#isGoingAway = true;
    this.#sendGoAway(ERROR.NONE);
  }

  /** `close` comes only after all other sockets have been read, and they may take the released memory at once. */
  onDisconnect(): void {
    process.nextTick(() => this.#cancelStreams());
  }

  #sendGoAway(code: number, reason = ''): void {
    const payload = Buffer.concat([Buffer.alloc(8), Buffer.from(reason)]);
    payload.writeUInt32BE(this.#lastStreamId, 0);
    payload.writeUInt32BE(code, 4);
    this.#sendFrame(GOAWAY, 0, 0, payload);
  }

  #cancelStreams(): void {
    for (const stream of this.#streams.values()) stream.cancel();
    this.#streams.clear();
    this.#blockedStreams.clear();
    this.#awaitingDrain.clear();
  }

  // ---- Receiving ----

  readonly #onSocketData = (chunk: Buffer): void => {
    this.#lastReceivedAt = this.clock.now();
    let bytes = this.#partialFrame === undefined ? chunk : Buffer.concat([this.#partialFrame, chunk]);
    this.#partialFrame = undefined;
    try {
      if (!this.#hasPreface) {
        if (bytes.length < PREFACE.length) {
          this.#partialFrame = bytes;
          return;
        }
        if (!bytes.subarray(0, PREFACE.length).equals(PREFACE))
          throw new ConnectionError('PROTOCOL', 'invalid connection preface');
        this.#hasPreface = true;
        bytes = bytes.subarray(PREFACE.length);
      }
      let offset = 0;
      while (bytes.length - offset >= FRAME_HEADER_BYTES && !this.#socket.destroyed) {
        const type = bytes[offset + 3] as number;
        if (type === HEADERS && (this.#streamsSinceYield >= STREAMS_PER_YIELD || this.flow.lacksCallMemory)) {
          this.#suspendParsing(bytes.subarray(offset));
          offset = bytes.length;
          break;
        }
        const size = bytes.readUIntBE(offset, 3);
        if (size > MAX_FRAME_BYTES) throw new ConnectionError('FRAME_SIZE', `frame too large: ${size} bytes`);
        const end = offset + FRAME_HEADER_BYTES + size;
        if (end > bytes.length) break;
        const id = bytes.readUInt32BE(offset + 5) & 0x7fff_ffff;
        const payload = bytes.subarray(offset + FRAME_HEADER_BYTES, end);
        this.#handleFrame(type, bytes[offset + 4] as number, id, payload);
        offset = end;
      }
      if (this.#hasWindowGrown) this.#sendBlocked();
      // Copied, since a slice would retain the whole chunk.
      if (offset < bytes.length) this.#partialFrame = Buffer.from(bytes.subarray(offset));
      if (this.#partialFrame !== undefined || this.#isSuspended) this.#reportBuffers();
    } catch (error) {
      if (error instanceof ConnectionError) this.#sendGoAway(error.code, error.message);
      else this.#sendGoAway(ERROR.INTERNAL);
      this.#flush();
      this.#socket.destroy();
      return;
    }
    if (this.#socket.writableLength >= MAX_UNREAD_BYTES) this.#socket.pause();
  };

  /** The rest of the input waits as bytes, most of it in the kernel. */
  #suspendParsing(unparsed: Buffer): void {
    this.#streamsSinceYield = 0;
    this.#isSuspended = true;
    this.#socket.pause().unshift(unparsed);
    this.clock.soon(() => this.#resumeParsing());
  }

  #resumeParsing(): void {
    if (!this.#isSuspended || this.flow.lacksCallMemory) return;
    this.#isSuspended = false;
    this.#onDrain();
  }

  #handleFrame(type: number, flags: number, id: number, payload: Buffer): void {
    if (this.#headerBlock !== undefined && (type !== CONTINUATION || id !== this.#headerBlock.id)) {
      throw new ConnectionError('PROTOCOL', 'expected a CONTINUATION frame');
    }
    switch (type) {
      case DATA:
        this.#onData(id, flags, payload);
        break;
      case HEADERS:
        this.#onHeadersFrame(id, flags, payload);
        break;
      case CONTINUATION:
        this.#onContinuation(flags, payload);
        break;
      case PRIORITY:
        if (id === 0) throw new ConnectionError('PROTOCOL', 'PRIORITY needs a stream');
        checkSize('PRIORITY', payload, PRIORITY_BYTES);
        checkPriority(id, payload);
        break;
      case RST_STREAM:
        checkSize('RST_STREAM', payload, 4);
        this.#onReset(id);
        break;
      case SETTINGS:
        checkNoStream('SETTINGS', id);
        this.#onSettings(flags, payload);
        break;
      case PUSH_PROMISE:
        throw new ConnectionError('PROTOCOL', 'a client cannot push');
      case PING:
        checkNoStream('PING', id);
        checkSize('PING', payload, 8);
        if ((flags & ACK) === 0 && !this.#bdpPings.hold(payload)) this.#sendFrame(PING, ACK, 0, payload);
        break;
      case GOAWAY:
        checkNoStream('GOAWAY', id);
        if (payload.length < 8) throw new ConnectionError('FRAME_SIZE', 'GOAWAY must have at least 8 bytes');
        break;
      case WINDOW_UPDATE:
        checkSize('WINDOW_UPDATE', payload, 4);
        this.#onWindowUpdate(id, payload.readUInt32BE(0) & 0x7fff_ffff);
        break;
    }
  }

  /** Returns undefined if the stream is closed, and throws if it was never opened (RFC 9113 §5.1). */
  #findStream(id: number): Stream | undefined {
    const stream = this.#streams.get(id);
    if (stream !== undefined) return stream;
    const [after, before] = this.#skippedIds;
    if (id % 2 === 0 || id > this.#lastStreamId || (id > after && id < before))
      throw new ConnectionError('PROTOCOL', `stream ${id} was never opened`);
    return undefined;
  }

  /** Whether this side may have reset the stream. Frames that were in flight at that time must be ignored. */
  #mayHaveReset(id: number): boolean {
    return id <= this.#maxEvictedResetId || this.#resetIds.includes(id);
  }

  #onData(id: number, flags: number, payload: Buffer): void {
    const stream = this.#findStream(id);
    const bytes = withoutPadding(flags, payload);
    this.#bytesSinceWindowUpdate += payload.length;
    if (this.#bytesSinceWindowUpdate >= RECEIVE_WINDOW_BYTES / 2) {
      this.#sendUint32Frame(WINDOW_UPDATE, 0, this.#bytesSinceWindowUpdate);
      this.#bytesSinceWindowUpdate = 0;
    }
    if (stream === undefined) {
      if (!this.#mayHaveReset(id)) this.#sendReset(id, 'STREAM_CLOSED');
      return;
    }
    if (stream.hasEnded) throw new ConnectionError('STREAM_CLOSED', 'DATA after END_STREAM');
    const isLast = (flags & END_STREAM) !== 0;
    if (!stream.countContent(bytes.length, isLast)) {
      this.#failStream(stream, 'PROTOCOL');
      return;
    }
    const increment = isLast ? 0 : stream.consume(payload.length);
    if (increment > 0) this.#sendUint32Frame(WINDOW_UPDATE, id, increment);
    if (bytes.length > 0) stream.handler?.handleData(bytes);
    if (isLast) stream.onRemoteEnd();
  }

  #onHeadersFrame(id: number, flags: number, payload: Buffer): void {
    if (id % 2 === 0) throw new ConnectionError('PROTOCOL', 'client stream ids must be odd');
    let fragment = withoutPadding(flags, payload);
    if ((flags & HAS_PRIORITY) !== 0) {
      checkPriority(id, fragment);
      fragment = fragment.subarray(PRIORITY_BYTES);
    }
    this.#headerBlock = { id, flags, parts: [fragment] };
    if ((flags & END_HEADERS) !== 0) this.#onHeaders();
  }

  #onContinuation(flags: number, payload: Buffer): void {
    const parts = this.#headerBlock?.parts;
    if (parts === undefined) throw new ConnectionError('PROTOCOL', 'unexpected CONTINUATION frame');
    parts.push(payload);
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    if (size > MAX_HEADER_BLOCK_BYTES || parts.length > 16)
      throw new ConnectionError('ENHANCE_YOUR_CALM', 'header block too large');
    if ((flags & END_HEADERS) !== 0) this.#onHeaders();
  }

  #onHeaders(): void {
    const { id, flags, parts } = this.#headerBlock ?? { id: 0, flags: 0, parts: [] };
    this.#headerBlock = undefined;
    // Always decoded, to keep the HPACK dynamic table in sync.
    const headers = this.#decode(parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts));
    const isLast = (flags & END_STREAM) !== 0;
    if (id <= this.#lastStreamId) this.#onTrailers(id, headers, isLast);
    else this.#openStream(id, headers, isLast);
  }

  #decode(block: Buffer): Headers | undefined {
    try {
      return this.#decoder.decode(block);
    } catch (error) {
      throw error instanceof RangeError ? new ConnectionError('COMPRESSION', error.message) : error;
    }
  }

  #openStream(id: number, headers: Headers | undefined, isLast: boolean): void {
    if (id > this.#lastStreamId + 2) this.#skippedIds = [this.#lastStreamId, id];
    this.#lastStreamId = id;
    this.#streamsSinceYield += 1;
    if (this.#isGoingAway || this.#streams.size >= MAX_STREAMS) {
      this.#sendReset(id, 'REFUSED_STREAM');
      return;
    }
    const stream = new Stream(this, id, headers);
    if (headers === undefined || !hasRequestPseudoHeaders(headers) || !stream.countContent(0, isLast)) {
      stream.reset('PROTOCOL');
      return;
    }
    this.#streams.set(id, stream);
    this.#onStream(stream, headers);
    if (isLast) stream.onRemoteEnd();
  }

  #onTrailers(id: number, trailers: Headers | undefined, isLast: boolean): void {
    const stream = this.#findStream(id);
    if (stream === undefined && this.#mayHaveReset(id)) return;
    if (stream === undefined || stream.hasEnded)
      throw new ConnectionError('STREAM_CLOSED', `HEADERS on the closed stream ${id}`);
    const isValid = isLast && trailers !== undefined && ![...trailers.keys()].some(isPseudoHeader);
    if (isValid && stream.countContent(0, true)) stream.onRemoteEnd();
    else this.#failStream(stream, 'PROTOCOL');
  }

  #onReset(id: number): void {
    const stream = this.#findStream(id);
    if (stream === undefined) return;
    this.#countReset();
    this.removeStream(stream);
    stream.cancel();
  }

  /** Resets a stream whose client violated the protocol. That is as cheap to provoke as a reset, so it counts as one. */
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

  #onSettings(flags: number, payload: Buffer): void {
    if ((flags & ACK) !== 0) {
      checkSize('a SETTINGS acknowledgement', payload, 0);
      return;
    }
    if (payload.length % 6 !== 0) throw new ConnectionError('FRAME_SIZE', 'each setting must have 6 bytes');
    for (let offset = 0; offset < payload.length; offset += 6) {
      this.#applySetting(payload.readUInt16BE(offset), payload.readUInt32BE(offset + 2));
    }
    this.#sendFrame(SETTINGS, ACK, 0, EMPTY_BUFFER);
  }

  #applySetting(name: number, value: number): void {
    switch (name) {
      case HEADER_TABLE_SIZE:
        this.#encoder.setTableSize(value);
        break;
      case ENABLE_PUSH:
        if (value > 1) throw new ConnectionError('PROTOCOL', 'SETTINGS_ENABLE_PUSH must be 0 or 1');
        break;
      case INITIAL_WINDOW_SIZE:
        if (value > MAX_WINDOW_BYTES)
          throw new ConnectionError('FLOW_CONTROL', 'flow-control window overflow');
        this.#initialStreamWindow = value;
        this.#hasWindowGrown = true;
        break;
      case MAX_FRAME_SIZE:
        if (value < MAX_FRAME_BYTES || value > MAX_FRAME_SIZE_SETTING)
          throw new ConnectionError('PROTOCOL', 'SETTINGS_MAX_FRAME_SIZE is out of range');
        break;
    }
  }

  #onWindowUpdate(id: number, increment: number): void {
    this.#hasWindowGrown = true;
    if (id === 0) {
      if (increment === 0) throw new ConnectionError('PROTOCOL', 'WINDOW_UPDATE must not be 0');
      this.#sendWindow += increment;
      if (this.#sendWindow > MAX_WINDOW_BYTES)
        throw new ConnectionError('FLOW_CONTROL', 'flow-control window overflow');
      return;
    }
    const stream = this.#findStream(id);
    if (stream === undefined) return;
    stream.windowDelta += increment;
    if (increment === 0) this.#failStream(stream, 'PROTOCOL');
    else if (this.#initialStreamWindow + stream.windowDelta > MAX_WINDOW_BYTES)
      this.#failStream(stream, 'FLOW_CONTROL');
  }

  // ---- Sending ----

  /** If this returns true, the stream's handler later gets `handleDrain`. */
  isFull(stream: Stream): boolean {
    if (!this.#mustWait(stream)) return false;
    this.#awaitingDrain.add(stream);
    return true;
  }

  /** A stream that can send at once never waits, however much the client has left unread on other streams. */
  #mustWait(stream: Stream): boolean {
    if (!this.flow.isFull) return false;
    return this.#isCongested || stream.isBlocked || this.#windowOf(stream) <= 0;
  }

  /** Whether no stream can send. */
  get #isCongested(): boolean {
    return this.#sendWindow <= 0 || this.#socket.writableLength >= MAX_UNREAD_BYTES;
  }

  #windowOf(stream: Stream): number {
    return Math.min(this.#sendWindow, this.#initialStreamWindow + stream.windowDelta);
  }

  sendHead(id: number, status: number, headers: ResponseHeaders): void {
    this.#sendFrame(HEADERS, END_HEADERS, id, this.#encoder.encodeHead(status, headers));
  }

  sendEndOfBody(id: number): void {
    this.#sendFrame(DATA, END_STREAM, id, EMPTY_BUFFER);
  }

  sendHeaders(id: number): void {
    this.#sendFrame(HEADERS, END_HEADERS, id, this.#encoder.encodeHeaders());
  }

  /** Sends as much data as the flow-control windows allow, and returns the number of bytes sent. */
  sendData(stream: Stream, bytes: Buffer): number {
    let offset = 0;
    while (offset < bytes.length) {
      const size = Math.min(bytes.length - offset, MAX_FRAME_BYTES, this.#windowOf(stream));
      if (size <= 0) break;
      this.#appendData(stream.id, size === bytes.length ? bytes : bytes.subarray(offset, offset + size));
      this.#flushSoon();
      this.#sendWindow -= size;
      stream.windowDelta -= size;
      offset += size;
    }
    this.#bdpPings.countData(offset);
    return offset;
  }

  onBlocked(stream: Stream): void {
    this.#blockedStreams.add(stream);
  }

  /**
   * Sends blocked data, one frame per stream in turn, so that a large response cannot take the whole connection window.
   * Runs once per received chunk, since a chunk can contain thousands of WINDOW_UPDATE frames.
   */
  #sendBlocked(): void {
    this.#hasWindowGrown = false;
    if (this.#awaitingDrain.size > 0) this.#flushSoon();
    // A stream that is added again moves to the end, where this loop visits it again.
    for (const stream of this.#blockedStreams) {
      if (this.#sendWindow <= 0) return;
      if (this.#windowOf(stream) <= 0) continue;
      this.#blockedStreams.delete(stream);
      stream.sendBlockedFrame();
      if (stream.isBlocked) this.#blockedStreams.add(stream);
    }
  }

  /** Ends a stream with a gRPC status. If the client is still sending, the stream is then reset with NO_ERROR. */
  sendTrailers(stream: Stream, isTrailersOnly: boolean, status: number, message: string): void {
    const { id, hasEnded } = stream;
    const block = this.#encoder.encodeTrailers(isTrailersOnly, status, message);
    this.#sendFrame(HEADERS, END_HEADERS | END_STREAM, id, block);
    if (!hasEnded) this.#sendReset(id, 'NONE');
    this.removeStream(stream);
  }

  resetStream(stream: Stream, error: ErrorName): void {
    this.#sendReset(stream.id, error);
    this.removeStream(stream);
  }

  removeStream(stream: Stream): void {
    this.#streams.delete(stream.id);
    this.#awaitingDrain.delete(stream);
    // Its data no longer counts as unread, so other streams may go on.
    if (stream.isBlocked && this.#blockedStreams.delete(stream)) this.#flushSoon();
  }

  #sendReset(id: number, error: ErrorName): void {
    this.#sendUint32Frame(RST_STREAM, id, ERROR[error]);
    if (this.#resetIds.push(id) > MAX_RETAINED_RESET_IDS)
      this.#maxEvictedResetId = Math.max(this.#maxEvictedResetId, this.#resetIds.shift() ?? 0);
  }

  #sendUint32Frame(type: number, id: number, payload: number): void {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(payload, 0);
    this.#sendFrame(type, 0, id, bytes);
  }

  #sendFrame(type: number, flags: number, id: number, payload: Buffer): void {
    this.#appendFrame(type, flags, id, payload);
    this.#flushSoon();
  }

  /** Consecutive data of a stream shares a frame, because clients spend as much time on a frame as on a small message. */
  #appendData(id: number, payload: Buffer): void {
    const end = this.#writeOffset + payload.length;
    const mergedSize = end - this.#openDataOffset - FRAME_HEADER_BYTES;
    if (id === this.#openDataStreamId && end <= this.#writeBuffer.length && mergedSize <= MAX_FRAME_BYTES) {
      this.#writeBuffer.writeUIntBE(mergedSize, this.#openDataOffset, 3);
      this.#writeBuffer.set(payload, this.#writeOffset);
      this.#writeOffset = end;
      return;
    }
    this.#appendFrame(DATA, 0, id, payload);
    this.#openDataStreamId = id;
    this.#openDataOffset = this.#writeOffset - payload.length - FRAME_HEADER_BYTES;
  }

  #appendFrame(type: number, flags: number, id: number, payload: Buffer): void {
    this.#openDataStreamId = 0;
    const size = FRAME_HEADER_BYTES + payload.length;
    if (this.#writeOffset + size > this.#writeBuffer.length) {
      if (this.#writeOffset + size > WRITE_BUFFER_BYTES) this.#write();
      const larger = Buffer.allocUnsafe(Math.max(WRITE_BUFFER_BYTES, size));
      larger.set(this.#writeBuffer.subarray(0, this.#writeOffset));
      this.#writeBuffer = larger;
    }
    const buffer = this.#writeBuffer;
    const offset = this.#writeOffset;
    buffer.writeUIntBE(payload.length, offset, 3);
    buffer[offset + 3] = type;
    buffer[offset + 4] = flags;
    buffer.writeUInt32BE(id, offset + 5);
    buffer.set(payload, offset + FRAME_HEADER_BYTES);
    this.#writeOffset = offset + size;
  }

  /** Deferred with `nextTick`, so that responses which are ready together share one write. */
  #flushSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    process.nextTick(this.#flush);
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    this.#write();
    this.#onDrain();
  };

  #write(): void {
    if (this.#writeOffset === 0) return;
    this.#openDataStreamId = 0;
    if (this.#socket.writable)
      this.#socket.write(this.#writeBuffer.subarray(0, this.#writeOffset), this.#onDrain);
    this.flow.countSocketOutput();
    // The socket may still reference these bytes, so later frames use the rest of the buffer.
    this.#writeBuffer = this.#writeBuffer.subarray(this.#writeOffset);
    this.#writeOffset = 0;
  }

  readonly #onDrain = (): void => {
    this.flow.countSocketOutput();
    // Blocked bytes must not keep the socket paused: the WINDOW_UPDATE that unblocks them has to be read.
    if (this.#socket.isPaused() && !this.#isSuspended && this.#socket.writableLength < MAX_UNREAD_BYTES)
      this.#socket.resume();
    if (this.#awaitingDrain.size === 0 || (this.flow.isFull && this.#isCongested)) return;
    const streams = [...this.#awaitingDrain].filter(stream => !this.#mustWait(stream));
    for (const stream of streams) this.#awaitingDrain.delete(stream); // a stream that fills up again re-registers
    for (const { handler } of streams) handler?.handleDrain();
  };
}

const EMPTY_BUFFER = Buffer.alloc(0);
