import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import { currentPlatform } from '../../client/connection/platform.ts';
import { parseAddress } from '../../src/wire/address.ts';

/**
 * A round-robin TCP load balancer. `blackholeConnections` drops all current connections as a firewall does: both ends
 * stay open, and no more bytes pass.
 */
export class LoadBalancer {
  readonly #network = currentPlatform().network;
  readonly #clock = currentPlatform().clock;
  readonly #server: Server;
  readonly #nodes: readonly string[];
  readonly #connections: (readonly [Socket, Socket])[] = [];
  /** The number of connections that the load balancer has accepted. */
  accepted = 0;
  /** How long the first bytes of each new connection wait, as they do at a node that is short of CPU. */
  admissionDelayMs = 0;

  private constructor(nodes: readonly string[]) {
    this.#nodes = nodes;
    this.#server = this.#network.createServer({ noDelay: true }, client => this.#relay(client));
  }

  static async listen(...nodes: readonly string[]): Promise<LoadBalancer> {
    const balancer = new LoadBalancer(nodes);
    balancer.#server.listen(0, '127.0.0.1');
    await once(balancer.#server, 'listening');
    return balancer;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  blackholeConnections(): void {
    for (const [client, node] of this.#connections) {
      client.unpipe(node).resume();
      node.unpipe(client).resume();
    }
  }

  async close(): Promise<void> {
    const closed = once(this.#server, 'close');
    this.#server.close();
    for (const sockets of this.#connections) for (const end of sockets) end.destroy();
    await closed;
  }

  #relay(client: Socket): void {
    const target = this.#nodes[this.accepted % this.#nodes.length] ?? '';
    this.accepted += 1;
    const node = this.#network.connect({ ...parseAddress(target), noDelay: true });
    const sockets = [client, node] as const;
    this.#connections.push(sockets);
    node.pipe(client);
    if (this.admissionDelayMs === 0) client.pipe(node);
    else {
      const timer = this.#clock.after(this.admissionDelayMs, () => client.pipe(node));
      client.once('close', () => timer.stop());
    }
    for (const end of sockets) end.on('error', () => {});
  }
}
