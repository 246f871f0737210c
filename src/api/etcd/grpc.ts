import type { Release } from '../../net/reply-budget.ts';
import type { Http2Connection, LineServer } from '../lines/server.ts';
import type { Callers } from './callers.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFrom, fromPage } from './errors.ts';
import type { Headers } from '../../net/hpack.ts';
import { Http2Session, type Receiver, type Stream } from '../../net/http2.ts';
import { IncomingBytes } from './incoming-bytes.ts';
import { isLong, ServerCall } from './server-call.ts';

/** The most bytes of a message. The largest transaction that the log can take has fewer. */
export const MOST_REQUEST = 2_097_152;
/** The bytes before each message: whether it is compressed, and its size. */
const PREFIX = 5;
/** Milliseconds of silence after which a client is asked whether it is there, and that it has to answer. */
const KEEP_ALIVE = 60_000;
const KEEP_ALIVE_TIMEOUT = 20_000;
/** Milliseconds that a client has to send a message, and between two checks of that and of silent clients. */
const REQUEST_TIMEOUT = 30_000;
const CHECK = 5_000;

/** Serves the methods of etcd over gRPC. */
export class GrpcServer {
  readonly #server: LineServer;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;
  readonly #callers: Callers;
  readonly #sessions = new Map<Http2Connection, Http2Session>();
  #isEnding = false;
  #checkedAt = 0;

  /** `endpoints`: by the paths of their calls. */
  constructor(server: LineServer, endpoints: ReadonlyMap<string, Endpoint>, callers: Callers) {
    this.#server = server;
    this.#endpoints = endpoints;
    this.#callers = callers;
  }

  /** Begins HTTP/2 on a connection. */
  accept(connection: Http2Connection): void {
    const { socket } = connection;
    let counted = 0;
    const session = new Http2Session(
      socket,
      (stream, headers) => this.#begin(stream, headers, connection),
      unread => {
        if (unread === counted) return;
        connection.addUnread(unread - counted);
        counted = unread;
      },
    );
    this.#sessions.set(connection, session);
    socket.once('close', () => this.#sessions.delete(connection));
  }

  #begin(stream: Stream, headers: Headers, connection: Http2Connection): Receiver {
    const call = new GrpcCall(this.#server, stream, connection, headers);
    const path = headers.get(':path') ?? '';
    const endpoint = this.#endpoints.get(path);
    if (headers.has('origin')) call.end(fromPage());
    else if (endpoint === undefined)
      call.end(new EtcdError('UNIMPLEMENTED', `raftline has no method ${path}`));
    else this.#callers.begin(call, endpoint, headers.get('token') ?? headers.get('authorization'));
    return call;
  }

  /** Closes the connections of clients that are gone, and after a shutdown those without calls. */
  sweep(now: number): void {
    const isDue = now - this.#checkedAt >= CHECK;
    if (isDue) this.#checkedAt = now;
    for (const [{ socket }, session] of this.#sessions) {
      if (isDue) session.sweep(now);
      const silence = now - session.heardAt;
      if (this.#isEnding && session.size === 0) socket.end();
      else if (silence > KEEP_ALIVE + KEEP_ALIVE_TIMEOUT) socket.destroy();
      else if (isDue && silence > KEEP_ALIVE) session.ping();
    }
  }

  shutDown(): void {
    this.#isEnding = true;
    for (const session of this.#sessions.values()) session.goAway();
  }
}

const UNITS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** The milliseconds of a `grpc-timeout`, such as `5S`. One that is invalid does not count. */
function timeoutOf(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  const timeout = Number.parseInt(text, 10) * (UNITS[text.slice(-1)] ?? Number.NaN);
  return Number.isNaN(timeout) ? Number.POSITIVE_INFINITY : timeout;
}

/** One call over gRPC. */
class GrpcCall extends ServerCall implements Receiver {
  readonly #stream: Stream;
  readonly #incoming = new IncomingBytes();
  /** When the client was first seen to owe the rest of a message. */
  #owesSince: number | undefined;
  #releaseReply: Release | undefined;

  constructor(server: LineServer, stream: Stream, connection: Http2Connection, headers: Headers) {
    const deadline = server.now() + timeoutOf(headers.get('grpc-timeout'));
    super(connection, deadline, headers.get('hasleader') === 'true');
    this.#stream = stream;
    stream.onClosed = () => {
      connection.endCall();
      if (this.#releaseReply !== undefined) stream.afterSent(this.#releaseReply);
    };
    connection.beginCall();
  }

  protected override reserveOutput(bytes: number, start: () => void): void {
    this.#releaseReply = this.connection.reserveReply(bytes, start);
  }

  override run(endpoint: Endpoint): void {
    super.run(endpoint);
    this.#read(NOTHING);
    if (this.#stream.hasEnded) this.ended();
  }

  received(bytes: Buffer): void {
    if (this.isOver) return;
    this.reserve(bytes.length);
    this.#read(bytes);
    this.connection.account.check();
  }

  /** Takes the messages that are complete, and keeps the rest. */
  #read(received: Buffer): void {
    const bytes = this.#incoming.with(received);
    let at = 0;
    try {
      while (this.endpoint !== undefined && !this.isOver && bytes.length - at >= PREFIX) {
        const begin = at + PREFIX;
        const end = begin + sizeOf(bytes, at);
        if (end > bytes.length) break;
        at = end;
        this.#owesSince = undefined;
        this.deliver(decoded(this.endpoint, bytes.subarray(begin, end)));
      }
    } catch (error) {
      this.end(errorFrom(error));
    }
    this.#incoming.keep(bytes, at);
    this.taken(this.#incoming.size);
  }

  sweep(now: number): void {
    if (!this.lacksRequest && this.#incoming.size === 0) return;
    this.#owesSince ??= now;
    if (now - this.#owesSince > REQUEST_TIMEOUT)
      this.end(new EtcdError('DEADLINE_EXCEEDED', 'the request did not arrive in time'));
  }

  ended(): void {
    if (this.isOver || this.endpoint === undefined) return;
    if (this.#incoming.size > 0) this.end(new EtcdError('INTERNAL', 'the request is cut off'));
    else if (this.lacksRequest) this.end(new EtcdError('INTERNAL', 'the call has no request'));
    else this.deliverEnd();
  }

  get isFull(): boolean {
    return this.#stream.isFull;
  }

  protected override reply(message: object): void {
    const { endpoint } = this;
    if (endpoint === undefined || !isLong(message)) {
      this.send(message);
      this.end();
      return;
    }
    void this.encode(endpoint.encodeInSteps(message), parts => {
      const size = parts.reduce((sum, { length }) => sum + length, 0);
      this.#stream.write(endpoint.encode({}, size));
      for (const part of parts) this.#stream.write(part);
      this.end();
    });
  }

  send(message: object, shared?: object): void {
    if (this.isOver || this.endpoint === undefined) return;
    const rest = shared && this.endpoint.encodeShared(shared);
    this.#stream.write(this.endpoint.encode(message, rest?.length));
    if (rest !== undefined) this.#stream.write(rest);
  }

  readonly encoding = 'protobuf';

  encodeItems(list: string, items: readonly object[]): Buffer {
    return this.endpoint?.encodeShared({ [list]: items }) ?? NOTHING;
  }

  sendWithItems(message: object, _list: string, chunks: readonly Buffer[]): void {
    if (this.isOver || this.endpoint === undefined) return;
    const size = chunks.reduce((sum, { length }) => sum + length, 0);
    this.#stream.write(this.endpoint.encode(message, size));
    for (const chunk of chunks) this.#stream.write(chunk);
  }

  protected override finish(error: EtcdError | undefined): void {
    this.#stream.end(error?.code ?? 0, error?.message);
  }
}

const NOTHING = Buffer.alloc(0);

function decoded(endpoint: Endpoint, bytes: Buffer): object {
  try {
    return endpoint.decode(bytes);
  } catch (error) {
    const { name } = endpoint.request;
    throw new EtcdError('INTERNAL', `the request is no ${name}: ${(error as Error).message}`);
  }
}

/** The size of the message whose prefix is here. */
function sizeOf(bytes: Buffer, at: number): number {
  if (bytes[at] !== 0) {
    throw new EtcdError('UNIMPLEMENTED', 'raftline reads no compressed messages: send them without gzip');
  }
  const size = bytes.readUInt32BE(at + 1);
  if (size > MOST_REQUEST) throw new EtcdError('INVALID_ARGUMENT', 'etcdserver: request is too large');
  return size;
}
