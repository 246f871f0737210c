// Runs the small server alone in this thread, and reports the URL of each file whose code runs while it serves a get.
import { once } from 'node:events';
import { Session } from 'node:inspector/promises';
import { type AddressInfo, connect } from 'node:net';
import { parentPort } from 'node:worker_threads';

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true });

const { createKvServer } = await import('../../../stages/0-kv/server.ts');
const server = createKvServer().listen(0, '127.0.0.1');
await once(server, 'listening');

/** Sends a request over a new connection, and waits until that is closed. No client of this project takes part. */
async function send(request: object): Promise<void> {
  const { port } = server.address() as AddressInfo;
  await connect(port, '127.0.0.1')
    .end(`${JSON.stringify(request)}\n`)
    .toArray();
}

await send({ op: 'set', key: '/app/db', value: 'pg' });
await session.post('Profiler.takePreciseCoverage'); // resets the counters
await send({ op: 'get', key: '/app/db' });
const { result } = await session.post('Profiler.takePreciseCoverage');
server.close();
session.disconnect();
parentPort?.postMessage(
  result.filter(({ functions }) => functions.some(({ ranges }) => ranges[0]?.count)).map(({ url }) => url),
);
