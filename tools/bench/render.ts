/* The table `render`: `raftline render` of a large document, beside yq on the file that was imported. */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { stringify } from 'yaml';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { type Spread, spread } from './measure.ts';
import { withNode } from './subjects.ts';

const VALUES_PER_SERVICE = 4;

/** Resolves with the wall-clock seconds of each command, which take turns. */
export function measureRender(
  directory: string,
  values: number,
  rounds: number,
): Promise<[name: string, seconds: Spread][]> {
  return withNode(directory, [], async (_client, address) => {
    const raftline = (...args: string[]) => [process.execPath, PROGRAM, ...args, '--address', address];
    const commands = new Map([['the start of Node.js', [process.execPath, '-e', '']]]);
    const document = generateDocument(values);
    for (const [format, text] of Object.entries({
      yaml: stringify(document),
      json: JSON.stringify(document),
    })) {
      const file = `${directory}.${format}`;
      writeFileSync(file, text);
      timeCommand(raftline('import', file, '--prefix', `/${format}/`, '--quiet'));
      commands.set(`${format}, raftline`, raftline('render', `/${format}/`, '--format', format));
      if (hasYq()) commands.set(`${format}, yq`, ['yq', '--output-format', format, '.', file]);
    }
    const times = Array.from({ length: rounds }, () => [...commands.values()].map(timeCommand));
    return [...commands.keys()].map((name, index) => [name, spread(times.map(round => round[index] ?? 0))]);
  });
}

/** Debian's `yq` is another program, written in Python. */
function hasYq(): boolean {
  return spawnSync('yq', ['--version'], { encoding: 'utf8' }).stdout?.includes('mikefarah') ?? false;
}

function generateDocument(values: number): object {
  const name = () => `s${randomBytes(6).toString('hex')}`;
  const service = () => ({ host: name(), port: randomInt(65_536), tags: [name()], log: { isOn: true } });
  return Object.fromEntries(Array.from({ length: values / VALUES_PER_SERVICE }, () => [name(), service()]));
}

function timeCommand([command = '', ...args]: readonly string[]): number {
  const startedAt = performance.now();
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'inherit'] });
  return (performance.now() - startedAt) / 1_000;
}
