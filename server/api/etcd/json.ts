import { RaftlineError } from '../../../src/wire/errors.ts';
import { GRPC_STATUS } from '../../../src/wire/grpc-status.ts';
import { COSTS } from '../../memory/admission.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { type Exchange, type RequestHead, TEXT_HEADERS } from '../../net/exchange.ts';
import type { Work } from '../../state/work.ts';
import type { CallError } from '../calls/call-error.ts';
import { type CallRules, ServerCall } from '../calls/server-call.ts';
import { ownProblemIn, problemIn, type Readiness } from '../readiness.ts';
import { parseRequestJson } from '../request-memory.ts';
import type { EtcdNode } from './call.ts';
import type { CallDispatcher } from './call-dispatcher.ts';
import { ETCD_RULES } from './call-rules.ts';
import type { MessageType } from './codec.ts';
import type { Endpoint } from './endpoints.ts';
import { crossOriginError, EtcdError, errorFromFailure, etcdErrorOf } from './errors.ts';
import { messageFromJson, messageToJson, stringifyInSteps } from './json-messages.ts';
import { isLargeReply, stepsOf } from './large-replies.ts';
import { ETCD_VERSION } from './maintenance.ts';
import type { WatchResponse } from './schema.ts';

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

const httpStatusOf = ({ code }: CallError) => HTTP_STATUS[code] ?? 500;

/** Higher than the limit for gRPC, to allow for the overhead of base64. */
const MAX_REQUEST_BYTES = 3_145_728;
const RULES: CallRules = { ...ETCD_RULES, costs: COSTS.etcdJson };
const JSON_HEADERS = { 'content-type': 'application/json' };
const COMMA = Buffer.from(',');
const [QUOTE, BACKSLASH, OPEN_BRACE, CLOSE_BRACE] = Buffer.from('"\\{}');

/** etcd's JSON gateway over HTTP/1.1 and HTTP/2, with its paths and errors. Some clients support nothing else. */
export class JsonServer {
  readonly #node: Pick<EtcdNode, 'status'>;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;
  readonly #dispatcher: CallDispatcher;
  readonly #readiness: Readiness;

  constructor(
    node: Pick<EtcdNode, 'status'>,
    endpoints: ReadonlyMap<string, Endpoint>,
    dispatcher: CallDispatcher,
    readiness: Readiness,
  ) {
    this.#node = node;
    this.#endpoints = endpoints;
    this.#dispatcher = dispatcher;
    this.#readiness = readiness;
  }

  serve(exchange: Exchange, head: RequestHead, connection: ClientConnection): void {
    const [path = '', query] = (head.get(':path') ?? '').split('?');
    const endpoint = this.#endpoints.get(path.replace(/^\/v3(?:alpha|beta)\//, '/v3/'));
    connection.protocol = 'http';
    if (head.get('origin') !== undefined) sendError(exchange, crossOriginError());
    else if (path === '/version') exchange.respond(200, JSON_HEADERS, JSON.stringify(VERSIONS));
    else if (path === '/livez') exchange.respond(200, TEXT_HEADERS, 'ok\n');
    else if (path === '/readyz' || path === '/health')
      void this.#reportReadiness(exchange, path, new URLSearchParams(query));
    else if (endpoint === undefined) sendError(exchange, new EtcdError('NOT_FOUND', 'Not Found'));
    else if (head.get(':method') !== 'POST')
      sendError(exchange, new EtcdError('UNIMPLEMENTED', 'Method Not Allowed'));
    else {
      const call = new JsonCall(exchange, connection);
      exchange.handler = call;
      this.#dispatcher.dispatch(call, endpoint, head.get('authorization'));
    }
  }

  async #reportReadiness(exchange: Exchange, path: string, query: URLSearchParams): Promise<void> {
    exchange.survivesHalfClose = true;
    // Liveness probes use these parameters of etcd, and must not restart a node that catches up or has lost its quorum.
    const isLocal =
      query.get('serializable') === 'true' || query.getAll('exclude').includes('linearizable_read');
    const reason = isLocal ? this.#ownProblem : (this.#knownProblem ?? (await this.#readiness.check()));
    if (exchange.isClosed) return;
    const status = reason === undefined ? 200 : 503;
    const health = { health: String(reason === undefined), reason: reason ?? '' };
    if (path === '/health') exchange.respond(status, JSON_HEADERS, JSON.stringify(health));
    else exchange.respond(status, TEXT_HEADERS, `${reason ?? 'ok'}\n`);
  }

  get #ownProblem(): string | undefined {
    return ownProblemIn(this.#node.status);
  }

  get #knownProblem(): string | undefined {
    const { status } = this.#node;
    if (status.leader === null) return 'this node knows no leader';
    return problemIn(status);
  }
}

function sendError(exchange: Exchange, error: CallError): void {
  const { code, message } = error;
  exchange.respond(httpStatusOf(error), JSON_HEADERS, JSON.stringify({ error: message, code, message }));
}

/** The line of a stream before and after the items of a list, which must be the last field of the message. */
function textAroundItems(type: MessageType, message: object, list: string): [head: string, tail: string] {
  const name = type.fields.find(({ key }) => key === list)?.name ?? list;
  const text = JSON.stringify({ result: { ...messageToJson(type, { ...message, [list]: [] }), [name]: [] } });
  const end = text.lastIndexOf(']');
  return [text.slice(0, end), `${text.slice(end)}\n`];
}

/**
 * A call to the JSON gateway. The request body is a series of JSON objects. A unary reply is one object, and a stream
 * has one per line.
 */
class JsonCall extends ServerCall<Endpoint> {
  readonly needsLeader = false;
  readonly encoding = 'json';
  readonly #exchange: Exchange;
  /** How far the response has been written. */
  #output: 'not started' | 'between messages' | 'inside a message' = 'not started';
  /** The state of the search for the end of the current object. */
  #scannedBytes = 0;
  #depth = 0;
  #isInString = false;

  constructor(exchange: Exchange, connection: ClientConnection) {
    super(exchange, connection, RULES, Number.POSITIVE_INFINITY);
    this.#exchange = exchange;
  }

  protected endOfMessage(bytes: Buffer, start: number): number | undefined {
    let offset = start + this.#scannedBytes;
    for (const end = Math.min(bytes.length, start + MAX_REQUEST_BYTES); offset < end; offset += 1) {
      const byte = bytes[offset];
      if (this.#isInString) {
        if (byte === BACKSLASH) offset += 1;
        else if (byte === QUOTE) this.#isInString = false;
      } else if (byte === QUOTE) this.#isInString = true;
      else if (byte === OPEN_BRACE) this.#depth += 1;
      else if (byte === CLOSE_BRACE) {
        this.#depth = Math.max(0, this.#depth - 1);
        if (this.#depth > 0) continue;
        this.#scannedBytes = 0;
        return offset + 1;
      }
    }
    if (bytes.length - start > MAX_REQUEST_BYTES) throw etcdErrorOf('TOO_LARGE');
    this.#scannedBytes = offset - start;
    return undefined;
  }

  protected decode(endpoint: Endpoint, bytes: Buffer, start: number, end: number): object {
    let input: unknown;
    try {
      const text = bytes.toString('utf8', start, end);
      input = parseRequestJson(text, 2); // each object is then copied into a message
    } catch (error) {
      if (error instanceof RaftlineError) throw errorFromFailure(error.failure);
      throw new EtcdError('INVALID_ARGUMENT', `the request is not JSON: ${(error as Error).message}`);
    }
    return messageFromJson(endpoint.request, input);
  }

  /** Many clients send a trailing newline, and an empty body is an empty message. */
  protected decodeRest(endpoint: Endpoint, bytes: Buffer): object | undefined {
    if (bytes.toString().trim() !== '') return this.decode(endpoint, bytes, 0, bytes.length);
    return this.isAwaitingInput ? messageFromJson(endpoint.request, {}) : undefined;
  }

  protected reply({ reply: type }: Endpoint, message: object): void {
    const send = (texts: readonly (string | Buffer)[]): void => {
      const parts = texts.map(text => (typeof text === 'string' ? Buffer.from(text) : text));
      const size = parts.reduce((sum, { length }) => sum + length, 0);
      this.#begin(200, size);
      for (const part of parts) this.#exchange.write(part);
      this.end();
    };
    if (isLargeReply(message)) void this.encodeThenSend(stringifyInSteps(type, message), send);
    else send([JSON.stringify(messageToJson(type, message))]);
  }

  protected write({ reply: type }: Endpoint, message: object, shared?: object): void {
    const whole: WatchResponse = { ...message, ...shared };
    if (whole.events !== undefined && isLargeReply(whole)) this.#writeEvents(type, whole, whole.events);
    else this.#writeText(`${JSON.stringify({ result: messageToJson(type, whole) })}\n`);
  }

  /**
   * As one text, the events would take many times their size on the heap. They are still written at once, since the
   * Python client etcd3gw parses each HTTP chunk as a message.
   */
  #writeEvents(type: MessageType, message: object, events: readonly object[]): void {
    const [head, tail] = textAroundItems(type, message, 'events');
    const chunks = Array.from(stepsOf(events), step => this.encodeItems('events', step as object[]));
    const items = chunks.flatMap(chunk => [COMMA, chunk]).slice(1);
    this.#begin(200);
    this.#exchange.write(Buffer.concat([Buffer.from(head), ...items, Buffer.from(tail)]));
  }

  encodeItems(list: string, items: readonly object[]): Buffer {
    const [json = []] = Object.values(
      this.endpoint ? messageToJson(this.endpoint.reply, { [list]: items }) : {},
    );
    return Buffer.from(JSON.stringify(json).slice(1, -1));
  }

  *sendWithItems(message: object, list: string, chunks: Iterable<Buffer>): Work<void> {
    if (this.isFinished || this.endpoint === undefined) return;
    const [head, tail] = textAroundItems(this.endpoint.reply, message, list);
    this.#writeText(head);
    this.#output = 'inside a message';
    let isFirst = true;
    for (const chunk of chunks) {
      if (chunk.length > 0) {
        if (!isFirst) this.#writeText(',');
        this.#exchange.write(chunk);
        isFirst = false;
      }
      yield;
      if (this.isFinished) return;
    }
    this.#output = 'between messages';
    this.#writeText(tail);
  }

  /** Sends the HTTP status and headers, unless they were already sent. */
  #begin(status: number, size?: number): void {
    if (this.#output !== 'not started') return;
    this.#output = 'between messages';
    this.#exchange.writeHead(
      status,
      size === undefined ? JSON_HEADERS : { ...JSON_HEADERS, 'content-length': size },
    );
  }

  #writeText(text: string, status = 200): void {
    this.#begin(status);
    this.#exchange.write(Buffer.from(text));
  }

  protected finish(error: CallError | undefined): void {
    // An error cannot follow half a line, so the client sees a broken connection instead.
    if (this.#output === 'inside a message') this.#exchange.reset('INTERNAL');
    else if (error !== undefined && !this.endpoint?.isStreaming) sendError(this.#exchange, error);
    else {
      if (error === undefined) this.#begin(200);
      else {
        const [status, { code, message }] = [httpStatusOf(error), error];
        this.#writeText(
          `${JSON.stringify({ error: { grpc_code: code, http_code: status, message, code } })}\n`,
          status,
        );
      }
      this.#exchange.endBody();
    }
  }
}
