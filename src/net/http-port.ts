import type { Server, Socket } from 'node:net';
import type { Frontend } from './frontend.ts';
import type { HttpConnection } from './http-connection.ts';
import type { Protocol } from './protocol-sniffer.ts';

const TCP_KEEP_ALIVE_MS = 60_000;

interface HttpServer {
  accept(connection: HttpConnection): void;
}

/** A further port of a node. The `Frontend` admits each connection, and performs its TLS handshake, before a server gets it. */
export function createHttpPort(frontend: Frontend, http1: HttpServer, http2?: HttpServer): Server {
  const start = (socket: Socket, protocol: Protocol, isOverflow: boolean): void => {
    const server = (protocol === 'http2' && http2) || http1;
    const serve = (connection: HttpConnection): void => server.accept(connection);
    frontend.addHttpConnection(socket, isOverflow, serve, server === http1 ? 'http' : 'grpc');
  };
  // Each server decides for itself what to do when a client half-closes its connection.
  const options = {
    allowHalfOpen: true,
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: TCP_KEEP_ALIVE_MS,
  };
  return frontend.platform.network.createServer(options, socket => {
    socket.on('error', error => frontend.log('%s', error.message));
    frontend.admit(
      socket,
      start,
      http2 === undefined ? { alpn: 'http/1.1' } : { acceptsHttp2: true, alpn: 'both' },
    );
  });
}
