import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { PROGRAM } from '../../../shared/program.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from './repository.ts';

long.describe('apply at a terminal', function () {
  this.timeout(120_000);
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const repo = new Repository(cluster);

  /** Answers no if it is asked. */
  async function applyAndDecline(flags: string) {
    const env = { PATH: process.env.PATH, PROGRAM, RAFTLINE_ADDRESS: cluster.addresses.join() };
    const child = spawn('script', ['-qec', `node "$PROGRAM" apply ${flags}`, '/dev/null'], {
      cwd: repo.path(''),
      env,
    });
    let screen = '';
    child.stdout.on('data', text => {
      screen += text;
      if (screen.includes('[y/N]') && !child.stdin.writableEnded) child.stdin.end('n\n');
    });
    const [status] = await once(child, 'close');
    return { status, size: (await cluster.client().get('/common/size')).value };
  }

  before(function () {
    if (spawnSync('script', ['--version']).status !== 0) skip(this, 'needs script from util-linux');
  });

  it('asks on the terminal wherever its output goes, but not if its input is redirected', async () => {
    for (const redirection of ['2>/dev/null', '</dev/tty >/dev/null 2>&1'])
      expect(await applyAndDecline(redirection), redirection).to.deep.equal({ status: 1, size: null });
    expect(await applyAndDecline('</dev/null')).to.deep.equal({ status: 0, size: '10' });
  });

  it('writes nothing if the user declines, and does not ask with --yes', async () => {
    expect(await applyAndDecline('')).to.deep.equal({ status: 1, size: null });
    expect(await applyAndDecline('--yes')).to.deep.equal({ status: 0, size: '10' });
  });
});
