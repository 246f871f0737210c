import { execFileSync } from 'node:child_process';
import { basename, dirname } from 'node:path';
import { expect } from 'chai';
import { bundleFor } from '../../../bin/bundles.ts';
import { STANDALONE_COMMANDS } from '../../../bin/commands.ts';
import { slow } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';

/** What the program has loaded once it has printed the help of a command. */
function loadedBy(command: string): { bundles: string[]; hasChildProcess: boolean } {
  const script = `
    process.on('exit', () => fs.writeSync(1, JSON.stringify([...Object.keys(require.cache), ...process.moduleLoadList])));
    require(process.argv[1]);`;
  const output = execFileSync(process.execPath, ['-e', script, PROGRAM, command, '--help'], {
    encoding: 'utf8',
  });
  const loaded: string[] = JSON.parse(output.trimEnd().split('\n').at(-1) ?? '');
  return {
    bundles: loaded.filter(path => dirname(path) === dirname(PROGRAM)).map(path => basename(path)),
    hasChildProcess: loaded.includes('NativeModule child_process'),
  };
}

slow.describe('the start of the program', () => {
  it('a command on keys loads neither the other commands nor child_process', () => {
    expect({ get: loadedBy('get'), lock: loadedBy('lock') }).to.deep.equal({
      get: { bundles: ['raftline.cjs', 'keys.cjs'], hasChildProcess: false },
      lock: { bundles: ['raftline.cjs', 'client.cjs'], hasChildProcess: true },
    });
  });

  it('env and render load only the bundle that has them', () => {
    for (const command of ['env', 'render'])
      expect(loadedBy(command).bundles, command).to.deep.equal(['raftline.cjs', 'readers.cjs']);
  });

  it('apply and the help load the whole program, and no other bundle before it', () => {
    for (const command of ['apply', '--help'])
      expect(loadedBy(command).bundles, command).to.deep.equal(['raftline.cjs', 'program.cjs']);
  });
});

describe('the choice of a bundle', () => {
  it('sends no command to the bundle of the client commands that this bundle lacks', () => {
    expect(Object.keys(STANDALONE_COMMANDS).filter(name => bundleFor(name) === 'client')).to.deep.equal([]);
  });
});
