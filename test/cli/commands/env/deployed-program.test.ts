import { appendFileSync, mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

/** With --quiet, the only output is that of this script. The times are in milliseconds. */
const SERVER = `#!/bin/sh
trap 'echo "stopped at $(date +%s%3N)"; eval "$ON_STOP"; exit' TERM
echo "size $SIZE"
while :; do sleep 0.05; done 2> /dev/null
`;

long.describe('env --watch while a deployment replaces its program', function () {
  this.timeout(120_000);
  let env: Program;
  afterEach(() => env.terminate());
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const setSize = (size: string) => cluster.set('n1', '/app/size', size);
  const install = (path = 'server', text = SERVER) =>
    writeFileSync(cluster.path(path), text, { mode: 0o755 });
  const waitForReport = () => eventually('env reports the program', () => env.errors.includes('cannot run'));

  async function start(variables = {}): Promise<void> {
    install();
    await setSize('1');
    const flags = ['--address', cluster.address('n1'), '--timeout=60s', '--watch', '--quiet'];
    const PATH = `${cluster.temporaryDirectory}:${process.env.PATH}`;
    env = new Program(['env', '/app/', ...flags, '--', 'server'], 'ignore', { PATH, ...variables });
    await env.waitForOutput(/size 1/);
  }

  it('reports the missing program once, and stops its server 2 s after the last write', async () => {
    await start();
    rmSync(cluster.path('server'));
    await setSize('2');
    await waitForReport();
    await setSize('3');
    install('server', SERVER.slice(0, 20));
    appendFileSync(cluster.path('server'), SERVER.slice(20));
    const [, stoppedAt] = await env.waitForOutput(/stopped at (\d+)\nsize 3/);
    expect(Number(stoppedAt) - statSync(cluster.path('server')).ctimeMs).to.be.at.least(1_990);
    expect(env.errors).to.match(/^raftline: env \/app\/: cannot run server: .* until it can be run\n$/);
  });

  it('waits for a program that disappears while its server stops', async () => {
    await start({ ON_STOP: `rm ${cluster.path('server')}` });
    await setSize('2');
    await waitForReport();
    install();
    await env.waitForOutput(/size 2/);
  });

  it('follows a later change of PATH that repairs the problem', async () => {
    await start();
    mkdirSync(cluster.path('empty'));
    await cluster.set('n1', '/app/PATH', cluster.path('empty'));
    await waitForReport();
    await setSize('2');
    await cluster.request('n1', { op: 'remove', key: '/app/PATH' });
    await env.waitForOutput(/size 2/);
  });
});
