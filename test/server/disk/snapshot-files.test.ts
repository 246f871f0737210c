import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { DataDirectoryError } from '../../../server/disk/disk-errors.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import { State } from '../../../src/raft/state.ts';
import { long, RUNS_LONG_TESTS, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { FaultyDisk } from './faulty-disk.ts';
import {
  contents,
  flushCallbacks,
  segments,
  summarize,
  TempJournals,
  type TestJournal,
  type TestJournalOptions,
} from './journal-helpers.ts';
import {
  compact,
  corruptByte,
  keyedEntries,
  MEMBERS,
  snapshotsIn,
  stateAt,
  stateOf,
  writeSnapshot,
} from './snapshot-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

const vote = { term: 1, votedFor: 'n1' };

/** Writes and commits entries one by one, which produces small segments. */
async function fill(journal: TestJournal, from: number, to: number): Promise<void> {
  for (const entry of keyedEntries(from, to)) journal.write({ entries: [entry] });
  await journal.durable(journal.write({ commit: to }));
}

/** A directory with snapshots of 30 and of 60, and a log up to 70. */
async function twoSnapshots(options: TestJournalOptions = {}): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path, { segmentBytes: 400, ...options });
  await journal.durable(journal.write({ vote }));
  await fill(journal, 1, 30);
  await compact(journal, { index: 30, term: 1 });
  await fill(journal, 31, 60);
  await compact(journal, { index: 60, term: 1 });
  await fill(journal, 61, 70);
  await journal.close();
  return path;
}

async function expectOpenError(opening: Promise<unknown>): Promise<DataDirectoryError> {
  const error = await opening.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).to.be.instanceOf(DataDirectoryError);
  return error as DataDirectoryError;
}

const SHORTEST_SLICES = { startSlice: () => ({ isOver: () => true }), pauseAfter: (ms: number) => 2 * ms };

describe(
  'snapshot files',
  simulated(() => {
    it('a node syncs the snapshot directory at startup, since kill -9 may leave a directory entry unsynced', async () => {
      const path = journals.directory();
      const pathOf = new Map<number, string>();
      const synced: (string | undefined)[] = [];
      const files: typeof REAL_FILE_SYSTEM = {
        ...REAL_FILE_SYSTEM,
        open: (file, ...rest) => {
          const fd = REAL_FILE_SYSTEM.open(file, ...rest);
          pathOf.set(fd, file);
          return fd;
        },
        fsyncNow: fd => {
          REAL_FILE_SYSTEM.fsyncNow(fd);
          synced.push(pathOf.get(fd));
        },
      };
      await journals.open(path, { files });
      expect(synced).to.include(join(path, 'snapshots'));
    });

    it('a node starts from its latest snapshot and the log after it', async () => {
      const path = await twoSnapshots();
      const journal = await journals.open(path);
      const { recovered, state } = journal.opened;
      expect(state.hash).to.equal(stateAt(60).hash);
      expect(recovered.snapshot).to.deep.equal({ index: 60, term: 1 });
      expect(recovered.base).to.deep.equal({ index: 58, term: 1 });
      expect(summarize(recovered.entries)).to.deep.equal(summarize(keyedEntries(59, 70)));
      expect(journal.storage.extent).to.include({ first: 59, last: 70 });
      expect(stateOf(journal).hash).to.equal(stateAt(70).hash);
      expect(journal.storage.snapshots.latest).to.include({ index: 60, term: 1 });
      expect(journal.warnings).to.deep.equal([]);
    });

    it('two snapshots are retained, along with the log after the older snapshot', async () => {
      const path = await twoSnapshots();
      expect(snapshotsIn(path)).to.deep.equal(['30-1.ndjson', '60-1.ndjson']);
      const [first = ''] = segments(path);
      expect(Number.parseInt(first.slice(-23), 10), 'the log goes back to 31').to.be.within(2, 31);
      const journal = await journals.open(path, { segmentBytes: 400 });
      await compact(journal, { index: 70, term: 1 });
      expect(snapshotsIn(path)).to.deep.equal(['60-1.ndjson', '70-1.ndjson']);
      expect(existsSync(first)).to.equal(false);
    });

    it('a snapshot consists of JSON lines, each with a checksum', async () => {
      const path = await twoSnapshots();
      const lines = readFileSync(join(path, 'snapshots', '60-1.ndjson'), 'utf8')
        .trimEnd()
        .split('\n');
      const [head, state, key, ...rest] = lines.map(line => JSON.parse(line.slice(9)));
      expect(head).to.include({ format: 1, index: 60, term: 1 });
      expect(state).to.include({ rev: 60, keys: 20 });
      expect([key, ...rest]).to.deep.include(['/0', '60 in 1', 20, 60, 3]);
      expect(rest.at(-1)?.lines).to.equal(lines.length - 1);
      expect(rest.at(-1)).to.have.all.keys('lines', 'sha256');
    });

    long.it(
      'a snapshot with a flipped bit is quarantined, and the node starts from the previous one',
      async () => {
        const healthy = await twoSnapshots();
        const file = readFileSync(join(healthy, 'snapshots', '60-1.ndjson'));
        for (let offset = 0; offset < file.length; offset += RUNS_LONG_TESTS ? 499 : 2_999) {
          const path = await twoSnapshots();
          const corruptSnapshot = join(path, 'snapshots', '60-1.ndjson');
          corruptByte(corruptSnapshot, offset);
          const corrupt = readFileSync(corruptSnapshot);
          const journal = await journals.open(path, { segmentBytes: 400 });
          expect(journal.opened.recovered.snapshot, `byte ${offset}`).to.deep.equal({ index: 30, term: 1 });
          expect(stateOf(journal).hash).to.equal(stateAt(70).hash);
          expect(journal.warnings).to.have.length(1);
          expect(journal.warnings[0])
            .to.include(corruptSnapshot)
            .and.to.match(/corrupt at byte \d+/);
          expect(readFileSync(`${corruptSnapshot}.damaged`), 'it is kept, out of the way').to.deep.equal(
            corrupt,
          );
          await fill(journal, 71, 80);
          await compact(journal, { index: 80, term: 1 });
          await journal.close();
          const reopened = await journals.open(path);
          expect(stateOf(reopened).hash).to.equal(stateAt(80).hash);
          await reopened.close();
        }
      },
    );

    long.it('a snapshot that is truncated, empty or misnamed is not loaded', async () => {
      const corruptions: ((path: string) => void)[] = [
        path => writeFileSync(path, ''),
        path => writeFileSync(path, readFileSync(path).subarray(0, -1)),
        path => writeFileSync(path, readFileSync(path, 'utf8').split('\n').slice(0, -2).join('\n')),
        path => writeFileSync(path, readFileSync(path, 'utf8').replace(/^.*"\/3".*\n/m, '')),
        path => writeFileSync(path, readFileSync(path.replace('60-1', '30-1'))),
      ];
      for (const corrupt of corruptions) {
        const path = await twoSnapshots();
        corrupt(join(path, 'snapshots', '60-1.ndjson'));
        const journal = await journals.open(path);
        expect(journal.opened.recovered.snapshot).to.deep.equal({ index: 30, term: 1 });
        expect(stateOf(journal).hash).to.equal(stateAt(70).hash);
      }
    });

    it('a node does not start if no snapshot is intact and the log does not reach back far enough', async () => {
      const path = await twoSnapshots();
      const newest = join(path, 'snapshots', '60-1.ndjson');
      corruptByte(newest, 300);
      corruptByte(join(path, 'snapshots', '30-1.ndjson'), 300);
      const before = contents(path);
      const error = await expectOpenError(journals.open(path));
      expect(error.file).to.equal(newest);
      expect(error.message)
        .to.match(/corrupt at byte \d+/)
        .and.to.include('rejoin it with a new, empty directory');
      expect(contents(path)).to.deep.equal(before);
    });

    slow.it('a node does not start if all snapshots are empty and the log starts after them', async () => {
      const path = await twoSnapshots();
      for (const name of snapshotsIn(path)) writeFileSync(join(path, 'snapshots', name), '');
      expect((await expectOpenError(journals.open(path))).message).to.include('60-1.ndjson');
    });

    it('a node does not start with a snapshot of a newer version, and leaves the file unchanged', async () => {
      const path = await twoSnapshots();
      const file = join(path, 'snapshots', '60-1.ndjson');
      const { encodeRecord } = await import('../../../server/disk/record.ts');
      writeFileSync(file, `${encodeRecord({ format: MAX_FEATURE_LEVEL + 1, index: 60, term: 1 })}\n`);
      const before = contents(path);
      const error = await expectOpenError(journals.open(path));
      expect(error.problem).to.equal('future');
      expect(contents(path)).to.deep.equal(before);
    });

    slow.it('an unfinished snapshot is deleted at the next start', async () => {
      const path = await twoSnapshots();
      writeFileSync(join(path, 'snapshots', '65-1.ndjson.tmp'), 'half of it');
      const journal = await journals.open(path);
      expect(snapshotsIn(path)).to.deep.equal(['30-1.ndjson', '60-1.ndjson']);
      expect(journal.opened.recovered.snapshot).to.deep.equal({ index: 60, term: 1 });
    });

    it('a snapshot is skipped when the disk is full, and the log continues', async () => {
      const path = journals.directory();
      const disk = new FaultyDisk();
      const journal = await journals.open(path, { files: disk });
      journal.write({ vote });
      await fill(journal, 1, 30);
      disk.freeBytes = 300;
      expect(await writeSnapshot(journal, { index: 30, term: 1 })).to.equal(undefined);
      expect(snapshotsIn(path)).to.deep.equal([]);
      expect(journal.warnings).to.have.length(1);
      disk.freeBytes = Number.POSITIVE_INFINITY;
      await fill(journal, 31, 40);
      await compact(journal, { index: 40, term: 1 });
      expect(snapshotsIn(path)).to.deep.equal(['40-1.ndjson']);
      expect(journal.fatal).to.deep.equal([]);
    });

    it('a failed sync or rename of a snapshot stops the node', async () => {
      for (const call of ['fdatasync 30-1.ndjson.tmp', 'rename 30-1.ndjson', 'fsync snapshots']) {
        const path = journals.directory();
        const disk = new FaultyDisk();
        const journal = await journals.open(path, { files: disk });
        journal.write({ vote });
        await fill(journal, 1, 30);
        disk.failures.set(call, 'EIO');
        let isDone = false;
        void compact(journal, { index: 30, term: 1 }).then(() => {
          isDone = true;
        });
        while (journal.fatal.length === 0) await flushCallbacks();
        expect(journal.fatal[0]?.message, call).to.include('EIO');
        await flushCallbacks();
        expect(isDone, call).to.equal(false);
        expect(segments(path)).to.have.length(1);
      }
    });

    it('an unfinished snapshot is discarded when the node stops', async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      journal.write({ vote });
      await fill(journal, 1, 30);
      let isReported = false;
      void writeSnapshot(journal, { index: 30, term: 1 }).then(written => {
        isReported = written === undefined;
      });
      await journal.close();
      expect(snapshotsIn(path)).to.deep.equal([]);
      await flushCallbacks();
      expect(isReported).to.equal(true);
      const reopened = await journals.open(path);
      await compact(reopened, { index: 30, term: 1 });
      expect(snapshotsIn(path)).to.deep.equal(['30-1.ndjson']);
    });
  }),
);

describe('a snapshot that is written while requests are served', () => {
  long.it('a large snapshot is written incrementally, yielding to other work', async () => {
    const journal = await journals.open(journals.directory());
    let iterations = 0;
    const count = () => {
      iterations += 1;
      immediate = setImmediate(count);
    };
    let immediate = setImmediate(count);
    const store = stateAt(40);
    for (let key = 0; key < 60_000; key += 1) store.put(`/many/${key}`, 'x'.repeat(50));
    store.commit();
    const head = { index: 40, term: 1, configuration: MEMBERS, base: { index: 40, term: 1 } };
    const snapshotInfo = await new Promise(resolve =>
      journal.storage.snapshots.write(head, serializeStore(store), resolve, SHORTEST_SLICES),
    );
    clearImmediate(immediate);
    expect(snapshotInfo).to.include({ index: 40 });
    expect(iterations, 'others had their turns').to.be.greaterThan(5);
  });

  slow.it('requests get most of the event loop’s time, even if a few records hold large values', async () => {
    let now = 0;
    const pauses: number[] = [];
    const clock: Clock = {
      ...systemClock,
      // Each clock reading takes a millisecond, so every slice takes some time.
      now: () => {
        now += 1;
        return now;
      },
      after: (milliseconds, run) => {
        pauses.push(milliseconds);
        return systemClock.after(0, run);
      },
    };
    const journal = await journals.open(journals.directory(), { clock });
    const store = new Store();
    // Keep the data below the fsync threshold, so that the writer yields only through timed pauses.
    for (let key = 0; key < 20; key += 1) store.put(`/large/${key}`, 'x'.repeat(70_000));
    store.commit();
    const head = { index: 40, term: 1, configuration: MEMBERS, base: { index: 40, term: 1 } };
    const { snapshots } = journal.storage;
    await new Promise(resolve => snapshots.write(head, serializeStore(store), resolve, SHORTEST_SLICES));
    expect(pauses.length, 'one pause after each value').to.be.at.least(20);
    expect(Math.min(...pauses), 'twice as long as the slice').to.be.at.least(2);
  });
});

describe(
  'snapshots received from the leader',
  simulated(() => {
    /** The lines of a snapshot of an index, and its hash. */
    async function linesOf(
      index: number,
      term = 1,
    ): Promise<{ readonly lines: string[]; readonly hash: string }> {
      const path = journals.directory();
      const journal = await journals.open(path);
      const snapshotInfo = await writeSnapshot(journal, { index, term });
      if (snapshotInfo === undefined) throw new Error('not written');
      const text = readFileSync(join(path, 'snapshots', `${index}-${term}.ndjson`), 'utf8');
      return { lines: text.trimEnd().split('\n'), hash: snapshotInfo.hash };
    }

    async function receive(journal: TestJournal, index: number, term = 1): Promise<void> {
      const { lines, hash } = await linesOf(index, term);
      const { snapshots } = journal.storage;
      const incoming = snapshots.receive({ index, term }, hash);
      if (incoming === undefined) throw new Error('no room');
      for (const line of lines) incoming.append([line]);
      const snapshotInfo = await new Promise<Parameters<typeof snapshots.promote>[0]>(resolve =>
        snapshots.save(incoming, resolve),
      );
      snapshots.promote(snapshotInfo, false);
      expect(runToCompletion(snapshots.load(snapshotInfo))?.hash).to.equal(stateAt(index).hash);
    }

    long.it(
      'an installed snapshot replaces a log that does not match, and the log restarts after it',
      async () => {
        const path = journals.directory();
        const journal = await journals.open(path, { segmentBytes: 400 });
        await journal.durable(journal.write({ vote }));
        await fill(journal, 1, 20);
        await receive(journal, 50);
        await journal.durable(journal.write({ resetTo: { index: 50, term: 1 }, commit: 50 }));
        await fill(journal, 51, 60);
        expect(journal.storage.extent).to.include({ first: 51, last: 60 });
        await journal.close();
        const reopened = await journals.open(path);
        expect(reopened.opened.recovered.base).to.deep.equal({ index: 50, term: 1 });
        expect(stateOf(reopened).hash).to.equal(stateAt(60).hash);
      },
    );

    slow.it(
      'an installed snapshot replaces entries that are not on disk yet, and later entries stay',
      async () => {
        const path = journals.directory();
        const journal = await journals.open(path);
        const votes = { term: 2, votedFor: null };
        const old = keyedEntries(1, 20);
        await journal.durable(journal.write({ vote: votes, entries: old, commit: 10 }));
        const base = { index: 0, term: 0 };
        const state = new State({
          id: 'n1',
          configuration: MEMBERS,
          vote: votes,
          base,
          entries: old,
          commit: 10,
        });
        state.ready();
        // The leader of term 2 replaces uncommitted entries, and its snapshot reaches the disk within the same Ready cycle.
        state.truncate(16);
        state.append(keyedEntries(16, 40, 2));
        const snapshot = { index: 30, term: 2 };
        await receive(journal, snapshot.index, snapshot.term);
        if (state.restore(snapshot, MEMBERS)) journal.storage.compact(snapshot);
        const { resetTo, entries, commit = 0 } = state.ready();
        await journal.durable(journal.write({ ...(resetTo && { resetTo }), entries, commit }));
        expect(journal.storage.extent).to.include({ first: 31, last: 40 });
        await journal.close();
        const reopened = await journals.open(path);
        const { recovered } = reopened.opened;
        expect(reopened.warnings).to.deep.equal([]);
        expect(recovered).to.deep.include({ base: snapshot, snapshot, commit: 30 });
        expect(recovered.entries.map(({ index, term }) => [index, term])).to.deep.equal(
          Array.from({ length: 10 }, (_, index) => [31 + index, 2]),
        );
      },
    );

    long.it('an installed snapshot survives a crash that happens before the log is reset', async () => {
      for (const last of [20, 70]) {
        const path = journals.directory();
        const journal = await journals.open(path, { segmentBytes: 400 });
        // The entries after 20 were never committed, and are from an earlier term than the snapshot.
        await journal.durable(journal.write({ vote: { term: 1, votedFor: null } }));
        await fill(journal, 1, 20);
        const old = keyedEntries(21, last, 1).map(entry => ({ ...entry, term: 1 }));
        await journal.durable(journal.write({ entries: old }));
        await receive(journal, 50);
        await journal.close();
        const reopened = await journals.open(path, { segmentBytes: 400 });
        const { recovered } = reopened.opened;
        const isLogDiscarded = last === 20;
        expect(reopened.warnings).to.have.length(isLogDiscarded ? 1 : 0);
        if (isLogDiscarded)
          expect(reopened.warnings[0]).to.include('the log lacks entry 50 of term 1').and.include(path);
        expect(recovered.snapshot).to.deep.equal({ index: 50, term: 1 });
        expect(recovered.entries.map(({ index }) => index)).to.deep.equal(
          isLogDiscarded ? [] : Array.from({ length: 22 }, (_, index) => 49 + index),
        );
        await fill(reopened, Math.max(51, last + 1), 80);
        await reopened.close();
        const third = await journals.open(path);
        expect(third.warnings).to.deep.equal([]);
        expect(stateOf(third).hash).to.equal(stateAt(80).hash);
      }
    });

    slow.it('a received snapshot with a corrupt, missing or misplaced line is rejected', async () => {
      const path = await twoSnapshots();
      const journal = await journals.open(path);
      const { lines, hash } = await linesOf(90);
      const { snapshots } = journal.storage;
      const corrupted: (readonly string[])[] = [
        lines.map((line, index) => (index === 9 ? line.replace('in 1', 'in 2') : line)),
        lines.filter((_, index) => index !== 9),
        lines.slice(1),
        [...lines, lines[9] ?? ''],
        [...lines.slice(0, 9), lines[10] ?? '', lines[9] ?? '', ...lines.slice(11)],
      ];
      for (const corruptContent of corrupted) {
        const incoming = snapshots.receive({ index: 90, term: 1 }, hash);
        expect(() => incoming?.append(corruptContent)).to.throw();
      }
      const other = snapshots.receive({ index: 91, term: 1 }, hash);
      expect(() => other?.append(lines)).to.throw('not the one announced');
      snapshots.discard();
      expect(snapshotsIn(path)).to.deep.equal(['30-1.ndjson', '60-1.ndjson']);
      expect(snapshots.latest).to.include({ index: 60 });
    });

    long.it('a large snapshot is synced while it arrives, and a failed sync stops the node', async () => {
      const store = new Store();
      for (let key = 0; key < 40; key += 1) store.put(`/large/${key}`, 'x'.repeat(70_000));
      store.commit();
      const position = { index: 90, term: 1 };
      for (const failures of [[], [['fdatasync 90-1.ndjson.incoming.tmp', 'EIO']]] as const) {
        const disk = new FaultyDisk();
        for (const [call, code] of failures) disk.failures.set(call, code);
        const journal = await journals.open(journals.directory(), { files: disk });
        const { snapshots } = journal.storage;
        const source = snapshots.openStream(
          { ...position, configuration: MEMBERS, base: position },
          serializeStore(store),
        );
        const lines = source
          .read(() => false)
          .trimEnd()
          .split('\n');
        const incoming = snapshots.receive(position, source.hash ?? '');
        for (const line of lines) incoming?.append([line]);
        expect(incoming?.stateBytes).to.equal(store.memory.keys);
        const isSynced = () =>
          disk.calls.some(call => call.startsWith('fdatasync') && call.includes('incoming'));
        while (failures.length === 0 ? !isSynced() : journal.fatal.length === 0) await flushCallbacks();
      }
    });
  }),
);

describe('file removal', () => {
  it('a removed file disappears at once, and removing a missing file throws', () => {
    const path = `${journals.directory()}-file`;
    writeFileSync(path, 'x'.repeat(1_000_000));
    REAL_FILE_SYSTEM.remove(path);
    expect(existsSync(path)).to.equal(false);
    writeFileSync(path, 'another of the same name');
    expect(readFileSync(path, 'utf8')).to.equal('another of the same name');
    REAL_FILE_SYSTEM.remove(path);
    expect(() => REAL_FILE_SYSTEM.remove(path)).to.throw('ENOENT');
  });
});
