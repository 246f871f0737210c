import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { PREFACE } from '../../../server/net/http2-frames.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

const CONNECTIONS = 20;
/** For the pool that is in use, and whatever else the node allocates meanwhile. */
const SLACK_BYTES = 32_768;

/** One signal uses up the pool, as the traffic of a busy node does. The other reports the bytes of all live buffers. */
const PROBE = `process.on('SIGWINCH', () => {
  for (let bytes = 0; bytes < Buffer.poolSize; bytes += 1024) Buffer.allocUnsafe(1024);
  console.error('probed 0');
});
process.on('SIGUSR2', () => {
  gc();
  gc();
  console.error('probed ' + process.memoryUsage().arrayBuffers);
});`;

const SETTINGS_FRAME = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
const PING = '{"op":"ping"}\n';

/** What a client sends before it falls silent. The node answers each. */
const OPENINGS = {
  'a line': PING,
  'a part of a line': `${PING}{"op":`,
  'the start of HTTP/2': Buffer.concat([PREFACE, SETTINGS_FRAME]),
  'a part of an HTTP/2 frame': Buffer.concat([PREFACE, SETTINGS_FRAME, SETTINGS_FRAME.subarray(0, 4)]),
};

long.describe('an idle connection', function () {
  this.timeout(60_000);
  const sockets: Socket[] = [];
  let cluster: Cluster;
  let onProbed: (bytes: number) => void = () => {};

  before(async () => {
    cluster = await startCluster({
      nodes: 1,
      flags: ['--transport', 'grpc'],
      nodeFlags: () => [
        '--expose-gc',
        '--single-threaded-gc',
        `--import=data:text/javascript,${encodeURIComponent(PROBE)}`,
      ],
      onLine: (_, line) => line.startsWith('probed ') && onProbed(Number(line.split(' ')[1])),
    });
  });
  after(async () => {
    for (const socket of sockets) socket.destroy();
    await cluster.stop();
  });

  function probe(signal: 'SIGWINCH' | 'SIGUSR2'): Promise<number> {
    const { promise, resolve } = Promise.withResolvers<number>();
    onProbed = resolve;
    process.kill(cluster.node('n1').pid as number, signal);
    return promise;
  }

  async function countedBytes(): Promise<number> {
    return (await LineClient.request(cluster.node('n1').address, 'status')).memory.connections;
  }

  for (const [name, opening] of Object.entries(OPENINGS))
    it(`holds no more buffers than the ledger counts, after ${name}`, async () => {
      const before = { counted: await countedBytes(), held: await probe('SIGUSR2') };
      for (let count = 0; count < CONNECTIONS; count += 1) {
        const socket = connect(parseAddress(cluster.node('n1').address));
        sockets.push(socket);
        socket.write(opening);
        await once(socket, 'data');
        await probe('SIGWINCH');
      }
      const held = (await probe('SIGUSR2')) - before.held;
      // HTTP/2 reports its buffers to the ledger periodically.
      await eventually(
        `the ledger counts the ${held} bytes that the connections hold`,
        async () => (await countedBytes()) - before.counted + SLACK_BYTES > held,
      );
    });
});
