import { gunzipSync } from 'node:zlib';
import type { Frontend } from '../../net/frontend.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import { Http2Session } from '../../net/http2.ts';
import type { Headers } from '../../net/http2-fields.ts';
import type { Stream, StreamHandler } from '../../net/http2-stream.ts';
import { afterWrites, type Release } from '../../net/reply-budget.ts';
import type { Work } from '../../state/store.ts';
import type { CallDispatcher } from './call-dispatcher.ts';
import type { Endpoint } from './endpoints.ts';
import { crossOriginError, EtcdError, errorFromThrown, unimplemented } from './errors.ts';
import { EMPTY_BUFFER, IncomingBytes } from './incoming-bytes.ts';
import type { JsonServer } from './json.ts';
import { isLargeReply } from './large-replies.ts';
import { ServerCall } from './server-call.ts';

/** etcd's limit for a gRPC message. It also limits a message after decompression. */
export const MAX_REQUEST_BYTES = 2_097_152;
/** The compression flag and the length. */
const MESSAGE_PREFIX_BYTES = 5;
const COMPRESSED_FLAG = 1;
const KEEP_ALIVE_INTERVAL_MS = 60_000;
const KEEP_ALIVE_TIMEOUT_MS = 20_000;
const REQUEST_TIMEOUT_MS = 30_000;
const SESSION_SWEEP_INTERVAL_MS = 5_000;

/** Serves the HTTP/2 connections of the etcd port, and passes requests that are not gRPC to the JSON gateway. */
export class GrpcServer {
  readonly #server: Frontend;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;
  readonly #dispatcher: CallDispatcher;
  readonly #json: JsonServer;
  readonly #sessions = new Map<HttpConnection, Http2Session>();
  #isShuttingDown = false;
  #sessionsSweptAt = 0;

  constructor(
    server: Frontend,
    endpoints: ReadonlyMap<string, Endpoint>,
    dispatcher: CallDispatcher,
    json: JsonServer,
  ) {
    this.#server = server;
    this.#endpoints = endpoints;
    this.#dispatcher = dispatcher;
    this.#json = json;
  }

  accept(connection: HttpConnection): void {
    const { socket } = connection;
    let reportedUnreadBytes = 0;
    const session = new Http2Session(
      socket,
      connection.clock,
      (stream, headers) => this.#startCall(stream, headers, connection),
      unread => {
        if (unread === reportedUnreadBytes) return;
        connection.addUnread(unread - reportedUnreadBytes);
        reportedUnreadBytes = unread;
      },
    );
    this.#sessions.set(connection, session);
    // `close` comes only after all other sockets have been read, and they may take the evicted memory at once.
    connection.onEvicted = () => process.nextTick(() => session.cancelStreams());
    socket.once('close', () => this.#sessions.delete(connection));
  }

  #startCall(stream: Stream, headers: Headers, connection: HttpConnection): StreamHandler {
    const path = headers.get(':path') ?? '';
    const endpoint = this.#endpoints.get(path);
    const isGrpc = headers.get('content-type')?.startsWith('application/grpc') ?? endpoint?.path === path;
    if (!isGrpc) return this.#json.serveHttp2(stream, headers, connection);
    const call = new GrpcCall(this.#server, stream, connection, headers);
    if (headers.has('origin')) call.end(crossOriginError());
    else if (endpoint === undefined) call.end(new EtcdError('UNIMPLEMENTED', `unknown method ${path}`));
    else this.#dispatcher.dispatch(call, endpoint, headers.get('token') ?? headers.get('authorization'));
    return call;
  }

  /** Closes dead connections, and during shutdown also idle ones. */
  sweep(now: number): void {
    const isSweepDue = now - this.#sessionsSweptAt >= SESSION_SWEEP_INTERVAL_MS;
    if (isSweepDue) this.#sessionsSweptAt = now;
    for (const [{ socket }, session] of this.#sessions) {
      if (isSweepDue) session.sweep(now);
      const idleMs = now - session.lastReceivedAt;
      if (this.#isShuttingDown && session.streamCount === 0) socket.end();
      else if (idleMs > KEEP_ALIVE_INTERVAL_MS + KEEP_ALIVE_TIMEOUT_MS) socket.destroy();
      else if (isSweepDue && idleMs > KEEP_ALIVE_INTERVAL_MS) session.ping();
    }
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    for (const session of this.#sessions.values()) session.goAway();
  }
}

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

class GrpcCall extends ServerCall implements StreamHandler {
  readonly #stream: Stream;
  readonly #incoming = new IncomingBytes();
  /** The algorithm of the messages that have the compression flag. Replies are never compressed. */
  readonly #compression: string | undefined;
  /** When a sweep first noticed that the current message was only partially received. */
  #incompleteSince: number | undefined;
  #releaseReply: Release | undefined;

  constructor(server: Frontend, stream: Stream, connection: HttpConnection, headers: Headers) {
    const deadline = server.now() + parseGrpcTimeout(headers.get('grpc-timeout'));
    super(connection, deadline, headers.get('hasleader') === 'true');
    this.#stream = stream;
    this.#compression = headers.get('grpc-encoding');
    stream.onClosed = () => {
      connection.endCall();
      if (this.#releaseReply !== undefined) afterWrites(connection.socket, this.#releaseReply);
    };
    connection.beginCall();
  }

  protected override reserveOutput(bytes: number, start: () => void): void {
    this.#releaseReply = this.connection.reserveReply(bytes, start);
  }

  override run(endpoint: Endpoint): void {
    super.run(endpoint);
    this.#readMessages(EMPTY_BUFFER);
    if (this.#stream.hasEnded) this.handleEnd();
  }

  handleData(bytes: Buffer): void {
    if (this.isFinished) return;
    this.reserveBytes(bytes.length);
    this.#readMessages(bytes);
    this.connection.account.check();
  }

  /** Delivers the complete messages, and buffers the rest. */
  #readMessages(received: Buffer): void {
    const bytes = this.#incoming.append(received);
    let offset = 0;
    try {
      while (
        this.endpoint !== undefined &&
        !this.isFinished &&
        bytes.length - offset >= MESSAGE_PREFIX_BYTES
      ) {
        const start = offset + MESSAGE_PREFIX_BYTES;
        const end = start + readMessageSize(bytes, offset);
        if (end > bytes.length) break;
        const payload = bytes.subarray(start, end);
        const message = bytes[offset] === 0 ? payload : this.#decompress(payload, bytes[offset]);
        if (message === undefined) break;
        offset = end;
        this.#incompleteSince = undefined;
        this.deliver(decodeRequest(this.endpoint, message));
      }
    } catch (error) {
      this.abort(errorFromThrown(error));
    }
    this.#incoming.keepRemainder(bytes, offset);
    this.releaseConsumed(this.#incoming.size);
  }

  /**
   * Decompresses a message, and charges its full size to the memory budgets, which thus also bound the work that one
   * read from the socket can cause. Returns undefined if that has ended the call or its connection.
   */
  #decompress(payload: Buffer, flag: number | undefined): Buffer | undefined {
    if (flag !== COMPRESSED_FLAG) throw new EtcdError('INTERNAL', `invalid compression flag ${flag}`);
    if (this.#compression === undefined || this.#compression === 'identity')
      throw new EtcdError('INTERNAL', 'the message is compressed, but grpc-encoding names no algorithm');
    if (this.#compression !== 'gzip')
      throw unimplemented(`grpc-encoding ${this.#compression}`, 'use gzip or no compression');
    const { socket } = this.connection;
    if (socket.destroyed) return undefined;
    let message: Buffer | undefined;
    try {
      message = gunzip(payload);
    } finally {
      this.connection.chargeMessage(message?.length ?? MAX_REQUEST_BYTES);
    }
    this.reserveBytes(message.length);
    return this.isFinished || socket.destroyed ? undefined : message;
  }

  sweep(now: number): void {
    if (!this.isAwaitingRequest && this.#incoming.size === 0) return;
    this.#incompleteSince ??= now;
    if (now - this.#incompleteSince > REQUEST_TIMEOUT_MS)
      this.abort(new EtcdError('DEADLINE_EXCEEDED', 'timed out while receiving the request'));
  }

  handleEnd(): void {
    if (this.isFinished || this.endpoint === undefined) return;
    if (this.#incoming.size > 0) this.abort(new EtcdError('INTERNAL', 'the request is truncated'));
    else if (this.isAwaitingRequest) this.end(new EtcdError('INTERNAL', 'the call has no request message'));
    else this.deliverEnd();
  }

  get isFull(): boolean {
    return this.#stream.isFull;
  }

  protected override reply(message: object): void {
    const { endpoint } = this;
    if (endpoint === undefined || !isLargeReply(message)) {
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
    if (this.isFinished || this.endpoint === undefined) return;
    const sharedBytes = shared && this.endpoint.encodeShared(shared);
    this.#stream.write(this.endpoint.encode(message, sharedBytes?.length));
    if (sharedBytes !== undefined) this.#stream.write(sharedBytes);
  }

  readonly encoding = 'protobuf';

  encodeItems(list: string, items: readonly object[]): Buffer {
    return this.endpoint?.encodeShared({ [list]: items }) ?? EMPTY_BUFFER;
  }

  *sendWithItems(message: object, _list: string, chunks: Iterable<Buffer>, bytes: number): Work<void> {
    if (this.isFinished || this.endpoint === undefined) return;
    this.#stream.write(this.endpoint.encode(message, bytes));
    for (const chunk of chunks) {
      if (chunk.length > 0) this.#stream.write(chunk);
      yield;
    }
  }

  protected override finish(error: EtcdError | undefined): void {
    this.#stream.end(error?.code ?? 0, error?.message);
  }
}

function decodeRequest(endpoint: Endpoint, bytes: Buffer): object {
  try {
    return endpoint.decode(bytes);
  } catch (error) {
    const { name } = endpoint.request;
    throw new EtcdError('INTERNAL', `the request is not a valid ${name}: ${(error as Error).message}`);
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

function readMessageSize(bytes: Buffer, offset: number): number {
  const size = bytes.readUInt32BE(offset + 1);
  if (size > MAX_REQUEST_BYTES) {
    const reason = `grpc: received message larger than max (${size} vs. ${MAX_REQUEST_BYTES})`;
    throw new EtcdError('RESOURCE_EXHAUSTED', reason);
  }
  return size;
}
