import { writeSync } from 'node:fs';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { openJournal } from '../../../server/disk/journal-open.ts';
import type { StorageListener } from '../../../server/ports/storage.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import { FaultyDisk } from './faulty-disk.ts';
import { entries } from './journal-helpers.ts';

// A process for tests to kill and trace. It appends batches to the existing log, endlessly or up to a given count, and
// prints what is durable as soon as it knows. If the argument `failure` is given, the first sync of the log fails with
// that error.
const [path = '', max = 'Infinity', failure] = process.argv.slice(2);

/** The limit on batches that await their sync. On a slow disk, thousands would pile up between two syncs. */
const MAX_PENDING_BATCHES = 16;

/** The last log index of each batch, indexed by the batch's mark. */
const lastIndexes: number[] = [0];
let durable = 0;
let whenDurable = () => {};

const listener: StorageListener = {
  onDurable(mark) {
    writeSync(1, `durable ${lastIndexes[mark]}\n`);
    durable = mark;
    whenDurable();
  },
};

const disk = new FaultyDisk();
if (failure !== undefined) disk.failures.set('fdatasync 0000000000000001.ndjson', failure);
const options = { segmentBytes: 2_000, files: failure === undefined ? REAL_FILE_SYSTEM : disk };

const { storage, recovered } = await openJournal(
  path,
  { node: 'n1' },
  { ...options, clock: systemClock },
).catch((error: Error) => {
  writeSync(2, `${error.message}\n`);
  process.exit(1);
});
storage.listener = listener;
const term = recovered.vote.term + 1;
let last = recovered.entries.length;
lastIndexes.push(last);
storage.write({ mark: 1, vote: { term, votedFor: 'n1' }, entries: [], commit: undefined });
for (let mark = 2; mark < Number(max) + 2; mark += 1) {
  const count = 1 + (mark % 3);
  storage.write({ mark, vote: undefined, entries: entries(last + 1, last + count, term), commit: last });
  last += count;
  lastIndexes.push(last);
  await new Promise(resolve => setImmediate(resolve));
  while (mark - durable > MAX_PENDING_BATCHES) {
    await new Promise<void>(resolve => {
      whenDurable = resolve;
    });
  }
}
await storage.close();
