import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect as connectHttp2,
  type Settings,
} from 'node:http2';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { freePorts } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from './cluster.ts';

/** With this heap, the budgets for requests and for unread replies have 32 MiB each. */
const HEAP_MIB = 256;
export const BUDGET_BYTES = (HEAP_MIB / 8) * 1_048_576;

const PORT_NAMES = ['lines', 'grpc', 'etcd', 'http'] as const;
export type PortName = (typeof PORT_NAMES)[number];

/** A node process with a small heap and all its ports. It opens raw connections, and closes them on request. */
export class SmallNode {
  readonly #child: ChildProcess;
  readonly #data = mkdtempSync(join(tmpdir(), 'raftline-small-'));
  readonly #ports: readonly number[];
  readonly #connections: { destroy(): void }[] = [];

  /** Starts a cluster, and resolves when every node accepts all requests. */
  static async startCluster(size: number): Promise<SmallNode[]> {
    const free = await freePorts(size * PORT_NAMES.length);
    const ports = Array.from({ length: size }, (_, n) => free.slice(n * PORT_NAMES.length));
    const members = ports.map(([port], at) => `n${at + 1}=127.0.0.1:${port}`).join(',');
    const nodes = ports.map((own, at) => new SmallNode(`n${at + 1}`, own, members));
    for (const node of nodes) {
      const isReady = async () => {
        const { level, leader } = await LineClient.request(node.address('lines'), 'status');
        return level >= 6 && leader !== null && (await node.get('/readyz')).ok;
      };
      await eventually('the node is ready', () => isReady().catch(() => false), 30_000);
    }
    return nodes;
  }

  static async start(): Promise<SmallNode> {
    return (await SmallNode.startCluster(1))[0] as SmallNode;
  }

  private constructor(id: string, ports: readonly number[], members: string) {
    this.#ports = ports;
    const args = [
      ...['serve', '--id', id, '--nodes', members, '--data', this.#data, '--stop-with-stdin'],
      ...['--listen', this.address('lines'), '--grpc-listen', this.address('grpc')],
      ...['--etcd', this.address('etcd'), '--http', this.address('http')],
    ];
    const command = [`--max-old-space-size=${HEAP_MIB}`, PROGRAM, ...args];
    this.#child = spawn(process.execPath, command, { stdio: ['pipe', 'ignore', 'ignore'] });
  }

  address(name: PortName): string {
    return `127.0.0.1:${this.#port(name)}`;
  }

  #port(name: PortName): number {
    return this.#ports[PORT_NAMES.indexOf(name)] ?? 0;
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
    const socket = connect(this.#port(name), '127.0.0.1').on('error', () => {});
    this.#connections.push(socket);
    socket.write(text);
    return socket;
  }

  http2(name: PortName, settings: Settings = {}): ClientHttp2Session {
    const session = connectHttp2(`http://${this.address(name)}`, { settings, maxSessionMemory: 1_000 });
    // The window of the connection would stay at 64 KiB, which takes thousands of round trips for large replies.
    session.once('connect', () => session.setLocalWindowSize(16_777_216));
    this.#connections.push(session.on('error', () => {}));
    return session;
  }

  closeConnections(): void {
    for (const connection of this.#connections.splice(0)) connection.destroy();
  }

  async stop(): Promise<void> {
    this.closeConnections();
    if (this.#child.exitCode === null && this.#child.signalCode === null) {
      this.#child.kill('SIGKILL');
      await once(this.#child, 'exit');
    }
    rmSync(this.#data, { recursive: true, force: true });
  }
}

/** Opens a gRPC call without sending its request. */
export function openCall(session: ClientHttp2Session, path: string, headers: object = {}): ClientHttp2Stream {
  const all = {
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  };
  return session.request(all).on('error', () => {});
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
    fields.flatMap((text, at) => {
      const head = [((at + 1) << 3) | 2];
      let length = Buffer.byteLength(text);
      for (; length > 127; length >>>= 7) head.push((length & 127) | 128);
      return [Buffer.from([...head, length]), Buffer.from(text)];
    }),
  );
}
