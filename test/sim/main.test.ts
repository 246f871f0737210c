import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect } from 'chai';
import { long } from '../shared/long.ts';

const MAIN = join(import.meta.dirname, '../../sim/main.ts');

long.describe('the command line of the simulator', () => {
  for (const [flag, value, message] of [
    ['--plant', 'zzzz', 'no mutant has "zzzz" in its name; sim/mutants lists them'],
    ['--seed', 'abc', '--seed abc: expected a non-negative integer'],
    ['--scenario', 'zzzz', 'no scenario is named "zzzz"; --scenarios lists them'],
  ] as const)
    it(`${flag} ${value} is a usage error`, () => {
      const { status, stderr } = spawnSync(process.execPath, [MAIN, flag, value], { encoding: 'utf8' });
      expect({ status, message: stderr.split('\n')[0] }).to.deep.equal({ status: 2, message });
    });
});
