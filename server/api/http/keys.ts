import { decodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { type ErrorCode, type Failure, failure, rejectRequest } from '../../../src/wire/errors.ts';
import { DEFAULT_HTTP_WAIT_MS, LIMITS, MAX_HTTP_WAIT_MS } from '../../../src/wire/limits.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../../src/wire/reply.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { COSTS } from '../../memory/admission.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { type ResponseHeaders, TEXT_HEADERS } from '../../net/exchange.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { Http1Exchange } from '../../net/http1-exchange.ts';
import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import type { Client, Identity, Notification } from '../../ports/requests.ts';
import { PendingRequest } from '../pending-request.ts';
import { encodeReplyLine } from '../reply-line.ts';

export type KeyPath = '/keys' | '/changes';

/** `path` is the undecoded part of the URL after `basePath`. */
type KeyUrl = { readonly basePath: KeyPath; readonly path: string; readonly query: string };

/** A URL translated into request fields. */
interface KeyQuery {
  readonly fields: Record<string, unknown>;
  /** Set if the request must first wait for a change after this revision. */
  readonly wait?: { readonly afterRev: number; readonly timeoutMs: number };
  /** Whether to respond with the decoded bytes of a binary value. */
  readonly wantsBytes?: boolean;
}

/** URL parameters that are in neither of these sets are strings. */
const NUMBER_PARAMETERS: ReadonlySet<string> = new Set(['depth', 'from', 'limit', 'timeout', 'wait']);
const BOOLEAN_PARAMETERS: ReadonlySet<string> = new Set(['bytes', 'values']);

/**
 * Parses the query and the path after `/keys` or `/changes`. A path that ends with a slash lists that prefix. Keys
 * are not file names, so `..` and `//` are not normalised. Throws BAD_REQUEST.
 */
function parseKeyUrl({ basePath, path, query }: KeyUrl): KeyQuery {
  const queryParameters = parseQuery(query);
  // The operation must not come from the URL: any web page can make a browser send a GET request.
  if ('op' in queryParameters)
    rejectRequest('BAD_REQUEST', 'the HTTP API is read-only: omit op, and write keys with raftline', {
      field: 'op',
    });
  const { wait, timeout, bytes, ...otherParameters } = queryParameters;
  const hasKeyInQuery = 'key' in queryParameters || 'prefix' in queryParameters;
  if (hasKeyInQuery && path !== '' && path !== '/')
    rejectRequest('BAD_REQUEST', 'name the key in the path or in the query, not in both');
  const selector = hasKeyInQuery ? {} : selectorFromPath(path);
  // Pass `wait` through, so that the node rejects it as an unknown field of `changes`.
  if (basePath === '/changes') return { fields: { ...selector, ...queryParameters, op: 'changes' } };
  const isList = 'prefix' in queryParameters || 'prefix' in selector;
  const values = isList && { values: true };
  const fields = { ...selector, ...values, ...otherParameters, op: isList ? 'list' : 'get' };
  if (bytes !== undefined && (isList || typeof bytes !== 'boolean'))
    rejectRequest('BAD_REQUEST', 'bytes applies only to a single key, as in /keys/app/keystore?bytes', {
      field: 'bytes',
    });
  const wantsBytes = bytes === true;
  if (wait === undefined)
    return { fields: { ...fields, ...(timeout !== undefined && { timeout }) }, wantsBytes };
  if (!Number.isSafeInteger(wait))
    rejectRequest('BAD_REQUEST', 'wait must be a revision, as in ?wait=42', { field: 'wait' });
  const waitTimeout = timeout ?? DEFAULT_HTTP_WAIT_MS;
  if (!Number.isSafeInteger(waitTimeout))
    rejectRequest('BAD_REQUEST', 'timeout must be a number of milliseconds', { field: 'timeout' });
  const timeoutMs = Math.min(Number(waitTimeout), MAX_HTTP_WAIT_MS);
  return { fields, wait: { afterRev: Number(wait), timeoutMs }, wantsBytes };
}

function selectorFromPath(path: string): { readonly key: string } | { readonly prefix: string } {
  const name = percentDecode(path);
  return name === '' || name.endsWith('/') ? { prefix: name } : { key: name };
}

function parseQuery(query: string): Record<string, unknown> {
  const parameters: Record<string, unknown> = {};
  for (const part of query.split('&')) {
    if (part === '') continue;
    const equals = part.indexOf('=');
    const name = percentDecode(equals === -1 ? part : part.slice(0, equals));
    // A plus means a space in a query, but not in a path.
    const text = equals === -1 ? '' : percentDecode(part.slice(equals + 1).replaceAll('+', ' '));
    if (Object.hasOwn(parameters, name)) rejectRequest('BAD_REQUEST', `${name} is given twice in the URL`);
    Object.defineProperty(parameters, name, { value: parseParameter(name, text), enumerable: true });
  }
  return parameters;
}

function parseParameter(name: string, text: string): unknown {
  if (NUMBER_PARAMETERS.has(name)) return /^\d{1,16}$/.test(text) ? Number(text) : text;
  if (BOOLEAN_PARAMETERS.has(name)) return text === 'false' ? false : text === '' || text === 'true' || text;
  return text;
}

/** Throws if the text is far longer than a percent-encoded key can be, or if the result is not UTF-8. */
function percentDecode(text: string): string {
  if (text.length > LIMITS.key * 9)
    rejectRequest('TOO_LARGE', `the key exceeds ${LIMITS.key} bytes`, { limit: LIMITS.key });
  try {
    return decodeURIComponent(text);
  } catch {
    rejectRequest('BAD_REQUEST', 'the URL is not valid UTF-8 after percent-decoding: write a % as %25');
  }
}

/** Other error codes map to 503 if they are retryable, and to 400 otherwise. */
const HTTP_STATUS: { readonly [Code in ErrorCode]?: number } = {
  UNAUTHENTICATED: 401,
  DENIED: 403,
  LIMIT_REACHED: 429,
  TIMEOUT: 504,
  INTERNAL: 500,
};

const LOGIN_REQUIRED = failed(
  failure(
    'UNAUTHENTICATED',
    'this request has no login: use HTTP Basic authentication, as in curl --user NAME',
  ),
);

/** Serves the key routes. Each maps to an operation of the line protocol, with the same permissions and limits. */
export class KeyRoutes {
  readonly #server: Frontend;

  constructor(server: Frontend) {
    this.#server = server;
  }

  async respond(url: KeyUrl, exchange: Http1Exchange, connection: ClientConnection): Promise<void> {
    const outcome = await this.#handle(url, exchange, connection).catch(outcomeOfError);
    if (outcome === undefined || exchange.isClosed || connection.socket.destroyed) return;
    exchange.respond(...toHttpResponse(outcome));
  }

  /** Resolves with undefined if the client has gone. */
  async #handle(
    url: KeyUrl,
    exchange: Http1Exchange,
    connection: ClientConnection,
  ): Promise<Outcome | undefined> {
    if (connection.overflow !== undefined) return failed(connection.overflow.rejection);
    const { fields, wait, wantsBytes } = parseKeyUrl(url);
    const caller = await connection.authenticate(exchange.get('authorization') || undefined);
    if ('code' in caller) return failed(caller);
    connection.caller = caller;
    const credential = caller.login ?? caller.node ?? caller.user ?? caller.ignoredUser;
    if (credential === undefined && this.#server.service.isAccessControlOn) return LOGIN_REQUIRED;
    const request = checkRequest(fields, this.#server.service.stage);
    if (wait !== undefined) {
      const { key, prefix } = fields;
      const watched = { ...(key !== undefined ? { key } : { prefix }), from: wait.afterRev + 1 };
      const watchFailure = await this.#waitForChange(watched, wait.timeoutMs, caller, exchange, connection);
      if (watchFailure !== undefined) return failed(watchFailure);
      // A read would keep the closed connection in memory until this node has caught up with its leader.
      if (exchange.isClosed) return undefined;
    }
    const turn = exchange.admit(COSTS.http).beforeServing(request);
    if (turn !== undefined) await new Promise<void>(turn);
    const outcome = await this.#execute(request, caller);
    if (!wantsBytes || !outcome.ok || typeof outcome.value !== 'string') return outcome;
    return { ...outcome, value: Buffer.from(decodeBinaryValue(outcome.value)) };
  }

  #execute(request: Request, identity: Identity, client?: Client): Promise<Outcome> {
    return new Promise(resolve => {
      const onOutcome = (outcome: Outcome, onSent?: () => void): void => {
        resolve(outcome);
        onSent?.();
      };
      new PendingRequest(this.#server, request, identity, onOutcome, client).execute();
    });
  }

  /** Resolves when a watched key changes or the wait times out, or with the failure of the watch. */
  async #waitForChange(
    watched: Record<string, unknown>,
    timeoutMs: number,
    identity: Identity,
    { response }: Http1Exchange,
    connection: ClientConnection,
  ): Promise<Failure | undefined> {
    const longPoll = new LongPoll(connection);
    response.once('close', () => longPoll.end());
    const timer = this.#server.clock.after(timeoutMs, () => longPoll.end());
    try {
      const request = checkRequest({ op: 'watch', ...watched }, this.#server.service.stage);
      const outcome = await this.#execute(request, identity, longPoll);
      if (outcome.ok) return await longPoll.done;
      // If the revision is compacted or in the future, skip the wait and return the current keys.
      return isOutsideHistory(outcome.error.code) ? undefined : outcome.error;
    } finally {
      timer.stop();
      longPoll.end();
    }
  }
}

function isOutsideHistory(code: string): boolean {
  return code === 'COMPACTED' || code === 'FUTURE_REV';
}

/** Receives the notifications of a watch, and completes at the first event. */
class LongPoll extends Receiver {
  readonly isFull = false;
  readonly isStalled = false;
  #resolve: (reason?: Failure) => void = () => {};
  readonly done = new Promise<Failure | undefined>(resolve => {
    this.#resolve = resolve;
  });

  push([notification]: readonly Notification[]): void {
    if (notification === undefined) return;
    const closed = closeReasonOf(notification);
    if (closed !== undefined) this.end(isOutsideHistory(closed.code) ? undefined : closed);
    else if (notification.revision !== undefined) this.end();
  }

  end(reason?: Failure): void {
    this.#resolve(reason);
    this.close();
  }
}

/** A value is sent as plain text or raw bytes, and a list as its JSON reply line. */
function toHttpResponse(
  outcome: Outcome,
): [status: number, headers: ResponseHeaders, content: string | Buffer] {
  if (!outcome.ok) {
    const { code, message, retry } = outcome.error;
    const challenge = code === 'UNAUTHENTICATED' && {
      'www-authenticate': 'Basic realm="raftline", charset="UTF-8"',
    };
    const retryAfter = retry && { 'retry-after': 1 };
    const status = HTTP_STATUS[code] ?? (retry ? 503 : 400);
    return [status, { ...TEXT_HEADERS, ...challenge, ...retryAfter }, `${code}: ${message}\n`];
  }
  const { rev, key, value, create, mod, version, lease } = outcome;
  const headers = { 'raftline-rev': rev };
  if (key === undefined) {
    const line = encodeReplyLine(undefined, outcome);
    const body = typeof line === 'string' ? `${line}\n` : Buffer.concat([Buffer.from(line.head), line.tail]);
    return [200, { ...headers, 'content-type': 'application/json' }, body];
  }
  if (value === null) return [404, { ...headers, ...TEXT_HEADERS }, 'there is no such key\n'];
  const revisionHeaders = { 'raftline-create': create, 'raftline-mod': mod, 'raftline-version': version };
  const leaseHeader = lease === undefined ? {} : { 'raftline-lease': lease };
  const allHeaders = { ...headers, ...revisionHeaders, ...leaseHeader } as Record<string, number>;
  return Buffer.isBuffer(value)
    ? [200, { ...allHeaders, 'content-type': 'application/octet-stream' }, value]
    : [200, { ...allHeaders, ...TEXT_HEADERS }, String(value)];
}
