import { expect } from 'chai';
import { encodeEntryBytes, encodeRecord } from '../../../server/disk/record.ts';
import { Account } from '../../../server/memory/ledger.ts';
import { LineInput } from '../../../server/net/line-input.ts';
import { raftCodec } from '../../../server/peers/codec.ts';
import { encodeFrame, FrameReader, frameText } from '../../../server/peers/frames.ts';
import type { Entry } from '../../../src/raft/log.ts';
import type { AppendEntries } from '../../../src/raft/messages.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { long } from '../../shared/long.ts';
import { entry, summarize } from '../disk/journal-helpers.ts';

const APPEND = { type: 'append', term: 1, prevIndex: 0, prevTerm: 0, commit: 0 };
const INSTALL = { type: 'install', term: 1, lastIndex: 1, lastTerm: 1, offset: 0, bytes: 9, hash: 'x' };

describe('the peer message codec', () => {
  it('entries and snapshot chunks are taken only from lines with a valid checksum, never from the header', () => {
    const unchecked = [{ index: 1, term: 1, command: null, size: 1, line: 'no record' }];
    for (const entries of [unchecked, null, 5]) {
      const header = { ...APPEND, entries, stored: { from: 1, to: 1 }, more: 1 };
      expect(raftCodec.decode(header, [])).to.deep.equal({ ...APPEND, entries: [] });
    }
    expect(raftCodec.decode({ ...INSTALL, chunk: 5 }, ['a'])).to.deep.equal({ ...INSTALL, chunk: ['a'] });
  });

  it('a line that is not a valid record of the expected entry is rejected', () => {
    const validRecord = encodeRecord([1, 1, { op: 'no-op' }]);
    expect(raftCodec.decode(APPEND, [validRecord])).to.have.nested.property('entries[0].index', 1);
    for (const line of [validRecord.replace('no-op', 'no-oq'), encodeRecord([2, 1, null]), '', '{}'])
      expect(() => raftCodec.decode(APPEND, [line]), line).to.throw('corrupt or out-of-order');
  });

  it('large entries are encoded as raw bytes, and decode like any other entry', () => {
    const entries = ['é'.repeat(3_000), '', 'a'.repeat(3_000)].map((text, index) => ({
      ...entry(index + 1, 1, text),
      size: text.length,
    }));
    const frame = raftCodec.encode({ ...APPEND, type: 'append', entries });
    const chunks = [encodeFrame(frame)].flat().map(chunk => Buffer.from(chunk as Uint8Array));
    const text = Buffer.concat(chunks).toString();
    expect(text).to.equal(`${frameText(frame)}\n`);
    const [, ...lines] = text.trimEnd().split('\n');
    expect(summarize((raftCodec.decode(APPEND, lines) as AppendEntries).entries)).to.deep.equal(
      summarize(entries),
    );
  });

  it('a large entry with non-Latin text arrives with its command and its record', () => {
    const command = { op: 'set', key: 'k', value: '€'.padEnd(200_000, 'v') };
    const line = encodeRecord([1, 1, command]);
    const [decoded] = (raftCodec.decode(APPEND, [line]) as AppendEntries).entries as [Entry];
    expect(decoded).to.deep.include({ index: 1, term: 1, size: Buffer.byteLength(line), command });
    expect(encodeEntryBytes(decoded)).to.deep.equal(Buffer.from(`${line}\n`));
  });

  it('fields keep the names of the peer protocol in a frame', () => {
    const request = { op: 'get', key: '/a' } as const;
    const messages = [
      { type: 'forward', number: 1, timeoutMs: 50, request, certificateName: 'web' },
      { type: 'heartbeat', term: 1, commit: 2, round: 3, at: 4, hash: 'h', hasMajority: true },
      { type: 'heartbeat-answer', term: 1, round: 3, failedLogins: [['ann', 2, 'host']] },
    ] as const;
    const headers = messages.map(message => JSON.parse(frameText(raftCodec.encode(message))));
    expect(headers).to.deep.equal([
      { type: 'forward', number: 1, patience: 50, request, who: 'web' },
      { type: 'heartbeat', term: 1, commit: 2, round: 3, at: 4, hash: 'h', most: true },
      { type: 'heartbeat-answer', term: 1, round: 3, refused: '[["ann",2,"host"]]' },
    ]);
    for (const [index, message] of messages.entries())
      expect(raftCodec.decode(headers[index], [])).to.deep.include(message);
  });

  it('a forwarded write with a long value is encoded as ordinary JSON', () => {
    for (const value of ['a'.repeat(3_000), '"é\n'.repeat(1_000)]) {
      const request = { op: 'set', key: '\udc80', value, ttl: undefined } as const;
      const header = { type: 'forward', number: 2 ** 40, patience: 0.5, request, login: undefined };
      expect(frameText({ header, lines: [] })).to.equal(JSON.stringify(header));
    }
  });

  long.it('entries arrive as they were sent, in packets of any size, whatever their content', () =>
    withSeed(random => {
      const parts = ['x', ' ', '{"a":1}', '\\', '\n', '\u0000', 'é', '😀', '":"', '~'];
      for (let round = 0; round < 40; round += 1) {
        const selected = random.chance(0.5) ? parts : parts.slice(0, 2);
        const text = () => random.text(selected, 8).repeat(random.pick([1, 1, 700, 3_000]));
        const entries = Array.from({ length: 1 + random.below(4) }, (_, index) => {
          const command = {
            op: 'txn',
            if: [{ key: text(), mod: 1 }, null],
            then: [
              { op: 'set', key: '/a', value: text() },
              { value: text(), on: true },
            ],
          };
          return { index: index + 1, term: 1, command, size: JSON.stringify(command).length };
        });
        const chunks = [encodeFrame(raftCodec.encode({ ...APPEND, type: 'append', entries }))].flat();
        const bytes = Buffer.concat(chunks.map(chunk => Buffer.from(chunk as Uint8Array)));
        const terminated = bytes.at(-1) === 0x0a ? bytes : Buffer.concat([bytes, Buffer.from('\n')]);
        const received = receivedFrom(terminated, 1 + random.below(random.pick([100, 70_000])));
        expect(received.map(({ index, command }) => [index, command])).to.deep.equal(
          entries.map(({ index, command }) => [index, command]),
        );
        expect(received.map(recordOf)).to.deep.equal(entries.map(recordOf));
      }
    }),
  );
});

/** The entries of an append that arrives in packets of this size. */
function receivedFrom(bytes: Buffer, size: number): AppendEntries['entries'] {
  const reader = new FrameReader();
  let message: AppendEntries | undefined;
  const onLine = (line: string, lineBytes?: Buffer) => {
    const frame = reader.add(line, lineBytes);
    if (frame !== undefined)
      message = raftCodec.decode(frame.header, frame.lines, frame.received) as AppendEntries;
  };
  const source = { pause: () => {}, resume: () => {} };
  const input = new LineInput(source, { onLine, onEnd: () => {} }, 10_000_000, new Account(100_000_000));
  input.trustSender(10_000_000);
  for (let index = 0; index < bytes.length; index += size)
    input.receive(Buffer.from(bytes.subarray(index, index + size)));
  return message?.entries ?? [];
}

function recordOf(entry: Entry): string {
  return Buffer.from(encodeEntryBytes({ ...entry })).toString();
}
