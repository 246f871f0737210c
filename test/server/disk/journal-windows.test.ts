import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { type FileSystem, REAL_FILE_SYSTEM, withSharingRetries } from '../../../server/disk/file-system.ts';
import { withWindowsRules } from '../../../sim/disk/windows-rules.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { systemError } from './faulty-disk.ts';
import { segments, TempJournals, type TestJournal } from './journal-helpers.ts';
import { compact, keyedEntries, snapshotsIn, stateOf } from './snapshot-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** Simulates a virus scanner on Windows: after a file is closed, the next two calls on that file fail. */
function scannedDisk(): FileSystem {
  const rejections = new Map<string, number>();
  const paths = new Map<number, string>();
  const check = (call: string, path: string) => {
    const remaining = rejections.get(path) ?? 0;
    rejections.set(path, remaining - 1);
    if (remaining > 0) throw systemError(remaining % 2 === 0 ? 'EBUSY' : 'EPERM', call);
  };
  const calls = withSharingRetries({
    open: (path, flags, mode) => {
      if (flags.startsWith('w')) check('open', path);
      const fd = REAL_FILE_SYSTEM.open(path, flags, mode);
      paths.set(fd, path);
      return fd;
    },
    rename: (from, to) => {
      check('rename', from);
      check('rename', to);
      REAL_FILE_SYSTEM.rename(from, to);
    },
    remove: path => {
      check('unlink', path);
      REAL_FILE_SYSTEM.remove(path);
    },
  });
  const close = (fd: number) => {
    REAL_FILE_SYSTEM.close(fd);
    rejections.set(paths.get(fd) ?? '', 2);
  };
  return { ...REAL_FILE_SYSTEM, ...calls, close };
}

async function write(journal: TestJournal, from: number, to: number): Promise<void> {
  for (let index = from; index <= to; index += 5) {
    const vote = { term: index, votedFor: 'n1' };
    await journal.durable(
      journal.write({ vote, entries: keyedEntries(index, index + 4), commit: index + 4 }),
    );
  }
}

describe(
  'the journal on Windows',
  simulated(() => {
    long.it('a node keeps working while a virus scanner briefly opens every file', async () => {
      const path = journals.directory();
      const options = { files: scannedDisk(), segmentBytes: 700, voteFileBytes: 150 };
      for (let run = 0; run < 3; run += 1) {
        const journal = await journals.open(path, options);
        const last = journal.storage.extent.last;
        for (const end of [last + 20, last + 40]) {
          await write(journal, end - 19, end);
          await compact(journal, { index: end, term: 1 });
        }
        await journal.close();
        expect(journal.fatal).to.deep.equal([]);
      }
      const journal = await journals.open(path, options);
      expect(stateOf(journal).get('/19')?.value).to.equal('119 in 1');
    });

    slow.it('a segment and a snapshot that another process has open are removed later', async () => {
      const path = journals.directory();
      let isHeld = false;
      const remove = (file: string) => !isHeld && REAL_FILE_SYSTEM.remove(file);
      const journal = await journals.open(path, {
        files: { ...REAL_FILE_SYSTEM, remove },
        segmentBytes: 700,
      });
      for (const end of [20, 40, 60, 80]) {
        isHeld = end < 80;
        await write(journal, end - 19, end);
        await compact(journal, { index: end, term: 1 });
        if (isHeld) expect(existsSync(segments(path)[0] ?? '')).to.equal(true);
      }
      expect(snapshotsIn(path)).to.deep.equal(['60-1.ndjson', '80-1.ndjson']);
      expect(journal.storage.extent.first).to.equal(79);
      expect(segments(path)[0]).to.not.match(/0001\.ndjson$/);
      expect(journal.fatal).to.deep.equal([]);
    });

    it('a permanent EPERM error is thrown without a retry', () => {
      let calls = 0;
      const { open } = withSharingRetries({
        ...REAL_FILE_SYSTEM,
        open: () => {
          calls += 1;
          throw systemError('EPERM', 'open');
        },
      });
      expect(() => open('/', 'r+')).to.throw('EPERM');
      expect(calls).to.equal(1);
    });
  }),
);

describe('Windows file semantics emulated in tests', () => {
  it('an open file cannot be replaced, removed or moved with its directory, and only writable files can be synced', () => {
    const files = withWindowsRules(REAL_FILE_SYSTEM);
    const path = journals.directory();
    const file = join(path, 'file');
    const other = join(path, 'other');
    mkdirSync(path);
    writeFileSync(file, '');
    writeFileSync(other, '');
    const fd = files.open(file, 'r');
    expect(() => files.fsyncNow(fd)).to.throw('EPERM');
    expect(() => files.rename(other, file)).to.throw('EPERM');
    expect(() => files.remove(file)).to.throw('EPERM');
    expect(() => files.rename(path, `${path}-2`)).to.throw('EPERM');
    expect(() => files.rename(path, dirname(path))).to.throw('EPERM');
    files.rename(file, join(path, 'moved'));
    files.close(fd);
    files.rename(other, join(path, 'moved'));
    expect(files.list(path)).to.deep.equal(['moved']);
  });
});
