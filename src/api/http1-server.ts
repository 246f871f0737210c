import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Frontend } from '../net/frontend.ts';
import type { HttpConnection } from '../net/http-connection.ts';
import { rejectOtherProtocols } from './other-protocols.ts';

const HEADERS_TIMEOUT_MS = 30_000;

/** May return a function to call once the response is complete or its connection has closed. */
type RequestHandler = (
  request: IncomingMessage,
  response: ServerResponse,
  connection: HttpConnection,
) => (() => void) | undefined;

/** Speaks HTTP/1.1 on connections that the `Frontend` has admitted, for the HTTP port and the etcd port. */
export class Http1Server {
  readonly #http: Server;
  readonly #connections = new WeakMap<Socket, HttpConnection>();
  #isShuttingDown = false;

  /** `protocolName` tells a client that does not speak HTTP what the port is for. */
  constructor(frontend: Frontend, protocolName: string, requestTimeout: number, handle: RequestHandler) {
    const timeouts = {
      headersTimeout: HEADERS_TIMEOUT_MS,
      requestTimeout,
      connectionsCheckingInterval: 5_000,
    };
    this.#http = createServer(timeouts, (request, response) => {
      const connection = this.#connections.get(request.socket);
      if (connection === undefined)
        throw new Error('broken invariant: received a request on an unregistered connection');
      let onClosed: (() => void) | undefined;
      connection.trackResponse(response, () => onClosed?.());
      if (connection.socket.destroyed) return;
      if (this.#isShuttingDown) response.setHeader('connection', 'close');
      onClosed = handle(request, response, connection);
    });
    rejectOtherProtocols(this.#http, protocolName, frontend);
    // This server never listens itself, but Node.js enforces timeouts only after the `listening` event.
    this.#http.emit('listening');
  }

  accept(connection: HttpConnection): void {
    this.#connections.set(connection.socket, connection);
    this.#http.emit('connection', connection.socket);
  }

  sweep(): void {
    if (this.#isShuttingDown) this.#http.closeIdleConnections();
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    this.#http.close();
  }
}
