import { gunzipSync, inflateSync } from 'node:zlib';
import { ERRORS, type Failure, failure } from '../../../src/wire/errors.ts';
import { statusOf } from '../../../src/wire/grpc.ts';
import { LARGE_LIMITS, PARTIAL_REQUEST_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import type { OpName } from '../../../src/wire/ops.ts';
import { COSTS } from '../../memory/admission.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { TOO_MANY_REQUESTS } from '../../net/client-limits.ts';
import type { RequestHead } from '../../net/exchange.ts';
import type { Stream } from '../../net/http2-stream.ts';
import { CallError } from '../calls/call-error.ts';
import { COMPRESSED_FLAG, GrpcCall, type GrpcRules, MESSAGE_PREFIX_BYTES } from '../calls/grpc-call.ts';
import type { CallEndpoint } from '../calls/server-call.ts';

/**
 * The largest gRPC message that a node receives. It exceeds the request limit, so that an oversized request gets
 * raftline's own error rather than gRPC's. gRPC has one limit for peers and anonymous clients alike, so it must stay
 * small, and a peer sends larger batches in parts.
 */
export const MAX_MESSAGE_BYTES = LARGE_LIMITS.entry + 1_048_576;
/** Enough for a health check, a watch or the handshake of a peer, none of which stays pending. */
export const GUARANTEED_REQUEST_BYTES = 4_096;

export interface NativeEndpoint extends CallEndpoint {
  /** Set for the methods that are operations of the line protocol. */
  readonly op?: OpName;
  readonly guaranteedBytes: number;
  /** Called when a request gets BUSY before it reaches `run`. */
  onBusy?(): void;
  decode(bytes: Buffer): object;
  encode(reply: object): Buffer;
}

/** Converts a failure to a standard status code, with all details in the trailing metadata. */
export function errorOf(reason: Failure): CallError {
  const { details, trailers } = statusOf(reason);
  return new CallError(ERRORS[reason.code].grpc, details, trailers);
}

const RULES: GrpcRules = {
  costs: COSTS.grpc,
  anonymousMessageBytes: 32_768,
  busy: errorOf(TOO_MANY_REQUESTS),
  timedOut: errorOf(
    failure('TIMEOUT', `the request was not received within ${PARTIAL_REQUEST_TIMEOUT_MS} ms`, {
      definite: true,
    }),
  ),
  maxMessageBytes: MAX_MESSAGE_BYTES,
  tooLarge: size => `Received message larger than max (${size} vs ${MAX_MESSAGE_BYTES})`,
  inflatesTooLarge: `Received message that decompresses to a size larger than ${MAX_MESSAGE_BYTES}`,
  cannotInflate: () => 'Failed to decompress message',
};

/** A call of the native API. Errors of gRPC itself have the statuses that a grpc-js server would send. */
export class NativeCall extends GrpcCall<NativeEndpoint> {
  /** Why the credentials of this call were rejected. Only operations need valid ones. */
  loginFailure: Failure | undefined;
  /** Set by a method whose call would otherwise keep a stopping node waiting. */
  handleShutDown: (() => void) | undefined;
  /** Unlike `endpoint`, this is known while the password is checked, which is when most requests arrive. */
  readonly #target: NativeEndpoint | undefined;
  #hasMessage = false;

  constructor(stream: Stream, head: RequestHead, connection: ClientConnection, target?: NativeEndpoint) {
    super(stream, head, connection, RULES);
    this.#target = target;
  }

  protected override get guaranteedBytes(): number {
    return this.#target?.guaranteedBytes ?? 0;
  }

  /** Only the first message has a time limit. A peer's later ones may take long on a slow link. */
  protected override get isAwaitingInput(): boolean {
    return !this.#hasMessage;
  }

  /** A single request is complete only when the client has ended its side without a second one. */
  protected override endOfMessage(bytes: Buffer, start: number): number | undefined {
    const end = super.endOfMessage(bytes, start);
    if (end === undefined || this.endpoint?.isStreaming) return end;
    if (super.endOfMessage(bytes, end) !== undefined) throw this.#wrongCount('a second');
    return this.stream.hasEnded ? end : undefined;
  }

  protected decodeRest({ isStreaming }: NativeEndpoint): undefined {
    if (!isStreaming && !this.#hasMessage) throw this.#wrongCount('no');
  }

  #wrongCount(count: string): CallError {
    const message = `Received ${count} request message for server streaming method ${this.endpoint?.path}`;
    return new CallError('UNIMPLEMENTED', message);
  }

  protected decompress(payload: Buffer, flag: number): Buffer {
    const { compression } = this;
    if (flag !== COMPRESSED_FLAG || !this.isCompressed) return payload;
    if (compression === 'gzip') return this.inflate(payload, gunzipSync);
    if (compression === 'deflate') return this.inflate(payload, inflateSync);
    throw new CallError(
      'UNIMPLEMENTED',
      `Received message compressed with unsupported encoding "${compression}"`,
    );
  }

  protected decodeMessage(endpoint: NativeEndpoint, message: Buffer): object {
    this.#hasMessage = true;
    return endpoint.decode(message);
  }

  protected reply(endpoint: NativeEndpoint, message: object): void {
    this.write(endpoint, message);
    this.end();
  }

  protected write(endpoint: NativeEndpoint, message: object): void {
    const bytes = endpoint.encode(message);
    const prefix = Buffer.allocUnsafe(MESSAGE_PREFIX_BYTES);
    prefix[0] = 0;
    prefix.writeUInt32BE(bytes.length, 1);
    this.stream.write(prefix);
    this.stream.write(bytes);
  }

  whenSent(done: () => void): void {
    this.stream.whenSent(done);
  }

  /** Backpressure: the next request is delivered only once the replies so far have been sent. */
  pauseUntilSent(): void {
    this.pause(proceed => this.whenSent(proceed));
  }

  protected override finish(error: CallError | undefined): void {
    if (error === RULES.busy) this.#target?.onBusy?.();
    super.finish(error);
  }

  /** Called periodically if the call has a deadline. */
  timeOut(now: number): void {
    if (this.deadline <= now) this.abort(new CallError('DEADLINE_EXCEEDED', 'Deadline exceeded'));
  }
}
