import { expect } from 'chai';
import { bytesOf, MOST_BYTES, valueFor } from '../../../src/wire/binary-value.ts';
import { value as valueField } from '../../../src/wire/fields.ts';
import { withSeed } from '../../../tools/shared/random.ts';

const HEAD = 'data:application/octet-stream;base64,';

describe('values of any bytes', () => {
  it('all bytes come back from their value, and a text is its own value', () =>
    withSeed(random => {
      const pieces = [HEAD, 'AA==', 'AAA=', '/w==', 'é', ' '].map(text => Buffer.from(text));
      for (let time = 0; time < 2_000; time += 1) {
        const parts = Array.from({ length: random.below(4) }, () =>
          random.below(4) === 0
            ? Buffer.of(random.below(256))
            : (pieces[random.below(pieces.length)] as Buffer),
        );
        const bytes = Buffer.concat(parts);
        const value = valueFor(bytes);
        expect(Buffer.from(bytesOf(value)).equals(bytes), value).to.equal(true);
        expect(value === bytes.toString() || value.startsWith(HEAD), value).to.equal(true);
      }
    }));

  it('a value has room for 749,970 bytes of any kind, also for zeros, which JSON writes as six characters each', () => {
    expect(MOST_BYTES).to.equal(749_970);
    for (const byte of [0, 0xff]) {
      const bytes = Buffer.alloc(MOST_BYTES, byte);
      const value = valueField.check(valueFor(bytes), 'value', 0);
      expect(Buffer.from(bytesOf(value)).equals(bytes)).to.equal(true);
    }
    // A data URL would not be shorter than this text, so the error is about the text.
    const lines = Buffer.alloc(900_000, 'line\n');
    expect(valueFor(lines)).to.equal(lines.toString());
  });

  it('a data URL with a mistake or of another type is text', () => {
    for (const value of [`${HEAD}/w=`, `${HEAD}/w==\n`, `${HEAD}?`, 'data:image/png;base64,/w=='])
      expect(bytesOf(value)).to.equal(value);
  });
});
