import {
  Metadata,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceError,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { Work } from '../../state/store.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Notification,
  timeoutOf,
} from '../../ports/requests.ts';
import type { Reservable } from '../../net/client-limits.ts';
import { PendingRequest } from '../lines/pending-request.ts';
import type { Release } from '../../net/reply-budget.ts';
import type { Http2Connection, LineServer } from '../lines/server.ts';
import { type ErrorCode, type Failure, failure, RaftlineError } from '../../wire/errors.ts';
import {
  checkBytes,
  type Fields,
  fromMessage,
  type Message,
  type Method,
  type Shape,
  statusOf,
  toMessage,
} from '../../wire/grpc.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Request } from '../../wire/ops.ts';
import { failed, type Outcome, outcomeOf } from '../../wire/reply.ts';
import { checkRequest } from '../../wire/request.ts';

/** A received request: its fields as a request line has them, or why it is invalid. */
export type Incoming =
  | { readonly size: number; readonly fields: Fields }
  | { readonly size: number; readonly failure: Failure };

/** Decodes a request. Never throws, whatever the bytes are. */
export function readRequest({ op, fixed, request, definition }: Method, bytes: Buffer): Incoming {
  const size = bytes.length;
  if (size > LIMITS.line) {
    const words = `the request is longer than ${LIMITS.line} bytes; split it up`;
    return { size, failure: failure('LINE_TOO_LONG', words, { limit: LIMITS.line }) };
  }
  try {
    checkBytes(request, bytes);
    const fields = fromMessage(request, definition.requestDeserialize(bytes) as Message);
    return { size, fields: { op, ...fields, ...fixed } };
  } catch (error) {
    if (error instanceof RaftlineError) return { size, failure: error.failure };
    return { size, failure: failure('BAD_REQUEST', `the bytes are not a valid ${request.name}`) };
  }
}

/**
 * The client of a call whose connection closed before the call was handled. It counts as remote, since its address is
 * no longer known.
 */
const DISCONNECTED: Identity = { isRemote: true };

/** The checks that began before the request of their call was received. */
const earlyChecks = new WeakMap<Metadata, Promise<Identity | Failure>>();

/** Starts to check the `authorization` of a call before its request is received. Undefined if it has none. */
export function identifyEarly(metadata: Metadata, connection: Http2Connection): Promise<unknown> | undefined {
  const [authorization] = metadata.get('authorization');
  if (authorization === undefined) return undefined;
  const check = connection.identify(String(authorization));
  earlyChecks.set(metadata, check);
  return check;
}

/**
 * Checks the request of a call, and passes it to the server. If the metadata has an `authorization`, its user is checked
 * first. `patience`: the most milliseconds that the client waits.
 */
function serveCall(
  server: LineServer,
  { request: incoming, metadata }: { readonly request: Incoming; readonly metadata: Metadata },
  pending: UnaryCall | StreamCall,
  connection: Http2Connection | undefined,
  patience = Number.POSITIVE_INFINITY,
): void {
  const { service, log } = server;
  const fail = (error: unknown) => {
    log('%s failed: %O', pending.request.op, error);
    pending.answer(outcomeOf(error));
  };
  if ('failure' in incoming) {
    pending.answer(failed(incoming.failure));
    return;
  }
  try {
    const request = checkRequest(incoming.fields, service.stage);
    pending.request = request;
    pending.deadline = server.now() + Math.min(timeoutOf(request), patience);
    const [authorization] = metadata.get('authorization');
    if (authorization === undefined || connection === undefined) {
      connection?.called(pending.identity);
      pending.execute(request);
      return;
    }
    const identified = earlyChecks.get(metadata) ?? connection.identify(String(authorization));
    void identified
      .then(found => {
        if ('code' in found) pending.answer(failed(found));
        else {
          pending.identity = found;
          connection.called(pending.identity);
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
  readonly #server: LineServer;
  readonly #connection: Http2Connection | undefined;
  readonly #done: sendUnaryData<Buffer>;
  readonly #received: Reservable;
  readonly #size: number;
  #releaseReply: Release | undefined;
  identity: Identity;
  #unread = 0;

  constructor(
    method: Method,
    call: ServerUnaryCall<Incoming, Buffer>,
    done: sendUnaryData<Buffer>,
    server: LineServer,
    connection: Http2Connection | undefined,
  ) {
    super(server, { op: method.op });
    this.#method = method;
    this.#server = server;
    this.#connection = connection;
    this.identity = connection?.identity ?? DISCONNECTED;
    this.#done = done;
    this.#received = connection?.account ?? server.received;
    const { size } = call.request;
    // Also emitted at the end of a successful call, when the client has read the whole reply.
    call.once('cancelled', () => this.#gone());
    if (!this.#received.reserve(size)) {
      this.#size = 0;
      this.answer(failed(failure('BUSY', 'too much is under way at this node; try again later')));
      return;
    }
    this.#size = size;
    serveCall(server, call, this, connection, untilDeadline(call.getDeadline()));
  }

  /** Executes the request when there is room for its reply. The default timeout starts after this wait. */
  execute(request: Request): void {
    if (this.isAnswered) return;
    const bytes = this.#connection?.bytesToReserve([request]) ?? 0;
    if (bytes === 0) {
      this.#server.serve(request, this);
      return;
    }
    const left = this.deadline - this.#server.now();
    // gRPC itself enforces the deadline of the call.
    if (request.timeout === undefined) this.deadline = Number.POSITIVE_INFINITY;
    this.#releaseReply = this.#connection?.reserveReply(bytes, () => {
      if (this.isAnswered) return;
      this.deadline = Math.min(this.deadline, this.#server.now() + left);
      try {
        this.#server.serve(request, this);
      } catch (error) {
        this.#server.log('%s failed: %O', request.op, error);
        this.answer(outcomeOf(error));
      }
    });
  }

  protected override reply(outcome: Outcome, onSent?: () => void): void {
    this.#received.release(this.#size);
    if (this.#connection?.socket.destroyed) return;
    if (!outcome.ok) {
      this.#done(serviceErrorOf(outcome.error));
      return;
    }
    let bytes: Buffer;
    try {
      bytes = this.#encoded(outcome);
    } catch (error) {
      this.#server.log('%s: its reply has no place in the schema: %O', this.#method.op, error);
      // The request was carried out; only its reply cannot be encoded.
      this.#done(serviceErrorOf(failure('INTERNAL', `a fault in this node: ${error}`)));
      return;
    }
    this.#unread = bytes.length;
    this.#connection?.addUnread(bytes.length);
    this.#done(null, bytes);
    onSent?.();
  }

  #encoded(outcome: Outcome): Buffer {
    const { ok, ...reply } = outcome as Outcome & Fields;
    const { reply: shape, definition } = this.#method;
    return definition.responseSerialize(toMessage(shape, reply));
  }

  #gone(): void {
    this.#connection?.addUnread(-this.#unread);
    this.#unread = 0;
    this.#releaseReply?.();
    if (this.isAnswered) return;
    this.#received.release(this.#size);
    this.abandon();
  }
}

/** Milliseconds until the deadline of a call. gRPC gives the deadline as a time of day. */
function untilDeadline(deadline: Date | number): number {
  const left = Number(deadline) - Date.now();
  return Number.isFinite(left) ? Math.max(0, left) : Number.POSITIVE_INFINITY;
}

/** Backpressure: a call is pushed nothing more while this many bytes are unread. */
const MOST_UNREAD = 1_048_576;

/** The most bytes of a message that a gRPC client takes with its usual settings. */
const USUAL_MESSAGE = 4_194_304;

/** Notifications as protobuf, encoded once for all watchers. */
const encoded = new WeakMap<Notification, { readonly shape: Shape; readonly bytes: Buffer }>();

/**
 * A call whose reply is a stream: the events of a watch, or the pieces of a backup. Unread messages count towards the
 * same limits as unread replies on lines.
 */
export class StreamCall extends PendingRequest implements Client {
  readonly #method: Method;
  readonly #call: ServerWritableStream<Incoming, Buffer>;
  readonly #server: LineServer;
  readonly #connection: Http2Connection | undefined;
  #listener: ClientListener | undefined;
  identity: Identity;
  #isOver = false;
  #unread = 0;
  /** A watch that began in the past: the revision of the store at that time, until the first event is sent. */
  #replaysUntil = 0;

  constructor(
    method: Method,
    call: ServerWritableStream<Incoming, Buffer>,
    server: LineServer,
    connection: Http2Connection | undefined,
  ) {
    super(server, { op: method.op });
    this.#method = method;
    this.#call = call;
    this.#server = server;
    this.#connection = connection;
    this.identity = connection?.identity ?? DISCONNECTED;
    call.once('cancelled', () => {
      this.deadline = server.now();
      this.#over();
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

  /** True when the client or the node has ended the call. */
  get isOver(): boolean {
    return this.#isOver;
  }

  protected override reply(outcome: Outcome, onSent?: () => void): void {
    if (this.#isOver) return;
    if (!outcome.ok) {
      this.#end(outcome.error.code, outcome.error.message, outcome.error);
      return;
    }
    const { ok, ...reply } = outcome as Outcome & Fields;
    if (this.#method.op === 'watch') this.#replaysUntil = Number(reply.rev);
    this.#write(this.#encoded(reply));
    onSent?.();
    // A watch goes on after its reply; any other call ends with it.
    if (this.#method.op !== 'watch') this.#close();
  }

  /** Protobuf messages can be concatenated: their lists are joined, and the other fields are the same in each. */
  *prepare(notification: Notification): Work<void> {
    const shape = this.#method.reply;
    const chunks: Buffer[] = [];
    for (const fields of notification.revision?.chunks() ?? []) {
      if (encoded.get(notification)?.shape === shape) return; // another call was faster
      try {
        chunks.push(this.#encoded(fields));
      } catch {
        return; // `push` meets the same error, and ends the call with it
      }
      yield;
    }
    encoded.set(notification, { shape, bytes: Buffer.concat(chunks) });
  }

  push(notification: Notification): void {
    if (this.#isOver) return;
    const rev = notification.revision?.rev ?? 0;
    const closed = rev === 0 ? notification.fields.closed : undefined;
    if (closed !== undefined) {
      const { code, message, ...details } = closed as { code: ErrorCode; message: string };
      this.#end(code, message, details);
      return;
    }
    const shape = this.#method.reply;
    let known = encoded.get(notification);
    try {
      if (known?.shape !== shape) {
        known = { shape, bytes: this.#encoded(notification.fields) };
        encoded.set(notification, known);
      }
      if (known.bytes.length > USUAL_MESSAGE && rev > 0 && rev <= this.#replaysUntil) {
        // A client that cannot take this message comes back for it. It would do so for ever.
        const words = `revision ${rev} takes ${known.bytes.length} bytes, more than most gRPC clients accept`;
        const remedy = 'list again, then watch from its rev + 1';
        this.#end('COMPACTED', `${words}; ${remedy}`, { compacted: rev, limit: USUAL_MESSAGE });
        return;
      }
      if (rev > 0) this.#replaysUntil = 0;
      this.#write(known.bytes);
    } catch (error) {
      // Only this client gets an error, and the node goes on.
      this.#end('INTERNAL', `this event cannot be sent: ${(error as Error).message}`, {});
    }
  }

  get isFull(): boolean {
    return this.#unread >= MOST_UNREAD;
  }

  get isGone(): boolean {
    return this.#isOver;
  }

  setListener(listener: ClientListener): void {
    if (this.#isOver) listener.onGone();
    else this.#listener = listener;
  }

  /** The node shuts down: watches can send a last notification. */
  shutDown(): void {
    this.#listener?.onShutDown();
  }

  #encoded(fields: Readonly<Fields>): Buffer {
    return this.#method.definition.responseSerialize(toMessage(this.#method.reply, fields));
  }

  #write(bytes: Buffer): void {
    this.#unread += bytes.length;
    this.#connection?.addUnread(bytes.length);
    this.#call.write(bytes, () => this.#sent(bytes.length));
  }

  #sent(bytes: number): void {
    if (this.#isOver) return;
    const wasFull = this.isFull;
    this.#unread -= bytes;
    this.#connection?.addUnread(-bytes);
    if (wasFull && !this.isFull) this.#listener?.onRoom();
  }

  /** Ends the call with an error, which follows all messages that were pushed before. */
  #end(code: ErrorCode, message: string, details: Record<string, unknown>): void {
    this.#over();
    this.#call.emit('error', serviceErrorOf(failure(code, message, details)));
  }

  #close(): void {
    this.#over();
    this.#call.end();
  }

  #over(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#connection?.receivers.delete(this);
    this.#connection?.addUnread(-this.#unread);
    this.#unread = 0;
    this.#listener?.onGone();
  }
}

/** Converts a failure to a gRPC error: a standard status code, and all details in the trailing metadata. */
export function serviceErrorOf(failed: Failure): ServiceError {
  const { code, details, trailers } = statusOf(failed);
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(trailers)) metadata.set(name, value);
  return Object.assign(new Error(details), { code, details, metadata });
}
