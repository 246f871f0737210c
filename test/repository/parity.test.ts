import { readFileSync } from 'node:fs';
import { status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { ERRORS, type ErrorCode, failure } from '../../src/wire/errors.ts';
import { SESSION_FIELDS } from '../../src/wire/fields.ts';
import {
  fromMessage,
  METHODS,
  type MessageType,
  type Method,
  messageTypeOf,
  statusOf,
  toMessage,
} from '../../src/wire/grpc.ts';
import { CONDITION_FIELDS, KEY_OPS, SINGLE_OPS } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { Op } from '../../src/wire/op-traits.ts';
import { COMMON_FIELDS, OPS } from '../../src/wire/ops.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { txn } from '../server/state/stores.ts';
import { readProtocolPages } from '../shared/protocol-examples.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

/**
 * Operations that gRPC itself provides: cancelling a watch call, closing the channel, and call metadata. `progress`
 * covers all watches of a connection, but in gRPC each watch has its own call.
 */
const GRPC_NATIVE_OPS = ['unwatch', 'quit', 'auth', 'progress'];
/** Cluster operations that the receiving node executes itself. */
const NODE_LOCAL_OPS = ['init', 'snapshot'];

/** Operations whose examples need other nodes, existing roles and users, or an upgrade in progress. */
const OPS_NEEDING_SETUP = [
  'access',
  'add-learner',
  'change-membership',
  'hold-level',
  'init',
  'remove-node',
  'remove-user',
  'set-user',
  'transfer-leader',
];

/** The places that a failure message tells the developer to update. */
const SERVICE_METHODS_HINT = 'the methods of the services in proto/raftline.proto';
const FORWARDED_OPS_HINT = 'the operations of AnyRequest and AnyReply in proto/raftline.proto';

const PROTOCOL = readProtocolPages();

const namesField = (text: string, field: string) =>
  text.includes(`\`${field}\``) || text.includes(`"${field}":`);
const fieldsOf = ({ fields }: MessageType): string[] => fields.map(field => field.jsonName);

describe('the gRPC schema and the line protocol', () => {
  it('both transports have the same operations', () => {
    const onLines = Object.keys(OPS).filter(op => !GRPC_NATIVE_OPS.includes(op));
    const inSchema = new Set(METHODS.map(method => method.op));
    expect([...inSchema].sort(), SERVICE_METHODS_HINT).to.deep.equal(onLines.sort());
  });

  it('the specification mentions every operation', () => {
    const missing = Object.keys(OPS).filter(op => !PROTOCOL.includes(`\`${op}\``));
    expect(missing, 'operations that docs/reference/protocol.md lacks').to.deep.equal([]);
  });

  it('the specification names each field in a paragraph or a row that names its operation', () => {
    const lines = PROTOCOL.split('\n');
    const missing = (Object.entries(OPS) as [string, Op][]).flatMap(([op, { required, optional }]) => {
      const aboutOp = lines
        .filter(line => line.includes(`\`${op}\``) || line.includes(`\`{"op":"${op}"`))
        .join();
      // The fields of sessions are described once, for all writes.
      const fields = Object.keys({ ...required, ...optional }).filter(field => !(field in SESSION_FIELDS));
      return fields.filter(field => !namesField(aboutOp, field)).map(field => `"${field}" of ${op}`);
    });
    expect(missing, 'fields that docs/reference/protocol.md lacks').to.deep.equal([]);
  });

  it('the specification names each field of a condition', () => {
    const aboutConditions = PROTOCOL.split(/^#+ /m)
      .filter(section => /condition/i.test(section))
      .join();
    const missing = Object.keys(CONDITION_FIELDS).filter(field => !namesField(aboutConditions, field));
    expect(missing, 'fields of a condition that docs/reference/protocol.md lacks').to.deep.equal([]);
  });

  const generatedMethods = METHODS.filter(({ op }) => Object.hasOwn(OPS, op));
  for (const { op, service, name, request, impliedFields: fixed } of generatedMethods) {
    it(`${op} has the same fields in the line protocol and in ${service}.${name}`, () => {
      const { required, optional }: Op = OPS[op as keyof typeof OPS];
      const names = Object.keys({ ...required, ...optional, ...COMMON_FIELDS });
      // A field that the choice of method implies is omitted, and so are the fields of the other method.
      const others = METHODS.filter(method => method.op === op && method.name !== name);
      const impliedElsewhere = others.flatMap(method => Object.keys(method.impliedFields));
      const sharedFields =
        others.length === 0 ? names : names.filter(field => fieldsOf(request).includes(field));
      const expected = sharedFields.filter(
        field => !Object.hasOwn(fixed, field) && !impliedElsewhere.includes(field),
      );
      expect(fieldsOf(request).sort()).to.deep.equal(expected.sort());
    });
  }

  const parts: [what: string, names: readonly string[], shape: string][] = [
    ['a condition', Object.keys(CONDITION_FIELDS), 'Condition'],
    ['a set of limits', Object.keys(LIMITS), 'Limits'],
    ...Object.entries(KEY_OPS).map(([op, { required, optional }]): [string, string[], string] => [
      `${op} in a transaction`,
      Object.keys({ ...required, ...optional }),
      `${op.slice(0, 1).toUpperCase()}${op.slice(1)}Step`,
    ]),
  ];
  for (const [description, names, shape] of parts) {
    it(`${description} has the same fields on both transports`, () => {
      expect(fieldsOf(messageTypeOf(shape)).sort()).to.deep.equal([...names].sort());
    });
  }

  it('docs/reference/grpc.md has the gRPC status of every error', () => {
    const page = readFileSync(new URL('../../docs/reference/grpc.md', import.meta.url), 'utf8');
    const listed = [...page.matchAll(/^\| `([A-Z_]+)` \| (`.*`) \|$/gm)].flatMap(([, name, codes = '']) =>
      codes.split(', ').map(code => [code.replaceAll('`', ''), name]),
    );
    const statuses = Object.keys(ERRORS).map(code => [
      code,
      status[statusOf(failure(code as ErrorCode, '')).code],
    ]);
    expect(listed).to.have.deep.members(statuses);
  });

  it('every comment in proto/raftline.proto is self-contained', () => {
    const schema = readFileSync(new URL('../../proto/raftline.proto', import.meta.url), 'utf8');
    expect(schema.match(/^ *\/\/ (?:….*|.*…|As in .*)$/gm) ?? []).to.deep.equal([]);
  });

  it('transactions have the same operations on both transports', () => {
    expect([...messageTypeOf('TxnOp').variants.keys()].sort()).to.deep.equal(Object.keys(KEY_OPS).sort());
  });

  it('if an operation maps to two gRPC methods, together they cover all its fields', () => {
    for (const [op, { required, optional }] of Object.entries(OPS) as [string, Op][]) {
      const methods: readonly Method[] = METHODS.filter(method => method.op === op);
      if (methods.length < 2) continue;
      const knownFields = methods.flatMap(method => [
        ...fieldsOf(method.request),
        ...Object.keys(method.impliedFields),
      ]);
      expect(knownFields).to.include.members(Object.keys({ ...required, ...optional, ...COMMON_FIELDS }));
    }
  });

  it('every operation that the leader serves can be forwarded', () => {
    const [requests, replies] = ['AnyRequest', 'AnyReply'].map(name => messageTypeOf(name).variants);
    const leaderOps = (Object.entries(OPS) as [string, Op][]).filter(
      ([op, { kind }]) => ['read', 'change', 'cluster'].includes(kind) && !NODE_LOCAL_OPS.includes(op),
    );
    expect([...(requests?.keys() ?? [])].sort(), FORWARDED_OPS_HINT).to.deep.equal(
      leaderOps.map(([op]) => op).sort(),
    );
    expect([...(requests?.keys() ?? [])], FORWARDED_OPS_HINT).to.deep.equal([...(replies?.keys() ?? [])]);
    for (const [op, field] of requests ?? []) {
      const method = METHODS.find(candidate => candidate.op === op);
      expect(field.messageType, op).to.equal(method?.request);
      expect(replies?.get(op)?.messageType, op).to.equal(method?.reply);
    }
  });

  it('every request field in the gRPC schema is optional or repeated, so unset fields can be detected', () => {
    for (const { request } of METHODS) {
      for (const field of request.fields) {
        expect(field.isOptional || field.isRepeated, `${request.name}.${field.name}`).to.equal(true);
      }
    }
  });
});

describe(
  'the gRPC schema and the replies of a node',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('replies to the example requests have the same fields on both transports', async () => {
      const client = await LineClient.connect(cluster.address('n1'));
      const failed: string[] = [];
      const missing: string[] = [];
      for (const { op, reply: shape } of METHODS) {
        const { kind, example }: Op = OPS[op as keyof typeof OPS];
        if (kind === 'watch' || kind === 'backup') continue;
        const { ok, id, ...fields } = await client.request(JSON.parse(example));
        if (!ok) failed.push(op);
        try {
          if (ok) toMessage(shape, fields);
        } catch (error) {
          missing.push((error as Error).message);
        }
      }
      expect(missing, 'fields that proto/raftline.proto lacks').to.deep.equal([]);
      expect(failed.sort(), 'operations whose example fails').to.deep.equal(OPS_NEEDING_SETUP);
      await client.close();
    });

    it('the result of each operation in a transaction survives the conversion to gRPC', async () => {
      const client = await LineClient.connect(cluster.address('n1'));
      const shape = messageTypeOf('TxnResult');
      for (const [op, { example }] of Object.entries(SINGLE_OPS)) {
        const { results } = await client.request(txn(JSON.parse(example)));
        const message = toMessage(shape, results[0]);
        if (shape.variants.has(op)) expect(message).to.have.all.keys(op);
        expect(fromMessage(shape, message), op).to.deep.equal(results[0]);
      }
      await client.close();
    });
  }),
);
