import { expect } from 'chai';
import { decodeRequest } from '../../../server/api/grpc/operations.ts';
import { parseRequestJson } from '../../../server/api/request-memory.ts';
import { toMessage } from '../../../src/wire/grpc.ts';
import { parseRequestLine } from '../../../src/wire/request-line.ts';
import { methodOf } from '../../shared/grpc-client.ts';
import { slow } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';

const STEP = {
  op: 'txn',
  then: Array(128).fill({ op: 'remove', key: 'k"[', if: Array(128).fill({ mod: 0 }) }),
};
const REQUEST = JSON.stringify({ op: 'txn', then: [STEP, STEP], id: 7 });

describe('a request with very many parts', () => {
  const parse = (line: string) => parseRequestLine(line, 8, parseRequestJson);
  afterEach(resetRoom);

  slow.it('it gets BUSY only if its parts do not fit', () => {
    fakeRoom(bytes => bytes <= 8_000_000);
    expect(parse(REQUEST)).to.have.property('request');
    fakeRoom(bytes => bytes <= 1_000_000);
    expect(parse(REQUEST)).to.nested.include({ 'failure.code': 'BUSY', id: 7 });
  });

  slow.it('the rejection has the id of the request, and no id of a part', () => {
    fakeRoom(() => false);
    const rest = { op: 'txn', key: '"id":1\\', value: 'id', then: [STEP, STEP, { id: 2 }] };
    for (const id of [undefined, -5, 'a"}\\€', null])
      for (const request of [
        { id, ...rest },
        { ...rest, id },
      ])
        expect(parse(JSON.stringify(request, null, 1))).to.nested.include({ 'failure.code': 'BUSY', id });
  });

  it('the brackets in its strings need no room', () => {
    fakeRoom(() => false);
    const value = JSON.stringify(Array(30_000).fill({ '\\': [] }));
    expect(parse(JSON.stringify({ op: 'set', key: 'k\\', value }))).to.have.property('request');
  });

  slow.it('names that are small integers need more room than other names', () => {
    fakeRoom(bytes => bytes <= 15_000_000);
    const listOf = (name: string) => JSON.stringify(Array(50_000).fill({ [name]: 0 }));
    expect(parseRequestJson(listOf('ab'))).to.have.length(50_000);
    expect(() => parseRequestJson(listOf('34'))).to.throw('no memory');
  });

  it('the characters of its strings need no room over gRPC either', () => {
    const method = methodOf('Set');
    const fields = { key: '/k', value: 'v'.repeat(300_000) };
    const bytes = method.definition.requestSerialize(toMessage(method.request, fields));
    fakeRoom(() => false);
    expect(decodeRequest(method, bytes)).to.have.property('fields');
  });

  slow.it('it gets BUSY over gRPC too', () => {
    const method = methodOf('Txn');
    const bytes = method.definition.requestSerialize(
      toMessage(method.request, { if: Array(40_000).fill({ mod: 0 }) }),
    );
    fakeRoom(() => false);
    expect(decodeRequest(method, bytes)).to.nested.include({ 'failure.code': 'BUSY' });
  });
});
