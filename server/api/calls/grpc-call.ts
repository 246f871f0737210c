import type { gunzipSync } from 'node:zlib';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { RequestHead } from '../../net/exchange.ts';
import type { Stream } from '../../net/http2-stream.ts';
import { CallError } from './call-error.ts';
import { type CallEndpoint, type CallRules, ServerCall } from './server-call.ts';

export interface GrpcRules extends CallRules {
  /** It also limits a message after decompression. */
  readonly maxMessageBytes: number;
  /** The texts of errors, which clients may match. */
  tooLarge(size: number): string;
  readonly inflatesTooLarge: string;
  cannotInflate(reason: string): string;
}

/** The compression flag and the length. */
export const MESSAGE_PREFIX_BYTES = 5;
export const COMPRESSED_FLAG = 1;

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

/** A call in gRPC's framing. The native API and the etcd API each add their messages and errors in a subclass. */
export abstract class GrpcCall<Endpoint extends CallEndpoint> extends ServerCall<Endpoint> {
  protected readonly stream: Stream;
  /** The algorithm of the messages that have the compression flag. Replies are never compressed. */
  protected readonly compression: string;
  readonly #rules: GrpcRules;

  constructor(stream: Stream, head: RequestHead, connection: ClientConnection, rules: GrpcRules) {
    super(stream, connection, rules, connection.clock.now() + parseGrpcTimeout(head.get('grpc-timeout')));
    this.stream = stream;
    this.compression = head.get('grpc-encoding') ?? 'identity';
    this.#rules = rules;
  }

  protected abstract decodeMessage(endpoint: Endpoint, message: Buffer): object;
  /** Gets a message whose flag is not 0. Chooses the algorithm for `inflate`, or throws. */
  protected abstract decompress(payload: Buffer, flag: number): Buffer;

  protected override get isCompressed(): boolean {
    return this.compression !== 'identity';
  }

  protected endOfMessage(bytes: Buffer, start: number): number | undefined {
    if (bytes.length - start < MESSAGE_PREFIX_BYTES) return undefined;
    const size = bytes.readUInt32BE(start + 1);
    if (size > this.#rules.maxMessageBytes)
      throw new CallError('RESOURCE_EXHAUSTED', this.#rules.tooLarge(size));
    const end = start + MESSAGE_PREFIX_BYTES + size;
    return end > bytes.length ? undefined : end;
  }

  protected decode(endpoint: Endpoint, bytes: Buffer, start: number, end: number): object {
    const flag = bytes[start] as number;
    const payload = bytes.subarray(start + MESSAGE_PREFIX_BYTES, end);
    return this.decodeMessage(endpoint, flag === 0 ? payload : this.decompress(payload, flag));
  }

  /** The result replaces `payload` in the memory ledger. A failure counts as the largest message. */
  protected inflate(payload: Buffer, algorithm: typeof gunzipSync): Buffer {
    const { maxMessageBytes, inflatesTooLarge, cannotInflate, busy } = this.#rules;
    let message: Buffer | undefined;
    try {
      // Copied, since a short result is a slice that retains zlib's whole output chunk.
      message = Buffer.from(algorithm(payload, { maxOutputLength: maxMessageBytes }));
    } catch (error) {
      const { code, message: reason } = error as NodeJS.ErrnoException;
      if (code === 'ERR_BUFFER_TOO_LARGE') throw new CallError('RESOURCE_EXHAUSTED', inflatesTooLarge);
      throw new CallError('INTERNAL', cannotInflate(reason));
    } finally {
      const bytes = message?.length ?? maxMessageBytes;
      this.connection.flow.control.decompression.spend(bytes);
      if (this.connection.isAnonymous) this.stream.addState(bytes);
    }
    const addedBytes = Math.max(0, message.length - payload.length);
    if (!this.admission.receive(addedBytes, this.guaranteedBytes)) throw busy;
    return message;
  }

  protected finish(error: CallError | undefined): void {
    this.stream.end(error?.code ?? 0, error?.message, error?.trailers);
  }
}
