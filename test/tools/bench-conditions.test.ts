import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { locateCgroups } from '../../tools/bench/cpu-limit.ts';
import { buildSlowFsync } from '../../tools/bench/slow-clusters.ts';
import { long } from '../shared/long.ts';
import { skip } from '../shared/skip.ts';

describe('the conditions of a benchmark', () => {
  let root = '';

  beforeEach(function () {
    root = mkdtempSync(join(tmpdir(), 'raftline-bench-'));
    if (process.platform !== 'linux') skip(this, 'cgroups and seccomp need Linux');
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function addCgroup(path: string, controllers = ''): string {
    mkdirSync(join(root, path), { recursive: true });
    writeFileSync(join(root, path, 'cgroup.subtree_control'), `${controllers}\n`);
    return join(root, path);
  }

  it('with cgroup v1, a CPU limit goes below the cgroup of the benchmark', () => {
    const own = addCgroup('cpu/job');
    const location = locateCgroups('3:cpuset:/other\n2:cpu,cpuacct:/job\n0::/\n', root);
    expect(location).to.deep.equal({ version: 1, own, parent: own });
  });

  it('with cgroup v2, a CPU limit goes below the nearest cgroup that passes on the cpu controller', () => {
    addCgroup('');
    addCgroup('user');
    addCgroup('user/apps', 'cpuset memory');
    const own = addCgroup('user/apps/shell');
    const locate = () => locateCgroups('0::/user/apps/shell\n', root);
    expect(locate).to.throw('cpu controller');
    const parent = addCgroup('user', 'memory cpu');
    expect(locate()).to.deep.equal({ version: 2, own, parent });
  });

  long.it(
    'slow-fsync holds an fsync and an fdatasync until the stall ends, while the program keeps running',
    function () {
      let program = '';
      try {
        program = buildSlowFsync(root);
      } catch (error) {
        skip(this, (error as Error).message);
      }
      const script = `
      const fd = fs.openSync('stall', 'w');
      for (const sync of [fs.fsync, fs.fdatasync]) sync(fd, error => console.log(error ?? 'synced'));
      setTimeout(() => { console.log('resumed'); fs.rmSync('stall'); }, 200);`;
      const options = { cwd: root, env: { UV_USE_IO_URING: '0' }, encoding: 'utf8' } as const;
      const output = execFileSync(program, ['1', 'stall', process.execPath, '-e', script], options);
      expect(output).to.equal('resumed\nsynced\nsynced\n');
    },
  );
});
