import { expect } from 'chai';
import { expectRejection, type Subject } from './subject.ts';

/** Strings that systems commonly alter, truncate or lose. */
const TRICKY_STRINGS: readonly string[][] = [
  ['a NUL', 'a\u0000b'],
  ['a newline', 'a\nb'],
  ['a lone carriage return', 'a\rb'],
  ['a carriage return and a newline at its end', 'a\r\n'],
  ['U+2028', 'a\u2028b\u2029c'],
  ['a byte order mark', '\ufeffa'],
  ['text with spaces around it', ' a\t '],
  ['quotes', '"a\\"b\\'],
  ['__proto__', '__proto__'],
  ['constructor', 'constructor'],
  ['hasOwnProperty', 'hasOwnProperty'],
  ['a number', '0'],
  ['a composed character', '\u00e9'],
  ['a decomposed character', 'e\u0301'],
  ['a character beyond U+FFFF', '\u{1f600}\u{10ffff}'],
  ['a non-character', '\uffff'],
  ['DEL', '\u007f\u0080'],
  ['a surrogate’s neighbours', '\ud7ff\ue000'],
];

/** Keys and values come back code point for code point, or are rejected. They are never repaired. */
export function strings({ connect, uniquePrefix }: Subject): void {
  describe('Unicode', () => {
    for (const [name = '', text = ''] of TRICKY_STRINGS) {
      it(`a key and a value keep ${name} unchanged`, async () => {
        const client = await connect();
        for (const key of [text, uniquePrefix() + text]) {
          const set = await client.request({ op: 'set', key, value: text });
          expect(set.ok, JSON.stringify(set)).to.equal(true);
          expect(await client.request({ op: 'get', key })).to.include({ key, value: text, mod: set.mod });
          const list = await client.request({ op: 'list', prefix: key, values: true });
          expect(list.entries[0]).to.include({ key, value: text });
          const conflict = await client.request({ op: 'set', key, value: '', if: { absent: true } });
          expect(expectRejection(conflict, 'CONFLICT').key).to.equal(key);
          expect(await client.request({ op: 'remove', key, if: { value: text } })).to.include({
            removed: 1,
          });
        }
      });
    }

    it('U+2028, U+2029, U+0085 and DEL may be in a line, raw or escaped', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}raw`;
      const raw = 'a\u2028b\u2029c\u0085d\u007f';
      client.sendBytes(`{"op":"set","key":${JSON.stringify(key)},"value":"${raw}"}\n`);
      expect((await client.readReply()).ok).to.equal(true);
      expect((await client.request({ op: 'get', key })).value).to.equal(raw);
      client.sendBytes(`{"op":"set","key":${JSON.stringify(key)},"value":"\\u0061\\u2028\\ud83d\\ude00"}\n`);
      expect((await client.readReply()).ok).to.equal(true);
      expect((await client.request({ op: 'get', key })).value).to.equal('a\u2028\u{1f600}');
    });

    it('a lone carriage return between tokens is white space', async () => {
      const client = await connect();
      client.sendBytes('{"op":\r"ping"}\n');
      expect((await client.readReply()).pong).to.equal(true);
    });

    it('composed and decomposed characters differ, and so do upper and lower case', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const keys = ['\u00e9', 'e\u0301', 'E', 'e'].map(key => keyPrefix + key);
      for (const key of keys) await client.request({ op: 'set', key, value: key });
      for (const key of keys) expect((await client.request({ op: 'get', key })).value).to.equal(key);
    });

    it('a lone surrogate is rejected in every field', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      for (const loneSurrogate of ['\ud800', 'a\udc00', '\udc00\ud800', '\ud83dx']) {
        for (const request of [
          { op: 'set', key: keyPrefix + loneSurrogate, value: '' },
          { op: 'set', key: keyPrefix, value: loneSurrogate },
          { op: 'get', key: keyPrefix + loneSurrogate },
          { op: 'list', prefix: keyPrefix + loneSurrogate },
          { op: 'list', after: keyPrefix + loneSurrogate },
          { op: 'remove', key: keyPrefix + loneSurrogate },
          { op: 'remove', prefix: keyPrefix + loneSurrogate },
          { op: 'set', key: keyPrefix, value: '', if: { value: loneSurrogate } },
          { op: 'set', key: keyPrefix, value: '', if: { key: keyPrefix + loneSurrogate, absent: true } },
        ]) {
          expectRejection(await client.request(request), 'BAD_REQUEST');
        }
        const reply = await client.request({ op: 'ping', id: loneSurrogate });
        expectRejection(reply, 'BAD_REQUEST');
        expect(reply.id).to.equal(null);
      }
      expect((await client.request({ op: 'list', prefix: keyPrefix })).keys).to.deep.equal([]);
    });

    it('an empty key is rejected', async () => {
      const client = await connect();
      for (const request of [
        { op: 'get', key: '' },
        { op: 'set', key: '', value: 'a' },
        { op: 'remove', key: '' },
        { op: 'set', key: '/a', value: 'a', if: { key: '', absent: true } },
      ]) {
        expectRejection(await client.request(request), 'BAD_REQUEST');
      }
    });

    it('a character may be split between packets', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}cut`;
      const value = 'é€\u{1f600}\uffff';
      const bytes = Buffer.from(`${JSON.stringify({ op: 'set', key, value })}\n`);
      for (let index = 0; index < bytes.length; index += 1) {
        client.sendBytes(bytes.subarray(index, index + 1));
        await new Promise(resolve => setImmediate(resolve)); // a packet of its own for each byte
      }
      expect((await client.readReply()).ok).to.equal(true);
      expect((await client.request({ op: 'get', key })).value).to.equal(value);
    });
  });
}
