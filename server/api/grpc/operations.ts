import { type Failure, failure, RaftlineError } from '../../../src/wire/errors.ts';
import {
  BinaryKeyError,
  type Fields,
  fromMessage,
  type Message,
  type MessageType,
  type Method,
  toMessage,
  validateEncoding,
} from '../../../src/wire/grpc.ts';
import { LARGE_LIMITS, LIMITS } from '../../../src/wire/limits.ts';
import { isMutating, type Request } from '../../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../../src/wire/reply.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { TOO_MANY_REQUESTS } from '../../net/client-limits.ts';
import type { Frontend } from '../../net/frontend.ts';
import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import {
  type Client,
  type Notification,
  type NotifiedRevision,
  type Responder,
  timeoutOf,
} from '../../ports/requests.ts';
import type { Work } from '../../state/work.ts';
import { encodeOnce } from '../encoded-revisions.ts';
import { PendingRequest } from '../pending-request.ts';
import { ensureRoomToDecode } from '../request-memory.ts';
import { errorOf, GUARANTEED_REQUEST_BYTES, type NativeCall, type NativeEndpoint } from './native-call.ts';

/** The room for each part of a request. It is copied twice while it is decoded, and again when it is logged. */
const DECODED_MESSAGE_BYTES = 130;
const DECODED_SCALAR_BYTES = 16;

/** A decoded request, with the fields of the line protocol, or the reason why it is invalid. */
type DecodedRequest = { readonly fields: Fields } | { readonly failure: Failure };

/** Serves an operation of the line protocol as a gRPC method. */
export function endpointOf(server: Frontend, method: Method): NativeEndpoint {
  const { op, request, definition } = method;
  const { path, responseStream } = definition;
  return {
    op,
    path,
    isStreaming: false,
    lists: op === 'renew' ? 'leases' : request.byJsonName.has('if') ? 'operations' : undefined,
    guaranteedBytes: responseStream ? GUARANTEED_REQUEST_BYTES : 0,
    onBusy(): void {
      server.logRequest?.({ op }, failed(TOO_MANY_REQUESTS));
      server.meter?.recordReply(op, failed(TOO_MANY_REQUESTS), 0);
    },
    decode: bytes => decodeRequest(method, bytes),
    encode: (bytes: Buffer) => bytes,
    run(incoming: DecodedRequest, call: NativeCall): void {
      if (!responseStream) serveUnary(server, method, incoming, call);
      else {
        const stream = new ReplyStream(method, call);
        serve(server, method, incoming, call, stream.onOutcome, stream);
      }
    },
  };
}

/** Decodes a request. Never throws, whatever the bytes are. */
export function decodeRequest(method: Method, bytes: Buffer): DecodedRequest {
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

/** Validates a request, and executes it in its turn. `stream` receives the messages that follow its reply. */
function serve(
  server: Frontend,
  method: Method,
  incoming: DecodedRequest,
  call: NativeCall,
  onOutcome: Responder['reply'],
  stream?: Client,
): void {
  let request: Request;
  try {
    if ('failure' in incoming) throw new RaftlineError(incoming.failure);
    request = checkRequest(incoming.fields, server.service.stage);
    if (call.loginFailure !== undefined) throw new RaftlineError(call.loginFailure);
  } catch (error) {
    const outcome = outcomeOfError(error);
    server.logRequest?.({ op: method.op }, outcome);
    server.meter?.recordReply(method.op, outcome, 0);
    onOutcome(outcome);
    return;
  }
  call.connection.recordCall(call.identity);
  const pending = new PendingRequest(server, request, call.identity, onOutcome, stream);
  pending.connection = call.connection;
  call.onCancelled(() => pending.abandon());
  pending.deadline = Math.min(pending.deadline, call.deadline);
  const wait = call.admission.beforeServing(request);
  if (wait === undefined) {
    pending.execute();
    return;
  }
  // The default timeout starts only after the wait.
  if (request.timeout === undefined) pending.deadline = call.deadline;
  wait(() => {
    pending.deadline = Math.min(pending.deadline, server.now() + timeoutOf(request));
    pending.execute();
  });
}

function encode({ definition, reply }: Method, fields: Readonly<Fields>): Buffer {
  return definition.responseSerialize(toMessage(reply, fields));
}

/** Serves a call with one reply. */
function serveUnary(server: Frontend, method: Method, incoming: DecodedRequest, call: NativeCall): void {
  serve(server, method, incoming, call, (outcome, onSent) => {
    if (call.connection.socket.destroyed) return;
    const result = outcome.ok ? encodeReply(server, method, outcome) : outcome.error;
    if (!Buffer.isBuffer(result)) return call.end(errorOf(result));
    call.send(result);
    call.end();
    onSent?.();
  });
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

const DEFAULT_CLIENT_MAX_MESSAGE_BYTES = 4_194_304;

/** Notifications as protobuf, encoded once for all watchers. */
const encodedNotifications = new WeakMap<Notification, { replyType: MessageType; bytes: Buffer }>();

/** A server-streaming call: the events of a watch, or the chunks of a backup. */
class ReplyStream extends Receiver {
  readonly #method: Method;
  readonly #call: NativeCall;
  /** The store's revision when the watch started; events up to it are history. Set to 0 once an event is sent. */
  #replayEndRev = 0;

  constructor(method: Method, call: NativeCall) {
    super(call.connection);
    this.#method = method;
    this.#call = call;
    call.onCancelled(() => this.close());
    call.onDrain(() => this.drain());
  }

  readonly onOutcome: Responder['reply'] = (outcome, onSent) => {
    this.#call.admission.release();
    if (this.isClosed) return;
    if (!outcome.ok) {
      this.#endWithError(outcome.error);
      return;
    }
    const { ok, ...reply } = outcome as Outcome & Fields;
    if (this.#method.op === 'watch') this.#replayEndRev = Number(reply.rev);
    this.#call.send(encode(this.#method, reply));
    onSent?.();
    // A watch continues after its reply; any other call ends with it.
    if (this.#method.op === 'watch') return;
    this.close();
    this.#call.end();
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
      this.#call.send(cached.bytes);
    } catch (error) {
      // Fail this call, not the node.
      const code = error instanceof BinaryKeyError ? error.failure.code : 'INTERNAL';
      this.#endWithError(failure(code, `this event cannot be sent: ${(error as Error).message}`));
    }
  }

  get isFull(): boolean {
    return this.#call.isFull;
  }

  get isStalled(): boolean {
    return this.#call.isStalled;
  }

  #endWithError(reason: Failure): void {
    this.close();
    this.#call.end(errorOf(reason));
  }
}
