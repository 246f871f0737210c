import { expect } from 'chai';
import { IncomingRequest } from '../../../src/api/grpc/calls.ts';
import { parseRequestJson } from '../../../src/api/request-memory.ts';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { toMessage } from '../../../src/wire/grpc.ts';
import { parseRequestLine } from '../../../src/wire/request-line.ts';
import { methodOf } from '../../shared/grpc-client.ts';

const STEP = {
  op: 'txn',
  then: Array(128).fill({ op: 'remove', key: 'k"[', if: Array(128).fill({ mod: 0 }) }),
};
const REQUEST = JSON.stringify({ op: 'txn', then: [STEP, STEP], id: 7 });

describe('a request with very many parts on a heap that lacks room for the worst case', () => {
  const leaveRoom = (roomBytes: number) => setRoomMaker(bytes => bytes <= roomBytes);
  const parse = (line: string) => parseRequestLine(line, 8, parseRequestJson);
  beforeEach(() => leaveRoom(10_000_000));
  afterEach(() => leaveRoom(Number.POSITIVE_INFINITY));

  it('is parsed as JSON.parse would', () => {
    const text = ` {"__proto__" : ${REQUEST}, "a":1, "0":[ ${REQUEST} , null ], "a":"${'x'.repeat(40_000)}"}`;
    expect(JSON.stringify(parseRequestJson(text))).to.equal(JSON.stringify(JSON.parse(text)));
  });

  it('gets BUSY, with its id, only if the heap runs short', () => {
    expect(parse(REQUEST)).to.have.property('request');
    leaveRoom(1_000_000);
    expect(parse(REQUEST)).to.nested.include({ 'failure.code': 'BUSY', id: 7 });
  });

  it('gets BAD_JSON for a fault in any part', () => {
    for (const line of [
      REQUEST.slice(0, -1),
      `${REQUEST}]`,
      REQUEST.replace('0}', '0,}'),
      REQUEST.replace(':', ' '),
    ])
      expect(parse(line)).to.nested.include({ 'failure.code': 'BAD_JSON' });
  });

  it('needs more room the more parts it has, but not for long strings', () => {
    const lineOf = (step: object) => JSON.stringify({ op: 'txn', large: true, then: Array(12).fill(step) });
    const values = { op: 'txn', then: Array(128).fill({ op: 'set', key: 'k', value: '{},'.repeat(500) }) };
    expect(parse(lineOf(STEP))).to.nested.include({ 'failure.code': 'BUSY' });
    expect(parse(lineOf(values))).to.have.property('request');
  });

  it('gets BAD_REQUEST if it is far deeper than any valid request', () => {
    const line = `{"op":"txn","then":${'['.repeat(100_000)}${']'.repeat(100_000)}}`;
    expect(parse(line)).to.nested.include({ 'failure.code': 'BAD_REQUEST' });
  });
});

describe('a request with a long value', () => {
  afterEach(() => setRoomMaker(() => true));

  it('gets BUSY, with its id, if it has several megabytes and its parsed copy does not fit', () => {
    for (const character of ['€', '\\u20ac']) {
      const line = `{"op":"set","large":true,"key":"k","value":"${character}${'x'.repeat(2_050_000)}","id":7}`;
      setRoomMaker(bytes => bytes <= 4_000_000);
      expect(parseRequestLine(line, 8, parseRequestJson)).to.nested.include({
        'failure.code': 'BUSY',
        id: 7,
      });
      setRoomMaker(bytes => bytes <= 5_000_000);
      expect(parseRequestLine(line, 8, parseRequestJson)).to.have.property('request');
    }
  });

  it('gets BUSY over gRPC if its decoded text does not fit', () => {
    const method = methodOf('Txn');
    const decode = (value: string) => {
      const message = toMessage(method.request, { large: true, if: Array(100).fill({ key: 'k', value }) });
      return new IncomingRequest(method.definition.requestSerialize(message)).decode(method);
    };
    setRoomMaker(bytes => bytes <= 5_000_000);
    expect(decode('€'.padEnd(40_000, 'v'))).to.nested.include({ 'failure.code': 'BUSY' });
    for (const value of ['é'.padEnd(40_000, 'v'), '€'.repeat(13_000)])
      expect(decode(value)).to.have.property('fields');
  });

  it('lets a full heap collect garbage first, and is parsed even if that frees nothing', () => {
    const requestedBytes: number[] = [];
    setRoomMaker(bytes => requestedBytes.push(bytes) === 0);
    const request = { op: 'set', key: 'k', value: '€'.repeat(300_000) };
    expect(parseRequestJson(JSON.stringify(request))).to.eql(request);
    expect(requestedBytes[0]).to.be.above(2 * 2 * request.value.length);
  });
});
