import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { expect } from 'chai';
import { FlushThreshold, ReplyWriter } from '../../../server/net/output.ts';
import { TestHost } from './test-host.ts';

/** The output of a client that reads without delay, and the sizes of its socket writes. */
function outputOf(threshold: FlushThreshold) {
  const writes: number[] = [];
  const socket = new Duplex({
    read: () => {},
    write: (chunk: Buffer, _encoding, done) => {
      writes.push(chunk.length);
      done();
    },
  });
  const { flow } = new TestHost().connect(socket as Socket);
  return {
    output: new ReplyWriter(socket as Socket, flow, threshold, () => {}),
    writes,
  };
}

describe('the replies of one event-loop iteration', () => {
  const LINE = 'x'.repeat(999); // and its newline

  it('a few replies are sent in one socket write at the end of the iteration', () => {
    const { output, writes } = outputOf(new FlushThreshold());
    expect([output.add(LINE), output.add(LINE)]).to.deep.equal([true, false]);
    expect(writes).to.deep.equal([]);
    output.flush();
    expect(writes).to.deep.equal([2_000]);
  });

  it('many replies are flushed in several socket writes: a small early write, then larger writes', () => {
    const threshold = new FlushThreshold();
    const [first, second] = [outputOf(threshold), outputOf(threshold)];
    for (let count = 0; count < 30; count += 1) first.output.add(LINE);
    for (let count = 0; count < 15; count += 1) second.output.add(LINE);
    expect(first.writes).to.deep.equal([9_000, 17_000]);
    expect(second.writes).to.deep.equal([]);
    first.output.flush();
    second.output.flush();
    expect([first.writes, second.writes]).to.deep.equal([[9_000, 17_000, 4_000], [15_000]]);
  });

  const SPLIT_LINE = { head: 'ab', tail: Buffer.from('cde\n') };

  it('a line with a shared tail is written at once, behind the replies before it', () => {
    const { output, writes } = outputOf(new FlushThreshold());
    expect([output.add(LINE), output.addSplitLine(SPLIT_LINE)]).to.deep.equal([true, false]);
    expect(writes).to.deep.equal([1_002, 4]);
  });

  it('a line with a shared tail does not interrupt a long line', () => {
    const { output, writes } = outputOf(new FlushThreshold());
    output.addLongLine([LINE]);
    output.addSplitLine(SPLIT_LINE);
    output.flush();
    expect(writes).to.deep.equal([999, 1, 2, 4]);
  });

  it('every iteration with many replies begins with a small early write', () => {
    const { output, writes } = outputOf(new FlushThreshold());
    for (let iteration = 0; iteration < 2; iteration += 1) {
      for (let count = 0; count < 10; count += 1) output.add(LINE);
      output.flush();
    }
    expect(writes).to.deep.equal([9_000, 1_000, 9_000, 1_000]);
  });
});
