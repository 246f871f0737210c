import fs, {
  chmodSync,
  chownSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { expect } from 'chai';
import { AtomicFile, stageIfChanged } from '../../../cli/files/atomic-file.ts';
import { skip } from '../../shared/skip.ts';
import { VirtualProcess } from '../../shared/virtual-process.ts';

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

  it('gets its exact mode if it must be overwritten in place, as a mounted file must', function () {
    if (process.platform === 'win32') skip(this, 'Windows has no file modes');
    const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const file = join(directory, 'app.conf');
    writeFileSync(file, 'old', { mode: 0o644 });
    mock.method(fs, 'renameSync', () => {
      throw Object.assign(new Error('EBUSY'), { code: 'EBUSY' });
    });
    syncBuiltinESMExports();
    try {
      stageIfChanged(file, 'new', { mayOverwrite: true, exactMode: 0o600 })?.commit();
      const written = { text: readFileSync(file, 'utf8'), mode: statSync(file).mode & 0o777 };
      expect(written).to.deep.equal({ text: 'new', mode: 0o600 });
    } finally {
      mock.restoreAll();
      syncBuiltinESMExports();
      rmSync(directory, { recursive: true });
    }
  });
});

describe('a file that a user other than root replaces', () => {
  const [WRITER, OTHER_USER, SHARED_GROUP, OTHER_GROUP] = [12_345, 12_346, 23_456, 23_457];

  /** Replaces the file as a member of `SHARED_GROUP`, and resolves with its new state and the warning. */
  async function replace(context: Mocha.Context, old: { uid: number; gid: number; mode: number }) {
    if (process.getuid?.() !== 0) skip(context, 'needs root');
    const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const file = join(directory, 'app.conf');
    writeFileSync(file, 'old');
    chmodSync(directory, 0o777);
    chownSync(file, old.uid, old.gid);
    chmodSync(file, old.mode);
    const groups = process.getgroups?.() ?? [];
    const writer = new VirtualProcess(async () => {
      process.setgroups?.([SHARED_GROUP]);
      process.seteuid?.(WRITER);
      try {
        stageIfChanged(file, 'new content')?.commit();
      } finally {
        process.seteuid?.(0);
        process.setgroups?.(groups);
      }
      return 0;
    }, {});
    await writer.exit;
    const { gid, mode } = statSync(file);
    rmSync(directory, { recursive: true });
    return { gid, mode: mode & 0o777, warning: String(writer.stderr.read() ?? '') };
  }

  it('keeps its group if that user is a member', async function () {
    const result = await replace(this, { uid: 0, gid: SHARED_GROUP, mode: 0o640 });
    expect(result).to.deep.equal({ gid: SHARED_GROUP, mode: 0o640, warning: '' });
  });

  it('gets a warning if its group loses access', async function () {
    const { warning } = await replace(this, { uid: WRITER, gid: OTHER_GROUP, mode: 0o640 });
    expect(warning).to.include('app.conf could not keep its group (gid 23457), so');
  });

  it('gets a warning if its owner may lose access', async function () {
    const { warning } = await replace(this, { uid: OTHER_USER, gid: SHARED_GROUP, mode: 0o640 });
    expect(warning).to.include('app.conf could not keep its owner (uid 12346), so');
  });

  for (const [reason, old] of Object.entries({
    'everyone can read it': { uid: OTHER_USER, gid: OTHER_GROUP, mode: 0o644 },
    'its group had no access': { uid: WRITER, gid: OTHER_GROUP, mode: 0o600 },
  }))
    it(`gets no warning if ${reason}`, async function () {
      expect(await replace(this, old)).to.include({ mode: old.mode, warning: '' });
    });
});
