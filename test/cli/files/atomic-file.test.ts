import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { AtomicFile } from '../../../cli/files/atomic-file.ts';
import { skip } from '../../shared/skip.ts';

describe('an atomically written file', () => {
  it('writing to a symbolic link that points to itself fails', function () {
    if (process.platform === 'win32') skip(this, 'symbolic links need privileges on Windows');
    const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    try {
      symlinkSync('loop', join(directory, 'loop'));
      expect(() => new AtomicFile(join(directory, 'loop'), 0o600)).to.throw('ELOOP');
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
