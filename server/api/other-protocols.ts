import type { Server } from 'node:http';
import { failure } from '../../src/wire/errors.ts';
import { encodeReply, failed } from '../../src/wire/reply.ts';
import { LINGER_MS } from '../net/client-limits.ts';
import type { Frontend } from '../net/frontend.ts';
import type { Http1Stream } from '../net/http1-stream.ts';

/** The HTTP status for each Node.js parser error code. The default is 400. */
const STATUS_LINES: Readonly<Record<string, string>> = {
  ERR_HTTP_REQUEST_TIMEOUT: '408 Request Timeout',
  HPE_CHUNK_EXTENSIONS_OVERFLOW: '413 Payload Too Large',
  HPE_HEADER_OVERFLOW: '431 Request Header Fields Too Large',
};

type ClientError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

/**
 * Tells a client that does not speak HTTP, such as someone using `nc`, what this port is for and where the line
 * protocol is served. Other malformed requests get the default response of Node.js.
 */
export function rejectOtherProtocols(
  http: Server,
  protocolName: string,
  frontend: Pick<Frontend, 'port' | 'clock'>,
): void {
  http.on('clientError', (error: ClientError, socket: Http1Stream) => {
    // Ignore further input after a rejection.
    if (socket.writableEnded) return;
    // The rejection must not end up in the middle of another response.
    if (!socket.writable || socket.exchange?.response.writableFinished === false) {
      socket.destroy(error);
      return;
    }
    const message = `this port speaks ${protocolName}, not the line protocol: send JSON lines to port ${frontend.port} (serve --listen)`;
    const isNotHttp = socket.isFirstRequest && error.code === 'HPE_INVALID_METHOD';
    if (isNotHttp && isLineProtocol(error.rawPacket))
      socket.end(`${encodeReply(null, failed(failure('BAD_REQUEST', message)))}\n`);
    else {
      const type = isNotHttp ? 'Content-Type: text/plain; charset=utf-8\r\n' : '';
      const head = `HTTP/1.1 ${STATUS_LINES[error.code ?? ''] ?? '400 Bad Request'}\r\nConnection: close\r\n${type}`;
      socket.end(`${head}\r\n${isNotHttp ? `${message}\n` : ''}`);
    }
    const timer = frontend.clock.after(LINGER_MS, () => socket.destroy());
    socket.once('close', () => timer.stop());
  });
}

/** HTTP methods are upper case, whereas a request of the line protocol starts with `{` or a lower-case word. */
function isLineProtocol(bytes: Buffer | undefined): boolean {
  const [first = ''] = (bytes?.toString('latin1', 0, 1_024) ?? '').trimStart().split('\n', 1);
  return /^[a-z{]/.test(first) && !/ HTTP\/\d\.\d\r?$/.test(first);
}
