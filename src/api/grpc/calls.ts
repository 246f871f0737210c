import {
  Metadata,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceError,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { CallFlow } from '../../memory/call-flow.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { TOO_MANY_REQUESTS } from '../../net/client-limits.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { Clock } from '../../ports/clock.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Notification,
  type NotifiedRevision,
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
import { encodeOnce } from '../encoded-revisions.ts';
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

/** What the admission of a call has established, before its request was read. */
export interface AdmittedCall {
  readonly connection: ClientConnection;
  readonly flow: CallFlow;
  readonly caller: Identity | Failure;
}

abstract class GrpcRequest extends PendingRequest {
  protected readonly method: Method;
  protected readonly admitted: AdmittedCall;
  readonly identity: Identity;

  constructor(method: Method, server: Frontend, admitted: AdmittedCall) {
    super(server, { op: method.op });
    this.method = method;
    this.admitted = admitted;
    this.identity = 'code' in admitted.caller ? admitted.connection.identity : admitted.caller;
  }

  /** Validates the request, and executes it. `timeoutMs` is the time left until its gRPC deadline. */
  protected start(incoming: IncomingRequest, timeoutMs = Number.POSITIVE_INFINITY): void {
    const { connection, flow, caller } = this.admitted;
    try {
      if ('failure' in incoming) throw new RaftlineError(incoming.failure);
      const request = checkRequest(incoming.fields, this.server.service.stage);
      const remainingMs = Math.min(timeoutOf(request), timeoutMs);
      this.request = request;
      if ('code' in caller) throw new RaftlineError(caller);
      connection.recordCall(caller);
      const bytes = connection.bytesToReserve([request]);
      // The default timeout starts once memory for the reply is reserved. gRPC itself enforces the call's deadline.
      this.deadline =
        request.timeout === undefined ? Number.POSITIVE_INFINITY : this.server.now() + remainingMs;
      if (bytes === 0) this.#execute(request, remainingMs);
      else flow.reserveReply(bytes, () => this.#execute(request, remainingMs));
    } catch (error) {
      this.reply(outcomeOfError(error));
    }
  }

  #execute(request: Request, remainingMs: number): void {
    if (this.hasReplied) return;
    this.deadline = Math.min(this.deadline, this.server.now() + remainingMs);
    try {
      this.server.serve(request, this);
    } catch (error) {
      this.server.log('%s failed: %O', request.op, error);
      this.reply(outcomeOfError(error));
    }
  }

  protected encode(fields: Readonly<Fields>): Buffer {
    return this.method.definition.responseSerialize(toMessage(this.method.reply, fields));
  }
}

/** A call with one reply. */
export class UnaryCall extends GrpcRequest {
  readonly #sendUnaryData: sendUnaryData<Buffer>;

  constructor(
    method: Method,
    call: ServerUnaryCall<IncomingRequest, Buffer>,
    done: sendUnaryData<Buffer>,
    server: Frontend,
    admitted: AdmittedCall,
  ) {
    super(method, server, admitted);
    this.#sendUnaryData = done;
    call.once('cancelled', () => this.abandon());
    if (!admitted.flow.reserveRequest(call.request.size)) this.reply(failed(TOO_MANY_REQUESTS));
    else this.start(call.request, msUntilDeadline(call.getDeadline(), server.clock));
  }

  protected override sendReply(outcome: Outcome, onSent?: () => void): void {
    const { connection, flow } = this.admitted;
    flow.releaseRequest();
    if (connection.socket.destroyed) return;
    const result = outcome.ok ? this.#encodeReply(outcome) : outcome.error;
    if (!Buffer.isBuffer(result)) {
      this.#sendUnaryData(serviceErrorOf(result));
      return;
    }
    flow.addUnread(result.length);
    this.#sendUnaryData(null, result);
    onSent?.();
  }

  #encodeReply({ ok, ...reply }: Outcome): Buffer | Failure {
    try {
      return this.encode(reply as Fields);
    } catch (error) {
      // BAD_ENCODING would promise that a write had no effect.
      if (error instanceof BinaryKeyError && !isMutating(this.method.op)) return error.failure;
      this.server.log('%s: cannot encode reply: %O', this.method.op, error);
      // The request was executed; only its reply cannot be encoded.
      return failure('INTERNAL', `internal error: ${error}`);
    }
  }
}

/** gRPC reports the deadline as wall-clock time. */
function msUntilDeadline(deadline: Date | number, clock: Clock): number {
  const remainingMs = Number(deadline) - clock.date();
  return Number.isFinite(remainingMs) ? Math.max(0, remainingMs) : Number.POSITIVE_INFINITY;
}

const DEFAULT_CLIENT_MAX_MESSAGE_BYTES = 4_194_304;

/** Notifications as protobuf, encoded once for all watchers. */
const encodedNotifications = new WeakMap<Notification, { replyType: MessageType; bytes: Buffer }>();

/** A server-streaming call: the events of a watch, or the chunks of a backup. */
export class StreamCall extends GrpcRequest implements Client {
  readonly #call: ServerWritableStream<IncomingRequest, Buffer>;
  #listener: ClientListener | undefined;
  #isFinished = false;
  /** The store's revision when the watch started; events up to it are history. Set to 0 once an event is sent. */
  #replayEndRev = 0;

  constructor(
    method: Method,
    call: ServerWritableStream<IncomingRequest, Buffer>,
    server: Frontend,
    admitted: AdmittedCall,
  ) {
    super(method, server, admitted);
    this.#call = call;
    call.once('cancelled', () => {
      this.deadline = server.now();
      this.#markFinished();
    });
    if (method.op === 'watch') admitted.connection.receivers.add(this);
    this.start(call.request);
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
    if (this.method.op === 'watch') this.#replayEndRev = Number(reply.rev);
    this.#write(this.encode(reply));
    onSent?.();
    // A watch continues after its reply; any other call ends with it.
    if (this.method.op === 'watch') return;
    this.#markFinished();
    this.#call.end();
  }

  *prepare(notification: Notification): Work<void> {
    const { revision } = notification;
    if (revision === undefined) return;
    const replyType = this.method.reply;
    try {
      const { chunks = [] } = yield* encodeOnce(
        revision,
        replyType.name,
        this.#encodeChunks(revision),
        'one chunk',
      );
      encodedNotifications.set(notification, { replyType, bytes: chunks[0] as Buffer });
    } catch {
      // `push` hits the same error, and ends the call with it.
    }
  }

  /** Concatenated protobuf messages decode as one, with the lists joined. */
  *#encodeChunks(revision: NotifiedRevision): Generator<Buffer> {
    for (const fields of revision.chunks()) yield this.encode(fields);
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
    const replyType = this.method.reply;
    let cached = encodedNotifications.get(notification);
    try {
      if (cached?.replyType !== replyType) {
        cached = { replyType, bytes: this.encode(notification.fields) };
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
    return this.admitted.flow.isFull;
  }

  get isStalled(): boolean {
    return this.admitted.flow.isStalled;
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

  #write(bytes: Buffer): void {
    const { flow } = this.admitted;
    flow.addUnread(bytes.length);
    this.#call.write(bytes, () => {
      const wasFull = flow.isFull;
      flow.addUnread(-bytes.length);
      if (wasFull && !flow.isFull && !this.#isFinished) this.#listener?.onDrain();
    });
  }

  /** Ends the call with an error, which follows all messages that were pushed before. */
  #endWithError(code: ErrorCode, message: string, details: Record<string, unknown>): void {
    this.#markFinished();
    this.#call.emit('error', serviceErrorOf(failure(code, message, details)));
  }

  #markFinished(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.admitted.connection.receivers.delete(this);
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
