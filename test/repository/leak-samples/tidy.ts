import { once } from 'node:events';
import { createServer } from 'node:http';
import { Worker } from 'node:worker_threads';
import { freePort } from '../../../tools/shared/free-ports.ts';

describe('a suite', () => {
  it('ends what it starts', async () => {
    const port = await freePort();
    const server = createServer((_, response) => response.end());
    await once(server.listen(port, '127.0.0.1'), 'listening');
    await fetch(`http://127.0.0.1:${port}/`, { signal: AbortSignal.timeout(60_000) });
    server.close().closeAllConnections();
    clearInterval(setInterval(() => {}, 5));
    setTimeout(() => {}, 50);
    void new Worker('setInterval(() => {}, 1_000)', { eval: true, execArgv: [] }).terminate();
  });
});
