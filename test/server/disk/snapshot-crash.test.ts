import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import type { Position } from '../../../src/raft/log.ts';
import { Random } from '../../../tools/shared/random.ts';
import { RUNS_LONG_TESTS } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { FaultyDisk } from './faulty-disk.ts';
import { flushCallbacks, TempJournals, TestJournal } from './journal-helpers.ts';
import { compact, keyedEntries, stateAt, stateOf, termOfEntry, writeSnapshot } from './snapshot-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** Thrown when the simulated power loss occurs before an awaited operation completes. */
const POWER_LOST = Symbol('gone');

/** What a node has acknowledged, and so must still have after a crash. */
interface DurablePosition {
  index: number;
}

/** One run of a node on a disk that loses power after a given number of calls. */
class Incarnation {
  readonly promised: DurablePosition = { index: 0 };
  readonly #journal: TestJournal;
  readonly #lines: ReadonlyMap<string, { readonly lines: readonly string[]; readonly hash: string }>;

  constructor(journal: TestJournal, lines: Incarnation['linesOf']) {
    this.#journal = journal;
    this.#lines = lines;
  }

  get linesOf(): ReadonlyMap<string, { readonly lines: readonly string[]; readonly hash: string }> {
    return this.#lines;
  }

  /** Waits for an event, or for the power loss. */
  async #untilPowerLoss<T>(promise: Promise<T>): Promise<T> {
    let result: { readonly value: T } | undefined;
    let thrown: unknown;
    promise.then(
      value => {
        result = { value };
      },
      (error: unknown) => {
        thrown = error;
      },
    );
    while (result === undefined) {
      if (this.#journal.fatal.length > 0 || thrown !== undefined) throw POWER_LOST;
      await flushCallbacks();
    }
    return result.value;
  }

  async vote(term: number): Promise<void> {
    await this.#untilPowerLoss(
      this.#journal.durable(this.#journal.write({ vote: { term, votedFor: null } })),
    );
  }

  async fill(from: number, to: number, term: number, isCommitted = true): Promise<void> {
    let mark = 0;
    for (let first = from; first <= to; first += 5) {
      const last = Math.min(first + 4, to);
      mark = this.#journal.write({ entries: keyedEntries(first, last, term) });
    }
    if (isCommitted) mark = this.#journal.write({ commit: to });
    await this.#untilPowerLoss(this.#journal.durable(mark));
    if (isCommitted) this.promised.index = to;
  }

  async compact(position: Position): Promise<void> {
    await this.#untilPowerLoss(compact(this.#journal, position, 2, termOfEntry));
  }

  async receive(position: Position, fits: boolean): Promise<void> {
    const { index, term } = position;
    const { snapshots } = this.#journal.storage;
    const { lines, hash } = this.#lines.get(`${index}-${term}`) ?? { lines: [], hash: '' };
    const incoming = snapshots.receive(position, hash);
    if (incoming === undefined) throw new Error('no room');
    for (let index = 0; index < lines.length; index += 20) incoming.append(lines.slice(index, index + 20));
    const snapshotInfo = await this.#untilPowerLoss(
      new Promise<Parameters<typeof snapshots.promote>[0]>(resolve => snapshots.save(incoming, resolve)),
    );
    snapshots.promote(snapshotInfo, false);
    if (fits) this.#journal.storage.compact(position);
    const mark = this.#journal.write(fits ? { commit: index } : { resetTo: position, commit: index });
    snapshots.prune([]);
    await this.#untilPowerLoss(this.#journal.durable(mark));
    this.promised.index = index;
  }
}

/** Takes and supersedes local snapshots, and installs received ones that do and do not match the log. */
async function runIncarnation(incarnation: Incarnation): Promise<void> {
  await incarnation.vote(1);
  await incarnation.fill(1, 20, 1);
  await incarnation.compact({ index: 20, term: 1 });
  await incarnation.fill(21, 40, 1);
  await incarnation.compact({ index: 40, term: 1 });
  await incarnation.fill(41, 55, 1);
  await incarnation.compact({ index: 55, term: 1 });
  // The next entries are never committed, and a later leader's snapshot ends in the middle of them.
  await incarnation.fill(56, 90, 1, false);
  await incarnation.vote(2);
  await incarnation.receive({ index: 70, term: 2 }, false);
  await incarnation.fill(71, 85, 2);
  await incarnation.compact({ index: 85, term: 2 });
  // One snapshot ends far beyond the log, and the next ends within it.
  await incarnation.receive({ index: 120, term: 2 }, false);
  await incarnation.fill(121, 140, 2, false);
  await incarnation.receive({ index: 130, term: 2 }, true);
  await incarnation.fill(141, 150, 2);
  await incarnation.compact({ index: 150, term: 2 });
}

describe(
  'snapshots: power loss between any two disk operations',
  simulated(() => {
    const lines = new Map<string, { lines: readonly string[]; hash: string }>();

    before(async () => {
      for (const position of [70, 120, 130].map(index => ({ index, term: 2 }))) {
        const path = journals.directory();
        const journal = await journals.open(path);
        const snapshotInfo = await writeSnapshot(journal, position, 2, termOfEntry);
        const name = `${position.index}-${position.term}`;
        const text = readFileSync(join(path, 'snapshots', `${name}.ndjson`), 'utf8');
        lines.set(name, { lines: text.trimEnd().split('\n'), hash: snapshotInfo?.hash ?? '' });
      }
    });

    async function crashAfter(calls: number): Promise<boolean> {
      const path = journals.directory();
      const disk = new FaultyDisk();
      const journal = TestJournal.openUnlocked(path, { files: disk, segmentBytes: 700 });
      disk.callsLeft = calls;
      const incarnation = new Incarnation(journal, lines);
      let isDone = true;
      try {
        await runIncarnation(incarnation);
      } catch (error) {
        if (error !== POWER_LOST && !/simulated power loss/.test(String(error))) throw error;
        isDone = false;
      }
      for (const [index, random] of [new Random(calls), undefined, new Random(calls + 1)].entries()) {
        const next = journals.directory();
        disk.crash(path, next, n => (random === undefined ? n * (index - 1) : random.below(n + 1)));
        // Real syncs are unnecessary here, and there are hundreds of these copies.
        const reader = new FaultyDisk();
        check(
          TestJournal.openUnlocked(next, { files: reader, segmentBytes: 700 }),
          incarnation.promised,
          `after ${calls} calls`,
        );
        reader.abandon();
        rmSync(dirname(next), { recursive: true });
      }
      disk.abandon();
      rmSync(dirname(path), { recursive: true });
      return isDone;
    }

    function check(journal: TestJournal, durable: DurablePosition, context: string): void {
      const { recovered } = journal.opened;
      const last = Math.max(recovered.entries.at(-1)?.index ?? 0, recovered.snapshot?.index ?? 0);
      expect(last, `${context}: promised entries are gone`).to.be.at.least(durable.index);
      expect(recovered.base.index, context).to.be.at.most(recovered.snapshot?.index ?? 0);
      expect(stateOf(journal).hash, `${context}: another state`).to.equal(
        stateAt(recovered.commit, termOfEntry).hash,
      );
      for (const { index, term } of recovered.entries) {
        if (index <= recovered.commit) expect(term, `${context}: ${index}`).to.equal(termOfEntry(index));
      }
    }

    it('a power loss leaves a matching snapshot and log, and loses nothing that was reported durable', async () => {
      let calls = 0;
      while (!(await crashAfter(calls))) calls += RUNS_LONG_TESTS ? 1 : 19;
      expect(calls).to.be.greaterThan(100);
    }).timeout(120_000);
  }),
);
