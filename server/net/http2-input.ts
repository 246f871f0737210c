import { copyOutsidePool } from '../memory/buffer-pool.ts';
import { HeaderDecoder } from './hpack.ts';
import type { Headers } from './http2-fields.ts';
import {
  ConnectionError,
  FLAG,
  FRAME,
  FRAME_HEADER_BYTES,
  MAX_FRAME_BYTES,
  PREFACE,
} from './http2-frames.ts';
import type { Http2Options } from './http2-options.ts';

const MAX_HEADER_BLOCK_BYTES = 65_536;
const MAX_HEADER_BLOCK_FRAMES = 16;
const PRIORITY_BYTES = 5;

/** Receives the frames that are well-formed. It checks them against the state of their streams. */
export interface FrameHandler {
  /** If false, parsing stops before the next HEADERS frame. */
  readonly acceptsNewStreams: boolean;
  /** `headers` is undefined if the fields are malformed. */
  onHeaders(id: number, headers: Headers | undefined, isLast: boolean): void;
  /** `frameBytes` includes the padding, which counts for flow control. */
  onData(id: number, bytes: Buffer, frameBytes: number, isLast: boolean): void;
  onReset(id: number): void;
  onSettings(settings: Buffer): void;
  onPing(payload: Buffer): void;
  onWindowUpdate(id: number, increment: number): void;
}

/** Parses what an HTTP/2 client sends into frames, and joins and decodes its header blocks. */
export class Http2Input {
  readonly #handler: FrameHandler;
  readonly #decoder: HeaderDecoder;
  #partialFrame: Buffer | undefined;
  #hasPreface = false;
  /** A header block that awaits a CONTINUATION frame. */
  #headerBlock: { readonly id: number; readonly flags: number; readonly parts: Buffer[] } | undefined;

  constructor(handler: FrameHandler, options: Http2Options) {
    this.#decoder = new HeaderDecoder(options);
    this.#handler = handler;
  }

  get bufferedBytes(): number {
    return (this.#headerBlock?.parts.length ?? 0) * MAX_FRAME_BYTES + (this.#partialFrame?.length ?? 0);
  }

  /** Returns the unparsed input if the handler accepts no new streams. Throws a `ConnectionError` for invalid input. */
  parse(chunk: Buffer, socket: { readonly destroyed: boolean }): Buffer | undefined {
    const bytes = this.#partialFrame === undefined ? chunk : Buffer.concat([this.#partialFrame, chunk]);
    this.#partialFrame = undefined;
    let offset = 0;
    if (!this.#hasPreface && bytes.length >= PREFACE.length) {
      if (!bytes.subarray(0, PREFACE.length).equals(PREFACE))
        throw new ConnectionError('PROTOCOL', 'invalid connection preface');
      this.#hasPreface = true;
      offset = PREFACE.length;
    }
    while (this.#hasPreface && bytes.length - offset >= FRAME_HEADER_BYTES && !socket.destroyed) {
      const type = bytes[offset + 3] as number;
      if (type === FRAME.HEADERS && !this.#handler.acceptsNewStreams) return bytes.subarray(offset);
      const size = bytes.readUInt32BE(offset) >>> 8;
      if (size > MAX_FRAME_BYTES) throw new ConnectionError('FRAME_SIZE', `frame too large: ${size} bytes`);
      const end = offset + FRAME_HEADER_BYTES + size;
      if (end > bytes.length) break;
      const id = bytes.readUInt32BE(offset + 5) & 0x7fff_ffff;
      this.#onFrame(type, bytes[offset + 4] as number, id, bytes.subarray(offset + FRAME_HEADER_BYTES, end));
      offset = end;
    }
    // Copied, since a slice would retain the whole chunk.
    if (offset < bytes.length) this.#partialFrame = copyOutsidePool(bytes.subarray(offset));
    return undefined;
  }

  #onFrame(type: number, flags: number, id: number, payload: Buffer): void {
    const handler = this.#handler;
    if (this.#headerBlock !== undefined && (type !== FRAME.CONTINUATION || id !== this.#headerBlock.id))
      throw new ConnectionError('PROTOCOL', 'expected a CONTINUATION frame');
    switch (type) {
      case FRAME.DATA:
        handler.onData(id, withoutPadding(flags, payload), payload.length, (flags & FLAG.END_STREAM) !== 0);
        break;
      case FRAME.HEADERS:
        this.#onHeadersFrame(id, flags, withoutPadding(flags, payload));
        break;
      case FRAME.CONTINUATION:
        this.#onContinuation(flags, payload);
        break;
      case FRAME.PRIORITY:
        if (id === 0) throw new ConnectionError('PROTOCOL', 'PRIORITY needs a stream');
        checkSize('PRIORITY', payload, PRIORITY_BYTES);
        withoutPriority(id, payload);
        break;
      case FRAME.RST_STREAM:
        checkSize('RST_STREAM', payload, 4);
        handler.onReset(id);
        break;
      case FRAME.SETTINGS:
        checkNoStream('SETTINGS', id);
        if ((flags & FLAG.ACK) === 0) handler.onSettings(payload);
        else checkSize('a SETTINGS acknowledgement', payload, 0);
        break;
      case FRAME.PUSH_PROMISE:
        throw new ConnectionError('PROTOCOL', 'a client cannot push');
      case FRAME.PING:
        checkNoStream('PING', id);
        checkSize('PING', payload, 8);
        if ((flags & FLAG.ACK) === 0) handler.onPing(payload);
        break;
      case FRAME.GOAWAY:
        checkNoStream('GOAWAY', id);
        if (payload.length < 8) throw new ConnectionError('FRAME_SIZE', 'GOAWAY must have at least 8 bytes');
        break;
      case FRAME.WINDOW_UPDATE:
        checkSize('WINDOW_UPDATE', payload, 4);
        handler.onWindowUpdate(id, payload.readUInt32BE(0) & 0x7fff_ffff);
        break;
    }
  }

  #onHeadersFrame(id: number, flags: number, payload: Buffer): void {
    if (id % 2 === 0) throw new ConnectionError('PROTOCOL', 'client stream ids must be odd');
    const fragment = (flags & FLAG.PRIORITY) === 0 ? payload : withoutPriority(id, payload);
    if ((flags & FLAG.END_HEADERS) === 0) this.#headerBlock = { id, flags, parts: [fragment] };
    else this.#onHeaderBlock(id, flags, fragment);
  }

  #onContinuation(flags: number, payload: Buffer): void {
    const block = this.#headerBlock;
    if (block === undefined) throw new ConnectionError('PROTOCOL', 'unexpected CONTINUATION frame');
    const { parts } = block;
    parts.push(payload);
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    if (size > MAX_HEADER_BLOCK_BYTES || parts.length > MAX_HEADER_BLOCK_FRAMES)
      throw new ConnectionError('ENHANCE_YOUR_CALM', 'header block too large');
    if ((flags & FLAG.END_HEADERS) === 0) return;
    this.#headerBlock = undefined;
    this.#onHeaderBlock(block.id, block.flags, Buffer.concat(parts));
  }

  /** Even the block of a closed stream is decoded, to keep the HPACK dynamic table in sync. */
  #onHeaderBlock(id: number, flags: number, block: Buffer): void {
    let headers: Headers | undefined;
    try {
      headers = this.#decoder.decode(block);
    } catch (error) {
      throw error instanceof RangeError ? new ConnectionError('COMPRESSION', error.message) : error;
    }
    this.#handler.onHeaders(id, headers, (flags & FLAG.END_STREAM) !== 0);
  }
}

function withoutPadding(flags: number, payload: Buffer): Buffer {
  if ((flags & FLAG.PADDED) === 0) return payload;
  const end = payload.length - (payload[0] ?? 0);
  if (end < 1) throw new ConnectionError('PROTOCOL', 'padding exceeds the frame size');
  return payload.subarray(1, end);
}

/** Priorities are validated (RFC 7540 §5.3.1), and then ignored. */
function withoutPriority(id: number, payload: Buffer): Buffer {
  if (payload.length < PRIORITY_BYTES) throw new ConnectionError('FRAME_SIZE', 'truncated priority');
  if ((payload.readUInt32BE(0) & 0x7fff_ffff) === id)
    throw new ConnectionError('PROTOCOL', 'a stream cannot depend on itself');
  return payload.subarray(PRIORITY_BYTES);
}

function checkSize(frame: string, payload: Buffer, bytes: number): void {
  if (payload.length !== bytes) throw new ConnectionError('FRAME_SIZE', `${frame} must have ${bytes} bytes`);
}

function checkNoStream(frame: string, id: number): void {
  if (id !== 0) throw new ConnectionError('PROTOCOL', `${frame} must be sent on stream 0`);
}
