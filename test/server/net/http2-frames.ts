import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Http2Session } from '../../../server/net/http2.ts';
import type { Headers } from '../../../server/net/http2-fields.ts';
import type { Stream } from '../../../server/net/http2-stream.ts';
import { yieldToEventLoop } from '../../../src/ports/clock.ts';
import { Random } from '../../../tools/shared/random.ts';
import { TestHost } from './test-host.ts';

export const TYPE = {
  DATA: 0,
  HEADERS: 1,
  PRIORITY: 2,
  RST_STREAM: 3,
  SETTINGS: 4,
  PUSH_PROMISE: 5,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;
export const FLAG = { ACK: 1, END_STREAM: 1, END_HEADERS: 4, PADDED: 8, PRIORITY: 0x20 } as const;
export const INITIAL_WINDOW_SIZE = 4;
const ERROR_NAMES =
  `NONE PROTOCOL INTERNAL FLOW_CONTROL SETTINGS_TIMEOUT STREAM_CLOSED FRAME_SIZE REFUSED_STREAM CANCEL
  COMPRESSION CONNECT ENHANCE_YOUR_CALM`.split(/\s+/);

export type Field = readonly [name: string, value: string];
export const POST: readonly Field[] = [
  [':method', 'POST'],
  [':scheme', 'http'],
  [':path', '/a'],
];

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export function frame(type: number, flags: number, id: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  return Buffer.concat([uint32(payload.length).subarray(1), Buffer.from([type, flags]), uint32(id), payload]);
}

/** An HPACK integer whose first byte has `pattern` in front of a prefix of `bits` bits. */
export function hpackInteger(pattern: number, bits: number, value: number): Buffer {
  const max = 2 ** bits - 1;
  if (value < max) return Buffer.from([pattern | value]);
  const bytes = [pattern | max];
  let rest = value - max;
  for (; rest > 127; rest >>= 7) bytes.push((rest & 127) | 128);
  return Buffer.from([...bytes, rest]);
}

export const hpackString = (text: string): Buffer =>
  Buffer.concat([hpackInteger(0, 7, text.length), Buffer.from(text, 'latin1')]);

export const literals = (fields: readonly Field[]): Buffer =>
  Buffer.concat(fields.flatMap(field => [Buffer.from([0]), ...field.map(hpackString)]));

export const headers = (id: number, fields = POST, flags = 0): Buffer =>
  frame(TYPE.HEADERS, FLAG.END_HEADERS | flags, id, literals(fields));

export const data = (id: number, text: string, flags = 0): Buffer =>
  frame(TYPE.DATA, flags, id, Buffer.from(text));

export const windowUpdate = (id: number, bytes: number): Buffer =>
  frame(TYPE.WINDOW_UPDATE, 0, id, uint32(bytes));

export const setting = (name: number, value: number): Buffer =>
  frame(TYPE.SETTINGS, 0, 0, Buffer.concat([Buffer.from([0, name]), uint32(value)]));

/** `FUZZ_SCALE=100` runs a hundred times as many cases. */
export const SCALE = Number(process.env.FUZZ_SCALE ?? 1);

/** Runs a fuzz test with a fixed seed, or with the one in `SEED`. */
export const fuzz = <Result>(test: (random: Random) => Result): Result =>
  test(new Random(Number(process.env.SEED ?? 1)));

export const randomBytes = (random: Random, size: number): Buffer =>
  Buffer.from(Array.from({ length: size }, () => random.below(256)));

/** Cuts bytes at random positions, into chunks of up to `maxSize` bytes. */
export function split(random: Random, bytes: Buffer, maxSize: number): Buffer[] {
  const chunks: Buffer[] = [];
  for (let start = 0; start < bytes.length;) {
    const end = start + 1 + random.below(maxSize);
    chunks.push(bytes.subarray(start, end));
    start = end;
  }
  return chunks;
}

/** Replaces up to three short ranges with random bytes, usually of the same length. */
export function mutate(random: Random, original: Buffer): Buffer {
  let bytes = original;
  for (let count = 1 + random.below(3); count > 0; count -= 1) {
    const start = random.below(bytes.length);
    const [removed, added] = random.chance(0.7) ? [1, 1] : [random.below(5), random.below(5)];
    bytes = Buffer.concat([
      bytes.subarray(0, start),
      randomBytes(random, added),
      bytes.subarray(start + removed),
    ]);
  }
  return bytes;
}

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly payload: Buffer;
}

export interface Call {
  readonly stream: Stream;
  readonly headers: Headers;
  readonly chunks: Buffer[];
  /** The handler's `end`, `cancel` and `drain` calls. */
  readonly events: string[];
}

/** A session on an in-memory socket, driven frame by frame. Nothing depends on timing. */
export class FrameClient {
  readonly calls: Call[] = [];
  readonly session: Http2Session;
  readonly socket: Duplex;
  #output = Buffer.alloc(0);

  constructor(onEnd: (call: Call) => void = () => {}, host = new TestHost(), hasRoomToStart?: () => boolean) {
    this.socket = new Duplex({
      read: () => {},
      write: (chunk: Buffer, _encoding, done) => {
        this.#output = Buffer.concat([this.#output, chunk]);
        done();
      },
    });
    const accept = (stream: Stream, headers: Headers) => {
      const call: Call = { stream, headers, chunks: [], events: [] };
      this.calls.push(call);
      stream.handler = {
        handleData: (bytes: Buffer) => void call.chunks.push(bytes),
        handleEnd: () => {
          call.events.push('end');
          onEnd(call);
        },
        handleCancel: () => void call.events.push('cancel'),
        handleDrain: () => void call.events.push('drain'),
        needsSweep: false,
        sweep: () => {},
      };
    };
    this.session = new Http2Session(host.connect(this.socket as Socket), accept, hasRoomToStart);
    this.socket.push(
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), frame(TYPE.SETTINGS, 0, 0)]),
    );
  }

  /** Delivers each chunk in a read of its own, and resolves with the frames sent since the previous call. */
  async send(...chunks: readonly Buffer[]): Promise<Frame[]> {
    await yieldToEventLoop(currentPlatform().clock);
    for (const chunk of chunks) this.socket.push(chunk);
    await yieldToEventLoop(currentPlatform().clock);
    const frames: Frame[] = [];
    for (let bytes = this.#output; bytes.length > 0;) {
      const end = 9 + bytes.readUIntBE(0, 3);
      if (end > bytes.length) throw new Error('the server sent a truncated frame');
      const [type = 0, flags = 0] = bytes.subarray(3);
      frames.push({ type, flags, id: bytes.readUInt32BE(5), payload: bytes.subarray(9, end) });
      bytes = bytes.subarray(end);
    }
    this.#output = Buffer.alloc(0);
    return frames;
  }
}

/** Describes the GOAWAY and RST_STREAM frames, as in `connection PROTOCOL` and `stream 1 PROTOCOL`. */
export function errorsOf(frames: readonly Frame[]): string[] {
  return frames.flatMap(({ type, id, payload }) => {
    if (type === TYPE.GOAWAY) return `connection ${ERROR_NAMES[payload.readUInt32BE(4)]}`;
    return type === TYPE.RST_STREAM ? `stream ${id} ${ERROR_NAMES[payload.readUInt32BE(0)]}` : [];
  });
}

export const bodyOf = (frames: readonly Frame[], stream: number): Buffer =>
  Buffer.concat(
    frames.filter(({ type, id }) => type === TYPE.DATA && id === stream).map(({ payload }) => payload),
  );
