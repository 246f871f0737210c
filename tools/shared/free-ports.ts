import { once } from 'node:events';
import { createServer } from 'node:net';
import { currentPlatform } from '../../client/connection/platform.ts';
import { arePortsFree, portBlocks, randomFirstPort } from '../../lab/cluster/ports.ts';
import { SimHost } from '../../sim/system/host.ts';

/**
 * Finds free ports, and reserves them for this process. Like a cluster of the lab, it reserves their whole block. So a node can
 * stop and start again on its port, while other tests run.
 */
export async function freePorts(count: number): Promise<readonly number[]> {
  const platform = currentPlatform();
  if (platform instanceof SimHost) return Array.from({ length: count }, () => platform.freePort());
  for (const { ports, claim } of portBlocks(randomFirstPort(), count)) {
    if ((await reservePort(claim)) && (await arePortsFree(ports))) return ports;
  }
  throw new Error(`cannot find ${count} free ports`);
}

export async function freePort(): Promise<number> {
  const [port = 0] = await freePorts(1);
  return port;
}

export async function freeAddresses(count: number): Promise<readonly string[]> {
  return (await freePorts(count)).map(port => `127.0.0.1:${port}`);
}

export async function freeAddress(): Promise<string> {
  const [address = ''] = await freeAddresses(1);
  return address;
}

/** Keeps a port open until this process exits. Returns false if the port is in use. */
async function reservePort(port: number): Promise<boolean> {
  const server = createServer(socket => socket.destroy()).unref();
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    return true;
  } catch {
    return false;
  }
}
