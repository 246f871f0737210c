import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { LogTail } from '../../../lab/servers/log-tail.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';

const entry = (index: number, term: number) => ({ index, term, command: null, size: 32 });
const lineOf = (record: object) => `${JSON.stringify(record)}\n`;

describe("the lab's reader of a small server's log file", () => {
  let directory = '';
  let path = '';
  let tail: LogTail;

  beforeEach(() => {
    directory = makeScratchDirectory();
    path = join(directory, 'log.ndjson');
    tail = new LogTail(path);
    writeFileSync(path, lineOf({ vote: { term: 1, votedFor: 'n2' }, entries: [entry(1, 1), entry(2, 1)] }));
    tail.update();
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it('a line counts once it is complete, and its entries replace those that conflict', () => {
    const line = lineOf({ entries: [entry(2, 2)] });
    appendFileSync(path, line.slice(0, 10));
    tail.update();
    expect(tail.entries).to.deep.equal([entry(1, 1), entry(2, 1)]);
    appendFileSync(path, line.slice(10));
    tail.update();
    expect(tail).to.deep.include({ entries: [entry(1, 1), entry(2, 2)], vote: { term: 1, votedFor: 'n2' } });
  });

  it('a file that compaction has replaced is read from its start, even if it is longer', () => {
    const snapshot = { last: { index: 100, term: 1 }, keys: [['/a', 'x'.repeat(500)]] };
    writeFileSync(path, lineOf({ snapshot, entries: [] }));
    tail.update();
    expect(tail).to.deep.include({ snapshotIndex: 100, lastIndex: 100, entries: [] });
  });

  it('a corrupt line and a deleted directory leave the entries as they were', () => {
    appendFileSync(path, 'edited\nnull\n{"entries":7}\n');
    tail.update();
    rmSync(directory, { recursive: true });
    tail.update();
    expect(tail.lastIndex).to.equal(2);
  });
});
