/* Three nodes of raftline or etcd that are far apart and have slow disks. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import { LineClient } from '../shared/line-client.ts';
import { type Etcd, postToEtcd } from './etcd.ts';
import { Daemon } from './processes.ts';
import type { ClientKind, Operation } from './requests.ts';

export const ROUND_TRIP_MS = 30;
export const FSYNC_MS = 20;
const NODE_IDS = ['n1', 'n2', 'n3'];

export interface SlowNode {
  readonly id: string;
  readonly data: string;
  readonly clientAddress: string;
  readonly peerAddress: string;
  /** The other nodes dial this address, which leads to `peerAddress` with a delay. */
  readonly proxyAddress: string;
  /** No fsync of the node completes while this file exists. */
  readonly stallFile: string;
}

export interface SlowServer {
  readonly name: string;
  readonly clientKind: ClientKind;
  readonly hasPeerPort: boolean;
  commandOf(node: SlowNode, nodes: readonly SlowNode[]): string[];
  isLeader(node: SlowNode): Promise<boolean>;
  /** Sends one request, without retries. Rejects if it fails. */
  send(node: SlowNode, op: Operation): Promise<unknown>;
}

export function slowRaftline(program: string): SlowServer {
  return {
    name: 'raftline',
    clientKind: 'raftline',
    hasPeerPort: false,
    commandOf: ({ id, data, peerAddress }, nodes) => [
      ...[process.execPath, program, 'serve', '--id', id, '--data', data, '--listen', peerAddress],
      ...['--nodes', nodes.map(node => `${node.id}=${node.proxyAddress}`).join()],
    ],
    isLeader: async node =>
      (await LineClient.request(node.clientAddress, { op: 'status' })).role === 'leader',
    async send({ clientAddress }, op) {
      const request = { op, key: '/k', ...(op === 'set' && { value: 'v' }) };
      const { error } = await LineClient.request(clientAddress, request);
      if (error !== undefined) throw new Error(error.message);
    },
  };
}

export function slowEtcd({ program, hasGoClient }: Etcd): SlowServer {
  return {
    name: 'etcd',
    clientKind: hasGoClient ? 'etcd-go' : 'etcd3',
    hasPeerPort: true,
    commandOf: ({ id, data, clientAddress, peerAddress, proxyAddress }, nodes) => [
      ...[program, '--name', id, '--data-dir', data],
      ...['--initial-cluster', nodes.map(node => `${node.id}=http://${node.proxyAddress}`).join()],
      ...['--listen-client-urls', `http://${clientAddress}`],
      ...['--advertise-client-urls', `http://${clientAddress}`],
      ...['--listen-peer-urls', `http://${peerAddress}`],
      ...['--initial-advertise-peer-urls', `http://${proxyAddress}`],
    ],
    async isLeader({ clientAddress }) {
      const { header, leader } = await postToEtcd(clientAddress, 'maintenance/status');
      return header.member_id === leader;
    },
    send: ({ clientAddress }, op) =>
      op === 'set'
        ? postToEtcd(clientAddress, 'kv/put', { key: btoa('/k'), value: btoa('v') })
        : postToEtcd(clientAddress, 'kv/range', { key: btoa('/k') }),
  };
}

/** Compiles slow-fsync.c into a directory, and returns the program's path. Throws if this machine cannot run it. */
export function buildSlowFsync(directory: string): string {
  const source = join(import.meta.dirname, '../../tools/bench/slow-fsync.c');
  const program = join(directory, 'slow-fsync');
  const run = (command: string, ...args: string[]): void => {
    const { status, error, stderr } = spawnSync(command, args, { encoding: 'utf8' });
    if (status !== 0)
      throw new Error(`a slow fsync needs Linux and a C compiler: ${error?.message ?? stderr}`);
  };
  run('cc', '-std=gnu23', '-pthread', '-o', program, source);
  run(program, '0', '', 'true');
  return program;
}

export interface SlowCluster extends AsyncDisposable {
  readonly server: SlowServer;
  /** Waits until every node serves, and one of them leads. */
  roles(): Promise<Record<'leader' | 'follower', SlowNode>>;
}

export async function startSlowCluster(
  server: SlowServer,
  slowFsync: string,
  directory: string,
): Promise<SlowCluster> {
  const addresses = await freeAddresses(3 * NODE_IDS.length);
  const nodes = NODE_IDS.map((id, index): SlowNode => {
    const [clientAddress = '', proxyAddress = '', thirdAddress = ''] = addresses.slice(3 * index);
    const peerAddress = server.hasPeerPort ? thirdAddress : clientAddress;
    const data = join(directory, `${server.name}-${id}`);
    return { id, data, clientAddress, peerAddress, proxyAddress, stallFile: `${data}.stall` };
  });
  // With io_uring, an fsync would not be a system call.
  const env = { ...process.env, UV_USE_IO_URING: '0' };
  const daemons = nodes.map(
    node => new Daemon(slowFsync, [`${FSYNC_MS}`, node.stallFile, ...server.commandOf(node, nodes)], { env }),
  );
  const proxies: Server[] = [];
  const stop = async () => {
    await Promise.all(daemons.map(daemon => daemon.stop()));
    for (const proxy of proxies) proxy.close();
  };
  const roles = () =>
    until(`${server.name} has a leader`, async () => {
      await Promise.all(nodes.map(node => server.send(node, 'set')));
      const leads = await Promise.all(nodes.map(node => server.isLeader(node)));
      const [leader, follower] = [nodes[leads.indexOf(true)], nodes[leads.indexOf(false)]];
      return leader && follower && { leader, follower };
    });
  try {
    for (const node of nodes) proxies.push(await startDelayProxy(node));
    for (const daemon of daemons) await daemon.start();
    await roles();
  } catch (error) {
    await stop();
    throw error;
  }
  return { server, roles, [Symbol.asyncDispose]: stop };
}

async function startDelayProxy({ proxyAddress, peerAddress }: SlowNode): Promise<Server> {
  const proxy = createServer({ noDelay: true }, downstream => {
    const upstream = connect({ ...parseAddress(peerAddress), noDelay: true });
    forwardWithDelay(downstream, upstream);
    forwardWithDelay(upstream, downstream);
  });
  await once(proxy.listen(parseAddress(proxyAddress)), 'listening');
  return proxy;
}

/** Timers of equal duration fire in order, so the bytes keep theirs. */
function forwardWithDelay(from: Socket, to: Socket): void {
  from.on('data', chunk => setTimeout(() => to.write(chunk), ROUND_TRIP_MS / 2));
  from.on('close', () => setTimeout(() => to.destroySoon(), ROUND_TRIP_MS / 2));
  from.on('error', () => {}); // `close` follows
}
