import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { ProcessCluster } from '../../shared/process-cluster.ts';

/** A job that fails when its lock is lost. With the argument `close`, it then closes its client. */
const JOB = `
  import { once } from 'node:events';
  const { connect } = await import(${JSON.stringify(new URL('../../../client/client.ts', import.meta.url).href)});
  const [address, ending] = process.argv.slice(1);
  const client = connect(address, { failFast: true });
  const lock = await client.lock(ending, { ttl: 5 });
  console.log('held');
  if (!lock.lost.aborted) await once(lock.lost, 'abort');
  await lock.release();
  if (ending === 'close') await client.close();
  console.log('released');
`;

/** A job that ends during an attempt to revoke a lease, with the argument `get` after a request of its own. */
const PURSUING_JOB = `
  import { subscribe } from 'node:diagnostics_channel';
  const { RootContext } = await import(${JSON.stringify(new URL('../../../client/root.ts', import.meta.url).href)});
  const [address, ending] = process.argv.slice(1);
  const sockets = [];
  subscribe('net.client.socket', ({ socket }) => sockets.push(socket));
  process.on('exit', () => console.log(sockets.some(socket => !socket.destroyed) ? 'during' : 'after'));
  const context = new RootContext(address, {});
  context.pursue('revoke', { lease: 1 }, { delayMs: 0, signal: new AbortController().signal });
  while (sockets.length === 0 || sockets[0].connecting) await new Promise(resolve => setTimeout(resolve, 100));
  await new Promise(resolve => setTimeout(resolve, 50));
  if (ending === 'get') await context.request('get', { key: '/k' }, { timeout: 100 }).catch(() => console.log('failed'));
`;

long.describe('an attempt to free a lock at a node that hangs', () => {
  it('does not delay the exit of its process, while a request of the application does', async () => {
    const server = createServer(socket => socket.on('error', () => {}).resume()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const run = async (ending: string) => {
      const args = ['--input-type=module', '-e', PURSUING_JOB, address, ending];
      return (await promisify(execFile)(process.execPath, args, { timeout: 50_000 })).stdout;
    };
    const [idle, reading] = await Promise.all([run('end'), run('get')]).finally(() => server.close());
    expect({ idle, reading }).to.deep.equal({ idle: 'during\n', reading: 'failed\nduring\n' });
  });
});

long.describe('a job that loses its lock in an outage', () => {
  const nodes = ProcessCluster.withoutReset({ nodes: 1 });

  it('exits although the lock is not freed yet, whether or not it closes its client', async () => {
    const node = nodes.cluster.node('n1');
    const jobs = ['close', 'forget'].map(ending =>
      promisify(execFile)(process.execPath, ['--input-type=module', '-e', JOB, node.address, ending], {
        timeout: 50_000,
      }),
    );
    await Promise.all(jobs.map(({ child }) => child.stdout && once(child.stdout, 'data')));
    await node.kill();
    expect((await Promise.all(jobs)).map(({ stdout }) => stdout)).to.deep.equal(
      Array(2).fill('held\nreleased\n'),
    );
  });
});
