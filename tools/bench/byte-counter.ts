import { createServer, type IncomingMessage, type Server } from 'node:http';
import { type AddressInfo, connect, createServer as createWay, type Socket } from 'node:net';
import { formatAddress, parseAddress } from '../../src/wire/address.ts';

/**
 * A proxy that counts the bytes of its connections, without the headers of TCP and IP. Nodes reach each other through it
 * with HTTP CONNECT, as in the lab. Connections without HTTP go to one fixed server.
 */
export class ByteCounter {
  bytes = 0;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  constructor() {
    this.#server = createServer();
    this.#server.on('connect', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      socket.write('HTTP/1.1 200 Connected\r\n\r\n');
      this.#relay(socket, request.url ?? '', head);
    });
  }

  /** Resolves with the port on which the proxy listens. */
  listen(): Promise<number> {
    return new Promise(resolve => {
      this.#server.listen(0, '127.0.0.1', () => resolve((this.#server.address() as AddressInfo).port));
    });
  }

  /** Opens a port that leads to a server through the proxy. */
  async proxyTo(target: string): Promise<{ readonly address: string; close(): void }> {
    const proxy = createWay(socket => this.#relay(socket, target, Buffer.alloc(0)));
    await new Promise<void>(resolve => proxy.listen(0, '127.0.0.1', resolve));
    const { port } = proxy.address() as AddressInfo;
    return { address: formatAddress({ host: '127.0.0.1', port }), close: () => proxy.close() };
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #relay(downstream: Socket, target: string, head: Buffer): void {
    const upstream = connect({ ...parseAddress(target), noDelay: true });
    downstream.setNoDelay(true);
    this.bytes += head.length;
    upstream.write(head);
    for (const [from, to] of [
      [downstream, upstream],
      [upstream, downstream],
    ] as const) {
      this.#sockets.add(from);
      from.on('data', chunk => {
        this.bytes += chunk.length;
      });
      from.on('error', () => to.destroy());
      from.on('close', () => {
        this.#sockets.delete(from);
        to.destroy();
      });
      from.pipe(to);
    }
  }
}
