import {
  Metadata,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceError,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { Admission } from '../../memory/admission.ts';
import type { CallFlow } from '../../memory/call-flow.ts';
import { ABANDONED_CALL_BYTES } from '../../memory/flow-control.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { TOO_MANY_REQUESTS } from '../../net/client-limits.ts';
import type { Frontend } from '../../net/frontend.ts';
import { MessageQueue } from '../../net/message-queue.ts';
import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import type { Clock } from '../../ports/clock.ts';
import {
  type Client,
  type Identity,
  type Notification,
  type NotifiedRevision,
  type Responder,
  timeoutOf,
} from '../../ports/requests.ts';
import type { Work } from '../../state/work.ts';
import { type Failure, failure, RaftlineError } from '../../wire/errors.ts';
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
import { type Outcome, outcomeOfError } from '../../wire/reply.ts';
import { checkRequest } from '../../wire/request.ts';
import { encodeOnce } from '../encoded-revisions.ts';
import { PendingRequest } from '../pending-request.ts';
import { ensureRoomToDecode } from '../request-memory.ts';

/** The room for each part of a request. It is copied twice while it is decoded, and again when it is logged. */
const DECODED_MESSAGE_BYTES = 130;
const DECODED_SCALAR_BYTES = 16;
const NO_BYTES = Buffer.alloc(0);

/** A decoded request, with the fields of the line protocol, or the reason why it is invalid. */
type DecodedRequest = { readonly fields: Fields } | { readonly failure: Failure };

/** A request as it was received. Its bytes are dropped once they are decoded. */
export class IncomingRequest {
  readonly size: number;
  #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.size = bytes.length;
    this.#bytes = bytes;
  }

  decode(method: Method): DecodedRequest {
    const bytes = this.#bytes;
    this.#bytes = NO_BYTES;
    return decodeRequest(method, bytes);
  }
}

/** Decodes a request. Never throws, whatever the bytes are. */
function decodeRequest(method: Method, bytes: Buffer): DecodedRequest {
  const { op, impliedFields, request, definition } = method;
  const size = bytes.length;
  const tooLong = (limit: number): DecodedRequest => {
    const reason = `the request exceeds ${limit} bytes; split it up`;
    return { failure: failure('LINE_TOO_LONG', reason, { limit }) };
  };
  const maxBytes = request.byJsonName.has('large') ? LARGE_LIMITS.line : LIMITS.line;
  if (size > maxBytes) return tooLong(maxBytes);
  try {
    const { messages, scalars } = validateEncoding(request, bytes);
    ensureRoomToDecode(DECODED_MESSAGE_BYTES * messages + DECODED_SCALAR_BYTES * scalars);
    const fields = fromMessage(request, definition.requestDeserialize(bytes) as Message);
    if (size > LIMITS.line && fields.large !== true) return tooLong(LIMITS.line);
    return { fields: { op, ...fields, ...impliedFields } };
  } catch (error) {
    if (error instanceof RaftlineError) return { failure: error.failure };
    return { failure: failure('BAD_REQUEST', `the request is not a valid ${request.name}`) };
  }
}

/** The connection, caller and flow control of a call, which `GrpcAdmission` determines before the request is read. */
export interface AdmittedCall {
  readonly server: Frontend;
  readonly connection: ClientConnection;
  readonly flow: CallFlow;
  readonly admission: Admission;
  readonly caller: Identity | Failure;
}

/**
 * Validates a request, and executes it once memory for its reply is reserved. `timeoutMs` is the time left until its
 * gRPC deadline.
 */
function serve(
  method: Method,
  { server, connection, admission, caller }: AdmittedCall,
  call: ServerUnaryCall<IncomingRequest, Buffer>,
  incoming: DecodedRequest,
  onOutcome: Responder['reply'],
  timeoutMs: number,
  client?: Client,
): void {
  let request: Request;
  try {
    if ('failure' in incoming) throw new RaftlineError(incoming.failure);
    request = checkRequest(incoming.fields, server.service.stage);
    if ('code' in caller) throw new RaftlineError(caller);
  } catch (error) {
    const outcome = outcomeOfError(error);
    server.meter?.recordReply(method.op, outcome, 0);
    onOutcome(outcome);
    return;
  }
  connection.recordCall(caller);
  const pending = new PendingRequest(server, request, caller, onOutcome, client);
  call.once('cancelled', () => pending.abandon());
  const remainingMs = Math.min(timeoutOf(request), timeoutMs);
  // The default timeout starts once memory for the reply is reserved. gRPC itself enforces the deadline of the call.
  pending.deadline = request.timeout === undefined ? Number.POSITIVE_INFINITY : server.now() + remainingMs;
  const execute = (): void => {
    pending.deadline = Math.min(pending.deadline, server.now() + remainingMs);
    pending.execute();
  };
  const wait = admission.beforeServing(request);
  if (wait === undefined) execute();
  else wait(execute);
}

function encode({ definition, reply }: Method, fields: Readonly<Fields>): Buffer {
  return definition.responseSerialize(toMessage(reply, fields));
}

/** Serves a call with one reply. */
export function serveUnary(
  method: Method,
  admitted: AdmittedCall,
  call: ServerUnaryCall<IncomingRequest, Buffer>,
  done: sendUnaryData<Buffer>,
): void {
  const { server, connection, flow, admission } = admitted;
  const onOutcome: Responder['reply'] = (outcome, onSent) => {
    admission.release();
    if (connection.socket.destroyed) return;
    const result = outcome.ok ? encodeReply(server, method, outcome) : outcome.error;
    if (!Buffer.isBuffer(result)) return done(serviceErrorOf(result));
    flow.addUnread(result.length);
    done(null, result);
    onSent?.();
  };
  const start = (incoming: DecodedRequest): void => {
    serve(method, admitted, call, incoming, onOutcome, msUntilDeadline(call.getDeadline(), server.clock));
  };
  const decode = (): void => start(call.request.decode(method));
  if (!admission.receive(call.request.size)) {
    start({ failure: TOO_MANY_REQUESTS });
    return;
  }
  const lists =
    method.op === 'renew' ? 'leases' : method.request.byJsonName.has('if') ? 'operations' : undefined;
  const wait = admission.beforeDecoding({ lists, isCompressed: false });
  if (wait === undefined) decode();
  else wait(decode);
}

function encodeReply(server: Frontend, method: Method, { ok, ...reply }: Outcome): Buffer | Failure {
  try {
    return encode(method, reply as Fields);
  } catch (error) {
    // Only a read may fail with BAD_ENCODING here, since that code tells the client that its request had no effect.
    if (error instanceof BinaryKeyError && !isMutating(method.op)) return error.failure;
    server.log('%s: cannot encode reply: %O', method.op, error);
    // The request was executed; only its reply cannot be encoded.
    return failure('INTERNAL', `internal error: ${error}`);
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
export class ServerStreamingCall extends Receiver {
  readonly #method: Method;
  readonly #flow: CallFlow;
  readonly #call: ServerWritableStream<IncomingRequest, Buffer>;
  /** The store's revision when the watch started; events up to it are history. Set to 0 once an event is sent. */
  #replayEndRev = 0;
  #hasOutcome = false;
  /** The messages behind the one that grpc-js is sending. Undefined while it sends none. */
  #waiting: MessageQueue | undefined;
  /** Ends the call once those are sent. */
  #pendingEnd: (() => void) | undefined;

  constructor(method: Method, admitted: AdmittedCall, call: ServerWritableStream<IncomingRequest, Buffer>) {
    super(admitted.connection);
    this.#method = method;
    this.#flow = admitted.flow;
    this.#call = call;
    call.once('cancelled', () => {
      if (!this.#hasOutcome)
        admitted.server.flowControl.addAbandoned(ABANDONED_CALL_BYTES + call.request.size);
      this.close();
    });
    serve(
      method,
      admitted,
      call,
      call.request.decode(method),
      this.#onOutcome,
      Number.POSITIVE_INFINITY,
      this,
    );
  }

  readonly #onOutcome: Responder['reply'] = (outcome, onSent) => {
    this.#hasOutcome = true;
    if (this.isClosed) return;
    if (!outcome.ok) {
      this.#endWithError(outcome.error);
      return;
    }
    const { ok, ...reply } = outcome as Outcome & Fields;
    if (this.#method.op === 'watch') this.#replayEndRev = Number(reply.rev);
    this.#write(encode(this.#method, reply));
    onSent?.();
    // A watch continues after its reply; any other call ends with it.
    if (this.#method.op === 'watch') return;
    this.#endAfterMessages(() => this.#call.end());
  };

  push(notifications: readonly Notification[]): Work<void> | undefined {
    for (const notification of notifications) {
      if (notification.revision?.isLarge) return this.#sendLarge(notification, notification.revision);
      this.#send(notification);
    }
    return undefined;
  }

  *#sendLarge(notification: Notification, revision: NotifiedRevision): Work<void> {
    const replyType = this.#method.reply;
    try {
      const { chunks = [] } = yield* encodeOnce(
        revision,
        replyType.name,
        this.#encodeChunks(revision),
        'one chunk',
      );
      encodedNotifications.set(notification, { replyType, bytes: chunks[0] as Buffer });
    } catch {
      // `#send` hits the same error, and ends the call with it.
    }
    this.#send(notification);
  }

  /** Concatenated protobuf messages decode as one, with the lists joined. */
  *#encodeChunks(revision: NotifiedRevision): Generator<Buffer> {
    for (const fields of revision.chunks()) yield encode(this.#method, fields);
  }

  #send(notification: Notification): void {
    if (this.isClosed) return;
    const rev = notification.revision?.rev ?? 0;
    const closed = closeReasonOf(notification);
    if (closed !== undefined) {
      this.#endWithError(closed);
      return;
    }
    const replyType = this.#method.reply;
    let cached = encodedNotifications.get(notification);
    try {
      if (cached?.replyType !== replyType) {
        cached = { replyType, bytes: encode(this.#method, notification.fields) };
        encodedNotifications.set(notification, cached);
      }
      if (cached.bytes.length > DEFAULT_CLIENT_MAX_MESSAGE_BYTES && rev > 0 && rev <= this.#replayEndRev) {
        // A client that fails on this message resumes its watch at the same revision, and would fail forever. So if a
        // replay starts with it, report COMPACTED, which makes the client list the keys again.
        const reason = `revision ${rev} is ${cached.bytes.length} bytes long, more than most gRPC clients accept`;
        const hint = 'list again, then watch from its rev + 1';
        const details = { compacted: rev, limit: DEFAULT_CLIENT_MAX_MESSAGE_BYTES };
        this.#endWithError(failure('COMPACTED', `${reason}; ${hint}`, details));
        return;
      }
      if (rev > 0) this.#replayEndRev = 0;
      this.#write(cached.bytes);
    } catch (error) {
      // Fail this call, not the node.
      const code = error instanceof BinaryKeyError ? error.failure.code : 'INTERNAL';
      this.#endWithError(failure(code, `this event cannot be sent: ${(error as Error).message}`));
    }
  }

  get isFull(): boolean {
    return this.#flow.isFull;
  }

  get isStalled(): boolean {
    return this.#flow.isStalled;
  }

  #write(bytes: Buffer): void {
    const isSending = this.#waiting !== undefined;
    this.#waiting ??= new MessageQueue();
    this.#waiting.push(bytes);
    this.#flow.addUnread(bytes.length);
    if (!isSending) this.#sendNext();
  }

  #sendNext(): void {
    const flow = this.#flow;
    const bytes = this.#waiting?.shift();
    // The flow of a cancelled call is closed, which releases the bytes of the dropped messages.
    if (bytes === undefined || this.#call.destroyed) {
      this.#waiting = undefined;
      this.#pendingEnd?.();
      return;
    }
    this.#call.write(bytes, () => {
      const wasFull = flow.isFull;
      flow.addUnread(-bytes.length);
      this.#sendNext();
      if (wasFull && !flow.isFull) this.drain();
    });
  }

  #endWithError(reason: Failure): void {
    this.#endAfterMessages(() => this.#call.emit('error', serviceErrorOf(reason)));
  }

  #endAfterMessages(end: () => void): void {
    this.close();
    if (this.#waiting === undefined) end();
    else this.#pendingEnd ??= end;
  }
}

/** Converts a failure to a gRPC error: a standard status code, and all details in the trailing metadata. */
export function serviceErrorOf(reason: Failure): ServiceError {
  const { code, details, trailers } = statusOf(reason);
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(trailers)) metadata.set(name, value);
  return Object.assign(new Error(details), { code, details, metadata });
}
