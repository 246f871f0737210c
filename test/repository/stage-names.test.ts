import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { STAGES, stageNumberOf } from '../../server/stages/stages.ts';
import { parseBounds } from '../../sim/explore/bounds.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { slow } from '../shared/long.ts';
import { raftline } from '../shared/program.ts';

describe('the name of a stage', () => {
  it('is that of its directory, with or without the number', () => {
    const directories = readdirSync(join(PACKAGE.directory, 'stages')).filter(name => /^\d-/.test(name));
    expect(directories).to.have.length(STAGES.length);
    for (const [number, directory] of directories.sort().entries())
      for (const word of [directory, directory.slice(0, 1), directory.slice(2)])
        expect(stageNumberOf(word), word).to.equal(number);
  });

  it('is not guessed', () => {
    for (const word of ['', '9', 'replication', '5-election'])
      expect(stageNumberOf(word), word).to.equal(undefined);
  });

  it('bounds the search of short histories', () => {
    expect(parseBounds(['stage=compaction'])).to.include({ stage: 7 });
  });

  slow.it('selects the stage of the lab, of a node and of the judge', async () => {
    expect((await raftline(['lab', 'kv', '--nodes', '2'])).err).to.contain(
      'stage 0 (a key-value server) runs one',
    );
    const node = await raftline([
      'serve',
      '--stage',
      'client',
      '--listen',
      '127.0.0.1:0',
      '--stop-with-stdin',
    ]);
    expect(node.out + node.err).to.contain('(stage 1');
    expect((await raftline(['judge', 'heartbeats', '--list'])).out).to.match(/\n5 .*\n$/);
  });
});
