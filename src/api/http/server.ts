import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP, type Server } from 'node:net';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import { createHttpPort } from '../../net/http-port.ts';
import { openPort } from '../../net/open-port.ts';
import { type Address, isLoopback } from '../../wire/address.ts';
import { Http1Server } from '../http1-server.ts';
import { localStatus, unreadyReason } from '../readiness.ts';
import { type KeyPath, KeyRoutes } from './keys.ts';
import { Metrics } from './metrics.ts';

const INDEX_PAGE = `/livez           200 while this process works
/readyz          200 while this node can serve requests; otherwise 503 and the reason
/metrics         metrics for Prometheus
/keys/app/db     the value of the key /app/db
/keys/app/       the keys that begin with /app/, as JSON
/keys/…?wait=42  the same, after the next change since revision 42
/changes/app/    what has happened to these keys, when, and who did it, as JSON
`;

const KEY_PATHS: readonly KeyPath[] = ['/keys', '/changes'];

/**
 * Serves health checks, metrics and read-only key access on a separate port. Its connections count towards the limits
 * of the `Frontend`.
 */
export class HttpListener implements ProtocolListener {
  readonly #server: Frontend;
  readonly #http: Http1Server;
  readonly #listener: Server;
  readonly #keyRoutes: KeyRoutes;
  readonly #metrics: Metrics;
  #listensOnLoopback = true;

  constructor(server: Frontend, node: string, dataDir?: string) {
    this.#server = server;
    this.#keyRoutes = new KeyRoutes(server);
    this.#metrics = new Metrics(server.clock, node, dataDir);
    server.meter = this.#metrics;
    this.#http = new Http1Server(server, 'HTTP', (request, response, connection) => {
      this.#route(request, response, connection).catch(error => {
        server.log('%s failed: %O', request.url, error);
        response.destroy();
      });
    });
    this.#listener = createHttpPort(server, this.#http);
  }

  /** Resolves with the bound port. */
  listen(address: Address): Promise<number> {
    this.#listensOnLoopback = isLoopback(address.host);
    return openPort(this.#listener, address, this.#server.log);
  }

  async #route(
    request: IncomingMessage,
    response: ServerResponse,
    connection: HttpConnection,
  ): Promise<void> {
    connection.record.countRequest();
    request.resume(); // ignores the body
    response.setHeader('x-content-type-options', 'nosniff');
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD');
      const message = 'the HTTP API is read-only: write keys with raftline, or over the line protocol\n';
      return sendText(response, 405, message);
    }
    // Strip the scheme and host that a proxy may send. The path is not normalised, since a key may contain `..`.
    const url = (request.url ?? '/').replace(/^https?:\/\/[^/?]*/i, '');
    const queryStart = url.indexOf('?');
    const path = queryStart === -1 ? url : url.slice(0, queryStart);
    const basePath = KEY_PATHS.find(keyPath => path === keyPath || path.startsWith(`${keyPath}/`));
    if (basePath !== undefined) {
      if (this.#mayBeDnsRebinding(request, connection)) {
        const message = 'unknown host name, rejected to prevent DNS rebinding';
        return sendText(response, 421, `${message}: use localhost or an IP address\n`);
      }
      const query = queryStart === -1 ? '' : url.slice(queryStart + 1);
      const keyUrl = { basePath, path: path.slice(basePath.length), query };
      return this.#keyRoutes.respond(keyUrl, request, response, connection);
    }
    switch (path) {
      case '/':
        return sendText(response, 200, INDEX_PAGE);
      case '/livez':
        return sendText(response, 200, 'ok\n');
      case '/readyz': {
        const reason = unreadyReason(localStatus(this.#server.service));
        return sendText(response, reason === undefined ? 200 : 503, `${reason ?? 'ok'}\n`);
      }
      case '/metrics': {
        const text = await this.#metrics.render(localStatus(this.#server.service), this.#server);
        return sendText(response, 200, text, this.#metrics.contentType);
      }
      default:
        return sendText(response, 404, `not found. Available paths:\n\n${INDEX_PAGE}`);
    }
  }

  /**
   * Whether this request may be a DNS rebinding attack, in which a web page points its own host name at this machine to
   * read data that only the local user can reach. Such a request comes from this machine with a foreign Host header. It
   * cannot carry a valid login, so the attack matters only while access control is off.
   */
  #mayBeDnsRebinding({ headers }: IncomingMessage, { identity, socket }: HttpConnection): boolean {
    const { security, service } = this.#server;
    const isLocalOnly = this.#listensOnLoopback || (identity.isRemote !== true && !security.isInsecure);
    if (!isLocalOnly || 'encrypted' in socket || service.isAccessControlOn) return false;
    const host = (headers.host ?? 'localhost').replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
    return !isLoopback(host) && isIP(host) === 0;
  }

  sweep(now: number): void {
    this.#http.sweep(now);
  }

  shutDown(): void {
    this.#listener.close();
    this.#http.shutDown();
    this.#keyRoutes.shutDown();
  }

  close(): void {
    this.#metrics.close();
  }
}

function sendText(
  response: ServerResponse,
  status: number,
  text: string,
  type = 'text/plain; charset=utf-8',
): void {
  const body = Buffer.from(text);
  response.writeHead(status, {
    'content-type': type,
    'content-length': body.length,
    'cache-control': 'no-store',
  });
  response.end(body);
}
