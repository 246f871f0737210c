import { expect } from 'chai';
import { encodeProposal, encodeRecord, parseEntry } from '../../../server/disk/record.ts';
import { withSeed } from '../../../tools/shared/random.ts';

describe('the record of a proposal', () => {
  it('is the JSON of its entry and has its exact size, whatever the fields of the command contain', () =>
    withSeed(random => {
      const text = () => random.text(['x', '"', '\\', '\n', '\u0000', '\u007f', 'é', '😀', '\udc80'], 8);
      for (let round = 0; round < 200; round += 1) {
        const command = {
          op: random.pick(['set', 'remove']),
          key: text(),
          value: text(),
          ttl: random.pick([undefined, 0, 1.5, Number.MAX_SAFE_INTEGER]),
          prev: random.pick([undefined, true, false]),
          if: random.pick([undefined, [], [{ key: text(), value: null }]]),
        };
        const { line = '', size } = encodeProposal(round + 1, 2, command);
        expect(line).to.equal(encodeRecord([round + 1, 2, command]));
        expect(size).to.equal(Buffer.byteLength(line));
      }
    }));

  it('decodes to the same command when `op` is not the first field', () => {
    const command = { key: '/a', op: 'set', value: '1' };
    expect(parseEntry(encodeProposal(1, 1, command).line ?? '')?.command).to.deep.equal(command);
  });
});
