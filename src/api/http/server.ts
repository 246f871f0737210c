import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { openPort } from '../../net/open-port.ts';
import { refuseOtherProtocols } from '../lines/other-protocols.ts';
import { localStatus, unreadyReason } from '../readiness.ts';
import type { Gate, Http2Connection, LineServer } from '../lines/server.ts';
import { type Address, isLoopback } from '../../wire/address.ts';
import { type KeyPath, Keys } from './keys.ts';
import { Metrics } from './metrics.ts';

/** Milliseconds that a client has to send a request. */
const REQUEST_TIMEOUT = 30_000;

const INDEX = `/livez           200 while this process works
/readyz          200 while this node can serve requests; otherwise 503 and the reason
/metrics         metrics for Prometheus
/keys/app/db     the value of the key /app/db
/keys/app/       the keys that begin with /app/, as JSON
/keys/…?wait=42  the same, after the next change since revision 42
/changes/app/    what has happened to these keys, when, and who did it, as JSON
`;

const KEY_PATHS: readonly KeyPath[] = ['/keys', '/changes'];

/**
 * Serves HTTP on a separate port: health, metrics, and the keys, which can only be read. Connections count towards
 * the limits of the `LineServer`, and requests are handled like all others.
 */
export class HttpListener implements Gate {
  readonly #server: LineServer;
  readonly #http: Server;
  readonly #keys: Keys;
  readonly #metrics: Metrics;
  readonly #connections = new WeakMap<Socket, Http2Connection>();
  #isLocal = true;
  #isEnding = false;

  /** `node`: its id. `data`: its data directory, if it has one. */
  constructor(server: LineServer, node: string, data?: string) {
    this.#server = server;
    this.#keys = new Keys(server);
    this.#metrics = new Metrics(node, data);
    server.meter = this.#metrics;
    const timeouts = {
      headersTimeout: REQUEST_TIMEOUT,
      requestTimeout: REQUEST_TIMEOUT,
      connectionsCheckingInterval: 5_000,
    };
    this.#http = createServer({ ...timeouts, noDelay: true, keepAlive: true }, (request, response) => {
      this.#route(request, response).catch(error => {
        server.log('%s failed: %O', request.url, error);
        response.destroy();
      });
    });
    refuseOtherProtocols(this.#http, 'HTTP', server);
    // The `LineServer` counts each connection and does its TLS handshake. Then HTTP begins.
    const [begin] = this.#http.listeners('connection');
    this.#http.removeAllListeners('connection').on('connection', (socket: Socket) => {
      socket.on('error', error => server.log('%s', error.message));
      const start = (ready: Socket, _protocol: unknown, isExtra: boolean) => {
        const serve = (connection: Http2Connection) => {
          this.#connections.set(ready, connection);
          begin?.call(this.#http, ready);
        };
        server.addHttp2(ready, isExtra, serve, 'http');
      };
      server.admit(socket, start, { alpn: 'http/1.1' });
    });
  }

  /** Resolves with the port that was opened, which the system chooses where the address says 0. */
  listen(address: Address): Promise<number> {
    this.#isLocal = isLoopback(address.host);
    return openPort(this.#http, address, this.#server.log);
  }

  async #route(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const connection = this.#connections.get(request.socket);
    if (connection === undefined) throw new Error('broken invariant: a connection that was not admitted');
    connection.trackResponse(response);
    if (connection.socket.destroyed) return;
    connection.record.count();
    request.resume(); // ignores the body
    response.setHeader('x-content-type-options', 'nosniff');
    if (this.#isEnding) response.setHeader('connection', 'close');
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD');
      reply(response, 405, 'HTTP can only read: change keys with raftline, or with lines of JSON\n');
      return;
    }
    // A proxy may send the whole URL. It is not normalised: a key may have `..` in it.
    const url = (request.url ?? '/').replace(/^https?:\/\/[^/?]*/i, '');
    const mark = url.indexOf('?');
    const path = mark === -1 ? url : url.slice(0, mark);
    const below = KEY_PATHS.find(each => path === each || path.startsWith(`${each}/`));
    if (below !== undefined) {
      if (this.#isMisled(request, connection)) {
        const words = 'this node does not know this host name, and a web page may have sent the request';
        reply(response, 421, `${words}: ask for localhost, or for its IP address\n`);
        return;
      }
      const query = mark === -1 ? '' : url.slice(mark + 1);
      await this.#keys.respond(below, path.slice(below.length), query, request, response, connection);
      return;
    }
    // A pipelined response is built only when those before it have been sent.
    if (response.socket === null) await once(response, 'socket');
    switch (path) {
      case '/':
        return reply(response, 200, INDEX);
      case '/livez':
        return reply(response, 200, 'ok\n');
      case '/readyz': {
        const reason = unreadyReason(localStatus(this.#server.service));
        return reply(response, reason === undefined ? 200 : 503, `${reason ?? 'ok'}\n`);
      }
      case '/metrics': {
        const text = await this.#metrics.text(localStatus(this.#server.service), this.#server);
        return reply(response, 200, text, this.#metrics.contentType);
      }
      default:
        return reply(response, 404, `there is nothing at this path. The paths are:\n\n${INDEX}`);
    }
  }

  /**
   * Whether a web page may have made a browser send this request. With DNS rebinding, a page lets its own host name
   * point to this machine, and so reads data that only the user can reach. Such a request comes from this machine, with
   * a foreign host name. It can have any header, but no valid login, so it only matters while access control is off.
   */
  #isMisled({ headers }: IncomingMessage, { identity, socket }: Http2Connection): boolean {
    const { security, service } = this.#server;
    const isFromHere = this.#isLocal || (identity.isRemote !== true && !security.isInsecure);
    if (!isFromHere || 'encrypted' in socket || service.isGuarded) return false;
    const host = (headers.host ?? 'localhost').replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
    return !isLoopback(host) && isIP(host) === 0;
  }

  sweep(): void {
    if (this.#isEnding) this.#http.closeIdleConnections();
  }

  shutDown(): void {
    this.#isEnding = true;
    this.#http.close();
    this.#keys.shutDown();
  }

  close(): void {
    this.#metrics.close();
    this.#http.closeAllConnections();
  }
}

function reply(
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
