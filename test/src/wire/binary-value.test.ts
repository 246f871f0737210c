import { expect } from 'chai';
import {
  decodeBinaryValue,
  encodeBinaryValue,
  MAX_BINARY_VALUE_BYTES,
} from '../../../src/wire/binary-value.ts';
import { value as valueField } from '../../../src/wire/fields.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

const DATA_URL_PREFIX = 'data:application/octet-stream;base64,';

describe('binary values', () => {
  it('any bytes survive a round trip through a value, and text is stored as it is', () =>
    withSeed(random => {
      const chunks = [DATA_URL_PREFIX, 'AA==', 'AAA=', '/w==', 'é', ' '].map(text => Buffer.from(text));
      for (let time = 0; time < 2_000; time += 1) {
        const parts = Array.from({ length: random.below(4) }, () =>
          random.below(4) === 0
            ? Buffer.of(random.below(256))
            : (chunks[random.below(chunks.length)] as Buffer),
        );
        const bytes = Buffer.concat(parts);
        const value = encodeBinaryValue(bytes);
        expect(Buffer.from(decodeBinaryValue(value)).equals(bytes), value).to.equal(true);
        expect(value === bytes.toString() || value.startsWith(DATA_URL_PREFIX), value).to.equal(true);
      }
    }));

  slow.it(
    'a value holds 749,970 arbitrary bytes, including zeros, which JSON escapes as six characters each',
    () => {
      expect(MAX_BINARY_VALUE_BYTES).to.equal(749_970);
      for (const byte of [0, 0xff]) {
        const bytes = Buffer.alloc(MAX_BINARY_VALUE_BYTES, byte);
        const value = valueField.check(encodeBinaryValue(bytes), 'value', 0);
        expect(Buffer.from(decodeBinaryValue(value)).equals(bytes)).to.equal(true);
      }
      // Text that is too large stays text, since a data URL would be no shorter.
      const lines = Buffer.alloc(900_000, 'line\n');
      expect(encodeBinaryValue(lines)).to.equal(lines.toString());
    },
  );

  it('a malformed data URL, or one of another type, is treated as text', () => {
    for (const value of [
      `${DATA_URL_PREFIX}/w=`,
      `${DATA_URL_PREFIX}/w==\n`,
      `${DATA_URL_PREFIX}?`,
      'data:image/png;base64,/w==',
    ])
      expect(decodeBinaryValue(value)).to.equal(value);
  });
});
