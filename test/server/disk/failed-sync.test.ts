import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { FileSystem } from '../../../server/disk/file-system.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { SimDisk } from '../../../sim/disk/sim-disk.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { entries, summarize, TestJournal } from './journal-helpers.ts';
import { compact } from './snapshot-helpers.ts';

/** A disk that marks the pages of a failed sync clean, as Linux does, and whose nth sync fails. */
class Machine {
  readonly disk: SimDisk;
  syncsUntilFailure: number;

  constructor(failingSync: number) {
    this.syncsUntilFailure = failingSync;
    const after = (_: number, run: () => void) => void currentPlatform().clock.after(1, run);
    this.disk = new SimDisk({ rng: new Rng(failingSync), after, onDurable: () => {} });
    this.disk.filesFor(run => run()).makeDirectory('/data');
    this.disk.root.sync();
  }

  /** Starts a process. Undefined if a sync fails during the start. */
  start(overrides: Partial<FileSystem> = {}): TestJournal | undefined {
    const files = this.disk.filesFor(run => run());
    const counted =
      <Args extends unknown[]>(sync: (...args: Args) => void) =>
      (...args: Args) => {
        this.syncsUntilFailure -= 1;
        this.disk.failsNextSync = this.syncsUntilFailure === 0;
        sync(...args);
      };
    const { fsync, fdatasync, fsyncNow } = files;
    const syncs = { fsync: counted(fsync), fdatasync: counted(fdatasync), fsyncNow: counted(fsyncNow) };
    const options = { files: { ...files, ...syncs, ...overrides }, segmentBytes: 250, voteFileBytes: 80 };
    return unlessSyncFails(() => TestJournal.openUnlocked('/data', options));
  }

  mustStart(): TestJournal {
    this.syncsUntilFailure = Number.POSITIVE_INFINITY;
    return this.start() as TestJournal;
  }
}

function unlessSyncFails<Result>(run: () => Result): Result | undefined {
  try {
    return run();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EIO') throw error;
    return undefined;
  }
}

/** Uses every file of the directory, until a sync fails. Returns the last entry that was reported as durable. */
async function writeUntilFailure(journal: TestJournal): Promise<number> {
  let lastDurable = 0;
  for (let term = 1; term <= 4 && journal.fatal.length === 0; term += 1) {
    const last = 4 * term;
    journal.write({ vote: { term, votedFor: 'n2' }, entries: entries(last - 3, last - 2, term) });
    const mark = journal.write({ entries: entries(last - 1, last, term), commit: last });
    await advance(20);
    if (journal.durableMarks.at(-1) !== mark) break;
    lastDurable = last;
    void compact(journal, { index: last, term }, 0);
    await advance(20);
    if (journal.fatal.length > 0) break;
    const identity = { ...journal.opened.directory.identity, cluster: `c${term}` };
    if (unlessSyncFails(() => [journal.opened.directory.writeIdentity(identity)]) === undefined) break;
  }
  return lastDurable;
}

/** Everything that a node relies on after its start. */
function stateOf({ opened: { recovered, cluster, instance } }: TestJournal) {
  const { vote, base, snapshot } = recovered;
  return { vote, base, snapshot, cluster, instance, entries: summarize(recovered.entries) };
}

describe(
  'a restart after a failed fsync',
  simulated(() => {
    for (const [test, what, overrides] of [
      [it, 'could not cut its log back', { truncate: () => {} }],
      [long.it, 'has cut its log back', {}],
    ] as const)
      test(`relies only on what survives a power loss, whichever sync fails, if the process ${what}`, async () => {
        for (let failingSync = 1; ; failingSync += 1) {
          const machine = new Machine(failingSync);
          const failed = machine.start(overrides);
          const lastDurable = failed === undefined ? 0 : await writeUntilFailure(failed);
          if (machine.syncsUntilFailure > 0) {
            expect(failingSync, 'the syncs of the workload').to.be.above(30);
            return;
          }
          const restarted = machine.mustStart();
          const { last } = restarted.storage.extent;
          expect(last).to.be.at.least(lastDurable);
          const trusted = stateOf(restarted);
          const later = trusted.vote.term === 0 ? [] : entries(last + 1, last + 20, trusted.vote.term);
          await restarted.durable(restarted.write({ entries: later }));
          machine.disk.losePower();
          expect(stateOf(machine.mustStart()), `sync ${failingSync}`).to.deep.equal({
            ...trusted,
            entries: [...trusted.entries, ...summarize(later)],
          });
        }
      });

    it('finds no gap in the log after a reboot, although later pages reached the disk', async () => {
      const machine = new Machine(Number.POSITIVE_INFINITY);
      const failed = machine.mustStart();
      await failed.durable(failed.write({ vote: { term: 1, votedFor: null }, entries: entries(1, 1) }));
      machine.syncsUntilFailure = 1;
      failed.write({ entries: entries(2, 2) });
      failed.write({ entries: entries(3, 3) });
      await advance(20);
      const kernel = machine.disk.filesFor(run => run());
      kernel.fsyncNow(kernel.open('/data/log/0000000000000001.ndjson', 'r+'));
      machine.disk.losePower();
      expect(stateOf(machine.mustStart()).entries).to.deep.equal(summarize(entries(1, 1)));
    });
  }),
);
