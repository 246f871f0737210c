import { spawn } from 'node:child_process';
import { appendFileSync, closeSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { expect } from 'chai';
import { encodeEntryLine, encodeRecord } from '../../../../server/disk/record.ts';
import { contents, entries, entry, segments, TempJournals } from '../../../server/disk/journal-helpers.ts';
import { long } from '../../../shared/long.ts';
import { type RunResult, runInProcess } from '../../../shared/program.ts';
import { failureOf } from '../../../shared/scripted-server.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

/** A process that runs the command with the flags in its argument, and prints its memory use. */
const PROGRAM = `
  const { log } = await import(${JSON.stringify(new URL('../../../../cli/commands/nodes/log.ts', import.meta.url))});
  const flags = JSON.parse(process.argv[1]);
  // The system's peak RSS is useless here, because a new process inherits that of its parent.
  let most = 0;
  const look = () => { most = Math.max(most, process.memoryUsage.rss()); };
  setInterval(look, 10).unref();
  process.exitCode = await log.run({ args: [], flags, childArgv: [] });
  look();
  if (flags.memory) process.stderr.write(String(most));
`;

function run(flags: Readonly<Record<string, string | number | true>>): Promise<RunResult> {
  const args = Object.entries(flags).map(([name, value]) =>
    value === true ? `--${name}` : `--${name}=${value}`,
  );
  return runInProcess(['log', ...args]);
}

/** Runs the command in a process with a small heap, and stops reading after `max` bytes of its output. */
async function runWithSmallHeap(
  flags: Record<string, unknown>,
  max = Number.POSITIVE_INFINITY,
): Promise<RunResult> {
  // With a small heap, memory use does not depend on when V8 collects garbage.
  const heap = '--max-old-space-size=64';
  const child = spawn(process.execPath, [heap, '--input-type=module', '-e', PROGRAM, JSON.stringify(flags)]);
  const out: Buffer[] = [];
  let err = '';
  let size = 0;
  child.stdout.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size > max) child.stdout.destroy();
    else out.push(chunk);
  });
  child.stderr.on('data', (chunk: Buffer) => {
    err += chunk.toString();
  });
  const status = await new Promise<number | null>(resolve => child.once('close', resolve));
  return { status, out: Buffer.concat(out).toString(), err };
}

/** Returns the data directory of a journal that is still open, and in whose log a suffix was replaced. */
async function createOpenJournal(): Promise<string> {
  const path = journals.directory();
  const journal = await journals.open(path, { segmentBytes: 100 });
  journal.opened.directory.joinCluster('c1');
  journal.write({
    vote: { term: 1, votedFor: null },
    entries: [{ index: 1, term: 1, command: null, size: 10 }],
  });
  journal.write({ entries: entries(2, 4, 1), commit: 2 });
  journal.write({ vote: { term: 2, votedFor: 'n2' } });
  await journal.durable(journal.write({ entries: [...entries(3, 3, 2), entry(4, 2, '\u009b2J')] }));
  return path;
}

/** Removes every line that contains `text` from the log's only segment. */
function removeLines(path: string, text: string): void {
  const [segment = ''] = segments(path);
  const lines = readFileSync(segment, 'utf8').split('\n');
  writeFileSync(segment, lines.filter(line => !line.includes(text)).join('\n'));
}

describe('raftline log', () => {
  it('raftline log prints the entries, terms and commit indexes of a running node without changing a file', async () => {
    const path = await createOpenJournal();
    const before = contents(path);
    const { status, out, err } = await run({ data: path });
    expect(err).to.equal('');
    expect(out).to.equal(
      [
        'node n1, cluster c1: term 2, voted for n2',
        '       1  term 1  no-op',
        '       2  term 1  {"op":"set","key":"/2","value":"1"}',
        '       3  term 1  {"op":"set","key":"/3","value":"1"}',
        '       4  term 1  {"op":"set","key":"/4","value":"1"}',
        '          committed up to 2',
        '          replaced from 3 on',
        '       3  term 2  {"op":"set","key":"/3","value":"2"}',
        '       4  term 2  {"op":"set","key":"/4","value":"2\\u009b2J"}',
        '',
      ].join('\n'),
    );
    expect(status).to.equal(0);
    expect(contents(path)).to.deep.equal(before);
  });

  it('--from sets the first entry, and --json prints each record as JSON', async () => {
    const path = await createOpenJournal();
    const { out } = await run({ data: path, from: 3, json: true });
    const lines = out.trimEnd().split('\n');
    const values = lines.map(line => JSON.parse(line) as unknown[]);
    expect(values.map(([index, term]) => [index, term])).to.deep.equal([
      [3, 1],
      [4, 1],
      [3, 2],
      [4, 2],
    ]);
  });

  it('an incomplete last record is left out with a warning', async () => {
    const path = await createOpenJournal();
    const last = segments(path).at(-1) ?? '';
    const size = readFileSync(last).length;
    appendFileSync(last, encodeEntryLine(entry(5, 2)).slice(0, 20));
    const { status, out, err } = await run({ data: path });
    expect(status).to.equal(0);
    expect(out).not.to.include('       5  ');
    expect(err).to.include(last).and.to.include(`byte ${size}`);
  });

  it('a corrupt record is reported, the records after it are printed, and the exit status is 1', async () => {
    const path = await createOpenJournal();
    const [first = ''] = segments(path);
    const bytes = readFileSync(first);
    const corruptOffset = bytes.indexOf('"/3"');
    bytes[corruptOffset + 2] = 0x34;
    writeFileSync(first, bytes);
    const { status, out, err } = await run({ data: path });
    expect(status).to.equal(1);
    const offset = bytes.lastIndexOf('\n', corruptOffset) + 1;
    const lines = out.trimEnd().split('\n').slice(2);
    expect(lines.map(line => line.trim().split(/ {2}|: /)[0])).to.deep.equal([
      '2',
      `corrupt at byte ${offset} of 0000000000000001.ndjson`,
      '4',
      'committed up to 2',
      'replaced from 3 on',
      '3',
      '4',
    ]);
    expect(err).to.include(`${first} is corrupt at byte ${offset}`);
  });

  for (const [description, corrupt, expected] of [
    [
      'an entry is missing in the middle',
      (path: string) => removeLines(path, '"/3"'),
      'entry 4 follows entry 2',
    ],
    ['the only segment is missing', (path: string) => rmSync(segments(path)[0] ?? ''), 'entry 1 is missing'],
    [
      'a valid record is of an unknown kind',
      (path: string) => appendFileSync(segments(path)[0] ?? '', `${encodeRecord({ other: 5 })}\n`),
      'neither an entry nor a commit index',
    ],
    ['the vote file is missing', (path: string) => rmSync(`${path}/vote.ndjson`), 'the vote of this node'],
    ['no vote is saved', (path: string) => writeFileSync(`${path}/vote.ndjson`, ''), 'an entry of term 1'],
  ] as const) {
    it(`when ${description}, raftline log prints the rest and the error that serve would give`, async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      journal.write({ vote: { term: 1, votedFor: null } });
      await journal.durable(journal.write({ entries: entries(1, 5, 1), commit: 2 }));
      await journal.close();
      corrupt(path);
      const before = contents(path);
      const { message } = await failureOf(journals.open(path));
      expect(message).to.include(expected);
      const { status, out, err } = await run({ data: path });
      expect({ status, err }).to.deep.equal({ status: 1, err: `raftline: log: ${message}\n` });
      expect(out).to.match(/^node n1, no cluster: /);
      expect(out.includes('       5  term 1')).to.equal(segments(path).length > 0);
      expect(contents(path)).to.deep.equal(before);
    });
  }

  it('raftline log rejects a missing --data, and a path that is not a data directory', async () => {
    const { status, err } = await run({});
    expect(status).to.equal(2);
    expect(err).to.include('--data');
    const path = journals.directory();
    const other = await run({ data: path });
    expect(other.status).to.equal(2);
    expect(other.err).to.include(`raftline: log: ${path} is not a data directory`);
  });

  long.it(
    'printing a long log needs little memory, and ends quietly when the reader closes the pipe',
    async () => {
      const path = journals.directory();
      const journal = await journals.open(path);
      await journal.durable(journal.write({ vote: { term: 1, votedFor: null } }));
      await journal.close();
      const fd = openSync(segments(path)[0] ?? '', 'a');
      const text = 'x'.repeat(100_000);
      for (let index = 1; index <= 2_000; index += 1)
        writeSync(fd, `${encodeEntryLine(entry(index, 1, text))}\n`);
      closeSync(fd);
      const fullRun = await runWithSmallHeap({ data: path, memory: true });
      expect(fullRun.status).to.equal(0);
      expect(fullRun.out.length).to.be.greaterThan(200_000_000);
      expect(Number(fullRun.err), 'bytes of memory').to.be.lessThan(190_000_000);
      const head = await runWithSmallHeap({ data: path }, 1_000);
      expect(head.status).to.equal(0);
      expect(head.err).to.equal('');
    },
  );
});
