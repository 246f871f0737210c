import { expect } from 'chai';
import { slow } from '../long.ts';
import { expectRejection, type Subject } from './subject.ts';

const MAX_LINE_BYTES = 1_048_576;
const MAX_KEY_BYTES = 1_024;
const MAX_VALUE_BYTES = 1_000_000;

/** A ping of exactly this many bytes, padded with JSON white space. */
function ping(bytes: number): string {
  return '{"op":"ping"}'.padEnd(bytes);
}

/** Nested arrays, `[[…]]`, of this depth. */
function nested(levels: number): string {
  return '['.repeat(levels) + ']'.repeat(levels);
}

/** Each limit accepts its exact value, and rejects one more. */
export function limits({ connect, uniquePrefix }: Subject): void {
  describe('limits', () => {
    slow.it(
      'a line of 1 MiB is accepted, and a longer one closes the connection with LINE_TOO_LONG',
      async () => {
        for (const lineEnding of ['\n', '']) {
          const client = await connect();
          client.sendBytes(ping(MAX_LINE_BYTES) + lineEnding);
          if (lineEnding === '') client.end();
          expect((await client.readReply()).pong).to.equal(true);
          const other = await connect();
          other.sendBytes(`${ping(20)}\n${ping(MAX_LINE_BYTES + 1)}${lineEnding}`);
          if (lineEnding === '') other.end();
          else other.send('ping');
          const [first, second, ...rest] = (await other.readUntilClosed()).map(line => JSON.parse(line));
          expect(first.pong).to.equal(true);
          expect(expectRejection(second, 'LINE_TOO_LONG').limit).to.equal(MAX_LINE_BYTES);
          expect(second.id).to.equal(null);
          expect(rest).to.deep.equal([]);
        }
      },
    );

    it('the carriage return of \\r\\n counts towards the length of a line', async () => {
      const client = await connect();
      client.sendBytes(`${ping(MAX_LINE_BYTES - 1)}\r\n${ping(MAX_LINE_BYTES)}\r\n`);
      const [first, second] = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(first.pong).to.equal(true);
      expectRejection(second, 'LINE_TOO_LONG');
    });

    for (const [bytes, unit] of [
      [1, 'k'],
      [2, 'é'],
      [4, '\u{1f600}'],
    ] as const) {
      it(`a key has at most 1,024 bytes, in ${bytes}-byte characters`, async () => {
        const client = await connect();
        const keyPrefix = uniquePrefix();
        const paddedPrefix = keyPrefix.padEnd(
          keyPrefix.length + ((MAX_KEY_BYTES - keyPrefix.length) % bytes),
          '.',
        );
        const key = paddedPrefix + unit.repeat((MAX_KEY_BYTES - paddedPrefix.length) / bytes);
        expect(Buffer.byteLength(key)).to.equal(MAX_KEY_BYTES);
        expect(await client.request({ op: 'set', key, value: 'v' })).to.include({ ok: true });
        expect((await client.request({ op: 'get', key })).value).to.equal('v');
        expect((await client.request({ op: 'list', prefix: key })).keys).to.deep.equal([key]);
        for (const request of [
          { op: 'get', key: `${key}x` },
          { op: 'set', key: `${key}x`, value: '' },
          { op: 'remove', key: `${key}x` },
          { op: 'set', key, value: '', if: { key: `${key}x`, absent: true } },
        ]) {
          expect(expectRejection(await client.request(request), 'TOO_LARGE').limit).to.equal(MAX_KEY_BYTES);
        }
        expect(await client.request({ op: 'remove', key })).to.include({ removed: 1 });
      });

      if (bytes === 1)
        it('a value is rejected if it exceeds the line limit together with its key', async () => {
          const client = await connect();
          const value = '\u0001'.repeat(173_000); // six bytes each, as JSON
          const reply = await client.request({ op: 'set', key: `${uniquePrefix()}big`, value });
          expect(expectRejection(reply, 'TOO_LARGE')).to.include({ field: 'value' });
        });

      slow.orLong(bytes !== 1)(`a value has at most 1 MB, in ${bytes}-byte characters`, async () => {
        const client = await connect();
        const key = `${uniquePrefix()}big`;
        const value = unit.repeat(MAX_VALUE_BYTES / bytes) + 'x'.repeat(MAX_VALUE_BYTES % bytes);
        const set = await client.request({ op: 'set', key, value });
        expect(set.ok).to.equal(true);
        const error = expectRejection(
          await client.request({ op: 'set', key, value: `${value}x` }),
          'TOO_LARGE',
        );
        expect(error).to.include({ limit: MAX_VALUE_BYTES, field: 'value' });
        expect((await client.request({ op: 'get', key })).value === value, 'came back as it was').to.equal(
          true,
        );
        expect(await client.request({ op: 'remove', key, if: { value } })).to.include({ removed: 1 });
      });
    }

    it('a request has at most 16 levels of nesting', async () => {
      const client = await connect();
      // The request itself is the first level. At 16 levels the depth is accepted, so the error is about the type.
      const at16 = await client.request(`{"op":"get","id":1,"key":${nested(15)}}`);
      expect(expectRejection(at16, 'BAD_REQUEST').message).to.contain('"key" must be');
      const at17 = await client.request(`{"op":"get","id":1,"key":${nested(16)}}`);
      expect(expectRejection(at17, 'BAD_REQUEST').message).to.contain('16 levels');
      const deeplyNested = await client.request(`{"op":"get","id":1,"key":${nested(100_000)}}`);
      expectRejection(deeplyNested, 'BAD_REQUEST');
      expect((await client.request('ping')).pong).to.equal(true);
    });

    it('an integer is at most 2^53-1', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}k`;
      const set = (mod: string) =>
        client.request(`{"op":"set","key":"${key}","value":"","if":{"mod":${mod}}}`);
      expectRejection(await set('9007199254740991'), 'CONFLICT');
      for (const mod of [
        '9007199254740992',
        '9007199254740993',
        '1e999',
        '-1',
        '0.5',
        '"1"',
        'null',
        '1e16',
      ]) {
        expectRejection(await set(mod), 'BAD_REQUEST');
      }
      for (const timeout of ['0', '-1', '1.5', '1e999', '9007199254740992', '"5"']) {
        expectRejection(await client.request(`{"op":"ping","timeout":${timeout}}`), 'BAD_REQUEST');
      }
      expect((await client.request('{"op":"ping","timeout":9007199254740991}')).pong).to.equal(true);
      for (const limit of [0, -1, 10_001, 1.5]) {
        expectRejection(await client.request({ op: 'list', limit }), 'BAD_REQUEST');
        if (limit < 10_000)
          expectRejection(await client.request({ op: 'list', depth: limit }), 'BAD_REQUEST');
      }
    });

    it('a request has at most 128 conditions', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}k`;
      const conditionsOf = (count: number) => Array.from({ length: count }, () => ({ absent: true }));
      expect(await client.request({ op: 'set', key, value: '', if: conditionsOf(128) })).to.include({
        ok: true,
      });
      const error = expectRejection(
        await client.request({ op: 'set', key, value: '', if: conditionsOf(129) }),
        'BAD_REQUEST',
      );
      expect(error).to.include({ field: 'if', limit: 128 });
    });
  });
}
