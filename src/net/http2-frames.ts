/** The constants of HTTP/2 frames, and the checks that need no connection state. */

/** Frame types (RFC 9113 §6). Others are ignored. */
export const DATA = 0;
export const HEADERS = 1;
export const PRIORITY = 2;
export const RST_STREAM = 3;
export const SETTINGS = 4;
export const PUSH_PROMISE = 5;
export const PING = 6;
export const GOAWAY = 7;
export const WINDOW_UPDATE = 8;
export const CONTINUATION = 9;

/** Frame flags. Bit 0 is `ACK` for PING and SETTINGS, and `END_STREAM` otherwise. */
export const ACK = 0x1;
export const END_STREAM = 0x1;
export const END_HEADERS = 0x4;
export const PADDED = 0x8;
export const HAS_PRIORITY = 0x20;

/** Error codes (RFC 9113 §7). */
export const ERROR = {
  NONE: 0,
  PROTOCOL: 1,
  INTERNAL: 2,
  FLOW_CONTROL: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE: 6,
  REFUSED_STREAM: 7,
  COMPRESSION: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;

export type ErrorName = keyof typeof ERROR;

/** Setting identifiers (RFC 9113 §6.5.2). */
export const HEADER_TABLE_SIZE = 1;
export const ENABLE_PUSH = 2;
export const MAX_CONCURRENT_STREAMS = 3;
export const INITIAL_WINDOW_SIZE = 4;
export const MAX_FRAME_SIZE = 5;

export const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
export const FRAME_HEADER_BYTES = 9;
export const PRIORITY_BYTES = 5;
/** Protocol defaults. No setting can lower the maximum frame size. */
export const MAX_FRAME_BYTES = 16_384;
export const DEFAULT_WINDOW_BYTES = 65_535;
export const MAX_WINDOW_BYTES = 2 ** 31 - 1;
export const MAX_FRAME_SIZE_SETTING = 2 ** 24 - 1;

/** A protocol violation, which is fatal for the connection. */
export class ConnectionError extends Error {
  readonly code: number;

  constructor(code: ErrorName, message: string) {
    super(message);
    this.code = ERROR[code];
  }
}

export function withoutPadding(flags: number, payload: Buffer): Buffer {
  if ((flags & PADDED) === 0) return payload;
  const end = payload.length - (payload[0] ?? 0);
  if (end < 1) throw new ConnectionError('PROTOCOL', 'padding exceeds the frame size');
  return payload.subarray(1, end);
}

export function checkSize(frame: string, payload: Buffer, bytes: number): void {
  if (payload.length !== bytes) throw new ConnectionError('FRAME_SIZE', `${frame} must have ${bytes} bytes`);
}

export function checkNoStream(frame: string, id: number): void {
  if (id !== 0) throw new ConnectionError('PROTOCOL', `${frame} must be sent on stream 0`);
}

/** Priorities are validated (RFC 7540 §5.3.1), and then ignored. */
export function checkPriority(id: number, bytes: Buffer): void {
  if (bytes.length < PRIORITY_BYTES) throw new ConnectionError('FRAME_SIZE', 'truncated priority');
  if ((bytes.readUInt32BE(0) & 0x7fff_ffff) === id)
    throw new ConnectionError('PROTOCOL', 'a stream cannot depend on itself');
}
