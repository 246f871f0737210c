import { Readable } from 'node:stream';
import { expect } from 'chai';
import { readSnapshot } from '../../../server/disk/snapshot-format.ts';

describe('reading a backup in chunks', () => {
  it('a line that spans many chunks is copied once', async () => {
    const chunks = Array<Buffer>(100).fill(Buffer.alloc(100, 'x'));
    const { concat } = Buffer;
    let copiedBytes = 0;
    Buffer.concat = parts => {
      const joined = concat(parts);
      copiedBytes += joined.length;
      return joined;
    };
    const result = await readSnapshot(Readable.from(chunks), 'dump').finally(() => {
      Buffer.concat = concat;
    });
    expect(result).to.nested.include({ 'fault.reason': 'it ends before its last record' });
    expect(copiedBytes).to.equal(10_000);
  });
});
