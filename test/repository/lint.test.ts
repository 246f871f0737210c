import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { slow } from '../shared/long.ts';
import { root } from './pages.ts';

const SIMULATED = [
  'client/views',
  'config/engine',
  'server/replica',
  'server/stages',
  'server/state',
  'src/kv',
];

/** The directories in which a rule rejects a file with this source. */
function rejectedAmong(directories: readonly string[], source: string, rule: string): string[] {
  const tree = mkdtempSync(join(tmpdir(), 'raftline-lint-'));
  try {
    const plugins = ['platform', 'review'].map(name => `tools/build/use-the-${name}.grit`);
    for (const file of ['biome.json', '.gitignore', ...plugins]) cpSync(join(root, file), join(tree, file));
    for (const directory of directories) {
      const file = join(tree, directory, 'sample.ts');
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, source);
    }
    const biome = join(root, 'node_modules/@biomejs/biome/bin/biome');
    const { stdout } = spawnSync(process.execPath, [biome, 'lint', '--reporter=github'], {
      cwd: tree,
      encoding: 'utf8',
    });
    const rejected = stdout
      .replaceAll('\\', '/')
      .matchAll(new RegExp(`${rule},file=\\S*?(\\w+/\\w+)/sample\\.ts`, 'g'));
    return Array.from(rejected, ([, directory = '']) => directory);
  } finally {
    rmSync(tree, { recursive: true, force: true });
  }
}

describe('the linter', () => {
  slow.it('it rejects a real timer in the code that the simulator runs, and not in the CLI', () => {
    const source = 'setTimeout(() => {}, 1);\n';
    expect(rejectedAmong([...SIMULATED, 'cli/program'], source, 'noRestrictedGlobals')).to.have.members(
      SIMULATED,
    );
  });

  slow.it('it rejects each write of a value in the CLI that skips the review, except in mirror', () => {
    const writes = ["client.set('/a', '1')", 'currentClient().txn({})', "sendRequest(context, 'set', {})"];
    const source = [...writes, "client.remove('/a')", 'client.setPolicy()', "names.set('a', 1)", ''].join(
      ';\n',
    );
    const directories = ['cli/console', 'cli/commands/mirror', 'client/views'];
    expect(rejectedAmong(directories, source, 'plugin')).to.deep.equal(writes.map(() => 'cli/console'));
  });
});
