import type { HttpConnection, HttpRequest, HttpResponse } from '../../net/http-connection.ts';
import { Http2Exchange } from '../../net/http2-exchange.ts';
import type { Headers } from '../../net/http2-fields.ts';
import type { Stream, StreamHandler } from '../../net/http2-stream.ts';
import type { Work } from '../../state/store.ts';
import { GRPC_STATUS } from '../../wire/grpc-status.ts';
import { Http1Server } from '../http1-server.ts';
import { unreadyReason } from '../readiness.ts';
import type { CallDispatcher } from './call-dispatcher.ts';
import type { Endpoint } from './endpoints.ts';
import { crossOriginError, EtcdError, errorFromThrown, requestTooLarge } from './errors.ts';
import { heldLevelProblem } from './held-level.ts';
import { EMPTY_BUFFER, IncomingBytes } from './incoming-bytes.ts';
import { messageFromJson, messageToJson, stringifyInSteps } from './json-messages.ts';
import { isLargeReply } from './large-replies.ts';
import { ETCD_VERSION } from './members.ts';
import type { RequestBridge } from './requests.ts';
import { ServerCall } from './server-call.ts';

/** The HTTP status for each status code of gRPC; 500 for the others. */
const HTTP_STATUS: Readonly<Record<number, number>> = {
  [GRPC_STATUS.CANCELLED]: 499,
  [GRPC_STATUS.INVALID_ARGUMENT]: 400,
  [GRPC_STATUS.DEADLINE_EXCEEDED]: 504,
  [GRPC_STATUS.NOT_FOUND]: 404,
  [GRPC_STATUS.PERMISSION_DENIED]: 403,
  [GRPC_STATUS.RESOURCE_EXHAUSTED]: 429,
  [GRPC_STATUS.FAILED_PRECONDITION]: 400,
  [GRPC_STATUS.ABORTED]: 409,
  [GRPC_STATUS.OUT_OF_RANGE]: 400,
  [GRPC_STATUS.UNIMPLEMENTED]: 501,
  [GRPC_STATUS.UNAVAILABLE]: 503,
  [GRPC_STATUS.UNAUTHENTICATED]: 401,
};

/** The response to `/version`. */
const VERSIONS = { etcdserver: ETCD_VERSION, etcdcluster: ETCD_VERSION, storage: ETCD_VERSION };

const httpStatusOf = ({ code }: EtcdError) => HTTP_STATUS[code] ?? 500;

/** Higher than the limit for gRPC, to allow for the overhead of base64. */
const MAX_REQUEST_BYTES = 3_145_728;
/** Applies to the body of a unary call. */
const REQUEST_TIMEOUT_MS = 30_000;
const MAX_UNREAD_BYTES = 1_048_576;
/** Replies are written in chunks of this size, so that the server can tell whether the client is still reading. */
const CHUNK_BYTES = 262_144;
const BASE64_RATIO = 4 / 3;

/** etcd's JSON gateway over HTTP/1.1 and HTTP/2, with its paths and errors. Some clients support nothing else. */
export class JsonServer {
  readonly #requests: RequestBridge;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;
  readonly #dispatcher: CallDispatcher;
  readonly http1: Http1Server;

  constructor(requests: RequestBridge, endpoints: ReadonlyMap<string, Endpoint>, dispatcher: CallDispatcher) {
    this.#requests = requests;
    this.#endpoints = endpoints;
    this.#dispatcher = dispatcher;
    const protocolName = 'gRPC, and JSON over HTTP, for clients of etcd';
    this.http1 = new Http1Server(requests.server, protocolName, (request, response, connection) =>
      this.#route(request, response, connection),
    );
  }

  serveHttp2(stream: Stream, headers: Headers, connection: HttpConnection): StreamHandler {
    connection.protocol = 'http';
    const exchange = new Http2Exchange(stream, headers, connection);
    this.#route(exchange.request, exchange.response, connection);
    return exchange;
  }

  #route(request: HttpRequest, response: HttpResponse, connection: HttpConnection): void {
    const [path = ''] = (request.url ?? '').split('?');
    const endpoint = this.#endpoints.get(path.replace(/^\/v3(?:alpha|beta)\//, '/v3/'));
    if (request.headers.origin !== undefined) sendError(request, response, crossOriginError());
    else if (path === '/version') sendJson(request, response, 200, VERSIONS);
    else if (path === '/livez') sendText(request, response, 200, 'ok');
    else if (path === '/readyz') {
      const reason = this.#unreadyReason();
      sendText(request, response, reason === undefined ? 200 : 503, reason ?? 'ok');
    } else if (path === '/health') {
      const reason = this.#unreadyReason();
      const isReady = reason === undefined;
      sendJson(request, response, isReady ? 200 : 503, { health: String(isReady), reason: reason ?? '' });
    } else if (endpoint === undefined) sendError(request, response, new EtcdError('NOT_FOUND', 'Not Found'));
    else if (request.method !== 'POST') {
      sendError(request, response, new EtcdError('UNIMPLEMENTED', 'Method Not Allowed'));
    } else {
      const call = new JsonCall(request, response, connection);
      this.#dispatcher.dispatch(call, endpoint, request.headers.authorization);
    }
  }

  #unreadyReason(): string | undefined {
    const { status } = this.#requests;
    if (status.leader === null) return 'this node knows no leader';
    return unreadyReason(status) ?? heldLevelProblem(status);
  }
}

/** Replies at once, and discards the rest of the request body. */
function sendJson(request: HttpRequest, response: HttpResponse, status: number, content: object): void {
  const body = Buffer.from(JSON.stringify(content));
  request.resume();
  writeHead(response, status, body.length);
  response.end(body);
}

function sendText(request: HttpRequest, response: HttpResponse, status: number, line: string): void {
  const body = Buffer.from(`${line}\n`);
  request.resume();
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', 'content-length': body.length });
  response.end(body);
}

function writeHead(response: HttpResponse, status: number, size: number): void {
  response.writeHead(status, { 'content-type': 'application/json', 'content-length': size });
}

function sendError(request: HttpRequest, response: HttpResponse, error: EtcdError): void {
  const { message } = error;
  sendJson(request, response, httpStatusOf(error), { error: message, code: error.code, message });
}

class JsonCall extends ServerCall {
  readonly #request: HttpRequest;
  readonly #response: HttpResponse;
  readonly #splitter = new JsonObjectSplitter();
  /** The serialised reply of a unary call. */
  #replyParts: Buffer[] | undefined;
  #unreadBytes = 0;
  /** Whether a line has been written only in part. */
  #isInLine = false;

  constructor(request: HttpRequest, response: HttpResponse, connection: HttpConnection) {
    super(connection, Number.POSITIVE_INFINITY);
    this.#request = request;
    this.#response = response;
    response.once('close', () => this.#onClosed());
  }

  protected override reserveOutput(bytes: number, start: () => void): void {
    this.connection.reserveResponse(this.#response, Math.ceil(bytes * BASE64_RATIO), start);
  }

  override run(endpoint: Endpoint): void {
    super.run(endpoint);
    if (this.isAwaitingRequest) {
      const onTimeout = () =>
        this.end(new EtcdError('DEADLINE_EXCEEDED', 'timed out while receiving the request'));
      const timer = this.connection.clock.after(REQUEST_TIMEOUT_MS, onTimeout);
      this.#request.once('close', () => timer.stop());
    }
    this.#request.on('data', (bytes: Buffer) => this.#onData(bytes)).on('end', () => this.#onRequestEnd());
  }

  #onData(bytes: Buffer): void {
    if (this.isFinished) return;
    this.reserveBytes(bytes.length);
    try {
      for (const object of this.#splitter.read(bytes)) this.#handleMessage(object);
      if (this.#splitter.size > MAX_REQUEST_BYTES) throw requestTooLarge();
      this.releaseConsumed(this.#splitter.size);
      this.connection.account.check();
    } catch (error) {
      this.abort(errorFromThrown(error));
    }
  }

  #handleMessage(text: string): void {
    if (this.isFinished || this.endpoint === undefined) return;
    let input: unknown;
    try {
      input = JSON.parse(text);
    } catch (error) {
      throw new EtcdError('INVALID_ARGUMENT', `the request is not JSON: ${(error as Error).message}`);
    }
    this.deliver(messageFromJson(this.endpoint.request, input));
  }

  #onRequestEnd(): void {
    if (this.isFinished) return;
    try {
      const { rest } = this.#splitter;
      // An empty body is an empty message.
      if (rest !== '') this.#handleMessage(rest);
      else if (this.isAwaitingRequest) this.#handleMessage('{}');
      this.deliverEnd();
    } catch (error) {
      this.abort(errorFromThrown(error));
    }
  }

  /** Called when the response is complete, or its connection has closed. */
  #onClosed(): void {
    this.#addUnread(-this.#unreadBytes);
    this.handleCancel();
  }

  get isFull(): boolean {
    return this.#unreadBytes >= MAX_UNREAD_BYTES;
  }

  protected override reply(message: object): void {
    if (this.isFinished || this.endpoint === undefined) return;
    const { reply: messageType } = this.endpoint;
    const finish = (parts: readonly string[]) => {
      this.#replyParts = parts.map(part => Buffer.from(part));
      this.end();
    };
    if (isLargeReply(message)) void this.encode(stringifyInSteps(messageType, message), finish);
    else finish([JSON.stringify(messageToJson(messageType, message))]);
  }

  send(message: object, shared?: object): void {
    if (!this.isFinished && this.endpoint !== undefined) {
      this.#writeLine({ result: messageToJson(this.endpoint.reply, { ...message, ...shared }) });
    }
  }

  readonly encoding = 'json';

  encodeItems(list: string, items: readonly object[]): Buffer {
    const [json = []] = Object.values(
      this.endpoint ? messageToJson(this.endpoint.reply, { [list]: items }) : {},
    );
    return Buffer.from(JSON.stringify(json).slice(1, -1));
  }

  *sendWithItems(message: object, list: string, chunks: Iterable<Buffer>): Work<void> {
    if (this.isFinished || this.endpoint === undefined) return;
    const { reply } = this.endpoint;
    const name = reply.fields.find(({ key }) => key === list)?.name ?? list;
    // The list is the last field, so its encoded chunks are spliced in between the empty brackets.
    const text = JSON.stringify({ result: { ...messageToJson(reply, message), [name]: [] } });
    const end = text.lastIndexOf(']');
    this.#writeText(text.slice(0, end));
    this.#isInLine = true;
    let isFirst = true;
    for (const chunk of chunks) {
      if (chunk.length > 0) {
        if (!isFirst) this.#writeText(',');
        this.#writeText(chunk);
        isFirst = false;
      }
      yield;
      if (this.isFinished) return;
    }
    this.#isInLine = false;
    this.#writeText(`${text.slice(end)}\n`);
  }

  #writeLine(line: object): void {
    this.#writeText(`${JSON.stringify(line)}\n`);
  }

  #writeText(text: string | Buffer): void {
    if (!this.#response.headersSent) this.#response.writeHead(200, { 'content-type': 'application/json' });
    this.#addUnread(text.length);
    this.#response.write(text, () => this.#onWritten(text.length));
  }

  #addUnread(bytes: number): void {
    this.#unreadBytes += bytes;
    this.connection.addUnread(bytes);
  }

  #onWritten(characters: number): void {
    if (this.#unreadBytes === 0) return; // the call has already ended
    const wasFull = this.isFull;
    this.#addUnread(-characters);
    if (wasFull && !this.isFull) this.handleDrain();
  }

  protected override finish(error: EtcdError | undefined): void {
    if (this.#replyParts !== undefined) this.#sendReply(this.#replyParts);
    // An error cannot follow half a line, so the client sees a broken connection instead.
    else if (this.#isInLine) this.#response.destroy();
    else if (error === undefined) this.#response.end();
    else if (this.endpoint?.isStreaming) this.#finishStream(error);
    else sendError(this.#request, this.#response, error);
    this.#request.resume();
  }

  #sendReply(parts: Buffer[]): void {
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    writeHead(this.#response, 200, size);
    this.#addUnread(size);
    this.#writeChunk(parts);
  }

  /** Writes the next chunk of a reply, and removes it from the parts. */
  #writeChunk(parts: Buffer[]): void {
    const part = parts.shift() ?? EMPTY_BUFFER;
    const chunk = part.subarray(0, CHUNK_BYTES);
    if (part.length > CHUNK_BYTES) parts.unshift(part.subarray(CHUNK_BYTES));
    if (parts.length === 0) this.#response.end(chunk);
    else
      this.#response.write(chunk, error => {
        this.#onWritten(chunk.length);
        if (!error) this.#writeChunk(parts);
      });
  }

  #finishStream(error: EtcdError): void {
    const status = httpStatusOf(error);
    if (!this.#response.headersSent) this.#response.writeHead(status, { 'content-type': 'application/json' });
    const { code, message } = error;
    this.#writeLine({ error: { grpc_code: code, http_code: status, message, code } });
    this.#response.end();
  }
}

const [QUOTE, BACKSLASH, OPEN_BRACE, CLOSE_BRACE] = Buffer.from('"\\{}');

/** Splits a stream of concatenated JSON objects. */
class JsonObjectSplitter {
  readonly #incoming = new IncomingBytes();
  #scanOffset = 0;
  #depth = 0;
  #isInString = false;

  /** The number of buffered bytes that do not yet form a complete object. */
  get size(): number {
    return this.#incoming.size;
  }

  /** The incomplete input, without the trailing newline that many clients send. */
  get rest(): string {
    return this.#incoming.append(EMPTY_BUFFER).toString().trim();
  }

  *read(received: Buffer): Generator<string> {
    const bytes = this.#incoming.append(received);
    let start = 0;
    let offset = this.#scanOffset;
    for (; offset < bytes.length; offset += 1) {
      const byte = bytes[offset];
      if (this.#isInString) {
        if (byte === BACKSLASH) offset += 1;
        else if (byte === QUOTE) this.#isInString = false;
      } else if (byte === QUOTE) this.#isInString = true;
      else if (byte === OPEN_BRACE) this.#depth += 1;
      else if (byte === CLOSE_BRACE) {
        this.#depth -= 1;
        if (this.#depth > 0) continue;
        this.#depth = 0;
        yield bytes.toString('utf8', start, offset + 1);
        start = offset + 1;
      }
    }
    this.#incoming.keepRemainder(bytes, start);
    this.#scanOffset = offset - start;
  }
}
