import { gunzipSync } from 'node:zlib';
import { RaftlineError } from '../../../src/wire/errors.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { RequestHead } from '../../net/exchange.ts';
import type { Stream } from '../../net/http2-stream.ts';
import type { Work } from '../../state/work.ts';
import { COMPRESSED_FLAG, GrpcCall, type GrpcRules } from '../calls/grpc-call.ts';
import { EMPTY_BUFFER } from '../calls/incoming-bytes.ts';
import { SplitReply } from './call.ts';
import { ETCD_RULES } from './call-rules.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFromFailure, unimplemented } from './errors.ts';
import { isLargeReply } from './large-replies.ts';

/** etcd's limit for a gRPC message. It also limits a message after decompression. */
export const MAX_REQUEST_BYTES = 2_097_152;

const RULES: GrpcRules = {
  ...ETCD_RULES,
  maxMessageBytes: MAX_REQUEST_BYTES,
  tooLarge: size => `grpc: received message larger than max (${size} vs. ${MAX_REQUEST_BYTES})`,
  inflatesTooLarge: `grpc: received message after decompression larger than max ${MAX_REQUEST_BYTES}`,
  cannotInflate: reason => `the request is not valid gzip: ${reason}`,
};

export class EtcdGrpcCall extends GrpcCall<Endpoint> {
  readonly encoding = 'protobuf';
  readonly needsLeader: boolean;

  constructor(stream: Stream, head: RequestHead, connection: ClientConnection) {
    super(stream, head, connection, RULES);
    this.needsLeader = head.get('hasleader') === 'true';
  }

  protected override get isAwaitingInput(): boolean {
    return super.isAwaitingInput || this.incoming.size > 0;
  }

  protected decodeMessage(endpoint: Endpoint, message: Buffer): object {
    try {
      return endpoint.decode(message);
    } catch (error) {
      if (error instanceof RaftlineError) throw errorFromFailure(error.failure);
      const { name } = endpoint.request;
      throw new EtcdError('INTERNAL', `the request is not a valid ${name}: ${(error as Error).message}`);
    }
  }

  protected decodeRest(_endpoint: Endpoint, bytes: Buffer): undefined {
    if (bytes.length > 0) throw new EtcdError('INTERNAL', 'the request is truncated');
    if (this.isAwaitingInput) throw new EtcdError('INTERNAL', 'the call has no request message');
  }

  protected decompress(payload: Buffer, flag: number): Buffer {
    if (flag !== COMPRESSED_FLAG) throw new EtcdError('INTERNAL', `invalid compression flag ${flag}`);
    if (!this.isCompressed)
      throw new EtcdError('INTERNAL', 'the message is compressed, but grpc-encoding names no algorithm');
    if (this.compression !== 'gzip')
      throw unimplemented(`grpc-encoding ${this.compression}`, 'use gzip or no compression');
    return this.inflate(payload, gunzipSync);
  }

  protected reply(endpoint: Endpoint, message: object): void {
    if (message instanceof SplitReply) this.#replyInParts(endpoint, message.head, [message.tail]);
    else if (isLargeReply(message))
      void this.encodeThenSend(endpoint.encodeInSteps(message), parts =>
        this.#replyInParts(endpoint, {}, parts),
      );
    else {
      this.write(endpoint, message);
      this.end();
    }
  }

  #replyInParts(endpoint: Endpoint, head: object, parts: readonly Buffer[]): void {
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    this.stream.write(endpoint.encode(head, size));
    for (const part of parts) this.stream.write(part);
    this.end();
  }

  encodeTail(fields: object): Buffer {
    return this.endpoint?.encodeShared(fields) ?? EMPTY_BUFFER;
  }

  protected write(endpoint: Endpoint, message: object, shared?: object): void {
    const sharedBytes = shared && endpoint.encodeShared(shared);
    this.stream.write(endpoint.encode(message, sharedBytes?.length));
    if (sharedBytes !== undefined) this.stream.write(sharedBytes);
  }

  encodeItems(list: string, items: readonly object[]): Buffer {
    return this.encodeTail({ [list]: items });
  }

  *sendWithItems(message: object, _list: string, chunks: Iterable<Buffer>, bytes: number): Work<void> {
    if (this.isFinished || this.endpoint === undefined) return;
    this.stream.write(this.endpoint.encode(message, bytes));
    for (const chunk of chunks) {
      if (chunk.length > 0) this.stream.write(chunk);
      yield;
    }
  }
}
