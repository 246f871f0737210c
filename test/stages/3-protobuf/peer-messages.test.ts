import { expect } from 'chai';
import protobuf from 'protobufjs';
import {
  CONVERSE_METHOD,
  decodeFrame,
  encodeFrame,
  type PeerMessages,
  readMessages,
} from '../../../server/api/grpc/peer-stream.ts';
import { encodeProposal, encodeRecord } from '../../../server/disk/record.ts';
import { MESSAGE_FIELDS, type NodeMessage, raftCodec } from '../../../server/peers/codec.ts';
import type { Entry } from '../../../src/raft/log.ts';
import { lengthDelimitedFields, messageTypeOf } from '../../../src/wire/grpc.ts';
import { checkRequest } from '../../../src/wire/request.ts';

/** The peer messages besides those of the Raft core: the handshake, forwarding, and those of stage 2. */
const OTHER_MESSAGE_TYPES = [
  'greeting',
  'welcome',
  'passwords',
  'forward',
  'forwarded',
  'replicate',
  'replicated',
];

/** The fields that the codec translates, by their names in a frame. */
const TRANSLATED_SAMPLES: Record<string, [string, unknown]> = {
  most: ['hasMajority', true],
  refused: ['failedLogins', [['ö', 1, 'host']]],
};

/** The message after encoding and decoding. */
function roundTrip(message: NodeMessage): NodeMessage {
  const bytes = CONVERSE_METHOD.requestSerialize({ messages: [encodeFrame(raftCodec.encode(message))] });
  const { messages = [] } = CONVERSE_METHOD.requestDeserialize(bytes) as PeerMessages;
  const { header, lines } = decodeFrame(messages[0] ?? {});
  return raftCodec.decode(header, lines);
}

function appendOf(entry: Entry): NodeMessage {
  return { type: 'append', term: 3, prevIndex: 7, prevTerm: 2, entries: [entry], commit: 7 };
}

describe('peer messages in protobuf', () => {
  it('the schema has exactly the message types that nodes send', () => {
    const { variants } = messageTypeOf('PeerMessage');
    expect([...variants.keys()].sort()).to.deep.equal(
      [...Object.keys(MESSAGE_FIELDS), ...OTHER_MESSAGE_TYPES].sort(),
    );
  });

  for (const [type, { numbers, flags = [], strings: texts = [], optional = {} }] of Object.entries(
    MESSAGE_FIELDS,
  )) {
    it(`${type} has the same fields in the schema`, () => {
      const messageType = messageTypeOf('PeerMessage').variants.get(type)?.messageType;
      const fields = messageType?.fields.map(field => field.jsonName).filter(field => field !== 'lines');
      expect(fields?.sort()).to.deep.equal([...numbers, ...flags, ...texts, ...Object.keys(optional)].sort());
    });

    it(`${type} survives an encoding round trip, with the smallest and largest numbers`, () => {
      for (const number of [0, 1, Number.MAX_SAFE_INTEGER - 1]) {
        const samples = { number, string: 'ö', boolean: true };
        const content = [
          ...numbers.map(name => [name, number]),
          ...flags.map(name => [name, number === 1]),
          ...texts.map(name => [name, 'é']),
          ...(number === 0
            ? []
            : Object.entries(optional).map(
                ([name, kind]) => TRANSLATED_SAMPLES[name] ?? [name, samples[kind]],
              )),
        ];
        const lists = { append: { entries: [] }, install: { chunk: ['ü', ''] } };
        const message = { type, ...Object.fromEntries(content), ...lists[type as keyof typeof lists] };
        expect(roundTrip(message as NodeMessage)).to.deep.equal(message);
      }
    });
  }

  it('decoding keeps an unknown field of a forwarded request, so that validation rejects the request', () => {
    const part = (number: number, content: Buffer | string) =>
      Buffer.concat([Buffer.from([number * 8 + 2, content.length]), Buffer.from(content)]);
    const forwarded = (set: Buffer[]) => part(1, part(15, part(3, part(2, Buffer.concat(set)))));
    const validFields = [part(1, '/a'), part(2, '1')];
    const withUnknownField = [...validFields, part(15, 'a guard of a later version')];
    const { messages = [] } = readMessages(
      Buffer.concat([forwarded(validFields), forwarded(withUnknownField)]),
    );
    const [first, second] = messages.map(message => decodeFrame(message).header.request as object);
    const check = (request: object | undefined) => () => checkRequest({ ...request }, 8);
    expect(check(first)()).to.deep.equal({ op: 'set', key: '/a', value: '1' });
    expect(check(second)).to.throw(/set has no field "SetRequest has no field number 15/);
  });

  it('a protobuf message is split into its length-delimited fields, whatever their lengths', () => {
    for (const length of [0, 1, 127, 128, 300, 16_383, 16_384, 2_097_152]) {
      const content = Buffer.alloc(length, 'x');
      const bytes = Buffer.from(
        protobuf.Writer.create().uint32(10).bytes(content).uint32(18).string('end').finish(),
      );
      const parts = [...lengthDelimitedFields(bytes)].map(part => [part.number, part.content.length]);
      expect(parts).to.deep.equal([
        [1, length],
        [2, 3],
      ]);
    }
  });

  it('log entries are sent as the text of their log records', () => {
    const line = encodeRecord([8, 3, { op: 'set', key: '/ü\n', value: '\u2028' }]);
    const entry = { index: 8, term: 3, command: null, size: line.length, line };
    const arrived = roundTrip(appendOf(entry));
    expect(arrived).to.have.nested.property('entries[0].line', line);
    expect(arrived).to.have.deep.nested.property('entries[0].command', {
      op: 'set',
      key: '/ü\n',
      value: '\u2028',
    });
  });

  it('a long entry is sent without its record becoming text, which the log would keep', () => {
    const command = { op: 'set', key: '/a', value: '€'.padEnd(200_000, '\u0001') };
    const entry = { index: 8, term: 3, ...encodeProposal(8, 3, command) };
    const arrived = roundTrip(appendOf(entry));
    expect(entry.line === undefined).to.equal(true);
    expect(arrived).to.have.deep.nested.property('entries[0].command', command);
  });

  it('a forwarded request with a binary key is sent as bytes, which older nodes read as a string', () => {
    const request = { op: 'set', key: '/\udcff', value: '€'.padEnd(200_000, '\u0001') };
    const forward = { type: 'forward', number: 1, timeoutMs: 5, request } as unknown as NodeMessage;
    const frame = raftCodec.encode(forward);
    const { json } = encodeFrame(frame).forward as { json: Buffer };
    expect(json).to.be.instanceOf(Buffer);
    expect(JSON.parse(json.toString()).request).to.deep.equal(request);
    expect(roundTrip(forward)).to.deep.include(forward);
  });

  it('a forwarded request and its reply survive an encoding round trip', () => {
    const request = {
      op: 'txn',
      if: [{ key: '/a', mod: 3 }],
      then: [{ op: 'set', key: '/a', value: '', lease: '9223372036854775807' }],
    };
    const forward = {
      type: 'forward',
      number: 1,
      timeoutMs: 12.5,
      request,
      term: 3,
    } as unknown as NodeMessage;
    expect(roundTrip(forward)).to.deep.include(forward);
    const results = [
      { mod: 4, prev: null },
      { removed: 0 },
      { key: '/a', value: null, create: 0, mod: 0, version: 0 },
      { keys: [], next: null },
      { entries: [], next: '/b' },
      { entries: [], count: 2, more: true },
      {
        removed: 1,
        entries: [{ key: '/a', value: '', create: 1, mod: 2, version: 2, lease: '9007199254740993' }],
      },
      { succeeded: false, results: [{ mod: 5 }] },
    ];
    const outcome = { ok: true, rev: 4, succeeded: true, results };
    const reply = { type: 'forwarded', number: 1, op: 'txn', outcome } as unknown as NodeMessage;
    expect(roundTrip(reply)).to.deep.equal(reply);
  });

  it('a forwarded error keeps all its details', () => {
    const error = {
      code: 'CONFLICT',
      message: '/ü is at 0',
      definite: true,
      retry: false,
      key: '/ü',
      mod: 0,
      leader: null,
    };
    const rejected = {
      type: 'forwarded',
      number: 2,
      outcome: { ok: false, error },
    } as unknown as NodeMessage;
    expect(roundTrip(rejected)).to.deep.equal(rejected);
  });
});
