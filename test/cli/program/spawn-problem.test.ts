import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { findSpawnProblem } from '../../../cli/program/child-command.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { skip } from '../../shared/skip.ts';

describe('checking whether a command can be started', () => {
  /** Whether the check starts a program, for which a script stands in. */
  function startsProgram(variables: Record<string, string>): boolean {
    const { execPath } = process;
    const directory = makeScratchDirectory();
    const script = join(directory, 'node');
    writeFileSync(script, '#!/bin/sh\n: > "$0.ran"\n', { mode: 0o755 });
    process.execPath = script;
    try {
      expect(findSpawnProblem(['sh'], variables)).to.equal(undefined);
      return existsSync(`${script}.ran`);
    } finally {
      process.execPath = execPath;
      rmSync(directory, { recursive: true });
    }
  }

  it('starts a program only for variables that some systems would refuse', function () {
    if (process.platform === 'win32') skip(this, 'needs sh');
    const large = 'x'.repeat(70_000);
    expect({
      small: startsProgram({ PORT: '8080' }),
      large: startsProgram({ FIRST: large, SECOND: large }),
    }).to.deep.equal({ small: false, large: true });
  });
});
