/** Chooses and reserves the ports of a cluster's nodes. */
import type { NodeAddress } from '../../src/wire/address.ts';
import { StartFailure } from './node-process.ts';
import { arePortsFree, portBlocks, randomFirstPort } from './ports.ts';
import { Switchboard } from './switchboard.ts';

/** How many port blocks are tried before giving up. */
const MAX_PORT_BLOCKS = 100;

/** The addresses of the nodes n1, n2, …, and the network between them, which reserves their ports until it is closed. */
export interface Layout {
  readonly nodes: readonly NodeAddress[];
  readonly sparePorts: readonly number[];
  readonly switchboard: Switchboard;
}

/** Reserves one block of `portCount` free ports after another, for as long as the caller asks for more. */
export async function* reserveLayouts(
  size: number,
  firstPort = randomFirstPort(),
  portCount = size,
  maxBlocks = MAX_PORT_BLOCKS,
): AsyncGenerator<Layout> {
  for (const { ports, claim } of [...portBlocks(firstPort, portCount)].slice(0, maxBlocks)) {
    const switchboard = new Switchboard();
    try {
      await switchboard.open(claim);
    } catch (error) {
      if (isPortUnavailableError(error)) continue;
      throw error;
    }
    const nodes = ports
      .slice(0, size)
      .map((port, index) => ({ id: `n${index + 1}`, address: `127.0.0.1:${port}` }));
    for (const { id, address } of nodes) await switchboard.register(id, address);
    if (await arePortsFree(ports)) yield { nodes, sparePorts: ports.slice(size), switchboard };
    else await switchboard.close();
  }
}

/** A free port beside those that a cluster has. If possible, n4 gets the fourth port of the cluster, and any other node the next one. */
export async function portForNewNode(id: string, ports: readonly number[]): Promise<number> {
  const [, digit] = /^n([1-9])$/.exec(id) ?? [];
  const ownPort = Number(ports[0]) + Number(digit) - 1;
  if (digit !== undefined && !ports.includes(ownPort) && (await arePortsFree([ownPort]))) return ownPort;
  for (let port = Math.max(...ports) + 1; port % 10 !== 0; port += 1)
    if (await arePortsFree([port])) return port;
  for (const block of portBlocks(randomFirstPort(), 1)) {
    const [port = 0] = block.ports;
    if (await arePortsFree([port])) return port;
  }
  throw new Error('no port is free');
}

/**
 * Whether an error, from this process or from a node's exit status, means that a port is unavailable. Windows reserves
 * port ranges for virtual machines, and rejects them with EACCES.
 */
export function isPortUnavailableError(error: unknown): boolean {
  if (error instanceof StartFailure) return error.exit?.status === 3;
  return ['EADDRINUSE', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '');
}
