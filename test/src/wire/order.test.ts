import { expect } from 'chai';
import { KeyOrder } from '../../../src/kv/key-order.ts';
import { byCodePoint, prefixEnd } from '../../../src/wire/key-order.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { long, RUNS_LONG_TESTS, slow } from '../../shared/long.ts';

/** Characters at the UTF-8 and UTF-16 boundaries. There are few, so random strings often share a prefix. */
const ALPHABET = [
  ...[
    '\u0000',
    'a',
    'b',
    '/',
    '\u007f',
    '\u0080',
    '\u07ff',
    '\u0800',
    '\ud7ff',
    '\ue000',
    '\uff5e',
    '\uffff',
  ],
  ...['\u{10000}', '\u{103ff}', '\u{10400}', '\u{1f600}', '\u{10ffff}'],
];

const text = (random: Random) => random.text(ALPHABET, 4);

/** How many random strings are compared. */
const COMPARISON_COUNT = RUNS_LONG_TESTS ? 20_000 : 4_000;

describe('the order of keys', () => {
  it('keys are ordered by code point, unlike JavaScript strings', () => {
    expect('\uff5e' > '\u{1f600}').to.equal(true);
    expect(byCodePoint('\uff5e', '\u{1f600}')).to.be.lessThan(0);
    expect(byCodePoint('a\u{1f600}', 'a\uff5e')).to.be.greaterThan(0);
  });

  slow.it('the order of keys equals the order of their UTF-8 bytes', () =>
    withSeed(random => {
      for (let time = 0; time < COMPARISON_COUNT; time += 1) {
        const [a, b] = [text(random), text(random)];
        const bytes = Buffer.compare(Buffer.from(a), Buffer.from(b));
        expect(Math.sign(byCodePoint(a, b)), JSON.stringify([a, b])).to.equal(bytes);
      }
    }),
  );

  it('the end of a prefix range is the prefix with its last byte incremented, ignoring trailing 0xff bytes', () => {
    expect(prefixEnd('')).to.equal(undefined);
    expect(prefixEnd('\udcff\udcff')).to.equal(undefined);
    expect(prefixEnd('a\udcff')).to.equal('b');
    expect(prefixEnd('п')).to.equal('\udcd0\udcc0');
    expect(prefixEnd('\udcc2\x7f')).to.equal('\x80');
    expect(prefixEnd('/app/')).to.equal('/app0');
  });

  long.it('KeyOrder.compare agrees with code point order, whichever keys are registered', () =>
    withSeed(random => {
      for (let round = 0; round < COMPARISON_COUNT / (RUNS_LONG_TESTS ? 60 : 300); round += 1) {
        const order = new KeyOrder();
        const keys: string[] = [];
        const alphabet = random.chance(0.5) ? ALPHABET : ALPHABET.slice(0, 9);
        for (let time = 0; time < 40; time += 1) {
          const input = text(random);
          for (const key of keys) {
            const label = JSON.stringify([key, input]);
            expect(Math.sign(order.compare(key, input)), label).to.equal(Math.sign(byCodePoint(key, input)));
            expect(Math.sign(order.compare(input, key)), label).to.equal(Math.sign(byCodePoint(input, key)));
          }
          const newKey = random.text(alphabet, 4);
          order.registerKey(newKey);
          keys.push(newKey);
        }
      }
    }),
  );
});
