import { join } from 'node:path';
import { type Client, connect } from '../../client/client.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { freePorts } from './ports.ts';

/** Generous, for a busy machine. */
const REQUEST_TIMEOUT_MS = 120_000;

/** Starts one node and a client of it, and stops both after use. */
export async function withNode<T>(
  directory: string,
  flags: readonly string[],
  use: (client: Client, node: NodeProcess) => Promise<T>,
): Promise<T> {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const data = ['--nodes', `n1=${address}`, '--data', join(directory, `node-${port}`)];
  const node = new NodeProcess({ id: 'n1', address }, { flags: [...data, ...flags] });
  await node.start();
  const client = connect(address, { timeout: REQUEST_TIMEOUT_MS });
  try {
    // A new cluster starts at the lowest feature level. Clients that connect from here on use every feature.
    while ((await client.status()).level !== MAX_FEATURE_LEVEL)
      await new Promise(resolve => setTimeout(resolve, 20));
    return await use(client, node);
  } finally {
    await client.close();
    await node.stop();
  }
}
