import {
  Metadata,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceError,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { Reservable } from '../../net/client-limits.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import type { Release } from '../../net/reply-budget.ts';
import type { Clock } from '../../ports/clock.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Notification,
  timeoutOf,
} from '../../ports/requests.ts';
import type { Work } from '../../state/store.ts';
import { type ErrorCode, type Failure, failure, RaftlineError } from '../../wire/errors.ts';
import {
  BinaryKeyError,
  type Fields,
  fromMessage,
  type Message,
  type MessageType,
  type Method,
  statusOf,
  toMessage,
  validateEncoding,
} from '../../wire/grpc.ts';
import { LARGE_LIMITS, LIMITS } from '../../wire/limits.ts';
import { isMutating, type Request } from '../../wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../wire/reply.ts';
import { checkRequest } from '../../wire/request.ts';
import { PendingRequest } from '../pending-request.ts';

/** A decoded request, with the fields of the line protocol, or the reason why it is invalid. */
export type IncomingRequest =
  | { readonly size: number; readonly fields: Fields }
  | { readonly size: number; readonly failure: Failure };

/** Decodes a request. Never throws, whatever the bytes are. */
export function readRequest(method: Method, bytes: Buffer): IncomingRequest {
  const { op, impliedFields, request, definition } = method;
  const size = bytes.length;
  const tooLong = (limit: number): IncomingRequest => {
    const reason = `the request exceeds ${limit} bytes; split it up`;
    return { size, failure: failure('LINE_TOO_LONG', reason, { limit }) };
  };
  const maxBytes = request.byJsonName.has('large') ? LARGE_LIMITS.line : LIMITS.line;
  if (size > maxBytes) return tooLong(maxBytes);
  try {
    validateEncoding(request, bytes);
    const fields = fromMessage(request, definition.requestDeserialize(bytes) as Message);
    if (size > LIMITS.line && fields.large !== true) return tooLong(LIMITS.line);
    return { size, fields: { op, ...fields, ...impliedFields } };
  } catch (error) {
    if (error instanceof RaftlineError) return { size, failure: error.failure };
    return { size, failure: failure('BAD_REQUEST', `the request is not a valid ${request.name}`) };
  }
}

/** For a call whose connection has already closed. It counts as remote, since its address is no longer known. */
const DISCONNECTED_IDENTITY: Identity = { isRemote: true };

/** Credential checks that started before their call's request arrived. */
const earlyAuthChecks = new WeakMap<Metadata, Promise<Identity | Failure>>();

/** Starts verifying a call's `authorization` metadata before its request arrives. Undefined if there is none. */
export function identifyEarly(metadata: Metadata, connection: HttpConnection): Promise<unknown> | undefined {
  const [authorization] = metadata.get('authorization');
  if (authorization === undefined) return undefined;
  const check = connection.identify(String(authorization));
  earlyAuthChecks.set(metadata, check);
  return check;
}

/** Validates and authenticates a call, then executes it. `timeoutMs` is the time left until its gRPC deadline. */
function serveCall(
  server: Frontend,
  { request: incoming, metadata }: { readonly request: IncomingRequest; readonly metadata: Metadata },
  pending: UnaryCall | StreamCall,
  connection: HttpConnection | undefined,
  timeoutMs = Number.POSITIVE_INFINITY,
): void {
  const { service, log } = server;
  const fail = (error: unknown) => {
    log('%s failed: %O', pending.request.op, error);
    pending.reply(outcomeOfError(error));
  };
  if ('failure' in incoming) {
    pending.reply(failed(incoming.failure));
    return;
  }
  try {
    const request = checkRequest(incoming.fields, service.stage);
    pending.request = request;
    pending.deadline = server.now() + Math.min(timeoutOf(request), timeoutMs);
    const [authorization] = metadata.get('authorization');
    if (authorization === undefined || connection === undefined) {
      connection?.recordCall(pending.identity);
      pending.execute(request);
      return;
    }
    const identified = earlyAuthChecks.get(metadata) ?? connection.identify(String(authorization));
    void identified
      .then(caller => {
        if ('code' in caller) pending.reply(failed(caller));
        else {
          pending.identity = caller;
          connection.recordCall(pending.identity);
          pending.execute(request);
        }
      })
      .catch(fail);
  } catch (error) {
    fail(error);
  }
}

/** A call with one reply. It counts towards the same limits as a request line. */
export class UnaryCall extends PendingRequest {
  readonly #method: Method;
  readonly #server: Frontend;
  readonly #connection: HttpConnection | undefined;
  readonly #sendUnaryData: sendUnaryData<Buffer>;
  readonly #requestBudget: Reservable;
  readonly #reservedBytes: number;
  #releaseReply: Release | undefined;
  identity: Identity;
  #unreadBytes = 0;

  constructor(
    method: Method,
    call: ServerUnaryCall<IncomingRequest, Buffer>,
    done: sendUnaryData<Buffer>,
    server: Frontend,
    connection: HttpConnection | undefined,
  ) {
    super(server, { op: method.op });
    this.#method = method;
    this.#server = server;
    this.#connection = connection;
    this.identity = connection?.identity ?? DISCONNECTED_IDENTITY;
    this.#sendUnaryData = done;
    this.#requestBudget = connection?.account ?? server.received;
    const { size } = call.request;
    // Also emitted at the end of a successful call, when the client has read the whole reply.
    call.once('cancelled', () => this.#onCancelled());
    if (!this.#requestBudget.reserve(size)) {
      this.#reservedBytes = 0;
      this.reply(failed(failure('BUSY', 'too many requests in flight; try again later')));
      return;
    }
    this.#reservedBytes = size;
    serveCall(server, call, this, connection, msUntilDeadline(call.getDeadline(), server.clock));
  }

  /** Executes the request once memory for its reply is reserved. The default timeout starts after that wait. */
  execute(request: Request): void {
    if (this.hasReplied) return;
    const bytes = this.#connection?.bytesToReserve([request]) ?? 0;
    if (bytes === 0) {
      this.#server.serve(request, this);
      return;
    }
    const remainingMs = this.deadline - this.#server.now();
    // Suspend the default timeout while waiting. gRPC itself still enforces the deadline of the call.
    if (request.timeout === undefined) this.deadline = Number.POSITIVE_INFINITY;
    this.#releaseReply = this.#connection?.reserveReply(bytes, () => {
      if (this.hasReplied) return;
      this.deadline = Math.min(this.deadline, this.#server.now() + remainingMs);
      try {
        this.#server.serve(request, this);
      } catch (error) {
        this.#server.log('%s failed: %O', request.op, error);
        this.reply(outcomeOfError(error));
      }
    });
  }

  protected override sendReply(outcome: Outcome, onSent?: () => void): void {
    this.#requestBudget.release(this.#reservedBytes);
    if (this.#connection?.socket.destroyed) return;
    if (!outcome.ok) {
      this.#sendUnaryData(serviceErrorOf(outcome.error));
      return;
    }
    let bytes: Buffer;
    try {
      bytes = this.#encodeReply(outcome);
    } catch (error) {
      // BAD_ENCODING would promise that a write had no effect.
      if (error instanceof BinaryKeyError && !isMutating(this.#method.op)) {
        this.#sendUnaryData(serviceErrorOf(error.failure));
        return;
      }
      this.#server.log('%s: cannot encode reply: %O', this.#method.op, error);
      // The request was executed; only its reply cannot be encoded.
      this.#sendUnaryData(serviceErrorOf(failure('INTERNAL', `internal error: ${error}`)));
      return;
    }
    this.#unreadBytes = bytes.length;
    this.#connection?.addUnread(bytes.length);
    this.#sendUnaryData(null, bytes);
    onSent?.();
  }

  #encodeReply(outcome: Outcome): Buffer {
    const { ok, ...reply } = outcome as Outcome & Fields;
    const { reply: replyType, definition } = this.#method;
    return definition.responseSerialize(toMessage(replyType, reply));
  }

  #onCancelled(): void {
    this.#connection?.addUnread(-this.#unreadBytes);
    this.#unreadBytes = 0;
    this.#releaseReply?.();
    if (this.hasReplied) return;
    this.#requestBudget.release(this.#reservedBytes);
    this.abandon();
  }
}

/** gRPC reports the deadline as wall-clock time. */
function msUntilDeadline(deadline: Date | number, clock: Clock): number {
  const remainingMs = Number(deadline) - clock.date();
  return Number.isFinite(remainingMs) ? Math.max(0, remainingMs) : Number.POSITIVE_INFINITY;
}

/** Backpressure: notifications pause while this many bytes are unread. */
const MAX_UNREAD_BYTES = 1_048_576;

const DEFAULT_CLIENT_MAX_MESSAGE_BYTES = 4_194_304;

/** Notifications as protobuf, encoded once for all watchers. */
const encodedNotifications = new WeakMap<Notification, { replyType: MessageType; bytes: Buffer }>();

/**
 * A server-streaming call: the events of a watch, or the chunks of a backup. Unread messages count towards the same
 * limits as unread replies of the line protocol.
 */
export class StreamCall extends PendingRequest implements Client {
  readonly #method: Method;
  readonly #call: ServerWritableStream<IncomingRequest, Buffer>;
  readonly #server: Frontend;
  readonly #connection: HttpConnection | undefined;
  #listener: ClientListener | undefined;
  identity: Identity;
  #isFinished = false;
  #unreadBytes = 0;
  /** The store's revision when the watch started; events up to it are history. Set to 0 once an event is sent. */
  #replayEndRev = 0;

  constructor(
    method: Method,
    call: ServerWritableStream<IncomingRequest, Buffer>,
    server: Frontend,
    connection: HttpConnection | undefined,
  ) {
    super(server, { op: method.op });
    this.#method = method;
    this.#call = call;
    this.#server = server;
    this.#connection = connection;
    this.identity = connection?.identity ?? DISCONNECTED_IDENTITY;
    call.once('cancelled', () => {
      this.deadline = server.now();
      this.#markFinished();
    });
    if (method.op === 'watch') connection?.receivers.add(this);
    serveCall(server, call, this, connection);
  }

  execute(request: Request): void {
    this.#server.serve(request, this);
  }

  get client(): Client {
    return this;
  }

  protected override sendReply(outcome: Outcome, onSent?: () => void): void {
    if (this.#isFinished) return;
    if (!outcome.ok) {
      this.#endWithError(outcome.error.code, outcome.error.message, outcome.error);
      return;
    }
    const { ok, ...reply } = outcome as Outcome & Fields;
    if (this.#method.op === 'watch') this.#replayEndRev = Number(reply.rev);
    this.#write(this.#encodeReply(reply));
    onSent?.();
    // A watch continues after its reply; any other call ends with it.
    if (this.#method.op === 'watch') return;
    this.#markFinished();
    this.#call.end();
  }

  /** Encodes a large revision chunk by chunk. Concatenated protobuf messages decode as one, with the lists joined. */
  *prepare(notification: Notification): Work<void> {
    const replyType = this.#method.reply;
    const chunks: Buffer[] = [];
    for (const fields of notification.revision?.chunks() ?? []) {
      if (encodedNotifications.get(notification)?.replyType === replyType) return; // already encoded by another call
      try {
        chunks.push(this.#encodeReply(fields));
      } catch {
        return; // `push` hits the same error, and ends the call with it
      }
      yield;
    }
    encodedNotifications.set(notification, { replyType, bytes: Buffer.concat(chunks) });
  }

  push(notification: Notification): void {
    if (this.#isFinished) return;
    const rev = notification.revision?.rev ?? 0;
    const closed = rev === 0 ? notification.fields.closed : undefined;
    if (closed !== undefined) {
      const { code, message, ...details } = closed as { code: ErrorCode; message: string };
      this.#endWithError(code, message, details);
      return;
    }
    const replyType = this.#method.reply;
    let cached = encodedNotifications.get(notification);
    try {
      if (cached?.replyType !== replyType) {
        cached = { replyType, bytes: this.#encodeReply(notification.fields) };
        encodedNotifications.set(notification, cached);
      }
      if (cached.bytes.length > DEFAULT_CLIENT_MAX_MESSAGE_BYTES && rev > 0 && rev <= this.#replayEndRev) {
        // End the watch as compacted, or a client that cannot accept this message would retry it forever.
        const reason = `revision ${rev} is ${cached.bytes.length} bytes long, more than most gRPC clients accept`;
        const hint = 'list again, then watch from its rev + 1';
        this.#endWithError('COMPACTED', `${reason}; ${hint}`, {
          compacted: rev,
          limit: DEFAULT_CLIENT_MAX_MESSAGE_BYTES,
        });
        return;
      }
      if (rev > 0) this.#replayEndRev = 0;
      this.#write(cached.bytes);
    } catch (error) {
      // Fail this call, not the node.
      const code = error instanceof BinaryKeyError ? error.failure.code : 'INTERNAL';
      this.#endWithError(code, `this event cannot be sent: ${(error as Error).message}`, {});
    }
  }

  get isFull(): boolean {
    return this.#unreadBytes >= MAX_UNREAD_BYTES;
  }

  get isClosed(): boolean {
    return this.#isFinished;
  }

  setListener(listener: ClientListener): void {
    if (this.#isFinished) listener.onClose();
    else this.#listener = listener;
  }

  /** Lets a watch send a final notification. */
  shutDown(): void {
    this.#listener?.onShutDown();
  }

  #encodeReply(fields: Readonly<Fields>): Buffer {
    return this.#method.definition.responseSerialize(toMessage(this.#method.reply, fields));
  }

  #write(bytes: Buffer): void {
    this.#unreadBytes += bytes.length;
    this.#connection?.addUnread(bytes.length);
    this.#call.write(bytes, () => this.#onWritten(bytes.length));
  }

  #onWritten(bytes: number): void {
    if (this.#isFinished) return;
    const wasFull = this.isFull;
    this.#unreadBytes -= bytes;
    this.#connection?.addUnread(-bytes);
    if (wasFull && !this.isFull) this.#listener?.onDrain();
  }

  /** Ends the call with an error, which follows all messages that were pushed before. */
  #endWithError(code: ErrorCode, message: string, details: Record<string, unknown>): void {
    this.#markFinished();
    this.#call.emit('error', serviceErrorOf(failure(code, message, details)));
  }

  #markFinished(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#connection?.receivers.delete(this);
    this.#connection?.addUnread(-this.#unreadBytes);
    this.#unreadBytes = 0;
    this.#listener?.onClose();
  }
}

/** Converts a failure to a gRPC error: a standard status code, and all details in the trailing metadata. */
export function serviceErrorOf(reason: Failure): ServiceError {
  const { code, details, trailers } = statusOf(reason);
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(trailers)) metadata.set(name, value);
  return Object.assign(new Error(details), { code, details, metadata });
}
