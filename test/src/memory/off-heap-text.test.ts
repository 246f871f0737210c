import { expect } from 'chai';
import { encodeReplyLine } from '../../../src/api/reply-line.ts';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { decodeUtf8 } from '../../../src/memory/decode-utf8.ts';
import { encodeJsonLine } from '../../../src/memory/off-heap-text.ts';
import type { SplitLine } from '../../../src/net/output.ts';
import { forEachJsonPiece } from '../../../src/wire/json.ts';
import { encodeReply } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';

const CHARACTERS = ['a', '"', '\\', '\n', '\u0001', 'é', '€', '\u{1f600}', '\ud83d', '\udc80'];

describe('long JSON outside the heap', () => {
  it('a line has the bytes of JSON.stringify, whatever the value contains', () =>
    withSeed(random => {
      const text = () =>
        'x'.repeat(random.pick([0, 8_191, 40_000])) +
        random.text(CHARACTERS, 6).repeat(random.pick([1, 3_000]));
      function generate(depth: number): unknown {
        const members = () => Array.from({ length: random.below(4) }, () => generate(depth - 1));
        if (depth === 0)
          return random.pick([text, text, () => undefined, () => null, () => 9e15, () => Number.NaN])();
        if (random.below(2) === 0) return members();
        return Object.fromEntries(members().map(member => [random.text(CHARACTERS, 3), member]));
      }
      for (let time = 0; time < 60; time += 1) {
        const value = [generate(3), { long: text(), toJSON: () => 'short' }];
        const expected = Buffer.from(`prefix ${JSON.stringify(value)}\n`);
        expect(encodeJsonLine(value, 'prefix ').equals(expected), `value ${time}`).to.equal(true);
      }
    }));

  it('no piece is long, whether the value has one long string or many short ones', () => {
    let maxLength = 0;
    const value = {
      toJSON: 'data',
      long: '\u0001'.repeat(300_000),
      short: Array(1_000).fill('\u0001'.repeat(300)),
    };
    forEachJsonPiece(value, ({ length }) => {
      maxLength = Math.max(maxLength, length);
    });
    expect(maxLength).to.be.within(1, 50_000);
  });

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
  afterEach(() => setRoomMaker(() => true));

  it('becomes bytes at once, after garbage has been collected if the heap is short', () => {
    const requestedBytes: number[] = [];
    setRoomMaker(bytes => requestedBytes.push(bytes) > 0);
    const outcomeOf = (count: number) => ({ ok: true, rev: 7, keys: Array(count).fill('€\u0001') }) as const;
    expect(encodeReplyLine(5, outcomeOf(100))).to.equal(encodeReply(5, outcomeOf(100)));
    expect(requestedBytes).to.eql([]);
    const text = encodeReply(5, outcomeOf(10_000));
    const { head, tail } = encodeReplyLine(5, outcomeOf(10_000)) as SplitLine;
    expect(`${head}${tail}` === `${text}\n`).to.equal(true);
    expect(requestedBytes).to.eql([2 * text.length]);
  });
});
