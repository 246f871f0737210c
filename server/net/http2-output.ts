import type { Socket } from 'node:net';
import type { Clock } from '../../src/ports/clock.ts';
import { MAX_UNREAD_BYTES } from '../../src/wire/limits.ts';
import type { ConnectionFlow } from '../memory/connection-flow.ts';
import { BdpPings } from './bdp-pings.ts';
import type { ExchangeHandler } from './exchange.ts';
import { ReplyHeaderEncoder } from './hpack.ts';
import {
  ConnectionError,
  DEFAULT_WINDOW_BYTES,
  ERROR,
  type ErrorName,
  FLAG,
  FRAME,
  FRAME_HEADER_BYTES,
  MAX_FRAME_BYTES,
  MAX_WINDOW_BYTES,
} from './http2-frames.ts';
import { DEFAULT_HTTP2_OPTIONS, type Http2Options } from './http2-options.ts';
import { ShortWrites } from './short-writes.ts';

export const WRITE_BUFFER_BYTES = 16_384;
/** Data of this size goes to the socket without being copied. */
const MIN_UNCOPIED_BYTES = 8_192;

/** The sending side of a stream. */
interface Sender {
  readonly id: number;
  readonly handler: ExchangeHandler | undefined;
  /** The send window relative to the initial one: increments received, minus bytes sent. */
  windowDelta: number;
  /** Whether it has data that waits for a send window. */
  readonly isBlocked: boolean;
  sendBlockedFrame(): void;
}

/** Writes the frames of an HTTP/2 connection, within its flow-control windows. All frames of a tick share one write. */
export class Http2Output {
  readonly clock: Clock;
  readonly flow: ConnectionFlow;
  readonly options: Http2Options;
  readonly encoder: ReplyHeaderEncoder;
  readonly bdpPings: BdpPings;
  /** The highest stream id that this side has reset. Late frames up to this id are ignored (RFC 9113 §5.1). */
  maxResetId = 0;
  readonly #socket: Socket;
  readonly #shortWrites: ShortWrites;
  readonly #onWritten: () => void;
  /** The connection's send window, and the initial send window of each stream. */
  #sendWindow = DEFAULT_WINDOW_BYTES;
  #initialStreamWindow = DEFAULT_WINDOW_BYTES;
  #hasWindowGrown = false;
  #buffer = Buffer.allocUnsafe(WRITE_BUFFER_BYTES);
  #offset = 0;
  /** If the last frame in the buffer is DATA that can be extended: its stream and offset. The id is 0 otherwise. */
  #openDataStreamId = 0;
  #openDataOffset = 0;
  #isFlushScheduled = false;
  /** In round-robin order. */
  readonly #blockedStreams = new Set<Sender>();
  readonly #awaitingDrain = new Set<Sender>();

  /** `onWritten` is called whenever the socket may have less to write. */
  constructor(
    socket: Socket,
    clock: Clock,
    flow: ConnectionFlow,
    onWritten: () => void,
    options = DEFAULT_HTTP2_OPTIONS,
  ) {
    this.options = options;
    this.encoder = new ReplyHeaderEncoder(options);
    this.#socket = socket;
    this.#shortWrites = new ShortWrites(socket, this.flush);
    this.clock = clock;
    this.flow = flow;
    this.#onWritten = onWritten;
    this.bdpPings = new BdpPings(clock, payload => this.sendFrame(FRAME.PING, FLAG.ACK, 0, payload));
  }

  // ---- Flow control ----

  setInitialWindow(bytes: number): void {
    if (bytes > MAX_WINDOW_BYTES) throw new ConnectionError('FLOW_CONTROL', 'flow-control window overflow');
    this.#initialStreamWindow = bytes;
    this.#hasWindowGrown = true;
  }

  /** Enlarges the window of a stream or, without one, of the connection. Returns false if it overflows. */
  growWindow(increment: number, stream?: Sender): boolean {
    this.#hasWindowGrown = true;
    if (stream === undefined) this.#sendWindow += increment;
    else stream.windowDelta += increment;
    return (stream ? this.#initialStreamWindow + stream.windowDelta : this.#sendWindow) <= MAX_WINDOW_BYTES;
  }

  #windowOf(stream: Sender): number {
    return Math.min(this.#sendWindow, this.#initialStreamWindow + stream.windowDelta);
  }

  /** If this returns true, the stream's handler later gets `handleDrain`. */
  isFull(stream: Sender): boolean {
    if (!this.#mustWait(stream)) return false;
    this.#awaitingDrain.add(stream);
    return true;
  }

  /** A stream that can send at once never waits, however much the client has left unread on other streams. */
  #mustWait(stream: Sender): boolean {
    if (!this.flow.isFull) return false;
    return this.#isCongested || stream.isBlocked || this.#windowOf(stream) <= 0;
  }

  /** Whether no stream can send. */
  get #isCongested(): boolean {
    return this.#sendWindow <= 0 || this.#socket.writableLength >= MAX_UNREAD_BYTES;
  }

  /** Sends as much data as the windows allow, and returns the number of bytes sent. */
  sendData(stream: Sender, bytes: Buffer): number {
    const isLarge = bytes.length >= MIN_UNCOPIED_BYTES;
    if (isLarge) this.#socket.cork();
    let offset = 0;
    while (offset < bytes.length) {
      const size = Math.min(bytes.length - offset, MAX_FRAME_BYTES, this.#windowOf(stream));
      if (size <= 0) break;
      const payload = size === bytes.length ? bytes : bytes.subarray(offset, offset + size);
      if (size < MIN_UNCOPIED_BYTES) this.#appendData(stream.id, payload);
      else this.#writeData(stream.id, payload);
      this.#sendWindow -= size;
      stream.windowDelta -= size;
      offset += size;
    }
    if (isLarge) {
      this.#socket.uncork();
      this.flow.countSocketOutput();
    }
    this.bdpPings.countData(offset);
    return offset;
  }

  addBlocked(stream: Sender): void {
    this.#blockedStreams.add(stream);
  }

  /**
   * Sends blocked data, one frame per stream in turn, so that a large response cannot take the whole connection window.
   * Called once per received chunk, since a chunk can contain thousands of WINDOW_UPDATE frames.
   */
  sendBlocked(): void {
    if (!this.#hasWindowGrown) return;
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

  remove(stream: Sender): void {
    this.#awaitingDrain.delete(stream);
    // The removed stream's data no longer counts as unread, so streams that were waiting may resume.
    if (stream.isBlocked && this.#blockedStreams.delete(stream)) this.#flushSoon();
  }

  // ---- Frames ----

  sendReset(id: number, error: ErrorName): void {
    this.sendUint32Frame(FRAME.RST_STREAM, id, ERROR[error]);
    this.maxResetId = Math.max(this.maxResetId, id);
  }

  /** A block that exceeds a frame continues in further ones (RFC 9113 §6.10). */
  sendHeaders(id: number, block: Buffer, flags: number, type: number = FRAME.HEADERS): void {
    if (block.length <= MAX_FRAME_BYTES) this.sendFrame(type, FLAG.END_HEADERS | flags, id, block);
    else {
      this.sendFrame(type, flags, id, block.subarray(0, MAX_FRAME_BYTES));
      this.sendHeaders(id, block.subarray(MAX_FRAME_BYTES), 0, FRAME.CONTINUATION);
    }
  }

  sendUint32Frame(type: number, id: number, payload: number): void {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(payload, 0);
    this.sendFrame(type, 0, id, bytes);
  }

  /** Consecutive data of a stream shares a frame, because clients spend as much time on a frame as on a small message. */
  #appendData(id: number, payload: Buffer): void {
    const end = this.#offset + payload.length;
    const mergedSize = end - this.#openDataOffset - FRAME_HEADER_BYTES;
    if (id === this.#openDataStreamId && end <= this.#buffer.length && mergedSize <= MAX_FRAME_BYTES) {
      this.#buffer.writeUIntBE(mergedSize, this.#openDataOffset, 3);
      this.#buffer.set(payload, this.#offset);
      this.#offset = end;
      return;
    }
    this.sendFrame(FRAME.DATA, 0, id, payload);
    this.#openDataStreamId = id;
    this.#openDataOffset = this.#offset - payload.length - FRAME_HEADER_BYTES;
  }

  #writeData(id: number, payload: Buffer): void {
    this.#appendHeader(FRAME.DATA, 0, id, payload.length, FRAME_HEADER_BYTES);
    this.#write(payload);
  }

  sendFrame(type: number, flags: number, id: number, payload: Buffer): void {
    this.#appendHeader(type, flags, id, payload.length, FRAME_HEADER_BYTES + payload.length);
    this.#buffer.set(payload, this.#offset);
    this.#offset += payload.length;
  }

  /** Begins a frame, and makes room for the `size` bytes of it that go into the buffer. */
  #appendHeader(type: number, flags: number, id: number, length: number, size: number): void {
    this.#openDataStreamId = 0;
    if (this.#offset + size > this.#buffer.length) {
      if (this.#offset + size > WRITE_BUFFER_BYTES) this.#write();
      const larger = Buffer.allocUnsafe(Math.max(WRITE_BUFFER_BYTES, size));
      larger.set(this.#buffer.subarray(0, this.#offset));
      this.#buffer = larger;
    }
    const buffer = this.#buffer;
    const offset = this.#offset;
    buffer.writeUInt32BE((length << 8) | type, offset);
    buffer[offset + 4] = flags;
    buffer.writeUInt32BE(id, offset + 5);
    this.#offset = offset + FRAME_HEADER_BYTES;
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    process.nextTick(this.flush);
  }

  readonly flush = (): void => {
    this.#isFlushScheduled = false;
    if (this.#shortWrites.admit(this.#offset)) this.#write();
    this.#onDrain();
  };

  /** Ends the socket behind the frames that are still in the buffer. */
  end(): void {
    this.#write();
    this.#socket.end();
  }

  /** Writes the buffer, and then the payload of its last frame if that is not in it. */
  #write(payload?: Buffer): void {
    if (this.#offset === 0) return;
    this.#openDataStreamId = 0;
    if (this.#socket.writable) {
      this.#socket.write(this.#buffer.subarray(0, this.#offset), this.#onDrain);
      if (payload !== undefined) this.#socket.write(payload, this.#onDrain);
    }
    // A corked socket has not yet offered its output to the kernel.
    if (this.#socket.writableCorked === 0) this.flow.countSocketOutput();
    // The socket may still reference these bytes, so later frames use the rest of the buffer.
    this.#buffer = this.#buffer.subarray(this.#offset);
    this.#offset = 0;
  }

  readonly #onDrain = (): void => {
    this.flow.countSocketOutput();
    this.#onWritten();
    if (this.#awaitingDrain.size === 0 || (this.flow.isFull && this.#isCongested)) return;
    const streams = [...this.#awaitingDrain].filter(stream => !this.#mustWait(stream));
    for (const stream of streams) this.#awaitingDrain.delete(stream); // a stream that fills up again re-registers
    for (const { handler } of streams) handler?.handleDrain();
  };
}
