import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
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
import { TestCluster } from '../../shared/test-cluster.ts';

/** Runs a program as the first process of its own process namespace, as in a container. */
const UNSHARE_AS_PID_1 = ['--pid', '--fork', '--mount-proc', '--kill-child'];

function firstProcessOf({ pid }: ChildProcess): number {
  return Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), 10);
}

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
      process.kill(firstProcessOf(container), 'SIGTERM');
      await eventually('the process has ended', () => container.exitCode !== null);
      expect(await exited).to.deep.equal([143, null]);
      socket.destroy();
    } finally {
      container.kill('SIGKILL');
      server.close();
    }
  });

  long.describe('register --drain', () => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('lets a server finish whose launcher exits first, as npm does', async () => {
      const server = `trap 'sleep 0.5; echo finished; exit' TERM; echo started; while :; do sleep 0.05; done`;
      const register = [
        'register',
        'web',
        'a',
        'a:80',
        '--drain=0s',
        '--quiet',
        '--address',
        cluster.address('n1'),
      ];
      const launcher = ['sh', '-c', 'sh -c "$1" & wait', 'sh', server];
      const argv = [process.execPath, PROGRAM, ...register, '--', ...launcher];
      const container = spawn('unshare', [...UNSHARE_AS_PID_1, ...argv], {
        stdio: ['ignore', 'pipe', 'ignore'],
      });
      const closed = once(container, 'close');
      try {
        let output = '';
        container.stdout.on('data', chunk => {
          output += chunk;
        });
        await eventually('the server has started', () => output !== '');
        process.kill(firstProcessOf(container), 'SIGTERM');
        const [status] = await closed;
        expect({ status, output }).to.deep.equal({ status: 143, output: 'started\nfinished\n' });
      } finally {
        container.kill('SIGKILL');
      }
    });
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
