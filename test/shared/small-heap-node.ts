import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect as connectHttp2,
  type Settings,
} from 'node:http2';
import { connect, type Socket } from 'node:net';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { startCluster, waitUntilReady } from './cluster.ts';

/** With this heap, the budgets for requests and for unread replies have 32 MiB each. */
const HEAP_MIB = 256;
export const BUDGET_BYTES = (HEAP_MIB / 8) * 1_048_576;

export type PortName = 'lines' | 'grpc' | 'etcd' | 'http';

/** Opens raw connections to the ports of a node process with a small heap, and closes them on request. */
export class SmallHeapNode {
  readonly #cluster: Cluster;
  readonly #addresses: Readonly<Record<PortName, string | undefined>>;
  readonly #connections: { destroy(): void }[] = [];

  /** Starts a cluster, and resolves when every node accepts all requests. */
  static async startCluster(size: number, flags: readonly string[] = []): Promise<SmallHeapNode[]> {
    const grpcAddresses = await freeAddresses(size);
    const grpcAddressOf = (id: string) => grpcAddresses[Number(id.slice(1)) - 1] ?? '';
    const cluster = await startCluster({
      nodes: size,
      nodeFlags: () => [`--max-old-space-size=${HEAP_MIB}`],
      flags: ['--etcd', '127.0.0.1:0', '--http', '127.0.0.1:0', ...flags],
      flagsOf: id => ['--grpc-listen', grpcAddressOf(id)],
    });
    await waitUntilReady(cluster);
    return cluster.ids.map(id => new SmallHeapNode(cluster, id, grpcAddressOf(id)));
  }

  static async start(): Promise<SmallHeapNode> {
    return (await SmallHeapNode.startCluster(1))[0] as SmallHeapNode;
  }

  private constructor(cluster: Cluster, id: string, grpc: string) {
    const { address, etcdAddress, httpAddress } = cluster.node(id);
    this.#cluster = cluster;
    this.#addresses = { lines: address, grpc, etcd: etcdAddress, http: httpAddress };
  }

  address(name: PortName): string {
    return this.#addresses[name] ?? '';
  }

  get(path: string, headers: Record<string, string> = {}): Promise<Response> {
    return fetch(`http://${this.address('http')}${path}`, { headers });
  }

  async metric(name: string): Promise<number> {
    const text = await (await this.get('/metrics')).text();
    return Number(new RegExp(`^${name}\\S* (\\S+)$`, 'm').exec(text)?.[1]);
  }

  async lines(): Promise<LineClient> {
    const client = await LineClient.connect(this.address('lines'));
    this.#connections.push(client.socket);
    return client;
  }

  /** A connection that sends this text, and reads nothing until it is resumed. */
  send(name: PortName, text: string): Socket {
    const socket = connect(parseAddress(this.address(name))).on('error', () => {});
    this.#connections.push(socket);
    socket.write(text);
    return socket;
  }

  http2(name: PortName, settings: Settings = {}): ClientHttp2Session {
    const session = connectHttp2(`http://${this.address(name)}`, { settings, maxSessionMemory: 1_000 });
    // Enlarge the connection's 64 KiB flow-control window, or large replies take thousands of round trips.
    session.once('connect', () => session.setLocalWindowSize(16_777_216));
    this.#connections.push(session.on('error', () => {}));
    return session;
  }

  closeConnections(): void {
    for (const connection of this.#connections.splice(0)) connection.destroy();
  }

  /** Stops the whole cluster. */
  async stop(): Promise<void> {
    this.closeConnections();
    await this.#cluster.stop();
  }
}

/** Opens a gRPC call without sending its request. */
export function openCall(session: ClientHttp2Session, path: string, headers: object = {}): ClientHttp2Stream {
  const allHeaders = {
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  };
  return session.request(allHeaders).on('error', () => {});
}

/** A gRPC message with its prefix. */
export function framed(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** Reads the reply of a gRPC call, and resolves with its size if the call succeeds, and with -1 if not. */
export function replySize(call: ClientHttp2Stream): Promise<number> {
  let size = 0;
  let isOk = false;
  call.on('data', (chunk: Buffer) => {
    size += chunk.length;
  });
  call.on('trailers', trailers => {
    isOk = trailers['grpc-status'] === '0';
  });
  return new Promise(resolve => call.on('close', () => resolve(isOk ? size : -1)));
}

/** A protobuf message whose fields 1, 2, … are these strings. */
export function stringFields(...fields: readonly string[]): Buffer {
  return Buffer.concat(
    fields.flatMap((text, index) => {
      const head = [((index + 1) << 3) | 2];
      let length = Buffer.byteLength(text);
      for (; length > 127; length >>>= 7) head.push((length & 127) | 128);
      return [Buffer.from([...head, length]), Buffer.from(text)];
    }),
  );
}
