export type HeaderField = readonly [name: string, value: string];

/** What the HTTP/2 connections of one port differ in from those of another. */
export interface Http2Options {
  readonly maxStreams: number;
  /** The flow-control windows for what a client sends. */
  readonly connectionWindowBytes: number;
  readonly streamWindowBytes: number;
  /** Which value counts if a request repeats a header field. */
  readonly repeatedField: 'first' | 'last';
  /** The fields that start a gRPC response, `content-type` first, and those that end a successful one. */
  readonly replyHeaders: readonly [HeaderField, ...HeaderField[]];
  readonly okTrailers: readonly HeaderField[];
  /** A longer `grpc-message` is truncated. */
  readonly maxErrorChars: number;
}

export const DEFAULT_HTTP2_OPTIONS: Http2Options = {
  // Deliberately high: a client queues calls beyond this limit, so calls waiting for a lock could block the Unlock call
  // that they depend on.
  maxStreams: 16_384,
  connectionWindowBytes: 16_777_216,
  streamWindowBytes: 4_194_304,
  repeatedField: 'last',
  replyHeaders: [['content-type', 'application/grpc']],
  okTrailers: [['grpc-status', '0']],
  maxErrorChars: 1_024,
};

/**
 * Whether to send a WINDOW_UPDATE. What is held back is missing from the client's next round trip. The quarter is rounded
 * down, since the last of the four frames that fill a default window is one byte short.
 */
export function isRefillDue(receivedBytes: number, windowBytes: number): boolean {
  return receivedBytes >= Math.floor(windowBytes / 4);
}
