/*
 * Everything that the node uses of grpc-js beyond its public API, which offers no hook before a message is buffered or
 * decompressed. The version is pinned, and this file's test fails if another one bypasses these hooks.
 */
import type { ServerHttp2Stream } from 'node:http2';
import type { Readable } from 'node:stream';
import type { Server, ServerInterceptingCallInterface as TransportCall } from '@grpc/grpc-js';

interface PrivateServer {
  _streamHandler(interceptors: unknown, stream: ServerHttp2Stream, headers: unknown): void;
}

interface PrivateCall {
  decompressMessage(message: Buffer, encoding: string): Buffer | Promise<Buffer>;
  checkCancelled(): boolean;
}

/** `intercept` gets each new stream first, and calls `proceed` to pass it to grpc-js. */
export function interceptStreams(
  server: Server,
  intercept: (stream: ServerHttp2Stream, proceed: () => void) => void,
): void {
  const members = server as unknown as PrivateServer;
  const handle = members._streamHandler.bind(server);
  members._streamHandler = (interceptors, stream, headers) =>
    intercept(stream, () => handle(interceptors, stream, headers));
}

/** The listener with which grpc-js reads a stream; undefined if it has rejected the stream. */
export function readerOf(stream: Readable): ((chunk: Buffer) => void) | undefined {
  return stream.listeners('data')[0] as ((chunk: Buffer) => void) | undefined;
}

/** `decompress` gets each message of a call with its prefix, and returns undefined to leave it to grpc-js. */
export function interceptDecompression(
  call: TransportCall,
  decompress: (message: Buffer, encoding: string) => Promise<Buffer> | undefined,
): void {
  const members = call as unknown as PrivateCall;
  const { decompressMessage } = members;
  members.decompressMessage = (message, encoding) =>
    decompress(message, encoding) ?? decompressMessage.call(call, message, encoding);
}

export function isCancelled(call: TransportCall): boolean {
  return (call as unknown as PrivateCall).checkCancelled();
}
