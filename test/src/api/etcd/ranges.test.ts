import { expect } from 'chai';
import { ceilingString, rangeBetween } from '../../../../src/api/etcd/ranges.ts';
import { sortInSteps } from '../../../../src/api/etcd/sorting.ts';
import { byCodePoint } from '../../../../src/wire/key-order.ts';
import { withSeed } from '../../../../tools/shared/random.ts';

describe('etcd byte ranges as string ranges', () => {
  it('converting a byte bound to a string bound selects the same keys', () =>
    withSeed(random => {
      const alphabet = [
        '\0',
        'a',
        '\x7f',
        '\x80',
        'п',
        '\u07ff',
        '\u0800',
        '\ud7ff',
        '\ue000',
        '\uffff',
        '😀',
        '\u{10ffff}',
      ];
      const units = [
        0, 0x61, 0x7f, 0x80, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc2, 0xd0, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4,
        0xff,
      ];
      for (let iteration = 0; iteration < 5_000; iteration += 1) {
        const rest = Array.from({ length: random.below(4) }, () => random.pick(units));
        const bytes = Buffer.concat([Buffer.from(random.text(alphabet, 2)), Buffer.from(rest)]);
        const ceiling = ceilingString(bytes);
        for (const text of [random.text(alphabet, 3), random.text(alphabet, 4), ceiling ?? '\u{10ffff}']) {
          const isAtOrAfterCeiling = ceiling !== undefined && byCodePoint(text, ceiling) >= 0;
          expect(isAtOrAfterCeiling, `${bytes.toString('hex')} ${text}`).to.equal(
            Buffer.from(text).compare(bytes) >= 0,
          );
        }
      }
    }));

  it('the range end of a prefix may split a UTF-8 character', () => {
    // etcd's clients add one to the last byte: п is D0 BF, and D0 C0 is not valid UTF-8.
    expect(rangeBetween(Buffer.from('п'), Buffer.from([0xd0, 0xc0]))).to.deep.equal({ key: 'п', to: 'р' });
    expect(rangeBetween(Buffer.from('a/'), Buffer.from('a0'))).to.deep.equal({ key: 'a/', to: 'a0' });
  });

  it('a range end of 0x00, or one that sorts after every UTF-8 string, makes the range open-ended', () => {
    expect(rangeBetween(Buffer.from('a'), Buffer.from([0]))).to.deep.equal({ key: 'a', to: '' });
    expect(rangeBetween(Buffer.from('a'), Buffer.from([0xff]))).to.deep.equal({ key: 'a', to: '' });
  });
});

describe('the order of a range', () => {
  it('many keys are sorted incrementally, and the sort is stable', () =>
    withSeed(random => {
      const keys = Array.from({ length: 7_000 }, (_, index) => ({
        key: `${index}`,
        version: random.below(50),
      }));
      for (const isReversed of [false, true]) {
        const work = sortInSteps(keys, 'version', isReversed);
        let step = work.next();
        for (; step.done !== true; step = work.next());
        const sign = isReversed ? -1 : 1;
        expect(step.value).to.deep.equal([...keys].sort((a, b) => sign * (a.version - b.version)));
      }
    }));
});
