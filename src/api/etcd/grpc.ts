import { gunzipSync } from 'node:zlib';
import { COSTS } from '../../memory/admission.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { RequestHead } from '../../net/exchange.ts';
import type { Stream } from '../../net/http2-stream.ts';
import type { Work } from '../../state/work.ts';
import { RaftlineError } from '../../wire/errors.ts';
import { SplitReply } from './call.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFromFailure, etcdErrorOf, unimplemented } from './errors.ts';
import { EMPTY_BUFFER } from './incoming-bytes.ts';
import { isLargeReply } from './large-replies.ts';
import { ServerCall } from './server-call.ts';

/** etcd's limit for a gRPC message. It also limits a message after decompression. */
export const MAX_REQUEST_BYTES = 2_097_152;
/** The compression flag and the length. */
const MESSAGE_PREFIX_BYTES = 5;
const COMPRESSED_FLAG = 1;

const TIMEOUT_UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** Parses a `grpc-timeout` such as `5S` into milliseconds. An invalid one is ignored. */
function parseGrpcTimeout(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  const timeout = Number.parseInt(text, 10) * (TIMEOUT_UNIT_MS[text.slice(-1)] ?? Number.NaN);
  return Number.isNaN(timeout) ? Number.POSITIVE_INFINITY : timeout;
}

export class GrpcCall extends ServerCall {
  readonly encoding = 'protobuf';
  readonly #stream: Stream;
  /** The algorithm of the messages that have the compression flag. Replies are never compressed. */
  readonly #compression: string | undefined;

  constructor(stream: Stream, head: RequestHead, connection: ClientConnection) {
    const deadline = connection.clock.now() + parseGrpcTimeout(head.get('grpc-timeout'));
    super(stream, connection, COSTS.etcd, deadline, head.get('hasleader') === 'true');
    this.#stream = stream;
    this.#compression = head.get('grpc-encoding');
  }

  protected override get isAwaitingInput(): boolean {
    return super.isAwaitingInput || this.incoming.size > 0;
  }

  protected endOfMessage(bytes: Buffer, start: number): number | undefined {
    if (bytes.length - start < MESSAGE_PREFIX_BYTES) return undefined;
    const size = bytes.readUInt32BE(start + 1);
    if (size > MAX_REQUEST_BYTES) {
      const reason = `grpc: received message larger than max (${size} vs. ${MAX_REQUEST_BYTES})`;
      throw new EtcdError('RESOURCE_EXHAUSTED', reason);
    }
    const end = start + MESSAGE_PREFIX_BYTES + size;
    return end > bytes.length ? undefined : end;
  }

  protected override get isCompressed(): boolean {
    return (this.#compression ?? 'identity') !== 'identity';
  }

  protected decode(endpoint: Endpoint, bytes: Buffer, start: number, end: number): object {
    const payload = bytes.subarray(start + MESSAGE_PREFIX_BYTES, end);
    const message = bytes[start] === 0 ? payload : this.#decompress(payload, bytes[start]);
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

  /**
   * The decompressed size is charged to the memory ledger, which also bounds the CPU time that one socket read costs.
   */
  #decompress(payload: Buffer, flag: number | undefined): Buffer {
    if (flag !== COMPRESSED_FLAG) throw new EtcdError('INTERNAL', `invalid compression flag ${flag}`);
    if (this.#compression === undefined || this.#compression === 'identity')
      throw new EtcdError('INTERNAL', 'the message is compressed, but grpc-encoding names no algorithm');
    if (this.#compression !== 'gzip')
      throw unimplemented(`grpc-encoding ${this.#compression}`, 'use gzip or no compression');
    let message: Buffer | undefined;
    try {
      message = gunzip(payload);
    } finally {
      this.connection.flow.control.decompression.spend(message?.length ?? MAX_REQUEST_BYTES);
      if (this.connection.isAnonymous) this.#stream.addState(message?.length ?? MAX_REQUEST_BYTES);
    }
    if (!this.admission.receive(message.length)) throw etcdErrorOf('BUSY');
    return message;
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
    this.#stream.write(endpoint.encode(head, size));
    for (const part of parts) this.#stream.write(part);
    this.end();
  }

  encodeTail(fields: object): Buffer {
    return this.endpoint?.encodeShared(fields) ?? EMPTY_BUFFER;
  }

  protected write(endpoint: Endpoint, message: object, shared?: object): void {
    const sharedBytes = shared && endpoint.encodeShared(shared);
    this.#stream.write(endpoint.encode(message, sharedBytes?.length));
    if (sharedBytes !== undefined) this.#stream.write(sharedBytes);
  }

  encodeItems(list: string, items: readonly object[]): Buffer {
    return this.encodeTail({ [list]: items });
  }

  *sendWithItems(message: object, _list: string, chunks: Iterable<Buffer>, bytes: number): Work<void> {
    if (this.isFinished || this.endpoint === undefined) return;
    this.#stream.write(this.endpoint.encode(message, bytes));
    for (const chunk of chunks) {
      if (chunk.length > 0) this.#stream.write(chunk);
      yield;
    }
  }

  protected finish(error: EtcdError | undefined): void {
    this.#stream.end(error?.code ?? 0, error?.message);
  }
}

function gunzip(payload: Buffer): Buffer {
  try {
    // Copied, since a short result is a slice that retains zlib's whole output chunk.
    return Buffer.from(gunzipSync(payload, { maxOutputLength: MAX_REQUEST_BYTES }));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ERR_BUFFER_TOO_LARGE') {
      const reason = `grpc: received message after decompression larger than max ${MAX_REQUEST_BYTES}`;
      throw new EtcdError('RESOURCE_EXHAUSTED', reason);
    }
    throw new EtcdError('INTERNAL', `the request is not valid gzip: ${message}`);
  }
}
