import { createServer, type IncomingMessage, ServerResponse } from 'node:http';
import type { ClientConnection } from '../net/client-connection.ts';
import type { Acceptor, Frontend } from '../net/frontend.ts';
import type { Http1Exchange } from '../net/http1-exchange.ts';
import { Http1Stream } from '../net/http1-stream.ts';
import { rejectOtherProtocols } from './other-protocols.ts';

function streamOf({ socket }: IncomingMessage): Http1Stream {
  return socket as unknown as Http1Stream;
}

/** Also covers the responses that `node:http` sends without a `request` event, such as 417 Expectation Failed. */
class TrackedResponse<Request extends IncomingMessage> extends ServerResponse<Request> {
  constructor(...args: [request: Request]) {
    super(...args);
    streamOf(this.req).beginResponse(this);
  }
}

/** Speaks HTTP/1.1 on the HTTP port and the etcd port. `protocolName` tells other clients what the port is for. */
export function acceptHttp1(
  frontend: Frontend,
  protocolName: string,
  handle: (exchange: Http1Exchange, connection: ClientConnection) => void,
): Acceptor {
  const http = createServer({ ServerResponse: TrackedResponse }, request => {
    const { connection, exchange } = streamOf(request);
    if (exchange === undefined || connection.socket.destroyed) return;
    frontend.limitByHeap(connection);
    handle(exchange, connection);
  });
  rejectOtherProtocols(http, protocolName, frontend);
  return connection => {
    const stream = new Http1Stream(connection);
    http.emit('connection', stream);
    return stream;
  };
}
