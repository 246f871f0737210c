import { appendFileSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect } from 'chai';
import { DataDirectoryError } from '../../../server/disk/disk-errors.ts';
import { encodeRecord } from '../../../server/disk/record.ts';
import { long, RUNS_LONG_TESTS } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { contents, entries, segments, summarize, TempJournals } from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

const vote = { term: 1, votedFor: 'n1' };

/** A stopped node with a small log: three segments of three entries, and commit indexes. */
async function createStoppedNode(): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path, { segmentBytes: 100 });
  journal.write({ vote });
  for (let first = 1; first <= 7; first += 3) {
    await journal.durable(journal.write({ entries: entries(first, first + 2), commit: first }));
  }
  await journal.close();
  return path;
}

/** Returns the error thrown when opening a data directory, or undefined if it opens. */
function openErrorOf(path: string): DataDirectoryError | undefined {
  try {
    journals.openUnlocked(path);
    return undefined;
  } catch (error) {
    expect(error).to.be.instanceOf(DataDirectoryError);
    return error as DataDirectoryError;
  }
}

/** Asserts that opening the directory reports corruption in `file` at `offset`, and modifies nothing. */
function expectCorrupt(path: string, file: string, offset?: number): DataDirectoryError {
  const before = contents(path);
  const problem = openErrorOf(path);
  if (problem === undefined) throw new Error(`${basename(file)} is corrupt at ${offset}, but was accepted`);
  expect(contents(path)).to.deep.equal(before);
  expect(problem.file).to.equal(file);
  if (offset !== undefined) {
    expect(problem.offset, problem.message).to.equal(offset);
    expect(problem.message).to.include(file).and.to.include(`byte ${offset}`);
  }
  return problem;
}

/** The offset of the line that contains this byte. */
function lineAt(bytes: Buffer, offset: number): number {
  return offset === 0 ? 0 : bytes.lastIndexOf('\n', offset - 1) + 1;
}

/** The distance between tested byte offsets. With --all, every byte of a file is tested. */
const OFFSET_STEP_BYTES = RUNS_LONG_TESTS ? 1 : 7;

describe(
  'the journal: corrupt files',
  simulated(() => {
    long.it(
      'a torn last record is truncated with a warning, and new entries are appended in its place',
      async () => {
        const path = await createStoppedNode();
        const last = segments(path).at(-1) ?? '';
        const original = readFileSync(last);
        for (let length = 0; length < original.length; length += OFFSET_STEP_BYTES) {
          writeFileSync(last, original.subarray(0, length));
          const journal = journals.openUnlocked(path);
          const intact = original.subarray(0, lineAt(original, length));
          expect(readFileSync(last, 'latin1'), 'cut back').to.equal(intact.toString('latin1'));
          const count = intact.toString().match(/ \[/g)?.length ?? 0;
          expect(summarize(journal.opened.recovered.entries)).to.deep.equal(summarize(entries(1, 6 + count)));
          const isTorn = intact.length < length;
          expect(journal.warnings).to.have.length(isTorn ? 1 : 0);
          if (isTorn) expect(journal.warnings[0]).to.include(last).and.to.include(`byte ${intact.length}`);
          await journal.durable(journal.write({ entries: entries(7 + count, 7 + count, 1, 'again') }));
          await journal.close();
          const reopened = journals.openUnlocked(path);
          expect(reopened.opened.recovered.entries.at(-1)?.command).to.include({ value: '1again' });
          await reopened.close();
        }
      },
    );

    it('NUL bytes at the end of the log are dropped as a block that was never written', async () => {
      const path = await createStoppedNode();
      const last = segments(path).at(-1) ?? '';
      const original = readFileSync(last);
      for (const keptBytes of [original.length, original.length - 1, original.length - 10]) {
        writeFileSync(last, Buffer.concat([original.subarray(0, keptBytes), Buffer.alloc(600)]));
        const journal = await journals.open(path);
        expect(journal.warnings).to.have.length(1);
        expect(summarize(journal.opened.recovered.entries)).to.deep.equal(summarize(entries(1, 9)));
        await journal.close();
      }
    });

    long.it(
      'a flipped bit in any file fails startup with an error that gives its position, and nothing is truncated',
      async () => {
        const path = await createStoppedNode();
        const files = [join(path, 'node.json'), join(path, 'vote.ndjson'), ...segments(path)];
        for (const file of files) {
          const original = readFileSync(file);
          for (let index = 0; index < original.length; index += OFFSET_STEP_BYTES) {
            const corrupted = Buffer.from(original);
            corrupted[index] = (original[index] ?? 0) ^ (1 << (index % 8));
            writeFileSync(file, corrupted);
            expectCorrupt(path, file, lineAt(original, index));
          }
          writeFileSync(file, original);
        }
        expect((await journals.open(path)).opened.recovered.entries).to.have.length(9);
      },
    );

    it('NUL bytes before a valid record are reported as corruption, since that record may be acknowledged', async () => {
      const path = await createStoppedNode();
      const last = segments(path).at(-1) ?? '';
      const original = readFileSync(last);
      original.fill(0, 20, 40);
      writeFileSync(last, original);
      expectCorrupt(path, last, 0);
    });

    it('an incomplete record at the end of any segment but the last is reported as corruption', async () => {
      const path = await createStoppedNode();
      const [first = ''] = segments(path);
      const original = readFileSync(first);
      truncateSync(first, original.length - 5);
      expectCorrupt(path, first, lineAt(original, original.length - 5));
    });

    for (const segmentIndex of [0, 1]) {
      it(`a missing segment (${segmentIndex + 1} of 3) is reported as corruption`, async () => {
        const path = await createStoppedNode();
        const missingSegment = segments(path)[segmentIndex] ?? '';
        rmSync(missingSegment);
        const message = expectCorrupt(
          path,
          segmentIndex === 0 ? missingSegment : (segments(path)[1] ?? ''),
        ).message;
        expect(message).to.include('missing');
      });
    }

    it('a missing log is reported as corruption', async () => {
      const path = await createStoppedNode();
      rmSync(join(path, 'log'), { recursive: true });
      expectCorrupt(path, join(path, 'log', '0000000000000001.ndjson'), 0);
    });

    it('a misnamed segment is reported as corruption', async () => {
      const path = await createStoppedNode();
      const [, second = '', third = ''] = segments(path);
      rmSync(second);
      renameSync(third, second);
      expectCorrupt(path, second, 0);
    });

    for (const [description, record] of [
      ['a gap in the indexes', [11, 1, null]],
      ['an entry of an earlier term than the one before', [10, 0, null]],
      ['an entry that replaces a committed one', [7, 1, null]],
      ['a commit point beyond the log', { commit: 10 }],
      ['an entry with a later term than the last vote', [10, 2, null]],
      ['a record of an unknown kind', { checkpoint: 9 }],
      ['an entry without a command', [10, 1]],
      ['an index that is no number', ['10', 1, null]],
    ] as const) {
      it(`${description} is reported as corruption`, async () => {
        const path = await createStoppedNode();
        const last = segments(path).at(-1) ?? '';
        const size = readFileSync(last).length;
        appendFileSync(last, `${encodeRecord(record)}\n`);
        const isVote = description.includes('vote');
        const vote = join(path, 'vote.ndjson');
        expectCorrupt(path, isVote ? vote : last, isVote ? readFileSync(vote).length : size);
      });
    }

    it('a record with a valid checksum that is not JSON is reported as corruption', async () => {
      const path = await createStoppedNode();
      const last = segments(path).at(-1) ?? '';
      const size = readFileSync(last).length;
      appendFileSync(last, '00000000 \n');
      expectCorrupt(path, last, size);
    });

    it('a torn last vote is dropped, and any other corruption of the vote file is reported', async () => {
      const path = await createStoppedNode();
      const file = join(path, 'vote.ndjson');
      const original = readFileSync(file, 'utf8');
      writeFileSync(file, `${original}${encodeRecord({ term: 2, vote: 'n2' }).slice(0, 20)}`);
      const journal = await journals.open(path);
      expect(journal.opened.recovered.vote).to.deep.equal(vote);
      expect(journal.warnings).to.have.length(1);
      await journal.close();
      expect(readFileSync(file, 'utf8')).to.equal(original);
      for (const record of [
        { term: 1, vote: 'n2' },
        { term: 0, vote: null },
        { term: '2', vote: null },
        [2, 'n2'],
      ]) {
        writeFileSync(file, `${original}${encodeRecord(record)}\n`);
        expectCorrupt(path, file, original.length);
      }
      rmSync(file);
      expectCorrupt(path, file, 0);
    });

    it('a data directory without its node.json is reported as corrupt, not started as a new node', async () => {
      const path = await createStoppedNode();
      rmSync(join(path, 'node.json'));
      expectCorrupt(path, join(path, 'node.json'), 0);
    });

    it('corruption found while reading an old entry is reported with its position', async () => {
      const path = await createStoppedNode();
      const journal = await journals.open(path);
      const [first = ''] = segments(path);
      const original = readFileSync(first);
      const corruptOffset = lineAt(original, 60);
      original[corruptOffset + 20] = 0x21;
      writeFileSync(first, original);
      expect(() => journal.storage.read(1, 9, 1e9)).to.throw(
        DataDirectoryError,
        `${first} is corrupt at byte ${corruptOffset}`,
      );
    });
  }),
);
