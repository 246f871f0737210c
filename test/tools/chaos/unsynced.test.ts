import {
  closeSync,
  existsSync,
  fsyncSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { UnsyncedTracker } from '../../../tools/chaos/unsynced.ts';
import { slow } from '../../shared/long.ts';

describe('simulating a power loss', () => {
  let directory: string;
  let path: string;
  let unsynced: UnsyncedTracker;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-power-'));
    path = join(directory, 'file');
    unsynced = new UnsyncedTracker();
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  function write(text: string, position: number, to = path): void {
    const isNew = !existsSync(to);
    const file = openSync(to, isNew ? 'w' : 'r+');
    if (isNew) unsynced.onCreate(to);
    writeSync(file, text, position);
    fsyncSync(file);
    closeSync(file);
    unsynced.onWrite(to, position, text.length);
  }

  /** The possible contents of the file after a power loss, collected over many seeds. */
  function contentsAfterPowerLoss(prepare: () => void, isAllLost = false): Set<string> {
    const found = new Set<string>();
    for (let seed = 1; seed <= 60; seed += 1) {
      rmSync(path, { force: true });
      unsynced = new UnsyncedTracker();
      prepare();
      unsynced.simulatePowerLoss(seed, isAllLost);
      found.add(existsSync(path) ? readFileSync(path, 'utf8') : 'gone');
    }
    return found;
  }

  slow.it('a power loss destroys an arbitrary part of the unsynced writes, and no synced data', () => {
    const found = contentsAfterPowerLoss(() => {
      write('abc', 0);
      unsynced.onSync(directory, 0);
      const writtenEnd = unsynced.writtenEnd(path);
      write('de', 3);
      unsynced.onSync(path, writtenEnd);
    });
    expect([...found].sort()).to.deep.equal(['abc', 'abcd', 'abcde']);
  });

  slow.it('a power loss may destroy all unsynced writes', () => {
    const prepare = () => {
      write('abc', 0);
      unsynced.onSync(directory, 0);
      unsynced.onSync(path, unsynced.writtenEnd(path));
      write('de', 3);
    };
    expect([...contentsAfterPowerLoss(prepare, true)]).to.deep.equal(['abc']);
    expect([...contentsAfterPowerLoss(() => write('a', 0), true)]).to.deep.equal(['gone']);
  });

  it('a power loss may remove a new file whose directory was not synced', () => {
    const found = contentsAfterPowerLoss(() => {
      write('a', 0);
      unsynced.onSync(path, unsynced.writtenEnd(path));
    });
    expect([...found].sort()).to.deep.equal(['a', 'gone']);
  });

  it('a power loss may undo a rename whose directory was not synced', () => {
    const found = contentsAfterPowerLoss(() => {
      write('old', 0);
      unsynced.onSync(path, unsynced.writtenEnd(path));
      unsynced.onSync(directory, 0);
      const tempPath = `${path}.tmp`;
      write('new', 0, tempPath);
      unsynced.onSync(tempPath, unsynced.writtenEnd(tempPath));
      unsynced.beforeRename(tempPath, path);
      renameSync(tempPath, path);
    });
    expect([...found].sort()).to.deep.equal(['new', 'old']);
  });
});
