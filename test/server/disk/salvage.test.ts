import { readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { salvage } from '../../../server/disk/salvage.ts';
import { simulated } from '../../shared/simulated.ts';
import { contents, entries, segments, summarize, TempJournals } from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** A stopped node with three segments of three entries, and a commit index after each three. */
async function createStoppedNode(): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path, { segmentBytes: 100 });
  journal.write({ vote: { term: 3, votedFor: 'n1' } });
  for (let first = 1; first <= 7; first += 3)
    await journal.durable(journal.write({ entries: entries(first, first + 2), commit: first }));
  await journal.close();
  return path;
}

/** Runs `salvage` on a directory, and asserts that no file was modified. */
function salvageOf(path: string) {
  const before = contents(path);
  const { replay, loss, term, end } = salvage(REAL_FILE_SYSTEM, new DataDirectory(REAL_FILE_SYSTEM, path));
  expect(contents(path)).to.deep.equal(before);
  return { entries: summarize(replay.entries), lost: loss?.last, commit: loss?.commit, term, end };
}

describe(
  'recovering the entries of a corrupt log',
  simulated(() => {
    it('an intact log is recovered completely', async () => {
      const intact = {
        entries: summarize(entries(1, 9)),
        lost: undefined,
        commit: undefined,
        term: 3,
        end: 9,
      };
      expect(salvageOf(await createStoppedNode())).to.deep.equal(intact);
    });

    for (const [segmentIndex, last] of [
      [0, 1],
      [1, 4],
      [2, 7],
    ] as const) {
      it(`recovery keeps the entries before the first corrupt record (segment ${segmentIndex + 1} of 3)`, async () => {
        const path = await createStoppedNode();
        const segment = segments(path)[segmentIndex] ?? '';
        const bytes = readFileSync(segment);
        const second = bytes.indexOf('\n') + 1;
        bytes.fill(0, second, second + 20);
        writeFileSync(segment, bytes);
        const expected = { entries: summarize(entries(1, last)), lost: 9, commit: 7, term: 3, end: 9 };
        expect(salvageOf(path)).to.deep.equal(expected);
      });
    }

    it('recovery keeps the entries before a missing segment', async () => {
      const path = await createStoppedNode();
      rmSync(segments(path)[1] ?? '');
      expect(salvageOf(path)).to.deep.include({ entries: summarize(entries(1, 3)), lost: 9, end: 9 });
    });

    it('if only the last batch is corrupt, recovery keeps all entries up to the recorded commit index', async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      journal.write({ vote: { term: 1, votedFor: 'n1' } });
      await journal.durable(journal.write({ entries: entries(1, 3) }));
      await journal.durable(journal.write({ entries: entries(4, 9), commit: 3 }));
      await journal.close();
      const [segment = ''] = segments(path);
      const bytes = readFileSync(segment);
      bytes.fill(0, bytes.indexOf('"/4"'), bytes.indexOf('"/6"'));
      writeFileSync(segment, bytes);
      expect(salvageOf(path)).to.deep.include({ entries: summarize(entries(1, 3)), lost: 9, commit: 3 });
    });

    it('no entry can be recovered if the beginning of the log is missing', async () => {
      const path = await createStoppedNode();
      truncateSync(segments(path)[0] ?? '', 0);
      expect(salvageOf(path)).to.deep.include({ entries: [], lost: 9, end: 9 });
      rmSync(segments(path)[0] ?? '');
      expect(() => salvageOf(path)).to.throw(/the segment that begins at or before entry 1 is missing/);
    });
  }),
);
