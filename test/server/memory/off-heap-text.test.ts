import { getHeapStatistics } from 'node:v8';
import { expect } from 'chai';
import { encodeReplyLine } from '../../../server/api/reply-line.ts';
import type { SplitLine } from '../../../server/net/output.ts';
import { encodeReply } from '../../../src/wire/reply.ts';

describe('long text outside the heap', () => {
  it('Node.js decodes a long UTF-8 line without the heap', () => {
    const bytes = Buffer.alloc(7_000_000, 'xé€x');
    const before = getHeapStatistics().used_heap_size;
    const text = bytes.toString();
    expect(getHeapStatistics().used_heap_size - before, 'the growth of the heap').to.be.below(
      text.length / 2,
    );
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
