import { readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect } from 'chai';
import { DataDirectoryError } from '../../../server/disk/disk-errors.ts';
import { encodeEntryBytes } from '../../../server/disk/record.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { FaultyDisk } from './faulty-disk.ts';
import {
  contents,
  entries,
  entry,
  segments,
  summarize,
  TempJournals,
  type TestJournal,
} from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

const vote = { term: 1, votedFor: 'n1' };

/** Writes entries in batches of three, so that a small segment size produces several segments. */
async function fill(journal: TestJournal, from: number, to: number, term: number): Promise<void> {
  let mark = 0;
  for (let first = from; first <= to; first += 3) {
    mark = journal.write({ entries: entries(first, Math.min(first + 2, to), term) });
  }
  await journal.durable(mark);
}

describe(
  'the journal: the on-disk log',
  simulated(() => {
    it('a restart reads back the vote, the entries and the commit index', async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      expect(journal.opened.recovered).to.deep.equal({
        vote: { term: 0, votedFor: null },
        base: { index: 0, term: 0 },
        entries: [],
        commit: 0,
      });
      const written = [...entries(1, 3), entry(4, 1, 'ü\u2028\n\0 "')];
      await journal.durable(journal.write({ vote, entries: written, commit: 2 }));
      await journal.close();
      const { recovered } = (await journals.open(path)).opened;
      expect(recovered.vote).to.deep.equal(vote);
      expect(summarize(recovered.entries)).to.deep.equal(summarize(written));
      expect(recovered.commit).to.equal(2);
    });

    it('every file is text with one record per line: checksum, space, JSON', async () => {
      const path = journals.directory();
      const journal = await journals.open(path, { cluster: 'c1' });
      await journal.durable(journal.write({ vote, entries: entries(1, 2), commit: 1 }));
      await journal.close();
      const json = (file: string) => readFileSync(file, 'utf8').replace(/^[0-9a-f]{8} /gm, '');
      expect(json(join(path, 'node.json'))).to.match(
        /^\{"format":1,"node":"n1","cluster":null,"instance":"[0-9a-f]{28}"\}\n$/,
      );
      expect(json(join(path, 'vote.ndjson'))).to.equal('{"term":1,"vote":"n1"}\n');
      const [segment = ''] = segments(path);
      expect(basename(segment)).to.equal('0000000000000001.ndjson');
      expect(json(segment)).to.equal(
        '[1,1,{"op":"set","key":"/1","value":"1"}]\n[2,1,{"op":"set","key":"/2","value":"1"}]\n{"commit":1}\n',
      );
    });

    it('only the node’s OS user can read its files', async function () {
      if (process.platform === 'win32') skip(this, 'does not run on Windows'); // Windows has no Unix file modes
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 100, voteFileBytes: 50 });
      journal.write({ vote });
      journal.write({ vote: { term: 2, votedFor: null } });
      await fill(journal, 1, 9, 2);
      for (const name of ['', 'log']) expect(statSync(join(path, name)).mode & 0o777).to.equal(0o700);
      for (const file of Object.keys(contents(path)))
        expect(statSync(file).mode & 0o777, file).to.equal(0o600);
    });

    it('a commit index update alone is deferred until the next entries are written or the journal closes', async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      journal.write({ vote, entries: entries(1, 2) });
      const [segment = ''] = segments(path);
      await journal.durable(journal.write({ commit: 1 }));
      expect(readFileSync(segment, 'utf8')).not.to.include('commit');
      await journal.durable(journal.write({ entries: entries(3, 3) }));
      expect(readFileSync(segment, 'utf8').trimEnd().split('\n').at(-1)).to.match(/ \{"commit":1\}$/);
      await journal.durable(journal.write({ commit: 3 }));
      await journal.close();
      expect((await journals.open(path)).opened.recovered.commit).to.equal(3);
    });

    it('a commit index is never written before the entries that it covers', async () => {
      const path = journals.directory();
      const disk = new FaultyDisk();
      const journal = await journals.open(path, { files: disk });
      await journal.durable(journal.write({ vote }));
      disk.holdsSyncs = true;
      journal.write({ vote: { term: 2, votedFor: null } });
      journal.write({ entries: entries(1, 3, 1) });
      const last = journal.write({ entries: entries(2, 4, 2), commit: 3 });
      disk.holdsSyncs = false;
      disk.finishSync();
      await journal.durable(last);
      await journal.close();
      const { recovered } = (await journals.open(path)).opened;
      expect(summarize(recovered.entries)).to.deep.equal(
        summarize([...entries(1, 1, 1), ...entries(2, 4, 2)]),
      );
      expect(recovered.commit).to.equal(3);
    });

    it('a full segment is followed by a new one, and a restart reads all of them', async () => {
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 200 });
      journal.write({ vote });
      await fill(journal, 1, 30, 1);
      const { extent } = journal.storage;
      await journal.close();
      expect(segments(path).length).to.be.greaterThan(4);
      const bytes = segments(path).reduce((sum, file) => sum + statSync(file).size, 0);
      expect(extent).to.deep.equal({ first: 1, last: 30, bytes });
      const reopened = await journals.open(path, { segmentBytes: 200 });
      expect(summarize(reopened.opened.recovered.entries)).to.deep.equal(summarize(entries(1, 30)));
      await fill(reopened, 31, 40, 1);
      await reopened.close();
      const last = await journals.open(path);
      expect(summarize(last.opened.recovered.entries)).to.deep.equal(summarize(entries(1, 40)));
    });

    it('conflicting entries are replaced by appending, and written bytes never change', async () => {
      const path = journals.directory();
      const options = { segmentBytes: 200 };
      const journal = await journals.open(path, options);
      journal.write({ vote });
      await fill(journal, 1, 20, 1);
      const before = contents(path);
      journal.write({ vote: { term: 2, votedFor: 'n2' } });
      await fill(journal, 8, 12, 2);
      journal.write({ vote: { term: 3, votedFor: 'n3' } });
      await fill(journal, 10, 40, 3);
      const after = contents(path);
      for (const [file, text] of Object.entries(before)) expect(after[file]?.startsWith(text)).to.equal(true);
      const expected = [...entries(1, 7, 1), ...entries(8, 9, 2), ...entries(10, 40, 3)];
      const readBack = () =>
        Array.from({ length: 40 }, (_, index) => journal.storage.read(index + 1, 40, 1)).flat();
      expect(summarize(readBack())).to.deep.equal(summarize(expected));
      await journal.close();
      expect(summarize((await journals.open(path, options)).opened.recovered.entries)).to.deep.equal(
        summarize(expected),
      );
    });

    slow.it('a read of old entries respects its byte limit, but returns at least one entry', async () => {
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 300_000 });
      const size = 2_000;
      const longEntry = (index: number) => entry(index, 1, 'ä'.repeat(size / 2));
      const written = Array.from({ length: 500 }, (_, index) => longEntry(index + 1));
      journal.write({ vote });
      let mark = 0;
      for (let index = 0; index < written.length; index += 50)
        mark = journal.write({ entries: written.slice(index, index + 50) });
      await journal.durable(mark);
      const check = ({ storage }: TestJournal) => {
        expect(summarize(storage.read(1, 500, 1e9))).to.deep.equal(summarize(written));
        expect(summarize(storage.read(140, 160, 1e9))).to.deep.equal(summarize(written.slice(139, 160)));
        expect(storage.read(77, 400, size * 10.5)).to.have.length(10);
        expect(summarize(storage.read(333, 400, 1))).to.deep.equal(summarize(written.slice(332, 333)));
        expect(storage.read(500, 900, 1e9)).to.have.length(1);
        expect(() => storage.read(501, 501, 1)).to.throw('broken invariant');
        expect(storage.read(4, 4, 1)[0]?.line).to.equal(written[3]?.line);
      };
      check(journal);
      await journal.close();
      check(await journals.open(path));
    });

    it('large entries can be read back individually, whether or not they were already encoded', async () => {
      const journal = await journals.open(journals.directory());
      const longValues = ['a', 'é', '"'].map(letter => letter.repeat(70_000));
      const written = [...longValues, '', ...longValues].map((text, index) => ({
        ...entry(index + 1, 1, text),
        size: text.length,
      }));
      for (const sent of written.slice(0, 3)) encodeEntryBytes(sent);
      await journal.durable(journal.write({ vote, entries: written, commit: 2 }));
      for (const [index, expected] of written.entries())
        expect(summarize(journal.storage.read(index + 1, index + 1, 1))).to.deep.equal(summarize([expected]));
    });

    it('reading many segments leaves no additional file descriptor open', async () => {
      const disk = new FaultyDisk();
      const journal = await journals.open(journals.directory(), { segmentBytes: 100, files: disk });
      journal.write({ vote });
      await fill(journal, 1, 60, 1);
      const before = disk.descriptors;
      expect(journal.storage.read(1, 60, 1e9)).to.have.length(60);
      expect(disk.descriptors).to.equal(before);
    });

    it('the log can be written and read when the process has no free file descriptors', async () => {
      const disk = new FaultyDisk();
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 100, files: disk });
      journal.write({ vote });
      await fill(journal, 1, 3, 1);
      disk.maxOpenFiles = disk.descriptors;
      await fill(journal, 4, 30, 1);
      expect(summarize(journal.storage.read(1, 30, 1e9))).to.deep.equal(summarize(entries(1, 30)));
      expect(journal.fatal).to.deep.equal([]);
      expect(segments(path).length).to.be.greaterThan(3);
    });

    it('a compaction deletes segments that are no longer needed, and the log starts after the given entry', async () => {
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 200 });
      journal.write({ vote });
      await fill(journal, 1, 30, 1);
      await journal.durable(journal.write({ commit: 20 }));
      const before = segments(path);
      const { bytes } = journal.storage.extent;
      journal.storage.snapshots.promote({ index: 12, term: 1, bytes: 1, hash: '' }, false);
      journal.storage.compact({ index: 17, term: 1 });
      const after = segments(path);
      expect(after.length).to.be.lessThan(before.length);
      expect(Number.parseInt(basename(after[0] ?? ''), 10), 'what comes after 12 stays').to.be.within(2, 13);
      expect(journal.storage.extent).to.include({ first: 18, last: 30 });
      expect(journal.storage.extent.bytes).to.be.within(1, bytes - 1);
      expect(() => journal.storage.read(17, 20, 100)).to.throw('broken invariant');
      expect(summarize(journal.storage.read(18, 30, 1e9))).to.deep.equal(summarize(entries(18, 30)));
      await journal.close();
      await expectCorruption(path, 'is missing');
    });

    it('the log can be reset to a snapshot index, after which startup requires that snapshot', async () => {
      const path = journals.directory();
      const journal = await journals.open(path, { segmentBytes: 200 });
      journal.write({ vote, entries: entries(1, 9) });
      await journal.durable(journal.write({ resetTo: { index: 40, term: 1 }, commit: 40 }));
      expect(journal.storage.extent).to.include({ first: 41, last: 40, bytes: 0 });
      await fill(journal, 41, 60, 1);
      expect(summarize(journal.storage.read(41, 60, 1e9))).to.deep.equal(summarize(entries(41, 60)));
      expect(() => journal.write({ resetTo: { index: 40, term: 1 } })).to.throw(
        'cannot restart the log at 40',
      );
      await journal.close();
      // The node cannot start without the snapshot that replaces the earlier entries.
      await expectCorruption(path, 'begins after entry 40');
    });

    it('a write that is inconsistent with the existing log throws', async () => {
      const journal = await journals.open(journals.directory());
      journal.write({ vote, entries: entries(1, 4), commit: 2 });
      expect(() => journal.write({ entries: entries(6, 6) })).to.throw('entry 6 cannot follow entry 4');
      expect(() => journal.write({ entries: entries(2, 2) })).to.throw('committed');
      expect(() => journal.write({ commit: 9 })).to.throw('commit index 9 exceeds last index');
      expect(() => journal.write({ entries: entries(5, 5, 2) })).to.throw('exceeds current term');
    });
  }),
);

async function expectCorruption(path: string, message: string): Promise<void> {
  const error = await journals.open(path).then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).to.be.instanceOf(DataDirectoryError);
  expect((error as DataDirectoryError).message).to.include(message);
}
