import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { parseAddress } from '../../src/wire/address.ts';

/** Proxies that count the bytes of their connections, without the headers of TCP and IP. */
export class ByteCounter {
  bytes = 0;
  readonly #servers: Server[] = [];

  /** Resolves with the address of an HTTP CONNECT proxy, through which nodes reach each other as in the lab. */
  peerProxy(): Promise<string> {
    const server = createHttpServer().on('connect', ({ url = '' }, socket: Socket, head: Buffer) => {
      socket.write('HTTP/1.1 200 Connected\r\n\r\n');
      socket.unshift(head);
      this.#relay(socket, url);
    });
    return this.#listen(server);
  }

  /** Resolves with the address of a proxy that forwards to `target`. */
  proxyTo(target: string): Promise<string> {
    return this.#listen(createServer(socket => this.#relay(socket, target)));
  }

  /** Stops listening. Open connections close when their nodes exit. */
  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close();
  }

  async #listen(server: Server): Promise<string> {
    this.#servers.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  #relay(downstream: Socket, target: string): void {
    const upstream = connect({ ...parseAddress(target), noDelay: true });
    this.#forward(downstream.setNoDelay(true), upstream);
    this.#forward(upstream, downstream);
  }

  #forward(from: Socket, to: Socket): void {
    from.on('data', chunk => {
      this.bytes += chunk.length;
    });
    for (const event of ['error', 'close']) from.on(event, () => to.destroy());
    from.pipe(to);
  }
}
