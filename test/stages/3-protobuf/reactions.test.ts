import { decode, readVarint } from '../../../stages/3-protobuf/decode.ts';
import { hexOf, itReacts } from '../../shared/reactions.ts';
import { SCHEMA } from './schema.ts';

describe('stage 3: varints (exercise 3/varint)', () => {
  const describeResult = (value: number, end: number) => `returns the number ${value} and the offset ${end}`;
  for (const [title, bytes, from, value, end] of [
    ['a number below 128 takes one byte', [0x7f, 0x01], 0, 127, 1],
    ['128 takes two bytes', [0x80, 0x01, 0x05], 0, 128, 2],
    ['the lowest bits come first', [0xac, 0x02], 0, 300, 2],
    ['the returned offset counts from the start of the buffer', [0x0a, 0xac, 0x02, 0x61], 1, 300, 3],
    ['a number takes as many bytes as it needs', [0x81, 0x80, 0x01], 0, 16_385, 3],
    ['a number of 32 bits is not negative', [0xff, 0xff, 0xff, 0xff, 0x0f], 0, 2 ** 32 - 1, 5],
  ] as const) {
    itReacts(
      title,
      {
        state: `the decoder is at offset ${from}`,
        message: `the bytes ${hexOf(bytes)}`,
        expected: describeResult(value, end),
      },
      () => describeResult(...readVarint(Buffer.from(bytes), from)),
    );
  }
});

describe('stage 3: strings (exercise 3/utf-8)', () => {
  const ACCEPTED = 'decodes the message';
  const REJECTED = 'throws an error that names the field';
  for (const [title, field, content, description, expected] of [
    ['a key that is not UTF-8 is rejected', 'key', [0x2f, 0xff], 'not UTF-8', REJECTED],
    ['a value that is not UTF-8 is rejected', 'value', [0xc3], 'a truncated character', REJECTED],
    ['a string need not be ASCII', 'key', [0xc3, 0xa9], 'the character é', ACCEPTED],
    ['the replacement character is valid', 'key', [0xef, 0xbf, 0xbd], 'the character U+FFFD', ACCEPTED],
    ['a nested message is not a string', 'replicated', [0x08, 0xc8, 0x01], '{"number":200}', ACCEPTED],
  ] as const) {
    const type = SCHEMA.lookupType(field === 'replicated' ? 'Message' : 'Write');
    const tag = Number(type.fields[field]?.id) * 8 + 2;
    const message = `its field "${field}" has the bytes ${hexOf(content)} (${description})`;
    itReacts(title, { state: `a node is about to decode a ${type.name}`, message, expected }, () => {
      try {
        decode(type, Buffer.from([tag, content.length, ...content]));
        return ACCEPTED;
      } catch (error) {
        if (!String(error).includes(field)) throw error;
        return REJECTED;
      }
    });
  }
});
