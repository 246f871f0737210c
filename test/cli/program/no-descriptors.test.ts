import { execFileSync, spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { Program } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

long.describe('a command without a free file descriptor', function () {
  this.timeout(120_000);
  before(function () {
    if (spawnSync('prlimit', ['--version']).status !== 0) skip(this, 'needs prlimit');
  });
  let program: Program;
  afterEach(() => program?.terminate());
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const setSize = (size: string) => cluster.set('n1', '/app/size', size);
  beforeEach(() => setSize('1'));

  function start(args: readonly string[], script: string): void {
    const env = { RAFTLINE_ADDRESS: cluster.address('n1') };
    program = new Program([...args, '--', 'sh', '-c', script], 'ignore', env);
  }

  const limitDescriptors = (count: number) =>
    execFileSync('prlimit', [`--pid=${program.child.pid}`, `--nofile=${count}:`]);
  const hasExited = () => program.child.exitCode !== null;

  it('forwards a reload to its server, and keeps it', async () => {
    const traps = 'trap "echo reloaded" HUP; trap "exit 7" TERM';
    start(['register', 'web', 'a', 'a:80', '--ttl=600'], `${traps}; echo ready; while :; do sleep 0.1; done`);
    await program.waitForOutput(/ready/);
    limitDescriptors(3);
    program.kill('SIGHUP');
    await program.waitForOutput(/reloaded/);
    expect(await program.terminate()).to.include({ status: 7 });
  });

  it('keeps an instance whose check cannot start, and withdraws it once the check fails', async () => {
    const check = `test ! -e ${cluster.path('broken')}`;
    start(['register', 'web', 'a', 'a:80', '--ttl=600', '--every=20ms', '--check', check], 'exec sleep 600');
    await program.waitForOutput(/is registered/);
    const readInstance = () => cluster.request('n1', { op: 'get', key: '/services/web/a' });
    limitDescriptors(3);
    await eventually('the check could not start', () => program.errors.includes('EMFILE'));
    expect(program.errors).to.match(
      /^raftline: register: a of web stays as it is: its check cannot be run: .*\n$/,
    );
    expect((await readInstance()).value).to.include('a:80');
    cluster.write('broken', '');
    limitDescriptors(256);
    await eventually('the instance is withdrawn', async () => (await readInstance()).value === null);
  });

  it('reports a hook that cannot be started, and runs it at a later change', async () => {
    start(['watch', '/app/'], 'cat');
    await program.waitForOutput(/"value":"1"/);
    limitDescriptors(3);
    await setSize('2');
    await eventually('the hook has failed', () => program.errors.includes('EMFILE') || hasExited());
    expect(program.errors).to.match(/cannot run sh: .*EMFILE/);
    limitDescriptors(256);
    await setSize('3');
    await program.waitForOutput(/"value":"3"/);
  });
});
