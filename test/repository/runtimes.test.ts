import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { long } from '../shared/long.ts';
import { installPackages } from '../shared/npm.ts';
import { makeScratchDirectory } from '../shared/scratch.ts';
import { skip } from '../shared/skip.ts';

const root = join(import.meta.dirname, '../../');
/** Uses what differs most between runtimes: sockets, timers, child processes and the end of the process. */
const PROGRAM = `import { execFileSync } from 'node:child_process';
import { connect } from './dist/client/client.js';
import { startStore } from './dist/client/testing.js';
const { address } = await startStore();
const client = connect(address);
await client.withLock('job', lock => client.set('/a', '1', { if: lock.guard }));
for await (const { entries } of client.watch('/a', { initial: true })) {
  console.log(entries[0].value);
  break;
}
await client.close();
const locked = ['lock', 'job', '--address', address, '--', 'echo', 'held'];
console.log(execFileSync(process.execPath, ['dist/raftline.cjs', ...locked], { encoding: 'utf8' }).trim());
`;

long.describe('a version of Node.js that is too old', function () {
  this.timeout(180_000);

  it('is refused before a command does anything', function () {
    if (process.platform !== 'linux') skip(this, 'needs Linux');
    const cwd = makeScratchDirectory();
    try {
      installPackages(this, cwd, ['--prefix', cwd, `node-linux-${process.arch}@20.20.2`]);
      const raftline = (...args: string[]) =>
        spawnSync(join(cwd, 'node_modules/.bin/node'), [join(root, 'dist/raftline.cjs'), ...args], {
          cwd,
          encoding: 'utf8',
        });
      const stderr = 'raftline: needs Node.js 26 or later, and this is 20.20.2: see https://nodejs.org\n';
      for (const args of [['serve'], ['get', '/a'], ['secrets', 'keygen', 'key']])
        expect(raftline(...args)).to.include({ status: 2, stdout: '', stderr });
    } finally {
      rmSync(cwd, { recursive: true });
    }
  });
});

describe('runtimes other than Node.js', function () {
  this.timeout(180_000).slow(10_000);

  for (const [name, command, ...args] of [
    ['Bun', 'bun', 'run', '-'],
    ['Deno', 'deno', 'run', '--allow-all', '-'],
  ] as const) {
    long.it(`a program in ${name} uses the library and the command line, and exits on its own`, function () {
      const options = { cwd: root, encoding: 'utf8', timeout: 120_000 } as const;
      const { status, stdout, stderr, error } = spawnSync(command, args, { ...options, input: PROGRAM });
      if (error !== undefined && 'code' in error && error.code === 'ENOENT') skip(this, `needs ${command}`);
      expect(status, stderr).to.equal(0);
      expect(stdout).to.equal('1\nheld\n');
    });
  }

  long.it('a client in Deno needs permission for no variable but those of the login and of TLS', function () {
    const allowed = ['USER', 'PASSWORD', 'PASSWORD_FILE', 'TLS_CA', 'TLS_CERT'].map(
      name => `RAFTLINE_${name}`,
    );
    const input = `import { connect } from './dist/client/client.js'; await connect('127.0.0.1:1').close();`;
    const run = (names: readonly string[]) =>
      spawnSync('deno', ['run', `--allow-env=${names}`, '-'], { cwd: root, encoding: 'utf8', input });
    const { status, stderr, error } = run(allowed);
    if (error !== undefined && 'code' in error && error.code === 'ENOENT') skip(this, 'needs deno');
    expect(status, stderr).to.equal(0);
    expect(run(allowed.filter(name => name !== 'RAFTLINE_TLS_CA')).stderr).to.include('RAFTLINE_TLS_CA');
  });
});
