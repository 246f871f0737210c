import { expect } from 'chai';
import { encodeReplyLine } from '../../../server/api/reply-line.ts';
import { decodeUtf8 } from '../../../server/memory/off-heap-text.ts';
import type { SplitLine } from '../../../server/net/output.ts';
import { encodeReply } from '../../../src/wire/reply.ts';

describe('long text outside the heap', () => {
  for (const [kind, start] of [
    ['valid text', Buffer.from('\ufeffé€\u{1f600}\0')],
    ['invalid bytes', Buffer.of(0xff, 0xed, 0xa0, 0x80, 0xe2)],
  ] as const)
    it(`a long line that starts with ${kind} is decoded as a short one is`, () => {
      const bytes = Buffer.concat([Buffer.from('<'), start, Buffer.alloc(1_100_000, 'x'), Buffer.from('>')]);
      const end = bytes.length - 1;
      expect(decodeUtf8(bytes, 1, end) === bytes.toString('utf8', 1, end)).to.equal(true);
    });
});

describe('a reply with a long string', () => {
  it('is encoded as bytes, with the text of any other reply', () => {
    const outcome = {
      rev: 7,
      ok: true,
      key: 'k',
      value: '€'.padEnd(50_000, '\u0001'),
      lease: undefined,
    } as const;
    for (const id of [undefined, 5, 'é"']) {
      const line = encodeReplyLine(id, outcome) as SplitLine;
      expect(`${line.head}${line.tail}` === `${encodeReply(id, outcome)}\n`, `id ${id}`).to.equal(true);
    }
  });
});

describe('a long reply of many short strings', () => {
  it('becomes bytes at once', () => {
    const outcomeOf = (count: number) => ({ ok: true, rev: 7, keys: Array(count).fill('€\u0001') }) as const;
    expect(encodeReplyLine(5, outcomeOf(100))).to.equal(encodeReply(5, outcomeOf(100)));
    const text = encodeReply(5, outcomeOf(10_000));
    const { head, tail } = encodeReplyLine(5, outcomeOf(10_000)) as SplitLine;
    expect(`${head}${tail}` === `${text}\n`).to.equal(true);
  });
});
