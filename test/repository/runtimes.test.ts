import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { long } from '../shared/long.ts';
import { skip } from '../shared/skip.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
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
});
