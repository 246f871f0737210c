import { expect } from 'chai';
import { encodeRecord } from '../../../server/disk/record.ts';
import { RecordBuffer } from '../../../server/disk/record-buffer.ts';
import { withSeed } from '../../../tools/shared/random.ts';

describe('the record buffer', () => {
  it('holds the same bytes as the records encoded one by one, whatever their content and size', () =>
    withSeed(random => {
      const parts = ['x', '"', '\\', '\n', '\u0000', 'é', '€', '😀', '\udc80'];
      const buffer = new RecordBuffer();
      for (let round = 0; round < 20; round += 1) {
        const records = Array.from({ length: random.below(6) }, () => [
          random.text(parts, 8).repeat(random.pick([0, 1, 30, 1_000, 50_000])),
        ]);
        buffer.clear();
        for (const record of records) buffer.add(JSON.stringify(record));
        const expected = Buffer.from(records.map(record => `${encodeRecord(record)}\n`).join(''));
        expect(buffer.bytes.equals(expected)).to.equal(true);
        expect(buffer.size).to.equal(expected.length);
      }
    }));
});
