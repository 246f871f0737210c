import type { Socket } from 'node:net';
import { afterWrites } from './reply-budget.ts';
import { HeaderDecoder, type Headers, ReplyHeaders } from './hpack.ts';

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
const HEAD = 9;
/** The largest content of a frame, which no settings can make smaller, and the window before any settings. */
const FRAME = 16_384;
const WINDOW = 65_535;
const MOST_WINDOW = 2 ** 31 - 1;
/** How much a client may send on a connection, and on one stream, before this side renews its window. */
const OWN_WINDOW = 16_777_216;
const OWN_STREAM_WINDOW = 4_194_304;
/**
 * The most streams of a connection. The client holds back further ones, also the one that would release the lock that all
 * others wait for.
 */
const MOST_STREAMS = 16_384;
/** The most bytes of one block of headers. */
const MOST_HEADERS = 65_536;
/** Frames are gathered in pieces of memory of this size. */
const PIECE = 16_384;
/** A stream is full, and a connection is not read, while the client has this many bytes unread. */
const MOST_UNREAD = 1_048_576;
/**
 * Milliseconds that the answer to a ping waits for a reply to leave with. Go's client sends a ping with nearly each call, to
 * measure the connection, and an answer of its own would cost both sides as much as the reply.
 */
const PING_DELAY = 10;
/** The most streams that a client may give up in a second. Their requests are under way nevertheless. */
const MOST_RESETS = 10_000;

/** Is told what happens on a stream. */
export interface Receiver {
  received(bytes: Buffer): void;
  /** The client sends no more. */
  ended(): void;
  /** The client has given up the stream, or its connection has closed. */
  cancelled(): void;
  /** `isFull` of the stream has become false. */
  hasRoom(): void;
  /** Called regularly, to end what takes too long. */
  sweep(now: number): void;
}

/** Breaks the rules of HTTP/2, which ends the connection. */
class Violation extends Error {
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
  readonly #begin: (stream: Stream, headers: Headers) => Receiver;
  readonly #onUnread: (bytes: number) => void;
  readonly #decoder = new HeaderDecoder();
  readonly #encoder = new ReplyHeaders();
  readonly #streams = new Map<number, Stream>();
  #lastStream = 0;
  /** Received bytes that are no whole frame yet. */
  #rest: Buffer | undefined;
  #hasPreface = false;
  /** A block of headers that continues in the next frame. */
  #block: { readonly id: number; readonly flags: number; readonly parts: Buffer[] } | undefined;
  /** Bytes of data since the window of the client was renewed. */
  #consumed = 0;
  #resets = 0;
  #resetsSince = 0;
  /** What may still be sent on the connection, and at first on each stream. */
  #window = WINDOW;
  #streamWindow = WINDOW;
  /** Whether the client has widened a window since data was last sent. */
  #isWidened = false;
  /** The frames that are written next. */
  #piece = Buffer.allocUnsafe(PIECE);
  #end = 0;
  #isFlushing = false;
  /** Whether an answer to a ping waits for a reply, or has done so until a moment ago. */
  #hasPingTimer = false;
  /** Bytes that wait for a window. */
  #held = 0;
  /** The streams that were told to wait until the client has read more. */
  readonly #full = new Set<Stream>();
  #isGoingAway = false;
  /** When the client was last heard, in milliseconds of `performance.now()`. */
  heardAt = performance.now();

  /**
   * `begin` is called for each new stream. Its receiver is never called during that. `onUnread` is called with the bytes that
   * the client has not read, when they change.
   */
  constructor(
    socket: Socket,
    begin: (stream: Stream, headers: Headers) => Receiver,
    onUnread: (bytes: number) => void,
  ) {
    this.#socket = socket;
    this.#begin = begin;
    this.#onUnread = onUnread;
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(MAX_CONCURRENT_STREAMS, 0);
    settings.writeUInt32BE(MOST_STREAMS, 2);
    settings.writeUInt16BE(INITIAL_WINDOW_SIZE, 6);
    settings.writeUInt32BE(OWN_STREAM_WINDOW, 8);
    this.#frame(SETTINGS, 0, 0, settings);
    this.#number(WINDOW_UPDATE, 0, OWN_WINDOW - WINDOW);
    socket.on('data', this.#read);
    socket.once('end', () => socket.end());
    socket.once('close', () => this.#closed());
  }

  /** The streams that are open. */
  get size(): number {
    return this.#streams.size;
  }

  /** Calls `sweep` of each receiver. */
  sweep(now: number): void {
    for (const { receiver } of this.#streams.values()) receiver?.sweep(now);
  }

  /** Tells the client to open no more streams. */
  goAway(): void {
    if (this.#isGoingAway) return;
    this.#isGoingAway = true;
    this.#leave(ERROR.NONE);
  }

  /** Asks the client whether it is there. It answers at once. */
  ping(): void {
    this.#frame(PING, 0, 0, Buffer.alloc(8));
  }

  #leave(code: number): void {
    const content = Buffer.alloc(8);
    content.writeUInt32BE(this.#lastStream, 0);
    content.writeUInt32BE(code, 4);
    this.#frame(GOAWAY, 0, 0, content);
  }

  #closed(): void {
    for (const stream of this.#streams.values()) stream.cancel();
    this.#streams.clear();
    this.#full.clear();
  }

  // ---- What the client sends ----

  readonly #read = (chunk: Buffer): void => {
    this.heardAt = performance.now();
    let bytes = this.#rest === undefined ? chunk : Buffer.concat([this.#rest, chunk]);
    this.#rest = undefined;
    try {
      if (!this.#hasPreface) {
        if (bytes.length < PREFACE.length) {
          this.#rest = bytes;
          return;
        }
        if (!bytes.subarray(0, PREFACE.length).equals(PREFACE)) throw new Violation('PROTOCOL', 'no preface');
        this.#hasPreface = true;
        bytes = bytes.subarray(PREFACE.length);
      }
      let at = 0;
      while (bytes.length - at >= HEAD && !this.#socket.destroyed) {
        const size = bytes.readUIntBE(at, 3);
        if (size > FRAME) throw new Violation('FRAME_SIZE', `a frame of ${size} bytes`);
        const end = at + HEAD + size;
        if (end > bytes.length) break;
        const id = bytes.readUInt32BE(at + 5) & 0x7fff_ffff;
        this.#take(bytes[at + 3] as number, bytes[at + 4] as number, id, bytes.subarray(at + HEAD, end));
        at = end;
      }
      if (this.#isWidened) this.#sendHeld();
      // A copy, since a slice would keep all that came with it.
      if (at < bytes.length) this.#rest = Buffer.from(bytes.subarray(at));
    } catch (error) {
      this.#leave(error instanceof Violation ? error.code : ERROR.COMPRESSION);
      this.#flush();
      this.#socket.destroy();
      return;
    }
    if (this.#socket.writableLength >= MOST_UNREAD) this.#socket.pause();
  };

  #take(type: number, flags: number, id: number, content: Buffer): void {
    if (this.#block !== undefined && (type !== CONTINUATION || id !== this.#block.id)) {
      throw new Violation('PROTOCOL', 'headers are cut off');
    }
    switch (type) {
      case DATA:
        this.#onData(id, flags, content);
        break;
      case HEADERS: {
        const bare = withoutPadding(flags, content);
        this.#block = { id, flags, parts: [(flags & HAS_PRIORITY) === 0 ? bare : bare.subarray(5)] };
        if ((flags & END_HEADERS) !== 0) this.#onHeaders();
        break;
      }
      case CONTINUATION:
        this.#continue(flags, content);
        break;
      case RST_STREAM:
        this.#onReset(id);
        break;
      case SETTINGS:
        if ((flags & ACK) !== 0) break;
        for (let at = 0; at + 6 <= content.length; at += 6) {
          this.#set(content.readUInt16BE(at), content.readUInt32BE(at + 2));
        }
        this.#frame(SETTINGS, ACK, 0, NOTHING);
        break;
      case PING:
        if (content.length !== 8) throw new Violation('FRAME_SIZE', 'a ping has 8 bytes');
        if ((flags & ACK) === 0) this.#answerPing(content);
        break;
      case WINDOW_UPDATE:
        if (content.length !== 4) throw new Violation('FRAME_SIZE', 'a window has 4 bytes');
        this.#widen(id, content.readUInt32BE(0) & 0x7fff_ffff);
        break;
    }
  }

  #onData(id: number, flags: number, content: Buffer): void {
    this.#consumed += content.length;
    if (this.#consumed >= OWN_WINDOW / 2) {
      this.#number(WINDOW_UPDATE, 0, this.#consumed);
      this.#consumed = 0;
    }
    const stream = this.#streams.get(id);
    // The server may have ended the stream before the client knew it.
    if (stream === undefined) return;
    if (stream.hasEnded) throw new Violation('STREAM_CLOSED', 'data behind the end of a stream');
    const isLast = (flags & END_STREAM) !== 0;
    const renewed = isLast ? 0 : stream.consume(content.length);
    if (renewed > 0) this.#number(WINDOW_UPDATE, id, renewed);
    const bytes = withoutPadding(flags, content);
    if (bytes.length > 0) stream.receiver?.received(bytes);
    if (isLast) stream.ended();
  }

  #continue(flags: number, content: Buffer): void {
    const parts = this.#block?.parts;
    if (parts === undefined) throw new Violation('PROTOCOL', 'a continuation of nothing');
    parts.push(content);
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    if (size > MOST_HEADERS || parts.length > 16) throw new Violation('ENHANCE_YOUR_CALM', 'endless headers');
    if ((flags & END_HEADERS) !== 0) this.#onHeaders();
  }

  #onHeaders(): void {
    const { id, flags, parts } = this.#block ?? { id: 0, flags: 0, parts: [] };
    this.#block = undefined;
    // Decoded in any case, since later headers refer to these.
    const headers = this.#decoder.decode(parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts));
    const isLast = (flags & END_STREAM) !== 0;
    if (id <= this.#lastStream) {
      // Trailers, or a stream that was ended meanwhile.
      if (isLast) this.#streams.get(id)?.ended();
      return;
    }
    if (id % 2 === 0) throw new Violation('PROTOCOL', 'a client has odd streams');
    this.#lastStream = id;
    if (this.#isGoingAway || this.#streams.size >= MOST_STREAMS) {
      this.#number(RST_STREAM, id, ERROR.REFUSED_STREAM);
      return;
    }
    const stream = new Stream(this, id);
    this.#streams.set(id, stream);
    stream.receiver = this.#begin(stream, headers);
    if (isLast) stream.ended();
  }

  #onReset(id: number): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    if (this.heardAt - this.#resetsSince > 1_000) {
      this.#resetsSince = this.heardAt;
      this.#resets = 0;
    }
    this.#resets += 1;
    if (this.#resets > MOST_RESETS)
      throw new Violation('ENHANCE_YOUR_CALM', 'too many streams were given up');
    this.#streams.delete(id);
    this.#full.delete(stream);
    stream.cancel();
  }

  #set(name: number, value: number): void {
    if (name === HEADER_TABLE_SIZE) this.#encoder.limit(value);
    else if (name === INITIAL_WINDOW_SIZE) {
      if (value > MOST_WINDOW) throw new Violation('FLOW_CONTROL', 'a window is too large');
      this.#streamWindow = value;
      this.#isWidened = true;
    }
  }

  #widen(id: number, by: number): void {
    const stream = this.#streams.get(id);
    if (id === 0) this.#window += by;
    else if (stream !== undefined) stream.widened += by;
    if (this.#window > MOST_WINDOW || this.#streamWindow + (stream?.widened ?? 0) > MOST_WINDOW) {
      throw new Violation('FLOW_CONTROL', 'a window is too large');
    }
    this.#isWidened = true;
  }

  // ---- What this side sends ----

  /** The bytes that the client has not read. */
  get unread(): number {
    return this.#held + this.#socket.writableLength;
  }

  /** Whether a stream has to wait. It is told when it can go on. */
  isFull(stream: Stream): boolean {
    if (this.unread < MOST_UNREAD) return false;
    this.#full.add(stream);
    return true;
  }

  /** Sends the headers of a reply. */
  respond(id: number): void {
    this.#frame(HEADERS, END_HEADERS, id, this.#encoder.reply());
  }

  /** Sends as much data as the windows allow, and returns how much that was. */
  send(stream: Stream, bytes: Buffer): number {
    let at = 0;
    while (at < bytes.length) {
      const size = Math.min(bytes.length - at, FRAME, this.#window, this.#streamWindow + stream.widened);
      if (size <= 0) break;
      this.#frame(DATA, 0, stream.id, bytes.subarray(at, at + size));
      this.#window -= size;
      stream.widened -= size;
      at += size;
    }
    return at;
  }

  /** Counts the bytes that wait for a window. */
  hold(bytes: number): void {
    this.#held += bytes;
    // Reported at once, so that the limit also holds for the replies of a single turn.
    if (bytes > 0) this.#onUnread(this.unread);
    this.#flushSoon();
  }

  /** Calls `done` when the frames that were written so far have left this process. */
  afterSent(done: () => void): void {
    afterWrites(this.#socket, done);
  }

  /** Called once for all frames of a moment: a client can widen its windows thousands of times in it. */
  #sendHeld(): void {
    this.#isWidened = false;
    if (this.#held === 0) return;
    for (const stream of this.#streams.values()) if (stream.isHeld) stream.sendHeld();
  }

  /**
   * Ends a stream with the status of gRPC. If the client has not ended its side, it is told that nothing more is needed.
   * `isFirst`: no reply was sent before.
   */
  finish(stream: Stream, isFirst: boolean, status: number, message: string): void {
    const { id, hasEnded } = stream;
    const block = this.#encoder.status(isFirst, status, message);
    this.#frame(HEADERS, END_HEADERS | END_STREAM, id, block);
    if (!hasEnded) this.#number(RST_STREAM, id, ERROR.NONE);
    this.#streams.delete(id);
    this.#full.delete(stream);
  }

  #number(type: number, id: number, content: number): void {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(content, 0);
    this.#frame(type, 0, id, bytes);
  }

  #answerPing(content: Buffer): void {
    this.#add(PING, ACK, 0, content);
    if (this.#hasPingTimer) return;
    this.#hasPingTimer = true;
    setTimeout(() => {
      this.#hasPingTimer = false;
      this.#flush();
    }, PING_DELAY);
  }

  /** Adds a frame, which leaves soon. */
  #frame(type: number, flags: number, id: number, content: Buffer): void {
    this.#add(type, flags, id, content);
    this.#flushSoon();
  }

  /** Adds a frame to those that are written next. */
  #add(type: number, flags: number, id: number, content: Buffer): void {
    const size = HEAD + content.length;
    if (this.#end + size > this.#piece.length) {
      if (this.#end + size > PIECE) this.#write();
      const larger = Buffer.allocUnsafe(Math.max(PIECE, size));
      larger.set(this.#piece.subarray(0, this.#end));
      this.#piece = larger;
    }
    const piece = this.#piece;
    const at = this.#end;
    piece.writeUIntBE(content.length, at, 3);
    piece[at + 3] = type;
    piece[at + 4] = flags;
    piece.writeUInt32BE(id, at + 5);
    piece.set(content, at + HEAD);
    this.#end = at + size;
  }

  /** Writes when all promises that are settled now have run, so that their replies leave together. */
  #flushSoon(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    process.nextTick(this.#flush);
  }

  readonly #flush = (): void => {
    this.#isFlushing = false;
    this.#write();
    this.#goOn();
  };

  #write(): void {
    if (this.#end === 0) return;
    if (this.#socket.writable) this.#socket.write(this.#piece.subarray(0, this.#end), this.#goOn);
    if (this.#socket.writableLength >= MOST_UNREAD) this.#onUnread(this.unread);
    // The socket may still need these bytes. The next frames get the memory behind them.
    this.#piece = this.#piece.subarray(this.#end);
    this.#end = 0;
  }

  /** Goes on with what has waited for the client to read. */
  readonly #goOn = (): void => {
    const { unread } = this;
    this.#onUnread(unread);
    // What waits for a window does not count here: the client can widen it only while the connection is read.
    if (this.#socket.isPaused() && this.#socket.writableLength < MOST_UNREAD) this.#socket.resume();
    if (unread >= MOST_UNREAD || this.#full.size === 0) return;
    const streams = [...this.#full];
    this.#full.clear(); // one that fills up again waits again
    for (const { receiver } of streams) receiver?.hasRoom();
  };
}

const NOTHING = Buffer.alloc(0);

function withoutPadding(flags: number, content: Buffer): Buffer {
  if ((flags & PADDED) === 0) return content;
  const end = content.length - (content[0] ?? 0);
  if (end < 1) throw new Violation('PROTOCOL', 'the padding is longer than its frame');
  return content.subarray(1, end);
}

/** One stream: a call of gRPC. */
export class Stream {
  readonly id: number;
  receiver: Receiver | undefined;
  /** Called once, when all data and the status are written, or the stream is cancelled. */
  onClosed: (() => void) | undefined;
  /** By how much the client has widened the first window, without the bytes that were sent. */
  widened = 0;
  readonly #session: Http2Session;
  /** Whether the client sends no more. */
  hasEnded = false;
  #hasReplied = false;
  #isOver = false;
  #consumed = 0;
  /** Data for which there was no window. */
  #held: Buffer[] = [];
  #end: { readonly status: number; readonly message: string } | undefined;

  constructor(session: Http2Session, id: number) {
    this.#session = session;
    this.id = id;
  }

  /** True while the client has much unread. */
  get isFull(): boolean {
    return this.#session.isFull(this);
  }

  get isHeld(): boolean {
    return this.#held.length > 0;
  }

  /** Counts received data, and returns by how much the window has to be renewed. */
  consume(bytes: number): number {
    this.#consumed += bytes;
    if (this.#consumed < OWN_STREAM_WINDOW / 2) return 0;
    const consumed = this.#consumed;
    this.#consumed = 0;
    return consumed;
  }

  ended(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.receiver?.ended();
  }

  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#drop();
    this.receiver?.cancelled();
    this.onClosed?.();
  }

  #drop(): void {
    const held = this.#held.reduce((sum, { length }) => sum + length, 0);
    this.#held = [];
    if (held > 0) this.#session.hold(-held);
  }

  write(bytes: Buffer): void {
    if (this.#isOver) return;
    if (!this.#hasReplied) {
      this.#hasReplied = true;
      this.#session.respond(this.id);
    }
    const sent = this.isHeld ? 0 : this.#session.send(this, bytes);
    if (sent === bytes.length) return;
    this.#held.push(bytes.subarray(sent));
    this.#session.hold(bytes.length - sent);
  }

  /** The client has widened a window. */
  sendHeld(): void {
    for (let next = this.#held[0]; next !== undefined; next = this.#held[0]) {
      const sent = this.#session.send(this, next);
      this.#session.hold(-sent);
      if (sent < next.length) {
        this.#held[0] = next.subarray(sent);
        return;
      }
      this.#held.shift();
    }
    if (this.#end !== undefined) this.end(this.#end.status, this.#end.message);
  }

  /** Ends the stream with a status of gRPC, after all data. */
  end(status: number, message = ''): void {
    if (this.#isOver) return;
    if (this.isHeld) {
      this.#end = { status, message };
      return;
    }
    this.#isOver = true;
    this.#session.finish(this, !this.#hasReplied, status, message);
    this.onClosed?.();
  }

  /** Calls `done` when what was written has left this process. */
  afterSent(done: () => void): void {
    this.#session.afterSent(done);
  }
}
