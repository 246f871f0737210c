import { isIP } from 'node:net';
import { type Address, isLoopback } from '../../../src/wire/address.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { TEXT_HEADERS } from '../../net/exchange.ts';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import type { Http1Exchange } from '../../net/http1-exchange.ts';
import { clientCertificateFailure } from '../../net/tls.ts';
import { acceptHttp1 } from '../http1-server.ts';
import { Readiness } from '../readiness.ts';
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
const PROBE_PATHS: readonly string[] = ['/livez', '/readyz'];

/**
 * Serves health checks, metrics and read-only key access on a separate port. Its connections count towards the limits
 * of the `Frontend`.
 */
export class HttpListener implements ProtocolListener {
  readonly #server: Frontend;
  readonly #keyRoutes: KeyRoutes;
  readonly #metrics: Metrics;
  readonly #readiness: Readiness;
  #listensOnLoopback = true;

  constructor(server: Frontend, node: string, dataDir?: string) {
    this.#server = server;
    this.#keyRoutes = new KeyRoutes(server);
    this.#metrics = new Metrics(server.clock, node, dataDir);
    this.#readiness = new Readiness(server);
    server.meter = this.#metrics;
  }

  /** Resolves with the bound port. */
  listen(address: Address): Promise<number> {
    this.#listensOnLoopback = isLoopback(address.host);
    const main = acceptHttp1(this.#server, 'HTTP', this.#serve);
    const uncertified = acceptHttp1(this.#server, 'HTTP', this.#serveOnlyProbes);
    return this.#server.openPort(address, { alpn: 'http/1.1', main, uncertified });
  }

  readonly #serve = (exchange: Http1Exchange, connection: ClientConnection): void => {
    this.#route(exchange, connection).catch(error => {
      this.#server.log('%s failed: %O', exchange.get(':path'), error);
      exchange.reset();
    });
  };

  /** A kubelet cannot present a client certificate. It gets one response, so that it cannot keep a connection. */
  readonly #serveOnlyProbes = (exchange: Http1Exchange, connection: ClientConnection): void => {
    exchange.response.setHeader('connection', 'close');
    if (PROBE_PATHS.includes(targetOf(exchange).path)) {
      this.#serve(exchange, connection);
      return;
    }
    const { code, message } = clientCertificateFailure(connection.socket);
    exchange.respond(400, TEXT_HEADERS, `${code}: ${message}\n`);
  };

  async #route(exchange: Http1Exchange, connection: ClientConnection): Promise<void> {
    const method = exchange.get(':method');
    connection.record.countRequest(connection.clock.now());
    exchange.response.setHeader('x-content-type-options', 'nosniff').setHeader('cache-control', 'no-store');
    if (method !== 'GET' && method !== 'HEAD') {
      const message = 'the HTTP API is read-only: write keys with raftline, or over the line protocol\n';
      return exchange.respond(405, { ...TEXT_HEADERS, allow: 'GET, HEAD' }, message);
    }
    const { path, query } = targetOf(exchange);
    const basePath = KEY_PATHS.find(keyPath => path === keyPath || path.startsWith(`${keyPath}/`));
    if (basePath !== undefined) {
      if (this.#mayBeDnsRebinding(exchange, connection)) {
        const message = 'unknown host name, rejected to prevent DNS rebinding';
        return exchange.respond(421, TEXT_HEADERS, `${message}: use localhost or an IP address\n`);
      }
      const keyUrl = { basePath, path: path.slice(basePath.length), query };
      return this.#keyRoutes.respond(keyUrl, exchange, connection);
    }
    switch (path) {
      case '/':
        return exchange.respond(200, TEXT_HEADERS, INDEX_PAGE);
      case '/livez':
        return exchange.respond(200, TEXT_HEADERS, 'ok\n');
      case '/readyz': {
        exchange.survivesHalfClose = true;
        const reason = await this.#readiness.check();
        if (exchange.isClosed) return;
        return exchange.respond(reason === undefined ? 200 : 503, TEXT_HEADERS, `${reason ?? 'ok'}\n`);
      }
      case '/metrics': {
        const text = await this.#metrics.render(this.#server);
        return exchange.respond(200, { 'content-type': this.#metrics.contentType }, text);
      }
      default:
        return exchange.respond(404, TEXT_HEADERS, `not found. Available paths:\n\n${INDEX_PAGE}`);
    }
  }

  /**
   * Whether this request may be a DNS rebinding attack, in which a web page points its own host name at this machine to
   * read data that only the local user can reach. Such a request comes from this machine with a foreign Host header. It
   * cannot carry a valid login, so the attack matters only while access control is off.
   */
  #mayBeDnsRebinding(exchange: Http1Exchange, { identity, socket }: ClientConnection): boolean {
    const { security, service } = this.#server;
    const isLocalOnly = this.#listensOnLoopback || (identity.isRemote !== true && !security.isInsecure);
    if (!isLocalOnly || 'encrypted' in socket || service.isAccessControlOn) return false;
    const host = (exchange.get('host') ?? 'localhost').replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
    return !isLoopback(host) && isIP(host) === 0;
  }

  close(): void {
    this.#metrics.close();
  }
}

/** Strips the scheme and host that a proxy may send. The path is not normalised, since a key may contain `..`. */
function targetOf(exchange: Http1Exchange): { readonly path: string; readonly query: string } {
  const url = (exchange.get(':path') ?? '/').replace(/^https?:\/\/[^/?]*/i, '');
  const queryStart = url.indexOf('?');
  if (queryStart === -1) return { path: url, query: '' };
  return { path: url.slice(0, queryStart), query: url.slice(queryStart + 1) };
}
