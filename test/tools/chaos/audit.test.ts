import { expect } from 'chai';
import { encodeRecord } from '../../../server/disk/record.ts';
import { Audit, checkAcknowledgements } from '../../../tools/chaos/audit.ts';
import type { TraceEvent } from '../../../tools/chaos/disk-faults.ts';
import { readStrace } from '../../../tools/chaos/strace.ts';
import { Verdicts } from '../../../tools/chaos/verdicts.ts';

type Step = Omit<TraceEvent, 'at'>;

const LOG = '/data/log/1.ndjson';
const VOTE = '/data/vote.ndjson';
const entry = (index: number, value: string): Step => {
  const record = encodeRecord([index, 1, { op: 'set', key: '/a', value }]);
  return { kind: 'write', path: LOG, text: `${record}\n` } as Step;
};
const voteWrite = (term: number): Step =>
  ({ kind: 'write', path: VOTE, text: `${encodeRecord({ term, vote: 'n2' })}\n` }) as Step;
const sync = (call: number, path = LOG): Step => ({ kind: 'sync', call, path }) as Step;
const synced = (call: number): Step => ({ kind: 'synced', call }) as Step;
const send = (message: object): Step => ({ kind: 'send', text: `${JSON.stringify(message)}\n` }) as Step;
const appended = send({ type: 'appended', term: 1, match: 1 });
const vote = send({ type: 'vote', term: 2, pre: false, granted: true });
const reply = send({ id: 'm1', ok: true, rev: 1, mod: 1 });

function passesAudit(...steps: Step[]): boolean {
  const verdicts = new Verdicts();
  const audit = new Audit('n1', verdicts);
  for (const [index, step] of steps.entries()) audit.handleEvent({ ...step, at: index } as TraceEvent);
  checkAcknowledgements([audit.times], verdicts, 0);
  return verdicts.allPassed;
}

describe('the durability audit', () => {
  it('the audit accepts a reply after the fsync that it depends on', () => {
    expect(passesAudit(entry(1, 'm1'), sync(1), synced(1), appended, reply)).to.equal(true);
    expect(passesAudit(voteWrite(2), sync(1, VOTE), synced(1), vote)).to.equal(true);
  });

  it('the audit flags a reply sent before its fsync has completed', () => {
    expect(passesAudit(entry(1, 'm1'), sync(1), appended, synced(1))).to.equal(false);
    expect(passesAudit(entry(1, 'm1'), sync(1), reply, synced(1))).to.equal(false);
    expect(passesAudit(voteWrite(2), sync(1, VOTE), vote, synced(1))).to.equal(false);
  });

  it('the audit flags a reply whose fsync started before the write', () => {
    expect(passesAudit(entry(1, 'm0'), sync(1), entry(2, 'm1'), synced(1), reply)).to.equal(false);
  });

  it('the audit flags a reply whose fsync failed or targeted another file', () => {
    expect(passesAudit(entry(1, 'm1'), sync(1, VOTE), synced(1), appended)).to.equal(false);
    expect(passesAudit(entry(1, 'm1'), sync(1), appended)).to.equal(false);
  });

  it('the audit counts the first write of a vote that a repeated request has written again', () => {
    const again = [voteWrite(2), sync(2, VOTE), vote];
    expect(passesAudit(voteWrite(2), sync(1, VOTE), synced(1), ...again)).to.equal(true);
    expect(passesAudit(voteWrite(2), sync(1, VOTE), ...again)).to.equal(false);
  });

  it('the audit flags a vote that was never persisted', () => {
    expect(passesAudit(vote)).to.equal(false);
  });

  it('the audit flags an acknowledgement sent before the write is durable on a majority', () => {
    const times = (durable: [string, number][], acknowledged: [string, number][]) => ({
      durable: new Map(durable),
      acknowledged: new Map(acknowledged),
    });
    const verdictAt = (secondDurableAt: number) => {
      const verdicts = new Verdicts();
      const nodes = [times([['m1', 1]], [['m1', 5]]), times([['m1', secondDurableAt]], []), times([], [])];
      expect(checkAcknowledgements(nodes, verdicts, 0)).to.equal(1);
      return verdicts.allPassed;
    };
    expect(verdictAt(4)).to.equal(true);
    expect(verdictAt(6)).to.equal(false);
  });

  it('the audit reads the output of strace, including interrupted calls', () => {
    const text = [
      String.raw`7 1.000001 pwrite64(21</data/log/1.ndjson>, "00ff \"a\"\n\303\251", 9, 0) = 9 <0.000010>`,
      '8 1.000100 fdatasync(21</data/log/1.ndjson> <unfinished ...>',
      String.raw`7 1.000200 write(26<TCP:[127.0.0.1:1->127.0.0.1:2]>, "{}\n", 3) = 3 <0.000010>`,
      '8 1.000300 <... fdatasync resumed>) = 0 <0.000200>',
      '7 1.000400 fsync(21</data/log/1.ndjson>) = -1 EIO (Input/output error) <0.000010>',
      '7 1.000500 write(5<pipe:[3]>, "*", 1) = 1 <0.000010>',
      '7 1.000600 fsync(21</data/log/1.ndjson>) = 0 <0.000100>',
      '',
    ].join('\n');
    const events = readStrace(text).map(({ at, ...event }) => ({ ...event, at: Math.round(at * 1_000) }));
    expect(events).to.deep.equal([
      { kind: 'write', path: LOG, text: '00ff "a"\n\u00c3\u00a9', at: 1_000_001 },
      { kind: 'sync', path: LOG, call: 1, at: 1_000_100 },
      { kind: 'send', text: '{}\n', at: 1_000_200 },
      { kind: 'synced', call: 1, at: 1_000_300 },
      { kind: 'sync', path: LOG, call: 2, at: 1_000_400 },
      { kind: 'sync', path: LOG, call: 3, at: 1_000_600 },
      { kind: 'synced', call: 3, at: 1_000_700 },
    ]);
  });
});
