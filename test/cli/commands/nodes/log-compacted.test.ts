import { statSync } from 'node:fs';
import { expect } from 'chai';
import { TempJournals } from '../../../server/disk/journal-helpers.ts';
import {
  compact,
  corruptByte,
  keyedEntries,
  snapshotsIn,
  writeSnapshot,
} from '../../../server/disk/snapshot-helpers.ts';
import { slow } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import { failureOf } from '../../../shared/scripted-server.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** A log up to entry 60, compacted by a snapshot at 50 with a tail of two entries. */
async function createCompactedLog(): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path);
  journal.write({ vote: { term: 1, votedFor: null }, entries: keyedEntries(1, 50) });
  await journal.durable(journal.write({ commit: 50 }));
  await compact(journal, { index: 50, term: 1 });
  await journal.durable(journal.write({ entries: keyedEntries(51, 60), commit: 60 }));
  await journal.close();
  return path;
}

/** A log of 5 entries that restarted after a snapshot at 70 from another node. */
async function createRestartedLog(): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path);
  journal.write({ vote: { term: 2, votedFor: null }, entries: keyedEntries(1, 5) });
  await writeSnapshot(journal, { index: 70, term: 2 }, 0);
  journal.write({ resetTo: { index: 70, term: 2 }, commit: 70 });
  await journal.durable(journal.write({ entries: keyedEntries(71, 73, 2) }));
  await journal.close();
  return path;
}

describe('raftline log after a compaction', () => {
  it('the output names the snapshot that replaces the beginning of the log', async () => {
    const { status, out, err } = await runInProcess(['log', '--data', await createCompactedLog()]);
    expect({ status, err }).to.deep.equal({ status: 0, err: '' });
    const [, snapshot, first, ...rest] = out.trimEnd().split('\n');
    expect(snapshot).to.equal(
      'a snapshot replaces the log up to entry 50 of term 1; entries from 49 on are kept for followers',
    );
    expect(first).to.match(/^ +49 {2}term 1/);
    expect(rest.at(-1)).to.match(/committed up to 60$/);
  });

  it('log --from prints entries older than the snapshot if they are still on disk', async () => {
    const { out } = await runInProcess(['log', '--data', await createCompactedLog(), '--from', '10']);
    expect(out.split('\n')[2]).to.match(/^ +10 {2}term 1/);
  });

  slow.it('the output shows where the log restarts after an installed snapshot', async () => {
    const path = await createRestartedLog();
    const fullLog = await runInProcess(['log', '--data', path, '--from', '1']);
    expect(fullLog.out).to.include(
      'the log restarts after a snapshot of entry 70 of term 2\n      71  term 2',
    );
    expect(fullLog.out).not.to.include('replaced');
    const remaining = await runInProcess(['log', '--data', path]);
    expect(remaining.out).not.to.match(/^ +5 /m);
  });

  slow.it('a corrupt snapshot is skipped with a warning if the log does not need it', async () => {
    const path = await createCompactedLog();
    const [name = ''] = snapshotsIn(path);
    corruptByte(`${path}/snapshots/${name}`, 20);
    const { status, out, err } = await runInProcess(['log', '--data', path]);
    expect(status).to.equal(0);
    expect(err).to.include(name);
    expect(out).to.match(/^ +1 {2}term 1/m);
  });

  slow.it(
    'a corrupt snapshot that the log needs is reported with the error that serve would give',
    async () => {
      const path = await createRestartedLog();
      const [name = ''] = snapshotsIn(path);
      const file = `${path}/snapshots/${name}`;
      corruptByte(file, statSync(file).size - 20);
      const { message } = await failureOf(journals.open(path));
      expect(message).to.include(name).and.include('the log does not reach back to entry 1');
      const { status, out, err } = await runInProcess(['log', '--data', path]);
      expect({ status, err }).to.deep.equal({ status: 1, err: `raftline: log: ${message}\n` });
      expect(out).to.include('a snapshot replaces the log up to entry 70 of term 2');
    },
  );
});
