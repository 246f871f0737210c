import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { PROGRAM } from '../../shared/program.ts';
import { skip, skipWithoutProc } from '../../shared/skip.ts';

/** Runs a program as the first process of its own process namespace, as in a container. */
const UNSHARE_AS_PID_1 = ['--pid', '--fork', '--mount-proc', '--kill-child'];

describe('raftline as PID 1 of a container', () => {
  before(function () {
    if (spawnSync('unshare', [...UNSHARE_AS_PID_1, 'true']).status === 0) return;
    skip(this, 'needs the program unshare, and the right to make namespaces');
  });

  it('SIGTERM terminates the program, although the kernel ignores it for PID 1 by default', async function () {
    skipWithoutProc(this);
    // A server that never answers, so that the program waits.
    const server = createServer(() => {}).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const args = [process.execPath, PROGRAM, 'get', '/a', '--address', `127.0.0.1:${port}`];
    const container = spawn('unshare', [...UNSHARE_AS_PID_1, ...args, '--timeout', '600000'], {
      stdio: 'ignore',
    });
    const exited = once(container, 'exit');
    try {
      const [socket] = await once(server, 'connection');
      const { pid } = container;
      const [first] = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ');
      process.kill(Number(first), 'SIGTERM');
      await eventually('the process has ended', () => container.exitCode !== null);
      expect(await exited).to.deep.equal([143, null]);
      socket.destroy();
    } finally {
      container.kill('SIGKILL');
      server.close();
    }
  });

  long.it('a warning recommends an init process when a command leaves orphaned processes', async () => {
    const node = await startNode(0);
    await LineClient.request(node.address, { op: 'set', key: '/a', value: '1' });
    try {
      const argv = [process.execPath, PROGRAM, 'env', '/', '--address', node.address, '--'];
      const errorsOf = async (script: string) => {
        const container = spawn('unshare', [...UNSHARE_AS_PID_1, ...argv, 'sh', '-c', script], {
          stdio: ['ignore', 'ignore', 'pipe'],
        });
        return (await container.stderr.setEncoding('utf8').toArray()).join('');
      };
      expect(await errorsOf('true')).to.equal('');
      expect(await errorsOf('sleep 600 & true')).to.match(
        /^raftline: env: .*start the container with an init process/,
      );
    } finally {
      await node.close();
    }
  });
});
