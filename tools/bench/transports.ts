import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../client/client.ts';
import { ByteCounter } from './byte-counter.ts';
import type { Figure, FigureLine } from './figures.ts';
import { spread } from './measure.ts';
import { keysOf, valueOfSize } from './requests.ts';
import { startNodes } from './subjects.ts';

const VALUE_CHARS = 100;
const COUNTED_OPS = 500;
const IDLE_SAMPLE_MS = 2_000;

export const transportBytes: Figure = {
  name: 'bytes',
  title: 'Bytes per operation',
  about: 'The request and its reply, and the messages between three nodes, excluding TCP and IP headers.',
  estimateMs: () => 15_000,
  measure: async directory => [
    ...(await countBytes('lines', directory)),
    ...(await countBytes('grpc', directory)),
  ],
};

async function countBytes(transport: 'lines' | 'grpc', directory: string): Promise<FigureLine[]> {
  using peerCounter = new ByteCounter();
  using clientCounter = new ByteCounter();
  const proxy = await peerCounter.peerProxy();
  const flagsOf = (id: string) => ['--transport', transport, '--peer-proxy', `http://${id}@${proxy}`];
  await using cluster = await startNodes({ nodes: 3, data: join(directory, transport), flagsOf });
  const address = await clientCounter.proxyTo(cluster.address);
  // Sessions are off, because a session adds one initial request and two fields to each write.
  await using client = connect(`${transport === 'grpc' ? 'grpc://' : ''}${address}`, { session: false });
  /** The average bytes of one operation, without the idle traffic of the nodes. */
  const bytesPerOperation = async (operation: (key: string) => Promise<unknown>) => {
    await client.set('/first', '');
    const bytesBeforeIdle = peerCounter.bytes;
    await sleep(IDLE_SAMPLE_MS);
    const idleBytesPerMs = (peerCounter.bytes - bytesBeforeIdle) / IDLE_SAMPLE_MS;
    const [clientBytes, peerBytes, startedAt] = [clientCounter.bytes, peerCounter.bytes, performance.now()];
    for (const key of keysOf(VALUE_CHARS).slice(0, COUNTED_OPS)) await operation(key);
    return {
      client: (clientCounter.bytes - clientBytes) / COUNTED_OPS,
      peers: (peerCounter.bytes - peerBytes - idleBytesPerMs * (performance.now() - startedAt)) / COUNTED_OPS,
    };
  };
  const write = await bytesPerOperation(key => client.set(key, valueOfSize(VALUE_CHARS)));
  const read = await bytesPerOperation(key => client.get(key));
  return Object.entries({ write: write.client, read: read.client, replication: write.peers }).map(
    ([name, bytes]) => ({
      name: `${name}, ${transport}`,
      value: spread([bytes]),
      unit: 'bytes',
      digits: 0,
    }),
  );
}
