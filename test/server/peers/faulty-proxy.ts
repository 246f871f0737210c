import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { parseAddress } from '../../../src/wire/address.ts';

/** One direction of one connection between two nodes. */
export interface Flow {
  readonly from: string;
  readonly to: string;
  /** The node that has accepted the connection. */
  readonly acceptor: string;
  /** The bytes that it has carried so far. */
  readonly bytes: number;
}

/**
 * What happens to a packet. After `stall`, its flow carries nothing more, since TCP cannot skip a lost packet. `cut`
 * delivers its first half, and closes the connection.
 */
export type Verdict = 'pass' | 'stall' | 'cut';

/** A proxy for `peerProxy`. It gives real sockets, which grpc-js needs, some faults of the simulated network. */
export class FaultyProxy {
  judge: (flow: Flow, packetBytes: number) => Verdict = () => 'pass';
  readonly #server = createServer();
  readonly #sockets = new Set<Socket>();
  readonly #idOf: (address: string) => string;

  constructor(idOf: (address: string) => string) {
    this.#idOf = idOf;
    this.#server.on('connect', (request, socket) => this.#openTunnel(request, socket as Socket));
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  urlFor(id: string): string {
    return `http://${id}@127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.closeAllConnections();
    await once(this.#server.close(), 'close');
  }

  #openTunnel({ url = '', headers }: IncomingMessage, caller: Socket): void {
    const credentials = Buffer.from(headers['proxy-authorization']?.split(' ')[1] ?? '', 'base64');
    const [from = ''] = credentials.toString().split(':');
    const to = this.#idOf(url);
    const target = connect({ ...parseAddress(url), noDelay: true }, () =>
      caller.write('HTTP/1.1 200 Connected\r\n\r\n'),
    );
    this.#relay(caller.setNoDelay(true), target, { from, to, acceptor: to });
    this.#relay(target, caller, { from: to, to: from, acceptor: to });
  }

  #relay(source: Socket, target: Socket, ends: Omit<Flow, 'bytes'>): void {
    const flow = { ...ends, bytes: 0 };
    let verdict: Verdict = 'pass';
    this.#sockets.add(source);
    source.on('data', (packet: Buffer) => {
      if (verdict !== 'pass') return;
      verdict = this.judge(flow, packet.length);
      flow.bytes += packet.length;
      if (verdict === 'pass') target.write(packet);
      else if (verdict === 'cut') target.end(packet.subarray(0, packet.length / 2));
    });
    source.on('error', () => {});
    source.on('end', () => source.destroy());
    source.on('close', () => {
      this.#sockets.delete(source);
      target.destroySoon();
    });
  }
}
