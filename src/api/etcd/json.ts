import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { refuseOtherProtocols } from '../lines/other-protocols.ts';
import { unreadyReason } from '../readiness.ts';
import type { Http2Connection } from '../lines/server.ts';
import { GRPC_STATUS } from '../../wire/grpc-status.ts';
import type { Callers } from './callers.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFrom, fromPage, NotText } from './errors.ts';
import { IncomingBytes } from './incoming-bytes.ts';
import { jsonInSteps, jsonOf, messageFrom } from './json-messages.ts';
import { ETCD_VERSION } from './members.ts';
import type { Requests } from './requests.ts';
import { isLong, ServerCall } from './server-call.ts';

/** The HTTP status for each status code of gRPC; 500 for the others. */
const STATUS: Readonly<Record<number, number>> = {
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

/** What `/version` answers. */
const VERSIONS = { etcdserver: ETCD_VERSION, etcdcluster: ETCD_VERSION, storage: ETCD_VERSION };

const statusOf = ({ code }: EtcdError) => STATUS[code] ?? 500;

/** The most bytes of a request. Base64 makes it a third longer. */
const MOST_REQUEST = 3_145_728;
/** Milliseconds that a client has to send the headers, and a request with one reply. */
const REQUEST_TIMEOUT = 30_000;
/** A call is full while its client has this many bytes unread. */
const MOST_UNREAD = 1_048_576;
/** A reply is written in chunks of this size, one after the other, which shows whether its client still reads. */
const CHUNK_BYTES = 262_144;
const BASE64_RATIO = 4 / 3;

/**
 * Serves the methods of etcd as JSON over HTTP/1.1, under the paths and with the errors of etcd's gateway. Some clients use
 * nothing else.
 */
export class JsonServer {
  readonly #requests: Requests;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;
  readonly #callers: Callers;
  readonly #http: Server;
  readonly #connections = new WeakMap<Socket, Http2Connection>();
  #isEnding = false;

  /** `endpoints`: by their paths, such as `/v3/kv/range`. */
  constructor(requests: Requests, endpoints: ReadonlyMap<string, Endpoint>, callers: Callers) {
    this.#requests = requests;
    this.#endpoints = endpoints;
    this.#callers = callers;
    // A watch may send its request for as long as it lasts.
    const timeouts = {
      headersTimeout: REQUEST_TIMEOUT,
      requestTimeout: 0,
      connectionsCheckingInterval: 5_000,
    };
    this.#http = createServer(timeouts, (request, response) => this.#route(request, response));
    refuseOtherProtocols(this.#http, 'gRPC, and JSON over HTTP, for clients of etcd', requests.server);
    // It gets its connections from the port, and never listens. But only then does it enforce its time limits.
    this.#http.emit('listening');
  }

  /** Begins HTTP on a connection. */
  accept(connection: Http2Connection): void {
    this.#connections.set(connection.socket, connection);
    this.#http.emit('connection', connection.socket);
  }

  #route(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.#connections.get(request.socket);
    if (connection === undefined) throw new Error('broken invariant: a connection that was not admitted');
    let call: JsonCall | undefined;
    connection.trackResponse(response, () => call?.closed());
    if (connection.socket.destroyed) return;
    if (this.#isEnding) response.setHeader('connection', 'close');
    const [path = ''] = (request.url ?? '').split('?');
    const endpoint = this.#endpoints.get(path.replace(/^\/v3(?:alpha|beta)\//, '/v3/'));
    if (request.headers.origin !== undefined) refuse(request, response, fromPage());
    else if (path === '/version') answer(request, response, 200, VERSIONS);
    else if (path === '/health') {
      const { status } = this.#requests;
      const reason = status.leader === null ? 'this node knows no leader' : unreadyReason(status);
      const isReady = reason === undefined;
      answer(request, response, isReady ? 200 : 503, { health: String(isReady), reason: reason ?? '' });
    } else if (endpoint === undefined) refuse(request, response, new EtcdError('NOT_FOUND', 'Not Found'));
    else if (request.method !== 'POST') {
      refuse(request, response, new EtcdError('UNIMPLEMENTED', 'Method Not Allowed'));
    } else {
      call = new JsonCall(request, response, connection);
      this.#callers.begin(call, endpoint, request.headers.authorization);
    }
  }

  sweep(): void {
    if (this.#isEnding) this.#http.closeIdleConnections();
  }

  shutDown(): void {
    this.#isEnding = true;
    this.#http.close();
  }
}

/** Replies at once. The rest of the request is not read. */
function answer(request: IncomingMessage, response: ServerResponse, status: number, content: object): void {
  const body = Buffer.from(JSON.stringify(content));
  if (!request.complete && request.headers['content-length'] !== '0') request.resume();
  writeHead(response, status, body.length);
  response.end(body);
}

function writeHead(response: ServerResponse, status: number, size: number): void {
  response.writeHead(status, { 'content-type': 'application/json', 'content-length': size });
}

function refuse(request: IncomingMessage, response: ServerResponse, error: EtcdError): void {
  // A plain key such as /app/db is mostly valid base64 too, for bytes that are no text.
  const hint = error instanceof NotText ? '; in JSON, write keys and values in base64' : '';
  const message = error.message + hint;
  answer(request, response, statusOf(error), { error: message, code: error.code, message });
}

/** One call over HTTP with JSON. */
class JsonCall extends ServerCall {
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #input = new JsonObjects();
  /** The text of the only reply of a call, in parts. */
  #reply: Buffer[] | undefined;
  #unread = 0;

  constructor(request: IncomingMessage, response: ServerResponse, connection: Http2Connection) {
    super(connection, Number.POSITIVE_INFINITY);
    this.#request = request;
    this.#response = response;
  }

  protected override reserveOutput(bytes: number, start: () => void): void {
    this.connection.reserveResponse(this.#response, Math.ceil(bytes * BASE64_RATIO), start);
  }

  override run(endpoint: Endpoint): void {
    super.run(endpoint);
    if (this.lacksRequest) {
      const late = () => this.end(new EtcdError('DEADLINE_EXCEEDED', 'the request did not arrive in time'));
      const timer = setTimeout(late, REQUEST_TIMEOUT).unref();
      this.#request.once('close', () => clearTimeout(timer));
    }
    this.#request.on('data', (bytes: Buffer) => this.#take(bytes)).on('end', () => this.#ended());
  }

  #take(bytes: Buffer): void {
    if (this.isOver) return;
    this.reserve(bytes.length);
    try {
      for (const object of this.#input.read(bytes)) this.#message(object);
      if (this.#input.size > MOST_REQUEST) {
        throw new EtcdError('INVALID_ARGUMENT', 'etcdserver: request is too large');
      }
      this.taken(this.#input.size);
      this.connection.account.check();
    } catch (error) {
      this.end(errorFrom(error));
    }
  }

  #message(text: string): void {
    if (this.isOver || this.endpoint === undefined) return;
    let input: unknown;
    try {
      input = JSON.parse(text);
    } catch (error) {
      throw new EtcdError('INVALID_ARGUMENT', `the request is not JSON: ${(error as Error).message}`);
    }
    this.deliver(messageFrom(this.endpoint.request, input));
  }

  #ended(): void {
    if (this.isOver) return;
    try {
      const { rest } = this.#input;
      // A request without a body is one without fields.
      if (rest !== '') this.#message(rest);
      else if (this.lacksRequest) this.#message('{}');
      this.deliverEnd();
    } catch (error) {
      this.end(errorFrom(error));
    }
  }

  /** The response is complete, or its connection has closed. */
  closed(): void {
    this.connection.addUnread(-this.#unread);
    this.#unread = 0;
    this.cancelled();
  }

  get isFull(): boolean {
    return this.#unread >= MOST_UNREAD;
  }

  protected override reply(message: object): void {
    if (this.isOver || this.endpoint === undefined) return;
    const { reply: shape } = this.endpoint;
    const finish = (parts: readonly string[]) => {
      this.#reply = parts.map(part => Buffer.from(part));
      this.end();
    };
    if (isLong(message)) void this.encode(jsonInSteps(shape, message), finish);
    else finish([JSON.stringify(jsonOf(shape, message))]);
  }

  send(message: object, shared?: object): void {
    if (!this.isOver && this.endpoint !== undefined) {
      this.#write({ result: jsonOf(this.endpoint.reply, { ...message, ...shared }) });
    }
  }

  readonly encoding = 'json';

  encodeItems(list: string, items: readonly object[]): Buffer {
    const [json = []] = Object.values(this.endpoint ? jsonOf(this.endpoint.reply, { [list]: items }) : {});
    return Buffer.from(JSON.stringify(json).slice(1, -1));
  }

  sendWithItems(message: object, list: string, chunks: readonly Buffer[]): void {
    if (this.isOver || this.endpoint === undefined) return;
    const { reply } = this.endpoint;
    const name = reply.fields.find(({ key }) => key === list)?.name ?? list;
    // The list comes last, so the chunks go where its empty brackets are.
    const text = JSON.stringify({ result: { ...jsonOf(reply, message), [name]: [] } });
    const end = text.lastIndexOf(']');
    this.#writeText(text.slice(0, end));
    for (const [at, chunk] of chunks.entries()) {
      if (at > 0) this.#writeText(',');
      this.#writeText(chunk);
    }
    this.#writeText(`${text.slice(end)}\n`);
  }

  /** Writes a line of a stream. */
  #write(line: object): void {
    this.#writeText(`${JSON.stringify(line)}\n`);
  }

  #writeText(text: string | Buffer): void {
    if (!this.#response.headersSent) this.#response.writeHead(200, { 'content-type': 'application/json' });
    this.#owe(text.length);
    this.#response.write(text, () => this.#sent(text.length));
  }

  /** Counts what the client has to read, until it has read it or is gone. */
  #owe(bytes: number): void {
    this.#unread += bytes;
    this.connection.addUnread(bytes);
  }

  #sent(characters: number): void {
    if (this.#unread === 0) return; // the call is over
    const wasFull = this.isFull;
    this.#unread -= characters;
    this.connection.addUnread(-characters);
    if (wasFull && !this.isFull) this.hasRoom();
  }

  protected override finish(error: EtcdError | undefined): void {
    if (this.#reply !== undefined) this.#sendReply(this.#reply);
    else if (error === undefined) this.#response.end();
    else if (this.endpoint?.isStreaming) this.#finishStream(error);
    else refuse(this.#request, this.#response, error);
    this.#request.resume();
  }

  #sendReply(parts: Buffer[]): void {
    const size = parts.reduce((sum, { length }) => sum + length, 0);
    writeHead(this.#response, 200, size);
    this.#owe(size);
    this.#writeChunk(parts);
  }

  /** Writes the next chunk of a reply, and removes it from the parts. */
  #writeChunk(parts: Buffer[]): void {
    const part = parts.shift() ?? NOTHING;
    const chunk = part.subarray(0, CHUNK_BYTES);
    if (part.length > CHUNK_BYTES) parts.unshift(part.subarray(CHUNK_BYTES));
    if (parts.length === 0) this.#response.end(chunk);
    else
      this.#response.write(chunk, error => {
        this.#sent(chunk.length);
        if (!error) this.#writeChunk(parts);
      });
  }

  #finishStream(error: EtcdError): void {
    const status = statusOf(error);
    if (!this.#response.headersSent) {
      this.#response.writeHead(status, { 'content-type': 'application/json' });
    }
    const { code, message } = error;
    this.#write({ error: { grpc_code: code, http_code: status, message, code } });
    this.#response.end();
  }
}

const NOTHING = Buffer.alloc(0);
const [QUOTE, BACKSLASH, OPEN, CLOSE] = Buffer.from('"\\{}');

/** Finds the objects in JSON texts that follow each other, as they arrive. */
class JsonObjects {
  readonly #incoming = new IncomingBytes();
  /** Up to where the bytes were looked at, and how deep in objects that is. */
  #at = 0;
  #depth = 0;
  #isText = false;

  /** Bytes that belong to no complete object. */
  get size(): number {
    return this.#incoming.size;
  }

  /** The same as text. Many clients end a request with a newline, which means nothing. */
  get rest(): string {
    return this.#incoming.with(NOTHING).toString().trim();
  }

  *read(received: Buffer): Generator<string> {
    const bytes = this.#incoming.with(received);
    let begin = 0;
    let at = this.#at;
    for (; at < bytes.length; at += 1) {
      const byte = bytes[at];
      if (this.#isText) {
        if (byte === BACKSLASH) at += 1;
        else if (byte === QUOTE) this.#isText = false;
      } else if (byte === QUOTE) this.#isText = true;
      else if (byte === OPEN) this.#depth += 1;
      else if (byte === CLOSE) {
        this.#depth -= 1;
        if (this.#depth > 0) continue;
        this.#depth = 0;
        yield bytes.toString('utf8', begin, at + 1);
        begin = at + 1;
      }
    }
    this.#incoming.keep(bytes, begin);
    this.#at = at - begin;
  }
}
