import { expect } from 'chai';
import protobuf from 'protobufjs';
import { decode } from '../../../stages/3-protobuf/decode.ts';
import { SCHEMA } from './schema.ts';

const MESSAGE = SCHEMA.lookupType('Message');
const encode = (message: object, type = MESSAGE) => Buffer.from(type.encode(message).finish());

describe('stage 3: the decoder of the small server', () => {
  it('the decoder reads what a protobuf library has encoded', () => {
    for (const number of [1, 127, 128, 16_384, 2 ** 32 - 1]) {
      for (const value of ['', '\ufeff日本語\u{1f600}', 'x'.repeat(200)]) {
        const message = { replicate: { number, command: { op: 'set', key: '/k', value } } };
        expect(decode(MESSAGE, encode(message))).to.deep.equal(message);
      }
    }
  });

  it('a truncated message is rejected', () => {
    const bytes = encode({ replicate: { number: 300, command: { op: 'remove', prefix: '/app/' } } });
    for (let length = 1; length < bytes.length; length += 1)
      expect(() => decode(MESSAGE, bytes.subarray(0, length)), `${length} bytes`).to.throw();
  });

  it('a field that does not match the schema is rejected', () => {
    expect(() => decode(MESSAGE, Buffer.from([0x18, 1]))).to.throw('Message has no field number 3');
    expect(() => decode(MESSAGE, Buffer.from([0x08, 1]))).to.throw('"replicate" has the wrong wire type');
  });

  it('a type that the decoder cannot read is reported, and not misread', () => {
    for (const [declaration, added] of [
      ['sint32', -1],
      ['repeated string', ['a', 'b']],
    ]) {
      const { root } = protobuf.parse(`syntax = "proto3"; message Edited { ${declaration} added = 1; }`);
      const type = root.lookupType('Edited');
      expect(() => decode(type, encode({ added }, type))).to.throw('add its type to decode.ts');
    }
  });
});
