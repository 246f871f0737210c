import type { Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { failure } from '../wire/errors.ts';
import { encodeReply, failed } from '../wire/reply.ts';

/** Milliseconds that a client has to close a connection that was refused. */
const LINGER_MS = 2_000;

/** The status for each error of Node.js about a request. It is 400 for the others. */
const STATUS_LINES: Readonly<Record<string, string>> = {
  ERR_HTTP_REQUEST_TIMEOUT: '408 Request Timeout',
  HPE_CHUNK_EXTENSIONS_OVERFLOW: '413 Payload Too Large',
  HPE_HEADER_OVERFLOW: '431 Request Header Fields Too Large',
};

/** An error of a connection before or in a request. `rawPacket` has the bytes that are no HTTP. */
type ClientError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

/**
 * Tells clients that speak no HTTP, such as a person with `nc`, what this port speaks and which port takes lines. Other
 * bad requests are refused as Node.js does it by default.
 */
export function rejectOtherProtocols(
  http: Server,
  protocolName: string,
  frontend: { readonly port: number | undefined },
): void {
  const lastResponses = new WeakMap<Duplex, ServerResponse>();
  http.on('request', ({ socket }, response) => lastResponses.set(socket, response));
  http.on('clientError', (error: ClientError, socket: Duplex) => {
    // More of the input that was refused.
    if (socket.writableEnded) return;
    const response = lastResponses.get(socket);
    // A refusal must not end up inside another response.
    if (!socket.writable || response?.writableFinished === false) {
      socket.destroy(error);
      return;
    }
    const message = `this port speaks ${protocolName}, and takes no lines: send them to port ${frontend.port} (serve --listen)`;
    const isNotHttp = response === undefined && error.code === 'HPE_INVALID_METHOD';
    if (isNotHttp && isLineProtocol(error.rawPacket))
      socket.end(`${encodeReply(null, failed(failure('BAD_REQUEST', message)))}\n`);
    else {
      const type = isNotHttp ? 'Content-Type: text/plain; charset=utf-8\r\n' : '';
      const head = `HTTP/1.1 ${STATUS_LINES[error.code ?? ''] ?? '400 Bad Request'}\r\nConnection: close\r\n${type}`;
      socket.end(`${head}\r\n${isNotHttp ? `${message}\n` : ''}`);
    }
    // Closing the socket while input comes would reset the connection, and the client could lose the answer.
    socket.resume();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  });
}

/** Whether the first line is one of raftline's own protocol. The methods of HTTP are written in capitals. */
function isLineProtocol(bytes: Buffer | undefined): boolean {
  const [first = ''] = (bytes?.toString('latin1', 0, 1_024) ?? '').trimStart().split('\n', 1);
  return /^[a-z{]/.test(first) && !/ HTTP\/\d\.\d\r?$/.test(first);
}
