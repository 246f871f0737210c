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

describe('the linter', () => {
  slow.it('it rejects a real timer in the code that the simulator runs, and not in the CLI', () => {
    const tree = mkdtempSync(join(tmpdir(), 'raftline-lint-'));
    try {
      for (const file of ['biome.json', '.gitignore', 'tools/build/use-the-platform.grit'])
        cpSync(join(root, file), join(tree, file));
      for (const directory of [...SIMULATED, 'cli/program']) {
        const file = join(tree, directory, 'timer.ts');
        mkdirSync(dirname(file), { recursive: true });
        writeFileSync(file, 'setTimeout(() => {}, 1);\n');
      }
      const biome = join(root, 'node_modules/@biomejs/biome/bin/biome');
      const { stdout } = spawnSync(process.execPath, [biome, 'lint', '--reporter=github'], {
        cwd: tree,
        encoding: 'utf8',
      });
      const rejected = stdout
        .replaceAll('\\', '/')
        .matchAll(/noRestrictedGlobals,file=\S*?(\w+\/\w+)\/timer\.ts/g);
      expect(Array.from(rejected, ([, directory]) => directory)).to.have.members(SIMULATED);
    } finally {
      rmSync(tree, { recursive: true, force: true });
    }
  });
});
