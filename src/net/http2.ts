import type { Socket } from 'node:net';
import { HeaderDecoder, type Headers, ReplyHeaderEncoder } from './hpack.ts';
import { afterWrites } from './reply-budget.ts';

/** The types of frames (RFC 9113 §6). Others are ignored. */
const DATA = 0;
const HEADERS = 1;
const RST_STREAM = 3;
const SETTINGS = 4;
const PING = 6;
const GOAWAY = 7;
const WINDOW_UPDATE = 8;
const CONTINUATION = 9;

/** The flags of frames. Pings and settings have `ACK`, the others `END_STREAM`. */
const ACK = 0x1;
const END_STREAM = 0x1;
const END_HEADERS = 0x4;
const PADDED = 0x8;
const HAS_PRIORITY = 0x20;

/** The errors of streams and connections (RFC 9113 §7). */
const ERROR = {
  NONE: 0,
  PROTOCOL: 1,
  FLOW_CONTROL: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE: 6,
  REFUSED_STREAM: 7,
  COMPRESSION: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;

/** The settings that are used here (RFC 9113 §6.5.2). */
const HEADER_TABLE_SIZE = 1;
const MAX_CONCURRENT_STREAMS = 3;
const INITIAL_WINDOW_SIZE = 4;

/** What every client sends first. */
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
/** Bytes before the content of a frame: its size, type, flags and stream. */
const FRAME_HEADER_BYTES = 9;
/** The largest content of a frame, which no settings can make smaller, and the window before any settings. */
const MAX_FRAME_BYTES = 16_384;
const DEFAULT_WINDOW_BYTES = 65_535;
const MAX_WINDOW_BYTES = 2 ** 31 - 1;
/** How much a client may send on a connection, and on one stream, before this side renews its window. */
const RECEIVE_WINDOW_BYTES = 16_777_216;
const STREAM_RECEIVE_WINDOW_BYTES = 4_194_304;
/**
 * The most streams of a connection. The client holds back further ones, also the one that would release the lock that all
 * others wait for.
 */
const MAX_STREAMS = 16_384;
/** The most bytes of one block of headers. */
const MAX_HEADER_BLOCK_BYTES = 65_536;
/** Frames are gathered in pieces of memory of this size. */
const WRITE_BUFFER_BYTES = 16_384;
/** A stream is full, and a connection is not read, while the client has this many bytes unread. */
const MAX_UNREAD_BYTES = 1_048_576;
/**
 * Milliseconds that the answer to a ping waits for a reply to leave with. Go's client sends a ping with nearly each call, to
 * measure the connection, and an answer of its own would cost both sides as much as the reply.
 */
const PING_ACK_DELAY_MS = 10;
/** The most streams that a client may give up in a second. Their requests are under way nevertheless. */
const MAX_RESETS_PER_SECOND = 10_000;

/** Is told what happens on a stream. */
export interface StreamHandler {
  handleData(bytes: Buffer): void;
  /** The client sends no more. */
  handleEnd(): void;
  /** The client has given up the stream, or its connection has closed. */
  handleCancel(): void;
  /** `isFull` of the stream has become false. */
  handleDrain(): void;
  /** Called regularly, to end what takes too long. */
  sweep(now: number): void;
}

/** Breaks the rules of HTTP/2, which ends the connection. */
class ConnectionError extends Error {
  readonly code: number;

  constructor(code: keyof typeof ERROR, message: string) {
    super(message);
    this.code = ERROR[code];
  }
}

/**
 * The server's side of HTTP/2 (RFC 9113), as far as gRPC needs it. With the module `node:http2` a call takes more time than
 * the request takes in the node. Here a reply is three small frames, and all replies of a moment leave in one write.
 */
export class Http2Session {
  readonly #socket: Socket;
  readonly #onStream: (stream: Stream, headers: Headers) => StreamHandler;
  readonly #onUnread: (bytes: number) => void;
  readonly #decoder = new HeaderDecoder();
  readonly #encoder = new ReplyHeaderEncoder();
  readonly #streams = new Map<number, Stream>();
  #lastStreamId = 0;
  /** Received bytes that are no whole frame yet. */
  #partialFrame: Buffer | undefined;
  #hasPreface = false;
  /** A block of headers that continues in the next frame. */
  #headerBlock: { readonly id: number; readonly flags: number; readonly parts: Buffer[] } | undefined;
  /** Bytes of data since the window of the client was renewed. */
  #consumed = 0;
  #resets = 0;
  #resetsSince = 0;
  /** What may still be sent on the connection, and at first on each stream. */
  #sendWindow = DEFAULT_WINDOW_BYTES;
  #initialStreamWindow = DEFAULT_WINDOW_BYTES;
  /** Whether the client has widened a window since data was last sent. */
  #hasWindowGrown = false;
  /** The frames that are written next. */
  #writeBuffer = Buffer.allocUnsafe(WRITE_BUFFER_BYTES);
  #writeOffset = 0;
  #isFlushScheduled = false;
  /** Whether an answer to a ping waits for a reply, or has done so until a moment ago. */
  #hasPingTimer = false;
  /** Bytes that wait for a window. */
  #blockedBytes = 0;
  /** The streams that were told to wait until the client has read more. */
  readonly #awaitingDrain = new Set<Stream>();
  #isGoingAway = false;
  /** When the client was last heard, in milliseconds of `performance.now()`. */
  lastReceivedAt = performance.now();

  /**
   * `begin` is called for each new stream. Its receiver is never called during that. `onUnread` is called with the bytes that
   * the client has not read, when they change.
   */
  constructor(
    socket: Socket,
    onStream: (stream: Stream, headers: Headers) => StreamHandler,
    onUnread: (bytes: number) => void,
  ) {
    this.#socket = socket;
    this.#onStream = onStream;
    this.#onUnread = onUnread;
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(MAX_CONCURRENT_STREAMS, 0);
    settings.writeUInt32BE(MAX_STREAMS, 2);
    settings.writeUInt16BE(INITIAL_WINDOW_SIZE, 6);
    settings.writeUInt32BE(STREAM_RECEIVE_WINDOW_BYTES, 8);
    this.#sendFrame(SETTINGS, 0, 0, settings);
    this.#sendUint32Frame(WINDOW_UPDATE, 0, RECEIVE_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
    socket.on('data', this.#onSocketData);
    socket.once('end', () => socket.end());
    socket.once('close', () => this.#onClose());
  }

  /** The streams that are open. */
  get streamCount(): number {
    return this.#streams.size;
  }

  /** Calls `sweep` of each receiver. */
  sweep(now: number): void {
    for (const { handler } of this.#streams.values()) handler?.sweep(now);
  }

  /** Tells the client to open no more streams. */
  goAway(): void {
    if (this.#isGoingAway) return;
    this.#isGoingAway = true;
    this.#sendGoAway(ERROR.NONE);
  }

  /** Asks the client whether it is there. It answers at once. */
  ping(): void {
    this.#sendFrame(PING, 0, 0, Buffer.alloc(8));
  }

  #sendGoAway(code: number): void {
    const payload = Buffer.alloc(8);
    payload.writeUInt32BE(this.#lastStreamId, 0);
    payload.writeUInt32BE(code, 4);
    this.#sendFrame(GOAWAY, 0, 0, payload);
  }

  #onClose(): void {
    for (const stream of this.#streams.values()) stream.cancel();
    this.#streams.clear();
    this.#awaitingDrain.clear();
  }

  // ---- What the client sends ----

  readonly #onSocketData = (chunk: Buffer): void => {
    this.lastReceivedAt = performance.now();
    let bytes = this.#partialFrame === undefined ? chunk : Buffer.concat([this.#partialFrame, chunk]);
    this.#partialFrame = undefined;
    try {
      if (!this.#hasPreface) {
        if (bytes.length < PREFACE.length) {
          this.#partialFrame = bytes;
          return;
        }
        if (!bytes.subarray(0, PREFACE.length).equals(PREFACE))
          throw new ConnectionError('PROTOCOL', 'no preface');
        this.#hasPreface = true;
        bytes = bytes.subarray(PREFACE.length);
      }
      let offset = 0;
      while (bytes.length - offset >= FRAME_HEADER_BYTES && !this.#socket.destroyed) {
        const size = bytes.readUIntBE(offset, 3);
        if (size > MAX_FRAME_BYTES) throw new ConnectionError('FRAME_SIZE', `a frame of ${size} bytes`);
        const end = offset + FRAME_HEADER_BYTES + size;
        if (end > bytes.length) break;
        const id = bytes.readUInt32BE(offset + 5) & 0x7fff_ffff;
        this.#handleFrame(
          bytes[offset + 3] as number,
          bytes[offset + 4] as number,
          id,
          bytes.subarray(offset + FRAME_HEADER_BYTES, end),
        );
        offset = end;
      }
      if (this.#hasWindowGrown) this.#sendBlocked();
      // A copy, since a slice would keep all that came with it.
      if (offset < bytes.length) this.#partialFrame = Buffer.from(bytes.subarray(offset));
    } catch (error) {
      this.#sendGoAway(error instanceof ConnectionError ? error.code : ERROR.COMPRESSION);
      this.#flush();
      this.#socket.destroy();
      return;
    }
    if (this.#socket.writableLength >= MAX_UNREAD_BYTES) this.#socket.pause();
  };

  #handleFrame(type: number, flags: number, id: number, payload: Buffer): void {
    if (this.#headerBlock !== undefined && (type !== CONTINUATION || id !== this.#headerBlock.id)) {
      throw new ConnectionError('PROTOCOL', 'headers are cut off');
    }
    switch (type) {
      case DATA:
        this.#onData(id, flags, payload);
        break;
      case HEADERS: {
        const unpadded = withoutPadding(flags, payload);
        this.#headerBlock = {
          id,
          flags,
          parts: [(flags & HAS_PRIORITY) === 0 ? unpadded : unpadded.subarray(5)],
        };
        if ((flags & END_HEADERS) !== 0) this.#onHeaders();
        break;
      }
      case CONTINUATION:
        this.#onContinuation(flags, payload);
        break;
      case RST_STREAM:
        this.#onReset(id);
        break;
      case SETTINGS:
        if ((flags & ACK) !== 0) break;
        for (let offset = 0; offset + 6 <= payload.length; offset += 6) {
          this.#applySetting(payload.readUInt16BE(offset), payload.readUInt32BE(offset + 2));
        }
        this.#sendFrame(SETTINGS, ACK, 0, EMPTY_BUFFER);
        break;
      case PING:
        if (payload.length !== 8) throw new ConnectionError('FRAME_SIZE', 'a ping has 8 bytes');
        if ((flags & ACK) === 0) this.#ackPing(payload);
        break;
      case WINDOW_UPDATE:
        if (payload.length !== 4) throw new ConnectionError('FRAME_SIZE', 'a window has 4 bytes');
        this.#onWindowUpdate(id, payload.readUInt32BE(0) & 0x7fff_ffff);
        break;
    }
  }

  #onData(id: number, flags: number, payload: Buffer): void {
    this.#consumed += payload.length;
    if (this.#consumed >= RECEIVE_WINDOW_BYTES / 2) {
      this.#sendUint32Frame(WINDOW_UPDATE, 0, this.#consumed);
      this.#consumed = 0;
    }
    const stream = this.#streams.get(id);
    // The server may have ended the stream before the client knew it.
    if (stream === undefined) return;
    if (stream.hasEnded) throw new ConnectionError('STREAM_CLOSED', 'data behind the end of a stream');
    const isLast = (flags & END_STREAM) !== 0;
    const increment = isLast ? 0 : stream.consume(payload.length);
    if (increment > 0) this.#sendUint32Frame(WINDOW_UPDATE, id, increment);
    const bytes = withoutPadding(flags, payload);
    if (bytes.length > 0) stream.handler?.handleData(bytes);
    if (isLast) stream.onRemoteEnd();
  }

  #onContinuation(flags: number, payload: Buffer): void {
    const parts = this.#headerBlock?.parts;
    if (parts === undefined) throw new ConnectionError('PROTOCOL', 'a continuation of nothing');
    parts.push(payload);
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    if (size > MAX_HEADER_BLOCK_BYTES || parts.length > 16)
      throw new ConnectionError('ENHANCE_YOUR_CALM', 'endless headers');
    if ((flags & END_HEADERS) !== 0) this.#onHeaders();
  }

  #onHeaders(): void {
    const { id, flags, parts } = this.#headerBlock ?? { id: 0, flags: 0, parts: [] };
    this.#headerBlock = undefined;
    // Decoded in any case, since later headers refer to these.
    const headers = this.#decoder.decode(parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts));
    const isLast = (flags & END_STREAM) !== 0;
    if (id <= this.#lastStreamId) {
      // Trailers, or a stream that was ended meanwhile.
      if (isLast) this.#streams.get(id)?.onRemoteEnd();
      return;
    }
    if (id % 2 === 0) throw new ConnectionError('PROTOCOL', 'a client has odd streams');
    this.#lastStreamId = id;
    if (this.#isGoingAway || this.#streams.size >= MAX_STREAMS) {
      this.#sendUint32Frame(RST_STREAM, id, ERROR.REFUSED_STREAM);
      return;
    }
    const stream = new Stream(this, id);
    this.#streams.set(id, stream);
    stream.handler = this.#onStream(stream, headers);
    if (isLast) stream.onRemoteEnd();
  }

  #onReset(id: number): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    if (this.lastReceivedAt - this.#resetsSince > 1_000) {
      this.#resetsSince = this.lastReceivedAt;
      this.#resets = 0;
    }
    this.#resets += 1;
    if (this.#resets > MAX_RESETS_PER_SECOND)
      throw new ConnectionError('ENHANCE_YOUR_CALM', 'too many streams were given up');
    this.#streams.delete(id);
    this.#awaitingDrain.delete(stream);
    stream.cancel();
  }

  #applySetting(name: number, value: number): void {
    if (name === HEADER_TABLE_SIZE) this.#encoder.setTableSize(value);
    else if (name === INITIAL_WINDOW_SIZE) {
      if (value > MAX_WINDOW_BYTES) throw new ConnectionError('FLOW_CONTROL', 'a window is too large');
      this.#initialStreamWindow = value;
      this.#hasWindowGrown = true;
    }
  }

  #onWindowUpdate(id: number, increment: number): void {
    const stream = this.#streams.get(id);
    if (id === 0) this.#sendWindow += increment;
    else if (stream !== undefined) stream.windowDelta += increment;
    if (
      this.#sendWindow > MAX_WINDOW_BYTES ||
      this.#initialStreamWindow + (stream?.windowDelta ?? 0) > MAX_WINDOW_BYTES
    ) {
      throw new ConnectionError('FLOW_CONTROL', 'a window is too large');
    }
    this.#hasWindowGrown = true;
  }

  // ---- What this side sends ----

  /** The bytes that the client has not read. */
  get unread(): number {
    return this.#blockedBytes + this.#socket.writableLength;
  }

  /** Whether a stream has to wait. It is told when it can go on. */
  isFull(stream: Stream): boolean {
    if (this.unread < MAX_UNREAD_BYTES) return false;
    this.#awaitingDrain.add(stream);
    return true;
  }

  /** Sends the headers of a reply. */
  sendHeaders(id: number): void {
    this.#sendFrame(HEADERS, END_HEADERS, id, this.#encoder.encodeHeaders());
  }

  /** Sends as much data as the windows allow, and returns how much that was. */
  sendData(stream: Stream, bytes: Buffer): number {
    let offset = 0;
    while (offset < bytes.length) {
      const size = Math.min(
        bytes.length - offset,
        MAX_FRAME_BYTES,
        this.#sendWindow,
        this.#initialStreamWindow + stream.windowDelta,
      );
      if (size <= 0) break;
      this.#sendFrame(DATA, 0, stream.id, bytes.subarray(offset, offset + size));
      this.#sendWindow -= size;
      stream.windowDelta -= size;
      offset += size;
    }
    return offset;
  }

  /** Counts the bytes that wait for a window. */
  addBlockedBytes(bytes: number): void {
    this.#blockedBytes += bytes;
    // Reported at once, so that the limit also holds for the replies of a single turn.
    if (bytes > 0) this.#onUnread(this.unread);
    this.#flushSoon();
  }

  /** Calls `done` when the frames that were written so far have left this process. */
  afterSent(done: () => void): void {
    afterWrites(this.#socket, done);
  }

  /** Called once for all frames of a moment: a client can widen its windows thousands of times in it. */
  #sendBlocked(): void {
    this.#hasWindowGrown = false;
    if (this.#blockedBytes === 0) return;
    for (const stream of this.#streams.values()) if (stream.isBlocked) stream.sendBlocked();
  }

  /**
   * Ends a stream with the status of gRPC. If the client has not ended its side, it is told that nothing more is needed.
   * `isTrailersOnly`: no reply was sent before.
   */
  sendTrailers(stream: Stream, isTrailersOnly: boolean, status: number, message: string): void {
    const { id, hasEnded } = stream;
    const block = this.#encoder.encodeTrailers(isTrailersOnly, status, message);
    this.#sendFrame(HEADERS, END_HEADERS | END_STREAM, id, block);
    if (!hasEnded) this.#sendUint32Frame(RST_STREAM, id, ERROR.NONE);
    this.#streams.delete(id);
    this.#awaitingDrain.delete(stream);
  }

  #sendUint32Frame(type: number, id: number, payload: number): void {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(payload, 0);
    this.#sendFrame(type, 0, id, bytes);
  }

  #ackPing(payload: Buffer): void {
    this.#appendFrame(PING, ACK, 0, payload);
    if (this.#hasPingTimer) return;
    this.#hasPingTimer = true;
    setTimeout(() => {
      this.#hasPingTimer = false;
      this.#flush();
    }, PING_ACK_DELAY_MS);
  }

  /** Adds a frame, which leaves soon. */
  #sendFrame(type: number, flags: number, id: number, payload: Buffer): void {
    this.#appendFrame(type, flags, id, payload);
    this.#flushSoon();
  }

  /** Adds a frame to those that are written next. */
  #appendFrame(type: number, flags: number, id: number, payload: Buffer): void {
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

  /** Writes when all promises that are settled now have run, so that their replies leave together. */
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
    if (this.#socket.writable)
      this.#socket.write(this.#writeBuffer.subarray(0, this.#writeOffset), this.#onDrain);
    if (this.#socket.writableLength >= MAX_UNREAD_BYTES) this.#onUnread(this.unread);
    // The socket may still need these bytes. The next frames get the memory behind them.
    this.#writeBuffer = this.#writeBuffer.subarray(this.#writeOffset);
    this.#writeOffset = 0;
  }

  /** Goes on with what has waited for the client to read. */
  readonly #onDrain = (): void => {
    const { unread } = this;
    this.#onUnread(unread);
    // What waits for a window does not count here: the client can widen it only while the connection is read.
    if (this.#socket.isPaused() && this.#socket.writableLength < MAX_UNREAD_BYTES) this.#socket.resume();
    if (unread >= MAX_UNREAD_BYTES || this.#awaitingDrain.size === 0) return;
    const streams = [...this.#awaitingDrain];
    this.#awaitingDrain.clear(); // one that fills up again waits again
    for (const { handler } of streams) handler?.handleDrain();
  };
}

const EMPTY_BUFFER = Buffer.alloc(0);

function withoutPadding(flags: number, payload: Buffer): Buffer {
  if ((flags & PADDED) === 0) return payload;
  const end = payload.length - (payload[0] ?? 0);
  if (end < 1) throw new ConnectionError('PROTOCOL', 'the padding is longer than its frame');
  return payload.subarray(1, end);
}

/** One stream: a call of gRPC. */
export class Stream {
  readonly id: number;
  handler: StreamHandler | undefined;
  /** Called once, when all data and the status are written, or the stream is cancelled. */
  onClosed: (() => void) | undefined;
  /** By how much the client has widened the first window, without the bytes that were sent. */
  windowDelta = 0;
  readonly #session: Http2Session;
  /** Whether the client sends no more. */
  hasEnded = false;
  #hasReplied = false;
  #isClosed = false;
  #consumed = 0;
  /** Data for which there was no window. */
  #blockedChunks: Buffer[] = [];
  #pendingTrailers: { readonly status: number; readonly message: string } | undefined;

  constructor(session: Http2Session, id: number) {
    this.#session = session;
    this.id = id;
  }

  /** True while the client has much unread. */
  get isFull(): boolean {
    return this.#session.isFull(this);
  }

  get isBlocked(): boolean {
    return this.#blockedChunks.length > 0;
  }

  /** Counts received data, and returns by how much the window has to be renewed. */
  consume(bytes: number): number {
    this.#consumed += bytes;
    if (this.#consumed < STREAM_RECEIVE_WINDOW_BYTES / 2) return 0;
    const consumed = this.#consumed;
    this.#consumed = 0;
    return consumed;
  }

  onRemoteEnd(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.handler?.handleEnd();
  }

  cancel(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#dropBlocked();
    this.handler?.handleCancel();
    this.onClosed?.();
  }

  #dropBlocked(): void {
    const blockedBytes = this.#blockedChunks.reduce((sum, { length }) => sum + length, 0);
    this.#blockedChunks = [];
    if (blockedBytes > 0) this.#session.addBlockedBytes(-blockedBytes);
  }

  write(bytes: Buffer): void {
    if (this.#isClosed) return;
    if (!this.#hasReplied) {
      this.#hasReplied = true;
      this.#session.sendHeaders(this.id);
    }
    const sent = this.isBlocked ? 0 : this.#session.sendData(this, bytes);
    if (sent === bytes.length) return;
    this.#blockedChunks.push(bytes.subarray(sent));
    this.#session.addBlockedBytes(bytes.length - sent);
  }

  /** The client has widened a window. */
  sendBlocked(): void {
    for (let next = this.#blockedChunks[0]; next !== undefined; next = this.#blockedChunks[0]) {
      const sent = this.#session.sendData(this, next);
      this.#session.addBlockedBytes(-sent);
      if (sent < next.length) {
        this.#blockedChunks[0] = next.subarray(sent);
        return;
      }
      this.#blockedChunks.shift();
    }
    if (this.#pendingTrailers !== undefined)
      this.end(this.#pendingTrailers.status, this.#pendingTrailers.message);
  }

  /** Ends the stream with a status of gRPC, after all data. */
  end(status: number, message = ''): void {
    if (this.#isClosed) return;
    if (this.isBlocked) {
      this.#pendingTrailers = { status, message };
      return;
    }
    this.#isClosed = true;
    this.#session.sendTrailers(this, !this.#hasReplied, status, message);
    this.onClosed?.();
  }

  /** Calls `done` when what was written has left this process. */
  afterSent(done: () => void): void {
    this.#session.afterSent(done);
  }
}
