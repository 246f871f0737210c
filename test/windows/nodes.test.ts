import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect } from 'chai';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { long } from '../shared/long.ts';
import { skip } from '../shared/skip.ts';

const CLUSTER = join(import.meta.dirname, 'cluster.ts');

/** The libraries of Wine, where Debian installs them. */
const LIBRARIES = '/usr/lib/x86_64-linux-gnu/wine/x86_64-windows';

/** Node.js for Windows: this one, or a `node.exe` in PATH that Wine runs. */
function nodeForWindows(directory: string): readonly string[] | undefined {
  if (process.platform === 'win32') return [process.execPath];
  const directories = process.env.PATH?.split(delimiter) ?? [];
  const program = directories.map(directory => join(directory, 'node.exe')).find(existsSync);
  const hasWine = existsSync(LIBRARIES) && spawnSync('wine', ['--version']).status === 0;
  return program !== undefined && hasWine ? ['wine', copyForWine(program, directory)] : undefined;
}

/**
 * Wine 8 has `VirtualAlloc2`, but not the placeholders that V8 reserves with it. This copy does not find the function, and
 * reserves memory as on an older Windows.
 */
function copyForWine(program: string, directory: string): string {
  const bytes = readFileSync(program);
  bytes.write('X', bytes.indexOf('VirtualAlloc2\0'));
  const copy = join(directory, 'node.exe');
  writeFileSync(copy, bytes);
  return copy;
}

/**
 * The environment for Wine, with a minimal drive C:. Wine's own setup writes 700 MB and takes longer than the tests.
 * Node.js needs only the libraries, a PATH and a provider of random numbers. Its Windows version check is skipped, since
 * the registry has nothing else.
 */
function wineIn(directory: string): NodeJS.ProcessEnv {
  const prefix = join(directory, 'wine');
  mkdirSync(join(prefix, 'drive_c', 'windows'), { recursive: true });
  symlinkSync(LIBRARIES, join(prefix, 'drive_c', 'windows', 'system32'));
  writeFileSync(join(prefix, '.update-timestamp'), 'disable');
  const env = {
    ...process.env,
    WINEPREFIX: prefix,
    WINEARCH: 'win64',
    WINEDEBUG: '-all',
    WINEPATH: 'C:\\windows\\system32',
    NODE_SKIP_PLATFORM_CHECK: '1',
  };
  spawnSync('wine', ['regsvr32', '/s', 'rsaenh.dll'], { env, stdio: 'ignore' });
  return env;
}

describe('nodes on Windows', function () {
  this.timeout(300_000);
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-windows-'));
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  long.it(
    'a cluster on Windows loses no write when its leader is killed, and all nodes end with equal states',
    async function () {
      const node = nodeForWindows(directory);
      if (node === undefined) {
        skip(this, 'needs wine, and node.exe for Windows in PATH');
      }
      const [program = '', ...args] = node;
      const data = join(directory, 'data');
      mkdirSync(data);
      const env = program === 'wine' ? wineIn(directory) : process.env;
      // Wine cannot use the pipes of other systems.
      const output = join(directory, 'output');
      const fd = openSync(output, 'w');
      const child = spawn(program, [...args, CLUSTER, data, ...(await freeAddresses(3))], {
        env,
        stdio: ['ignore', fd, fd],
      });
      try {
        const [status] = await once(child, 'exit');
        expect(status, readFileSync(output, 'utf8')).to.equal(0);
      } finally {
        closeSync(fd);
        child.kill('SIGKILL');
        if (program === 'wine') spawnSync('wineserver', ['-k'], { env });
      }
    },
  );
});
