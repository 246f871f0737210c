import { expect } from 'chai';
import { type Method, methodsOf } from '../../../../server/api/etcd/codec.ts';
import {
  messageFromJson,
  messageToJson,
  stringifyInSteps,
} from '../../../../server/api/etcd/json-messages.ts';
import { runToCompletion } from '../../../../server/state/work.ts';
import type { Any } from './scripted-node.ts';

const methodOf = (service: string, name: string) => methodsOf(`etcdserverpb.${service}`).get(name) as Method;
const hex = (text: string) => Buffer.from(text, 'hex');

/** Two of these fill a step. */
const HALF = { key: 'a', value: 'x'.repeat(524_288) };
const TXN_REPLY = {
  header: { revision: 7 },
  succeeded: true,
  responses: [
    { responseRange: { header: { revision: 6 }, kvs: [HALF, HALF, { key: 'b' }], count: 3, more: false } },
    { responsePut: {} },
  ],
};

describe('the protobuf encoding of etcd messages', () => {
  it('a 64-bit integer is a number while that is exact, and a string beyond', () => {
    const { decode, encode } = methodOf('Lease', 'LeaseKeepAlive');
    for (const [ID, varint] of [
      [127, '7f'],
      [128, '8001'],
      [2 ** 32 - 1, 'ffffffff0f'],
      [2 ** 32, '8080808010'],
      [2 ** 49, '8080808080808001'],
      [2 ** 53 - 1, 'ffffffffffffff0f'],
      ['9007199254740993', '8180808080808010'],
      [-1, 'ffffffffffffffffff01'],
      ['-9223372036854775808', '80808080808080808001'],
    ] as const) {
      expect(decode(hex(`08${varint}`))).to.include({ ID });
      expect(encode({ ID }).subarray(5).toString('hex')).to.equal(`10${varint}`);
    }
  });

  it('an unsigned integer is never negative', () => {
    const { decode } = methodOf('Maintenance', 'MoveLeader');
    for (const [varint, targetID] of [
      ['00', 0],
      ['ffffffffffffffffff01', '18446744073709551615'],
      ['80808080808080808001', '9223372036854775808'],
    ])
      expect(decode(hex(`08${varint}`))).to.include({ targetID });
  });

  it('a truncated or overlong integer is rejected, and so is a string that is not UTF-8', () => {
    const { decode } = methodOf('Lease', 'LeaseKeepAlive');
    expect(() => decode(hex('0880'))).to.throw('truncated varint');
    expect(() => decode(hex(`08${'80'.repeat(10)}01`))).to.throw('exceeds 64 bits');
    const { decode: decodeName } = methodOf('Auth', 'UserGet');
    expect(() => decodeName(hex('0a01ff'))).to.throw('invalid UTF-8');
    expect(decodeName(hex('0a02c3a4'))).to.include({ name: 'ä' });
  });

  it('the prefix of a message counts the shared fields that follow it, which are encoded once', () => {
    const { encode, encodeShared } = methodOf('Watch', 'Watch');
    const shared = { created: true };
    expect(encode({ watchId: 1 }, 2).toString('hex')).to.equal('00000000041001');
    expect(encodeShared(shared)).to.equal(encodeShared(shared)).and.deep.equal(hex('1801'));
  });

  it('a method is streaming if its request or its reply is', () => {
    const methods = [
      methodOf('KV', 'Range'),
      methodOf('Maintenance', 'Snapshot'),
      methodOf('Watch', 'Watch'),
    ];
    expect(methods.map(({ isStreaming }) => isStreaming)).to.deep.equal([false, true, true]);
  });

  it('a large reply takes a step for each batch of keys and each response, and has the same size as in one step', () => {
    const { encode, encodeInSteps } = methodOf('KV', 'Txn');
    expect([...encodeInSteps(TXN_REPLY)]).to.have.length(4);
    // The order of the fields differs, but their bytes do not.
    const smallBytesOf = (bytes: Buffer) => [
      bytes.length,
      [...bytes.toString('latin1').replace(/x+/g, '')].sort(),
    ];
    expect(smallBytesOf(Buffer.concat(runToCompletion(encodeInSteps(TXN_REPLY))))).to.deep.equal(
      smallBytesOf(encode(TXN_REPLY).subarray(5)),
    );
    const steps = encodeInSteps({ responses: [{ responseRange: { kvs: [{ key: 'b' }] } }] });
    expect(Buffer.concat(runToCompletion(steps)).toString('hex')).to.equal('1a070a0512030a0162');
  });
});

describe('the JSON encoding of etcd messages', () => {
  const parse = (service: string, name: string, input: unknown): Any =>
    messageFromJson(methodOf(service, name).request, input);

  it('a field of the wrong type is rejected by name', () => {
    for (const [input, error] of [
      [[], 'must be a JSON object'],
      [null, 'must be a JSON object'],
      [5, 'must be a JSON object'],
      [{ limit: 1.5 }, '"limit" must be an integer'],
      [{ limit: ['1'] }, '"limit" must be an integer'],
      [{ limit: '1x' }, '"limit" must be an integer'],
      [{ key: 5 }, '"key" must be a base64 string'],
      [{ key: '!' }, '"key" must be a base64 string'],
      [{ sortOrder: 'UP' }, '"sort_order" must be one of NONE, ASCEND, DESCEND'],
      [{ keys_only: 1 }, '"keys_only" must be true or false'],
    ] as const)
      expect(() => parse('KV', 'Range', input)).to.throw(error);
    expect(() => parse('KV', 'Txn', { success: {} })).to.throw('"success" must be a list');
    for (const name of [5, '\ud800'])
      expect(() => parse('Auth', 'UserGet', { name })).to.throw('"name" must be a string');
  });

  it('null is an absent field, and an enum is a name or a number', () => {
    const input = { limit: null, keysOnly: null, sort_order: 'DESCEND', sortTarget: 3, count_only: true };
    expect(parse('KV', 'Range', input)).to.include({
      limit: 0,
      keysOnly: false,
      sortOrder: 2,
      sortTarget: 3,
      countOnly: true,
    });
  });

  it('default values and empty lists are omitted, except as list items', () => {
    const message = {
      header: null,
      watchId: 0,
      created: false,
      events: [{ type: 0, kv: { key: '' } }, { type: 1 }],
    };
    expect(messageToJson(methodOf('Watch', 'Watch').reply, message)).to.deep.equal({
      events: [{ kv: {} }, { type: 'DELETE' }],
    });
    const { reply } = methodOf('Auth', 'UserList');
    expect([[], ['']].map(users => messageToJson(reply, { users }))).to.deep.equal([{}, { users: [''] }]);
  });

  it('a large reply takes a step for each batch of keys and each response, and has the same text as in one step', () => {
    const { reply } = methodOf('KV', 'Txn');
    expect([...stringifyInSteps(reply, TXN_REPLY)]).to.have.length(4);
    const text = runToCompletion(stringifyInSteps(reply, TXN_REPLY)).join('');
    expect(text === JSON.stringify(messageToJson(reply, TXN_REPLY))).to.equal(true);
  });
});
