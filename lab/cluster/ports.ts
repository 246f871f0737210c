import { createServer } from 'node:net';

/** A cluster uses a block of this many ports, or a multiple of it. The last port of a block is for the switchboard. */
const PORTS_PER_BLOCK = 10;

/** A block of ports: some for nodes, and one that the lab keeps open to reserve the block. */
export interface PortBlock {
  readonly ports: readonly number[];
  /** This port stays open as long as the cluster exists, even while nodes are down, so two clusters never share a block. */
  readonly claim: number;
}

/** Yields consecutive port blocks from `first` upwards, each large enough for this many nodes. */
export function* portBlocks(first: number, nodes: number): Generator<PortBlock> {
  const size = Math.ceil((nodes + 1) / PORTS_PER_BLOCK) * PORTS_PER_BLOCK;
  for (let port = first; port + size <= 65_536; port += size) {
    yield {
      ports: Array.from({ length: nodes }, (_, index) => port + index),
      claim: port + size - 1,
    };
  }
}

/**
 * A random first port below the ephemeral port range. Otherwise an outgoing connection
 * could take the port of a node that is down, or even connect to itself.
 */
export function randomFirstPort(): number {
  return 12_001 + Math.floor(Math.random() * 1_800) * PORTS_PER_BLOCK;
}

/** etcd's default client port, and the node port that corresponds to it. */
const ETCD_DEFAULT_PORT = 2_379;
const NODE_DEFAULT_PORT = 7_001;
const FIRST_UNPRIVILEGED_PORT = 1_024;

/**
 * The etcd port of a node: 2379 for 7001, 2380 for 7002, and so on, so that two clusters never collide. Returns 0 if
 * that port is in use or too low, which lets the OS choose a port.
 */
export async function etcdPortFor(port: number): Promise<number> {
  const preferredPort = port - NODE_DEFAULT_PORT + ETCD_DEFAULT_PORT;
  return preferredPort >= FIRST_UNPRIVILEGED_PORT && (await arePortsFree([preferredPort]))
    ? preferredPort
    : 0;
}

export async function arePortsFree(ports: readonly number[]): Promise<boolean> {
  for (const port of ports) if (!(await isPortFree(port))) return false;
  return true;
}

function isPortFree(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
