import { createServer, type IncomingMessage, type Server, ServerResponse } from 'node:http';
import type { Frontend } from '../net/frontend.ts';
import type { HttpConnection } from '../net/http-connection.ts';
import { Http1Stream } from '../net/http1-stream.ts';
import { rejectOtherProtocols } from './other-protocols.ts';

type RequestHandler = (
  request: IncomingMessage,
  response: ServerResponse,
  connection: HttpConnection,
) => void;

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

/** Speaks HTTP/1.1 on connections that the `Frontend` has admitted, for the HTTP port and the etcd port. */
export class Http1Server {
  readonly #http: Server;
  readonly #streams = new Set<Http1Stream>();
  #isShuttingDown = false;

  /** `protocolName` tells a client that does not speak HTTP what the port is for. */
  constructor(frontend: Frontend, protocolName: string, handle: RequestHandler) {
    this.#http = createServer({ ServerResponse: TrackedResponse }, (request, response) => {
      const { connection } = streamOf(request);
      if (connection.socket.destroyed) return;
      if (this.#isShuttingDown) response.setHeader('connection', 'close');
      handle(request, response, connection);
    });
    rejectOtherProtocols(this.#http, protocolName, frontend);
  }

  accept(connection: HttpConnection): void {
    const stream = new Http1Stream(connection);
    this.#streams.add(stream);
    stream.once('close', () => this.#streams.delete(stream));
    this.#http.emit('connection', stream);
  }

  sweep(now: number): void {
    for (const stream of this.#streams) {
      if (this.#isShuttingDown && stream.isIdle) stream.destroy();
      else stream.sweep(now);
    }
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    for (const stream of this.#streams) if (stream.isIdle) stream.destroy();
  }
}
