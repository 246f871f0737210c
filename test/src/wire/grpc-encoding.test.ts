import { expect } from 'chai';
import { messageTypeOf, readVarint, validateEncoding } from '../../../src/wire/grpc.ts';

describe('the bytes of a protobuf message', () => {
  it('a varint of 32 bits is not negative', () => {
    const [value, end] = readVarint(Buffer.from('0affffffff0f01', 'hex'), 1);
    expect({ value, end }).to.deep.equal({ value: 2 ** 32 - 1, end: 6 });
  });

  it('only strings must be UTF-8, and they may contain the replacement character', () => {
    const validate = (hex: string) => () =>
      validateEncoding(messageTypeOf('SetRequest'), Buffer.from(hex, 'hex'));
    expect(validate('0a022fff')).to.throw('"key" is not UTF-8');
    expect(validate('1201c3')).to.throw('"value" is not UTF-8');
    expect(validate('0a03efbfbd'), 'U+FFFD as the key').not.to.throw();
    expect(validate('1a0310c801'), 'the condition {"mod":200}').not.to.throw();
  });
});
