import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings } from '../../../shared/warnings.ts';
import { connectorTo, MEBIBYTE } from './line-helpers.ts';

const NOT_UTF8: readonly (readonly [string, readonly number[]])[] = [
  ['a continuation byte alone', [0x80]],
  ['a start byte alone', [0xc3]],
  ['a three-byte character without its last byte', [0xe2, 0x82]],
  ['a four-byte character without its last byte', [0xf0, 0x9f, 0x98]],
  ['an overlong slash in two bytes', [0xc0, 0xaf]],
  ['an overlong slash in three bytes', [0xe0, 0x80, 0xaf]],
  ['an overlong slash in four bytes', [0xf0, 0x80, 0x80, 0xaf]],
  ['an overlong NUL', [0xc0, 0x80]],
  ['a surrogate', [0xed, 0xa0, 0x80]],
  ['a pair of surrogates', [0xed, 0xa0, 0xbd, 0xed, 0xb8, 0x80]],
  ['a code point beyond U+10FFFF', [0xf4, 0x90, 0x80, 0x80]],
  ['a byte that is never used', [0xff]],
  ['Latin-1', [0x67, 0xfc, 0x6e]],
];

const REMOVE_ALL = '{"op":"remove","prefix":""}';

describe(
  'errors below the level of JSON: encoding, line length, and other protocols',
  simulated(() => {
    allowWarnings();
    const connect = connectorTo(() => cluster.address('n1'));
    const cluster = TestCluster.forEachTest();

    beforeEach(() => cluster.start('n1', { stage: 0 }));

    for (const [name, invalidBytes] of NOT_UTF8) {
      it(`${name} gets BAD_ENCODING and closes the connection, and later lines are not executed`, async () => {
        for (const tail of ['"}\n{"op":"set","key":"/behind","value":""}\n', '']) {
          const client = await connect();
          client.sendBytes('{"op":"ping","id":1}\n{"op":"set","key":"/bad/');
          client.sendBytes(Buffer.from(invalidBytes));
          client.sendBytes(tail);
          client.end();
          const [first, second, ...rest] = (await client.readUntilClosed()).map(line => JSON.parse(line));
          expect(first).to.include({ id: 1, ok: true });
          expect(second).to.deep.include({ id: null, ok: false });
          expect(second.error).to.include({ code: 'BAD_ENCODING', definite: true, retry: false });
          expect(rest).to.deep.equal([]);
        }
        const { keys } = await (await connect()).request({ op: 'list' });
        expect(keys).to.not.include('/behind');
        expect(keys.filter((key: string) => key.startsWith('/bad'))).to.deep.equal([]);
      });
    }

    for (const [name, request] of [
      ['GET', 'GET / HTTP/1.1'],
      ['POST', 'POST /v1/kv HTTP/1.1'],
      ['POST with a path of 100,000 characters', `POST /${'x'.repeat(100_000)} HTTP/1.1`],
      ['cross-site POST from a web page', 'post / HTTP/1.0'],
      ['M-SEARCH, a method with a hyphen', 'M-SEARCH * HTTP/1.1'],
      ['HTTP/2', 'PRI * HTTP/2.0'],
    ] as const) {
      it(`an HTTP request (${name}) closes the connection, and nothing after it is executed`, async () => {
        const otherClient = await connect();
        await otherClient.request({ op: 'set', key: '/witness', value: 'here' });
        for (const lineEnding of ['\r\n', '\n']) {
          const client = await connect();
          client.sendBytes(
            [request, 'Host: localhost:7001', '', REMOVE_ALL, REMOVE_ALL, ''].join(lineEnding),
          );
          await client.waitForClose();
          await expectFails(client.readLine());
        }
        expect((await otherClient.request({ op: 'get', key: '/witness' })).value).to.equal('here');
      });
    }

    it('an HTTP request after valid lines closes the connection after their replies', async () => {
      const client = await connect();
      const validLines = ['{"op":"set","key":"/good","value":"1","id":1}', '{"op":"ping"}'];
      client.sendBytes([...validLines, 'POST / HTTP/1.1', REMOVE_ALL, ''].join('\n'));
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies.map(({ ok }) => ok)).to.deep.equal([true, true]);
      expect((await (await connect()).request({ op: 'get', key: '/good' })).value).to.equal('1');
    });

    long.it(
      'an unterminated line gets LINE_TOO_LONG, and its sender has two seconds to close the connection',
      async () => {
        const client = await connect({ halfOpen: true });
        client.sendBytes(Buffer.alloc(MEBIBYTE + 1, 'x'));
        expect((await client.readReply()).error).to.include({ code: 'LINE_TOO_LONG', limit: MEBIBYTE });
        const connections = async () => (await cluster.status('n1')).connections;
        await advance(1_850);
        client.sendBytes(Buffer.alloc(10 * MEBIBYTE, 'x'));
        await advance(50);
        expect(client.socket.writableLength, 'further input is discarded').to.equal(0);
        expect(await connections()).to.equal(2);
        await advance(200);
        expect(await connections()).to.equal(1);
      },
    );

    long.it('a line with "large":true is told its own limit', async () => {
      const client = await connect();
      client.sendBytes(`{"op":"set","large":true,"key":"/long","value":"${'x'.repeat(5_000_000)}"}\n`);
      const { error } = await client.readReply();
      expect(error).to.include({ code: 'LINE_TOO_LONG', limit: 4 * MEBIBYTE });
      expect(error?.message).to.include(`${4 * MEBIBYTE} bytes`);
    });

    long.it('ten lines of 10 MB on ten connections each get LINE_TOO_LONG', async () => {
      for (let round = 0; round < 10; round += 1) {
        const client = await connect();
        client.sendBytes(`{"op":"set","key":"/long","value":"${'x'.repeat(10_000_000)}"}\n`);
        client.end();
        expect((await client.readReply()).error?.code).to.equal('LINE_TOO_LONG');
      }
    });

    long.it('a line may arrive byte by byte', async () => {
      const client = await connect();
      const value = 'é'.repeat(1_000);
      for (const byte of Buffer.from(`{"op":"set","key":"/slow","value":"${value}"}\n`)) {
        client.sendBytes(Uint8Array.of(byte));
        if (byte > 127) await advance(1);
      }
      expect((await client.readReply()).ok).to.equal(true);
      expect((await client.request({ op: 'get', key: '/slow' })).value).to.equal(value);
    });

    slow.it(
      'a line with a million white space characters gets BAD_JSON, and other clients are still served',
      async () => {
        const [client, other] = [await connect(), await connect()];
        for (const [start, space] of [
          ['x', ' '],
          ['{', '\t'],
          ['x', '\r'],
        ]) {
          client.sendBytes(`${start}${space?.repeat(1_000_000)}x\n`);
          expect((await other.request({ op: 'ping' })).pong).to.equal(true);
          expect((await client.readReply()).error?.code).to.equal('BAD_JSON');
        }
      },
    );

    it('a valid line after invalid ones is executed', async () => {
      const client = await connect();
      const garbage = [
        '}{',
        '\u0000\u0001',
        'x'.repeat(10_000),
        '[[[[',
        '"',
        '{"op":"get"}',
        '1e999',
        '{"op":{}}',
      ];
      client.send(...garbage, { op: 'set', key: '/good', value: 'line' });
      const replies = await client.readReplies(garbage.length + 1);
      expect(replies.map(reply => reply.ok)).to.deep.equal([...garbage.map(() => false), true]);
    });
  }),
);

async function expectFails(promise: Promise<unknown>): Promise<void> {
  const outcome = await promise.then(
    value => `it brought ${value}`,
    () => 'failed',
  );
  expect(outcome).to.equal('failed');
}
