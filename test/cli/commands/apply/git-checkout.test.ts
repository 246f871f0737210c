import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { GitCheckout } from '../../../../cli/commands/apply/git-checkout.ts';
import { slow } from '../../../shared/long.ts';
import { makeScratchDirectory } from '../../../shared/scratch.ts';
import { Git, skipWithoutGit, withWrappedGit } from './git.ts';

const FILES = ['a.yaml', 'b.yaml', 'layers/c.yaml', 'layers/a "name"\twith é.yaml'];

slow.describe('a git checkout', () => {
  const git = new Git();
  let root: string;

  before(skipWithoutGit);
  beforeEach(() => {
    root = makeScratchDirectory();
    git.run(root, 'init');
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it('does not exist before the first commit', () => {
    expect(GitCheckout.open(root)).to.equal(undefined);
  });

  it('runs git three times to open, and once for each directory whose files it finds', async () => {
    mkdirSync(join(root, 'layers'));
    for (const file of FILES) writeFileSync(join(root, file), file);
    git.run(root, 'add', '.');
    git.run(root, 'commit', '-m', 'first');
    const blobs = FILES.map(file => git.run(root, 'rev-parse', `HEAD:${file}`));
    const log = join(root, 'calls');
    await withWrappedGit(`echo "$3" >> '${log}'`, async () => {
      const checkout = GitCheckout.open(root) as GitCheckout;
      const find = (file: string) => checkout.findFile(join(root, file), Buffer.from(file));
      for (const [index, path] of FILES.entries())
        expect(find(path)).to.include({ path, committedBlob: blobs[index] });
      expect(find('layers/untracked.yaml')).to.equal(undefined);
    });
    const calls = readFileSync(log, 'utf8').trim().split('\n');
    expect(calls).to.deep.equal(['rev-parse', 'rev-list', 'status', 'ls-tree', 'ls-tree']);
  });
});
