/* Protects grpc-js from the HTTP/2 streams that it cannot handle. No interceptor runs early enough for that. */

import type { ServerHttp2Stream } from 'node:http2';
import type { Readable } from 'node:stream';
import type { Server } from '@grpc/grpc-js';
import { interceptStreams, readerOf } from './private-members.ts';

/** A compression flag, and the size of the message in four bytes. */
export const PREFIX_BYTES = 5;
const MANY_CHUNKS = 256;

interface StreamListener {
  /** Gets the streams that grpc-js answers itself, such as calls of an unknown method. */
  onRejected(stream: ServerHttp2Stream): void;
  /** Called for every `MANY_CHUNKS` of a call. However small a chunk is, Node.js or grpc-js keeps an object for it. */
  onManyChunks(stream: ServerHttp2Stream): void;
}

export function guardStreams(server: Server, listener: StreamListener): void {
  interceptStreams(server, (stream, proceed) => {
    // Node.js reports the streams of a connection's first packet only after all its frames, so one may already be reset.
    // grpc-js would answer an unknown method or content type regardless, which throws.
    if (stream.destroyed || stream.closed) stream.on('error', () => {}).destroy();
    else {
      proceed();
      if (readerOf(stream) === undefined) listener.onRejected(stream);
      else deliverMessagesSingly(stream);
      const push = stream.push.bind(stream);
      let chunkCount = 0;
      stream.push = chunk => {
        chunkCount += 1;
        if (chunkCount % MANY_CHUNKS === 0) listener.onManyChunks(stream);
        return push(chunk);
      };
    }
  });
}

/**
 * grpc-js decodes and queues all messages of a chunk at once, which can take 2 MB for each call. It also pauses the
 * stream after a message, so the rest of the chunk can wait there.
 */
export function deliverMessagesSingly(stream: Readable): void {
  const receive = readerOf(stream);
  if (receive === undefined) return;
  const boundaries = new MessageBoundaries();
  const onData = (chunk: Buffer): void => {
    let start = 0;
    do {
      const end = boundaries.advance(chunk, start);
      receive(chunk.subarray(start, end));
      start = end;
    } while (start < chunk.length && !stream.isPaused());
    if (start < chunk.length) stream.unshift(chunk.subarray(start));
  };
  stream.on('data', onData).off('data', receive);
}

class MessageBoundaries {
  #prefixBytesRead = 0;
  #bodyBytesLeft = 0;

  /** Skips to the end of the current message, or else of the chunk, and returns that offset. */
  advance(chunk: Buffer, start: number): number {
    let offset = start;
    for (; this.#prefixBytesRead < PREFIX_BYTES; this.#prefixBytesRead += 1) {
      if (offset === chunk.length) return offset;
      if (this.#prefixBytesRead > 0)
        this.#bodyBytesLeft = 256 * this.#bodyBytesLeft + chunk.readUInt8(offset);
      offset += 1;
    }
    const end = Math.min(chunk.length, offset + this.#bodyBytesLeft);
    this.#bodyBytesLeft -= end - offset;
    if (this.#bodyBytesLeft === 0) this.#prefixBytesRead = 0;
    return end;
  }
}
