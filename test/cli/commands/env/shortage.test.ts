import { execFileSync, spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

long.describe('env --watch without a free file descriptor', function () {
  this.timeout(120_000);
  before(function () {
    if (spawnSync('prlimit', ['--version']).status !== 0) skip(this, 'needs prlimit');
  });
  const cluster = TestCluster.forEachTest({ nodes: 1 });

  const limitDescriptors = (env: Program, count: number) =>
    execFileSync('prlimit', [`--pid=${env.child.pid}`, `--nofile=${count}:`]);

  it('keeps its command, and restarts it with the new variables once it can', async () => {
    await cluster.set('n1', '/app/size', '1');
    const server = 'echo "size $SIZE"; test "$SIZE" = 1 && exec sleep 600; exit 7';
    const flags = ['--address', cluster.address('n1'), '--timeout', '60s', '--watch'];
    const env = new Program(['env', '/app/', ...flags, '--', 'sh', '-c', server], 'ignore');
    try {
      await env.waitForOutput(/size 1/);
      limitDescriptors(env, 3);
      await cluster.set('n1', '/app/size', '2');
      await eventually('env reports the shortage', () => env.errors.includes('EMFILE'));
      expect(env.errors).to.equal(
        'raftline: env /app/: no process can be started (EMFILE); the command keeps its current variables until one can\n',
      );
      limitDescriptors(env, 256);
      await env.waitForOutput(/size 2/);
      expect(await env.exit).to.include({ status: 7 });
    } finally {
      env.kill('SIGKILL');
    }
  });
});
