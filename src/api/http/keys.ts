import type { IncomingMessage, ServerResponse } from 'node:http';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Notification,
  timeoutOf,
} from '../../ports/requests.ts';
import { PendingRequest } from '../lines/pending-request.ts';
import type { Http2Connection, LineServer } from '../lines/server.ts';
import { bytesOf } from '../../wire/binary-value.ts';
import { type ErrorCode, type Failure, failure, refuse } from '../../wire/errors.ts';
import { LIMITS, LONGEST_TIMER } from '../../wire/limits.ts';
import type { Request } from '../../wire/ops.ts';
import { encodeReply, failed, type Outcome, outcomeOf } from '../../wire/reply.ts';
import { checkRequest } from '../../wire/request.ts';

/** The paths that belong to keys: their values, and what has happened to them. */
export type KeyPath = '/keys' | '/changes';

/**
 * A URL below one of these paths, converted to a request of the line protocol. With `wait`, the request first waits for a change
 * after that revision.
 */
interface KeyQuery {
  readonly fields: Record<string, unknown>;
  readonly wait: number | undefined;
  /** The most milliseconds to wait. */
  readonly waitTimeout: number;
  /** Whether to answer with the bytes for which the value stands. */
  readonly wantsBytes?: boolean;
}

/** The URL parameters that are numbers, and those that are booleans. All others are text. */
const NUMBERS: ReadonlySet<string> = new Set(['depth', 'from', 'limit', 'timeout', 'wait']);
const FLAGS: ReadonlySet<string> = new Set(['bytes', 'values']);

/** Milliseconds for which a request waits for a change: the default, and the maximum. */
const DEFAULT_WAIT = 60_000;
const MOST_WAIT = 600_000;

/**
 * Parses the path behind `/keys` or `/changes`, and the query. A path that ends with a slash lists the keys that begin with it. A key
 * is any text, not a file name, so `..` and `//` are left as they are. Throws BAD_REQUEST.
 */
function readKeyUrl(below: KeyPath, path: string, query: string): KeyQuery {
  const given = parametersOf(query);
  // The operation must not come from the URL: any web page can make a browser send a GET request.
  if ('op' in given)
    refuse('BAD_REQUEST', 'HTTP can only read: leave out op, and change keys with raftline', { field: 'op' });
  const { wait, timeout, bytes, ...others } = given;
  const isNamed = 'key' in given || 'prefix' in given;
  if (isNamed && path !== '' && path !== '/')
    refuse('BAD_REQUEST', 'name the key in the path or in the query, not in both');
  const name = isNamed ? {} : nameIn(path);
  // The list of changes has no `wait`: the node refuses it as an unknown field.
  if (below === '/changes')
    return { fields: { ...name, ...given, op: 'changes' }, wait: undefined, waitTimeout: 0 };
  const isList = 'prefix' in given || 'prefix' in name;
  const values = isList && { values: true };
  const fields = { ...name, ...values, ...others, op: isList ? 'list' : 'get' };
  if (bytes !== undefined && (isList || typeof bytes !== 'boolean'))
    refuse('BAD_REQUEST', 'bytes is for one key, as in /keys/app/keystore?bytes', { field: 'bytes' });
  const wantsBytes = bytes === true;
  if (wait === undefined) {
    const timed = { ...fields, ...(timeout !== undefined && { timeout }) };
    return { fields: timed, wait, waitTimeout: 0, wantsBytes };
  }
  if (!Number.isSafeInteger(wait))
    refuse('BAD_REQUEST', 'wait is a revision, as in ?wait=42', { field: 'wait' });
  const waitTimeout = timeout ?? DEFAULT_WAIT;
  if (!Number.isSafeInteger(waitTimeout))
    refuse('BAD_REQUEST', 'timeout is a number of milliseconds', { field: 'timeout' });
  return { fields, wait: Number(wait), waitTimeout: Math.min(Number(waitTimeout), MOST_WAIT), wantsBytes };
}

function nameIn(path: string): { readonly key: string } | { readonly prefix: string } {
  const name = decoded(path);
  return name === '' || name.endsWith('/') ? { prefix: name } : { key: name };
}

function parametersOf(query: string): Record<string, unknown> {
  const parameters: Record<string, unknown> = {};
  for (const part of query.split('&')) {
    if (part === '') continue;
    const equals = part.indexOf('=');
    const name = decoded(equals === -1 ? part : part.slice(0, equals));
    // A form writes a space as a plus. In a path it is a plus.
    const text = equals === -1 ? '' : decoded(part.slice(equals + 1).replaceAll('+', ' '));
    if (Object.hasOwn(parameters, name)) refuse('BAD_REQUEST', `${name} is given twice in the URL`);
    Object.defineProperty(parameters, name, { value: parsed(name, text), enumerable: true });
  }
  return parameters;
}

function parsed(name: string, text: string): unknown {
  if (NUMBERS.has(name)) return /^\d{1,16}$/.test(text) ? Number(text) : text;
  if (FLAGS.has(name)) return text === 'false' ? false : text === '' || text === 'true' || text;
  return text;
}

/** Decodes percent signs. Throws if the result is not UTF-8. */
function decoded(text: string): string {
  if (text.length > LIMITS.key * 9)
    refuse('TOO_LARGE', `a key has at most ${LIMITS.key} bytes`, { limit: LIMITS.key });
  try {
    return decodeURIComponent(text);
  } catch {
    refuse('BAD_REQUEST', 'the URL is not valid UTF-8 after decoding its percent signs: write a % as %25');
  }
}

/**
 * The HTTP status for an error code. The status for all other codes is 503 if the client should try again, and 400 if
 * not.
 */
const STATUS: { readonly [Code in ErrorCode]?: number } = {
  UNAUTHENTICATED: 401,
  DENIED: 403,
  LIMIT_REACHED: 429,
  TIMEOUT: 504,
  INTERNAL: 500,
};

/** Answers requests for keys. Each is an operation of the line protocol, with the same rights and the same limits. */
export class Keys {
  readonly #server: LineServer;
  readonly #waits = new Set<Wait>();

  constructor(server: LineServer) {
    this.#server = server;
  }

  /** `path`: what follows `below` in the URL, as it was sent. */
  async respond(
    below: KeyPath,
    path: string,
    query: string,
    request: IncomingMessage,
    response: ServerResponse,
    connection: Http2Connection,
  ): Promise<void> {
    const outcome = await this.#outcomeOf(below, path, query, request, response, connection).catch(outcomeOf);
    if (response.destroyed || connection.socket.destroyed) return;
    const [status, headers, content] = replyOf(outcome);
    const body = Buffer.from(content);
    connection.addUnread(body.length);
    response.once('close', () => connection.addUnread(-body.length));
    response.writeHead(status, { 'cache-control': 'no-store', 'content-length': body.length, ...headers });
    response.end(body);
  }

  async #outcomeOf(
    below: KeyPath,
    path: string,
    query: string,
    { headers }: IncomingMessage,
    response: ServerResponse,
    connection: Http2Connection,
  ): Promise<Outcome> {
    const { socket, identity } = connection;
    const { extraConnections, service } = this.#server;
    if (extraConnections.has(socket)) return failed(extraConnections.refusal);
    const { fields, wait, waitTimeout, wantsBytes } = readKeyUrl(below, path, query);
    const { authorization } = headers;
    const asker = authorization ? await connection.identify(authorization) : identity;
    if ('code' in asker) return failed(asker);
    connection.caller = asker;
    if (wait !== undefined) {
      const { key, prefix } = fields;
      const watched = { ...(key !== undefined ? { key } : { prefix }), from: wait + 1 };
      const refusal = await this.#change(watched, waitTimeout, asker, response, connection);
      if (refusal !== undefined) return failed(refusal);
    }
    const request = checkRequest(fields, service.stage);
    const bytes = connection.bytesToReserve([request]);
    if (bytes > 0) await new Promise<void>(start => connection.reserveResponse(response, bytes, start));
    const outcome = await this.#ask(request, asker);
    if (!wantsBytes || !outcome.ok || typeof outcome.value !== 'string') return outcome;
    return { ...outcome, value: Buffer.from(bytesOf(outcome.value)) };
  }

  /** Sends a request to the node, and resolves with its outcome. */
  #ask(request: Request, identity: Identity, client?: Client): Promise<Outcome> {
    return new Promise(resolve => {
      const asked = new HttpRequest(this.#server, request, identity, client, resolve);
      this.#server.serve(request, asked);
    });
  }

  /** Resolves when one of the keys has changed or the time is up, or with the failure of the watch. */
  async #change(
    watched: Record<string, unknown>,
    waitTimeout: number,
    identity: Identity,
    response: ServerResponse,
    { receivers }: Http2Connection,
  ): Promise<Failure | undefined> {
    const wait = new Wait();
    this.#waits.add(wait);
    receivers.add(wait);
    response.once('close', () => wait.end());
    const late = setTimeout(() => wait.end(), waitTimeout);
    try {
      const request = checkRequest({ op: 'watch', ...watched }, this.#server.service.stage);
      const outcome = await this.#ask(request, identity, wait);
      if (outcome.ok) return await wait.over;
      // The revision is too old for the history, or is in the future. The client then gets the current keys.
      return isPast(outcome.error.code) ? undefined : outcome.error;
    } finally {
      clearTimeout(late);
      wait.end();
      this.#waits.delete(wait);
      receivers.delete(wait);
    }
  }

  /** The node shuts down: ends all waiting requests with an error. */
  shutDown(): void {
    for (const wait of this.#waits) wait.shutDown();
  }
}

/** A request that came over HTTP. `client`: set for a watch. */
class HttpRequest extends PendingRequest {
  readonly identity: Identity;
  readonly client?: Client;
  readonly #resolve: (outcome: Outcome) => void;
  readonly #late: NodeJS.Timeout;

  constructor(
    server: LineServer,
    request: Request,
    identity: Identity,
    client: Client | undefined,
    resolve: (outcome: Outcome) => void,
  ) {
    super(server, request);
    this.identity = identity;
    if (client !== undefined) this.client = client;
    this.#resolve = resolve;
    this.#late = setTimeout(() => this.timeOut(), Math.min(timeoutOf(request), LONGEST_TIMER));
  }

  protected override reply(outcome: Outcome, onSent?: () => void): void {
    clearTimeout(this.#late);
    this.#resolve(outcome);
    onSent?.();
  }
}

function isPast(code: string): boolean {
  return code === 'COMPACTED' || code === 'FUTURE_REV';
}

/** The client of a watch that ends with its first change. */
class Wait implements Client {
  readonly isFull = false;
  readonly over: Promise<Failure | undefined>;
  #listener: ClientListener | undefined;
  #end: (reason?: Failure) => void = () => {};
  #isGone = false;

  constructor() {
    this.over = new Promise(resolve => {
      this.#end = resolve;
    });
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  push(notification: Notification): void {
    const { revision } = notification;
    const { closed } = revision === undefined ? notification.fields : {};
    if (revision === undefined && closed === undefined) return; // a progress notification
    const { code, message, ...details } = (closed ?? {}) as { code?: ErrorCode; message?: string };
    this.end(code === undefined || isPast(code) ? undefined : failure(code, message ?? '', details));
  }

  setListener(listener: ClientListener): void {
    if (this.#isGone) listener.onGone();
    else this.#listener = listener;
  }

  shutDown(): void {
    this.#listener?.onShutDown();
  }

  end(reason?: Failure): void {
    if (this.#isGone) return;
    this.#isGone = true;
    this.#end(reason);
    this.#listener?.onGone();
  }
}

type Numbers = Readonly<Record<string, number>>;

const TEXT = { 'content-type': 'text/plain; charset=utf-8' };

/**
 * The outcome of an operation as an HTTP response: a value as plain text or as bytes, a list as a reply line of the line protocol.
 */
function replyOf(
  outcome: Outcome,
): [status: number, headers: Record<string, string | number>, content: string | Buffer] {
  if (!outcome.ok) {
    const { code, message, retry } = outcome.error;
    const challenge = code === 'UNAUTHENTICATED' && {
      'www-authenticate': 'Basic realm="raftline", charset="UTF-8"',
    };
    const later = retry && { 'retry-after': 1 };
    return [
      STATUS[code] ?? (retry ? 503 : 400),
      { ...TEXT, ...challenge, ...later },
      `${code}: ${message}\n`,
    ];
  }
  const { rev, key, value, create, mod, version, lease } = outcome;
  const headers = { 'raftline-rev': rev };
  if (key === undefined)
    return [200, { ...headers, 'content-type': 'application/json' }, `${encodeReply(undefined, outcome)}\n`];
  if (value === null) return [404, { ...headers, ...TEXT }, 'there is no such key\n'];
  const numbers = { 'raftline-create': create, 'raftline-mod': mod, 'raftline-version': version };
  const held = lease === undefined ? {} : { 'raftline-lease': lease };
  const all = { ...headers, ...(numbers as Numbers), ...(held as Numbers) };
  return Buffer.isBuffer(value)
    ? [200, { ...all, 'content-type': 'application/octet-stream' }, value]
    : [200, { ...all, ...TEXT }, String(value)];
}
