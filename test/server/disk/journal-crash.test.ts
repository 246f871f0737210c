import { spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import type { Entry, Vote } from '../../../src/raft/log.ts';
import { long, RUNS_LONG_TESTS, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { FaultyDisk } from './faulty-disk.ts';
import { entry, flushCallbacks, summarize, TempJournals, type TestJournal } from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** Returns a seeded generator (mulberry32) of integers from 0 to n inclusive. */
function seededRandom(seed: number): (n: number) => number {
  let state = seed;
  return n => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296) * (n + 1));
  };
}

/** Records every state of the log and the vote, in order. Recovery after a crash must yield one of them. */
class Model {
  /** The contents of the log after each appended entry. */
  readonly logs: string[][] = [[]];
  readonly votes: Vote[] = [{ term: 0, votedFor: null }];
  log: Entry[] = [];
  commit = 0;
  /** For each batch mark, the oldest state allowed once it is durable, as indexes into `logs` and `votes`. */
  readonly marks: { readonly log: number; readonly vote: number }[] = [{ log: 0, vote: 0 }];

  get term(): number {
    return this.votes.at(-1)?.term ?? 0;
  }

  recordVote(vote: Vote): void {
    this.votes.push(vote);
  }

  append(entries: readonly Entry[]): void {
    for (const next of entries) {
      this.log = [...this.log.slice(0, next.index - 1), next];
      this.logs.push(summarize(this.log));
    }
  }

  marked(): void {
    this.marks.push({ log: this.logs.length - 1, vote: this.votes.length - 1 });
  }

  /** A model that begins with what was recovered. */
  static after({ vote, entries, commit }: TestJournal['opened']['recovered']): Model {
    const model = new Model();
    model.recordVote(vote);
    model.append(entries);
    model.commit = commit;
    model.marks[0] = { log: model.logs.length - 1, vote: 1 };
    return model;
  }
}

/** Writes a batch that a core might write: at random a new term, new entries, a replaced suffix, a commit index. */
function writeRandomBatch(journal: TestJournal, model: Model, randomUpTo: (n: number) => number): void {
  let vote: Vote | undefined;
  if (model.term === 0 || randomUpTo(9) === 0) {
    vote = { term: model.term + 1, votedFor: randomUpTo(1) === 0 ? 'n1' : null };
    model.recordVote(vote);
  }
  const isReplacing = randomUpTo(9) === 0;
  const first = isReplacing
    ? model.commit + 1 + randomUpTo(model.log.length - model.commit)
    : model.log.length + 1;
  const before = model.log[first - 2]?.term ?? 1;
  const term = Math.max(before, model.term - randomUpTo(1));
  const batch = Array.from({ length: randomUpTo(4) }, (_, index) =>
    entry(first + index, term, 'x'.repeat(randomUpTo(60))),
  );
  model.append(batch);
  if (randomUpTo(2) === 0) model.commit += randomUpTo(model.log.length - model.commit);
  model.marked();
  journal.write({ ...(vote ? { vote } : {}), entries: batch, commit: model.commit });
}

/** Checks that the recovered state is no older than the last one reported durable. */
function expectDurableStateRecovered(
  recovered: TestJournal['opened']['recovered'],
  model: Model,
  mark: number,
  context: string,
): void {
  const durableState = model.marks[mark];
  const found = summarize(recovered.entries).join('\n');
  const log = model.logs.findLastIndex(state => state.join('\n') === found);
  expect(log, `${context}: a log that never was`).to.be.at.least(0);
  expect(log, `${context}: promised entries are gone`).to.be.at.least(durableState?.log ?? 0);
  const vote = model.votes.findLastIndex(
    ({ term, votedFor }) => term === recovered.vote.term && votedFor === recovered.vote.votedFor,
  );
  expect(vote, `${context}: a durable vote was lost`).to.be.at.least(durableState?.vote ?? 0);
  expect(recovered.vote.term, `${context}: entries before their vote`).to.be.at.least(
    recovered.entries.at(-1)?.term ?? 0,
  );
  expect(recovered.commit, context).to.be.at.most(Math.min(model.commit, recovered.entries.length));
}

describe(
  'the journal: power loss',
  simulated(() => {
    slow.it('a power loss at any moment loses nothing that was reported durable', async () => {
      let torn = 0;
      for (let seed = 1; seed <= (RUNS_LONG_TESTS ? 25 : 3); seed += 1) {
        const randomUpTo = seededRandom(seed);
        let path = journals.directory();
        let model = new Model();
        for (let run = 1; run <= 5; run += 1) {
          const disk = new FaultyDisk();
          const journal = await journals.open(path, { files: disk, segmentBytes: 700, voteFileBytes: 150 });
          torn += journal.warnings.length;
          disk.holdsSyncs = true;
          for (let steps = randomUpTo(60); steps >= 0; steps -= 1) {
            if (randomUpTo(2) > 0) writeRandomBatch(journal, model, randomUpTo);
            else if (disk.pendingSyncs > 0) disk.finishSync(randomUpTo(disk.pendingSyncs - 1));
            if (randomUpTo(3) === 0) await flushCallbacks();
          }
          const next = journals.directory();
          disk.crash(path, next, randomUpTo);
          const durableMark = journal.durableMarks.at(-1) ?? 0;
          disk.holdsSyncs = false;
          while (disk.pendingSyncs > 0) {
            disk.finishSync();
            await flushCallbacks();
          }
          await journal.close();
          const context = `seed ${seed}, life ${run}`;
          expect(journal.fatal, context).to.deep.equal([]);
          path = next;
          const reopened = await journals.open(path, { segmentBytes: 700, voteFileBytes: 150 });
          const { recovered } = reopened.opened;
          expectDurableStateRecovered(recovered, model, durableMark, context);
          torn += reopened.warnings.length;
          await reopened.close();
          model = Model.after(recovered);
        }
      }
      expect(torn, 'some records were torn').to.be.greaterThan(RUNS_LONG_TESTS ? 10 : 2);
    });
  }),
);

describe('the journal: real processes and system calls', () => {
  const writer = join(import.meta.dirname, 'journal-writer.ts');

  long.it('a write is reported durable only after an fdatasync that started after it', function () {
    if (spawnSync('strace', ['-V']).error !== undefined) {
      skip(this, 'needs strace');
    }
    const path = journals.directory();
    const trace = join(dirname(path), 'trace');
    const calls = 'trace=write,pwrite64,fdatasync,fsync';
    const run = spawnSync('strace', [
      '-f',
      '-s',
      '4000',
      '-e',
      calls,
      '-o',
      trace,
      process.execPath,
      writer,
      path,
      '40',
    ]);
    if (/ptrace|not permitted/i.test(run.stderr.toString()))
      skip(this, 'needs the permission to trace processes');
    expect(run.status, run.stderr.toString()).to.equal(0);
    let written = 0;
    const writtenAtSyncStartByThread = new Map<string, number>();
    let durable = 0;
    let reports = 0;
    for (const line of readFileSync(trace, 'utf8').split('\n')) {
      const thread = line.split(' ')[0] ?? '';
      const isCompleted = line.endsWith('= 0');
      if (/\b(fdatasync|fsync)\(/.test(line)) writtenAtSyncStartByThread.set(thread, written);
      if (/\b(fdatasync|fsync)[( ]/.test(line) && isCompleted)
        durable = Math.max(durable, writtenAtSyncStartByThread.get(thread) ?? 0);
      if (line.includes('pwrite64(')) {
        for (const [, index] of line.matchAll(/ \[(\d+),/g)) written = Math.max(written, Number(index));
      }
      const report = /write\(1, "durable (\d+)/.exec(line)?.[1];
      if (report !== undefined) {
        reports += 1;
        expect(Number(report), line).to.be.at.most(durable);
      }
    }
    expect(reports).to.be.greaterThan(1);
    expect(durable).to.be.greaterThan(40);
  });

  long.it('a process whose disk fails prints an error and exits with status 1', async () => {
    const path = journals.directory();
    const child = spawn(process.execPath, [writer, path, '3', 'EIO'], { stdio: ['ignore', 'pipe', 'pipe'] });
    let output = '';
    let reported = '';
    child.stderr.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.stdout.on('data', (chunk: Buffer) => {
      reported += chunk.toString();
    });
    const status = await new Promise(resolve => child.once('close', resolve));
    expect(status).to.equal(1);
    expect(output).to.match(/^raftline: .*EIO.*this node is stopping.*\n$/);
    expect(output).to.include(path);
    expect(reported, 'nothing but the vote').to.match(/^(durable 0\n)?$/);
  });
});
