import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { simulated } from '../../shared/simulated.ts';
import { FaultyDisk } from './faulty-disk.ts';
import {
  type BatchContents,
  entries,
  flushCallbacks,
  segments,
  summarize,
  TempJournals,
  type TestJournal,
  type TestJournalOptions,
} from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

const vote = { term: 1, votedFor: 'n1' };
const SEGMENT = '0000000000000001.ndjson';

/** A journal whose vote is durable, on a disk whose syncs the test finishes itself. */
async function openWithHeldSyncs(
  options: TestJournalOptions = {},
): Promise<{ disk: FaultyDisk; bench: TestJournal; path: string }> {
  const disk = new FaultyDisk();
  const path = journals.directory();
  const journal = await journals.open(path, { files: disk, ...options });
  await journal.durable(journal.write({ vote }));
  journal.durableMarks.length = 0;
  disk.calls.length = 0;
  disk.holdsSyncs = true;
  return { disk, bench: journal, path };
}

/** Completes all pending syncs and stops holding new ones, so that the journal can close. */
async function release(disk: FaultyDisk): Promise<void> {
  disk.holdsSyncs = false;
  while (disk.pendingSyncs > 0) {
    disk.finishSync();
    await flushCallbacks();
  }
}

describe(
  'the journal: when writes are durable',
  simulated(() => {
    it('a batch is reported durable only after a sync that started after its write', async () => {
      const { disk, bench } = await openWithHeldSyncs();
      const first = bench.write({ entries: entries(1, 1) });
      const second = bench.write({ entries: entries(2, 2) });
      const third = bench.write({ entries: entries(3, 3) });
      await flushCallbacks();
      expect(disk.pendingSyncs, 'one sync at a time').to.equal(1);
      expect(bench.durableMarks).to.deep.equal([]);
      disk.finishSync();
      expect(bench.durableMarks).to.deep.equal([first]);
      expect(disk.pendingSyncs).to.equal(1);
      const fourth = bench.write({ entries: entries(4, 4) });
      disk.finishSync();
      expect(bench.durableMarks, 'two batches share a sync').to.deep.equal([first, third]);
      disk.finishSync();
      expect(bench.durableMarks).to.deep.equal([first, third, fourth]);
      expect(second).to.be.lessThan(third);
      await flushCallbacks();
      expect(disk.pendingSyncs).to.equal(0);
      await release(disk);
    });

    it('entries are written to the page cache at once, even during a sync', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      bench.write({ entries: entries(1, 1) });
      bench.write({ entries: entries(2, 2) });
      const [segment = ''] = segments(path);
      expect(readFileSync(segment, 'utf8').split('\n')).to.have.length(3);
      await release(disk);
    });

    it('the entries of a batch are written only after the batch’s vote is durable', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      const marks = [
        bench.write({ vote: { term: 2, votedFor: 'n2' }, entries: entries(1, 1, 2) }),
        bench.write({ entries: entries(2, 2, 2) }),
      ];
      await flushCallbacks();
      const [segment = ''] = segments(path);
      expect(readFileSync(segment, 'utf8')).to.equal('');
      expect(disk.calls).to.deep.equal(['write vote.ndjson', 'fdatasync vote.ndjson']);
      disk.finishSync();
      expect(disk.calls.slice(2)).to.deep.equal([
        `write ${SEGMENT}`,
        `write ${SEGMENT}`,
        `fdatasync ${SEGMENT}`,
      ]);
      expect(bench.durableMarks).to.deep.equal([]);
      disk.finishSync();
      expect(bench.durableMarks).to.deep.equal(marks.slice(1));
      await release(disk);
    });

    it('the votes that queue during a sync share the next one, which stores only the latest', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      const marks = [2, 3, 4, 5].map(term => bench.write({ vote: { term, votedFor: 'n2' } }));
      disk.finishSync();
      await flushCallbacks();
      expect(bench.durableMarks).to.deep.equal(marks.slice(0, 1));
      const lateMark = bench.write({ vote: { term: 6, votedFor: null } });
      disk.finishSync();
      await flushCallbacks();
      expect(bench.durableMarks.at(-1), 'a vote that came during the second sync waits').to.equal(
        marks.at(-1),
      );
      await release(disk);
      await bench.durable(lateMark);
      const terms = readFileSync(join(path, 'vote.ndjson'), 'utf8').match(/(?<="term":)\d+/g);
      expect(terms).to.deep.equal(['1', '2', '5', '6']);
    });

    it('a vote is reported durable only together with everything written before it', async () => {
      const { disk, bench } = await openWithHeldSyncs();
      const first = bench.write({ entries: entries(1, 1) });
      const second = bench.write({ vote: { term: 2, votedFor: null } });
      expect(disk.pendingSyncs, 'different files sync side by side').to.equal(2);
      disk.finishSync(1);
      await flushCallbacks();
      expect(bench.durableMarks).to.deep.equal([]);
      disk.finishSync();
      await flushCallbacks();
      expect(bench.durableMarks).to.deep.equal([first, second]);
      await release(disk);
    });

    it('a batch with only a commit index is reported durable asynchronously, without a sync', async () => {
      const { disk, bench } = await openWithHeldSyncs();
      bench.write({ entries: entries(1, 1) });
      disk.finishSync();
      bench.durableMarks.length = 0;
      disk.calls.length = 0;
      const mark = bench.write({ commit: 1 });
      expect(bench.durableMarks).to.deep.equal([]);
      await flushCallbacks();
      expect(bench.durableMarks).to.deep.equal([mark]);
      expect(disk.calls).to.deep.equal([]);
      await release(disk);
    });

    it('a new segment is opened only after the previous one is durable, and written only after a directory sync', async () => {
      const { disk, bench } = await openWithHeldSyncs({ segmentBytes: 100 });
      bench.write({ entries: entries(1, 3) });
      const last = bench.write({ entries: entries(4, 6) });
      const name = '0000000000000004.ndjson';
      await flushCallbacks();
      expect(disk.calls).to.deep.equal([`write ${SEGMENT}`, `fdatasync ${SEGMENT}`]);
      disk.calls.length = 0;
      disk.finishSync();
      expect(disk.calls).to.deep.equal([`open ${name}`, 'fsync log']);
      disk.finishSync();
      expect(disk.calls.slice(2)).to.deep.equal([`write ${name}`, `fdatasync ${name}`]);
      expect(bench.durableMarks).not.to.include(last);
      disk.finishSync();
      expect(bench.durableMarks).to.include(last);
      await release(disk);
    });

    it('the commit index at the end of a full segment is synced before the next segment starts', async () => {
      const { disk, bench } = await openWithHeldSyncs({ segmentBytes: 100 });
      disk.holdsSyncs = false;
      await bench.durable(bench.write({ entries: entries(1, 3) }));
      const commits = () => disk.calls.filter(call => call === `write ${SEGMENT}`).length;
      bench.write({ commit: 2 });
      await eventually('a commit point that nothing follows is written', () => commits() === 2);
      disk.calls.length = 0;
      await bench.durable(bench.write({ entries: entries(4, 4) }));
      expect(disk.calls.slice(0, 2)).to.deep.equal([`fdatasync ${SEGMENT}`, 'open 0000000000000004.ndjson']);
    });

    it('an oversized vote file is rewritten without losing the vote', async () => {
      const disk = new FaultyDisk();
      const path = journals.directory();
      const journal = await journals.open(path, { files: disk, voteFileBytes: 200 });
      for (let term = 1; term <= 40; term += 1) {
        await journal.durable(journal.write({ vote: { term, votedFor: `n${term}` } }));
        expect(readFileSync(join(path, 'vote.ndjson'), 'utf8')).to.include(
          `{"term":${term},"vote":"n${term}"}\n`,
        );
      }
      const renameIndex = disk.calls.indexOf('rename vote.ndjson');
      expect(disk.calls.slice(renameIndex - 3, renameIndex + 2)).to.deep.equal([
        'open vote.ndjson.tmp',
        'write vote.ndjson.tmp',
        'fdatasync vote.ndjson.tmp',
        'rename vote.ndjson',
        'fsync data',
      ]);
      await journal.close();
      const { recovered } = (await journals.open(path)).opened;
      expect(recovered.vote).to.deep.equal({ term: 40, votedFor: 'n40' });
    });

    const failures: [what: string, call: string, batch: BatchContents][] = [
      ['sync of the log', `fdatasync ${SEGMENT}`, { entries: entries(1, 1) }],
      ['write of the log', `write ${SEGMENT}`, { entries: entries(1, 1) }],
      [
        'sync of a vote',
        'fdatasync vote.ndjson',
        { vote: { term: 2, votedFor: null }, entries: entries(1, 1) },
      ],
      ['write of a vote', 'write vote.ndjson', { vote: { term: 2, votedFor: null } }],
    ];
    for (const [description, call, batch] of failures) {
      it(`after a failed ${description}, the journal reports one fatal error, and writes nothing more`, async () => {
        const { disk, bench } = await openWithHeldSyncs();
        disk.holdsSyncs = false;
        disk.failures.set(call, 'EIO');
        bench.write(batch);
        bench.write({ commit: 0 });
        await flushCallbacks();
        await flushCallbacks();
        expect(bench.fatal).to.have.length(1);
        expect(bench.fatal[0]?.message).to.include('EIO').and.to.include('this node is stopping');
        const calls = disk.calls.length;
        bench.write({ entries: entries(1, 2) });
        await flushCallbacks();
        expect(disk.calls).to.have.length(calls);
        expect(bench.durableMarks).to.deep.equal([]);
      });
    }

    it('a failed directory sync for a new segment is a fatal error', async () => {
      const { disk, bench } = await openWithHeldSyncs({ segmentBytes: 100 });
      disk.holdsSyncs = false;
      await bench.durable(bench.write({ entries: entries(1, 3) }));
      disk.failures.set('fsync log', 'EIO');
      const mark = bench.write({ entries: entries(4, 4) });
      await flushCallbacks();
      expect(bench.fatal).to.have.length(1);
      expect(bench.durableMarks).not.to.include(mark);
    });

    it('a sync that fails for lack of space is fatal, not handled as a recoverable full disk', async () => {
      const { disk, bench } = await openWithHeldSyncs();
      disk.holdsSyncs = false;
      disk.failures.set(`fdatasync ${SEGMENT}`, 'ENOSPC');
      bench.write({ entries: entries(1, 1) });
      await flushCallbacks();
      expect(bench.fatal).to.have.length(1);
    });

    it('closing the journal makes everything durable', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      const mark = bench.write({ vote: { term: 2, votedFor: null }, entries: entries(1, 5, 2) });
      const closed = bench.close();
      await release(disk);
      await closed;
      expect(bench.durableMarks).to.include(mark);
      expect(disk.descriptors).to.equal(0);
      expect(summarize((await journals.open(path)).opened.recovered.entries)).to.deep.equal(
        summarize(entries(1, 5, 2)),
      );
    });
  }),
);

describe(
  'the journal: closing',
  simulated(() => {
    it('a failed sync while closing is a fatal error', async () => {
      const { disk, bench } = await openWithHeldSyncs();
      disk.holdsSyncs = false;
      await bench.durable(bench.write({ entries: entries(1, 1) }));
      await bench.durable(bench.write({ commit: 1 }));
      disk.failures.set(`fsyncNow ${SEGMENT}`, 'EIO');
      await bench.close();
      expect(bench.fatal).to.have.length(1);
    });
  }),
);

describe(
  'the journal: a full disk',
  simulated(() => {
    it('a journal with a full disk loses nothing, acknowledges nothing, and continues when space is freed', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      disk.holdsSyncs = false;
      await bench.durable(bench.write({ entries: entries(1, 3) }));
      const [segment = ''] = segments(path);
      const before = readFileSync(segment, 'utf8');
      disk.freeBytes = 100;
      const marks = [
        bench.write({ entries: entries(4, 6), commit: 3 }),
        bench.write({ vote: { term: 2, votedFor: 'n2' } }),
        bench.write({ entries: entries(5, 8, 2) }),
      ];
      await flushCallbacks();
      expect(bench.storage.isFull).to.equal(true);
      expect(readFileSync(segment, 'utf8'), 'cut back to the last whole record').to.equal(before);
      expect(bench.durableMarks.at(-1)).to.be.lessThan(marks[0] ?? 0);
      expect(summarize(bench.storage.read(4, 8, 1e9)), 'what waits can be read').to.deep.equal(
        summarize(entries(4, 4)),
      );
      expect(summarize(bench.storage.read(5, 8, 1e9))).to.deep.equal(summarize(entries(5, 5, 2)));
      expect(summarize(bench.storage.read(2, 8, 1e9))).to.deep.equal(summarize(entries(2, 3)));
      disk.freeBytes = Number.POSITIVE_INFINITY;
      await bench.durable(marks[2] ?? 0);
      expect(bench.storage.isFull).to.equal(false);
      expect(bench.fatal).to.deep.equal([]);
      await bench.close();
      const { recovered } = (await journals.open(path)).opened;
      expect(summarize(recovered.entries)).to.deep.equal(summarize([...entries(1, 4), ...entries(5, 8, 2)]));
      expect(recovered.vote).to.deep.equal({ term: 2, votedFor: 'n2' });
    });

    for (const [description, call] of [
      ['a vote', 'write vote.ndjson'],
      ['a new segment', 'open 0000000000000004.ndjson'],
    ] as const) {
      it(`${description} waits for free space on a full disk`, async () => {
        const { disk, bench, path } = await openWithHeldSyncs({ segmentBytes: 100 });
        disk.holdsSyncs = false;
        await bench.durable(bench.write({ entries: entries(1, 3) }));
        disk.failures.set(call, 'ENOSPC');
        const mark = bench.write({ vote: { term: 2, votedFor: null }, entries: entries(4, 4, 2) });
        await flushCallbacks();
        expect(bench.storage.isFull).to.equal(true);
        await bench.durable(mark);
        await bench.close();
        expect((await journals.open(path)).opened.recovered.entries).to.have.length(4);
      });
    }

    it('closing a journal with a full disk drops its waiting writes, which were never acknowledged', async () => {
      const { disk, bench, path } = await openWithHeldSyncs();
      disk.holdsSyncs = false;
      disk.freeBytes = 10;
      bench.write({ entries: entries(1, 3) });
      await bench.close();
      expect(bench.durableMarks).to.deep.equal([]);
      expect((await journals.open(path)).opened.recovered.entries).to.deep.equal([]);
    });
  }),
);
