import { expect } from 'chai';
import { HeaderDecoder } from '../../../server/net/hpack.ts';
import { DEFAULT_HTTP2_OPTIONS } from '../../../server/net/http2-options.ts';

/** A block of literal fields that are not added to the dynamic table. */
const blockOf = (...names: string[]) => Buffer.from(names.map(name => `\0\x01${name}\0`).join(''), 'latin1');

describe('the cache of decoded header blocks', () => {
  const names = [...'abcdefghijklmnopq'];

  it('keeps a repeated block only among a few others', () => {
    const decoder = new HeaderDecoder();
    const first = decoder.decode(blockOf('z'));
    expect(decoder.decode(blockOf('z'))).to.equal(first);
    for (const name of names) decoder.decode(blockOf(name));
    expect(decoder.decode(blockOf('z')))
      .to.eql(first)
      .and.not.equal(first);
  });

  it('does not keep a block with many fields', () => {
    const decoder = new HeaderDecoder();
    const first = decoder.decode(blockOf(...names));
    expect(decoder.decode(blockOf(...names)))
      .to.eql(first)
      .and.not.equal(first);
  });
});

describe('a header field that a request repeats', () => {
  it('it has its first or its last value, as the port chooses', () => {
    const block = Buffer.from('\0\x01a\x05first\0\x01a\x04last');
    for (const repeatedField of ['first', 'last'] as const)
      expect(new HeaderDecoder({ ...DEFAULT_HTTP2_OPTIONS, repeatedField }).decode(block)?.get('a')).to.equal(
        repeatedField,
      );
  });
});
