import { expect } from 'chai';
import type { Op } from '../../../../src/wire/op-traits.ts';
import { COMMON_FIELDS, OPS } from '../../../../src/wire/ops.ts';
import type { Reply } from '../../../../tools/shared/line-client.ts';
import { RUNS_LONG_TESTS } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { connectorTo, REJECTION_CODES } from './line-helpers.ts';

/** One value of every JSON kind, as source text, since some would not survive as JavaScript values. */
const SAMPLES = [
  ...['null', 'true', 'false', '0', '-0', '1', '-1', '1.5', '1e999', '-1e999', '9007199254740992', '1e-7'],
  ...[
    '""',
    '"text"',
    '"1"',
    '"true"',
    '"null"',
    '"\\u0000"',
    '[]',
    '{}',
    '[null]',
    '[[]]',
    '["text"]',
    '[1]',
  ],
  ...['{"a":1}', '{"__proto__":1}', '{"constructor":{}}', '{"length":1}', '{"toString":null}', '{"key":"a"}'],
];

const isString = (sample: string) => sample.startsWith('"');
const isNonEmptyString = (sample: string) => isString(sample) && sample !== '""';
const isBoolean = (sample: string) => sample === 'true' || sample === 'false';
const isPositive = (sample: string) => sample === '1';
const isInteger = (sample: string) => /^-?[01]$/.test(sample);
const isList = (sample: string) => sample.startsWith('[');
const isObject = (sample: string) => sample.startsWith('{');

/** The samples that are valid for each field. They are not sent, since some of them would be executed. */
const IS_VALID_BY_FIELD: Readonly<Record<string, (sample: string) => boolean>> = {
  ...{ key: isNonEmptyString, value: isString, prefix: isString, after: isString, to: isString },
  ...{
    user: isNonEmptyString,
    password: isNonEmptyString,
    hash: () => false,
    role: isNonEmptyString,
    all: isBoolean,
    on: isBoolean,
    usage: isBoolean,
    backup: isBoolean,
    who: isBoolean,
  },
  // `read`, `write` and `roles` are lists. `{}` is valid for `limits`, since a role may have no limits.
  ...{ read: isList, write: isList, roles: isList, limits: sample => sample === '{}' },
  ...{ prev: isBoolean, values: isBoolean, forward: isBoolean, cluster: isBoolean, force: isBoolean },
  ...{
    depth: isPositive,
    limit: isPositive,
    timeout: isPositive,
    ttl: isPositive,
    seq: isPositive,
    answered: isPositive,
    from: isInteger,
  },
  ...{
    minMod: isInteger,
    maxMod: isInteger,
    minCreate: isInteger,
    maxCreate: isInteger,
    rev: isInteger,
    leases: isList,
  },
  ...{ keep: () => false, only: () => false, desc: isBoolean },
  ...{
    lease: isInteger,
    session: isInteger,
    watch: isInteger,
    by: isInteger,
    since: isInteger,
    before: isInteger,
  },
  seen: isInteger,
  window: isPositive,
  ...{ message: isString, dryRun: isBoolean, large: isBoolean, bytes: isBoolean },
  ...{
    keepVersions: isPositive,
    keepLeased: isBoolean,
    partial: isBoolean,
    omitSchemas: isBoolean,
    sensitive: isList,
    unset: isList,
  },
  ...{ encrypt: isList, recipients: isList, pinned: isList },
  schema: sample => isString(sample) || isObject(sample),
  ...{
    if: sample => sample === '[]',
    then: isList,
    else: isList,
    members: isList,
    expect: isList,
    nodes: isObject,
    instances: isObject,
  },
  node: sample => isObject(sample) || isNonEmptyString(sample),
  id: sample => isString(sample) || isInteger(sample),
  op: () => false,
};

/** Every field of every operation, with a value of every wrong type. */
function wrongTypeTests(stage: number): void {
  const cluster = new TestCluster();
  const connect = connectorTo(() => cluster.address('n1'));

  before(() => (stage === 0 ? cluster.start('n1', { stage }) : cluster.bootstrap({ nodes: 1, stage })));
  after(() => cluster.close());

  for (const [op, spec] of Object.entries(OPS) as [string, Op][]) {
    it(`each field of ${op} rejects values of a wrong type, and the error names the field`, async () => {
      const client = await connect();
      const before = await client.request('status');
      const requiredValues: Readonly<Record<string, string>> = { key: '"/wrong"', value: '""' };
      for (const field of [
        'id',
        'op',
        ...[spec.required, spec.optional, COMMON_FIELDS].flatMap(Object.keys),
      ]) {
        const isValid = IS_VALID_BY_FIELD[field];
        if (isValid === undefined) throw new Error(`say in IS_VALID_BY_FIELD what "${field}" may hold`);
        const others = Object.keys(spec.required).filter(
          name => name !== field && requiredValues[name] !== undefined,
        );
        const rest = others.map(name => `,"${name}":${requiredValues[name]}`).join('');
        const lines = SAMPLES.filter(sample => !isValid(sample)).map(
          sample => `{"${field}":${sample}${field === 'op' ? '' : `,"op":"${op}"`}${rest}}`,
        );
        client.send(...lines);
        const replies = await client.readReplies(lines.length);
        const isProperRejection = ({ ok, error }: Reply) =>
          !ok &&
          error?.definite === true &&
          error.retry === false &&
          REJECTION_CODES.includes(error.code) &&
          // A string is the right type for an op, and an op of a later stage is rejected before its fields are read.
          (error.code === 'UNKNOWN_OP' || spec.stage > stage || error.message.includes(`"${field}`));
        const wrong = replies.flatMap((reply, index) =>
          isProperRejection(reply) ? [] : [{ line: lines[index], reply }],
        );
        expect(wrong).to.deep.equal([]);
      }
      const after = await client.request('status');
      expect([after.rev, after.keys]).to.deep.equal([before.rev, before.keys]);
    });
  }
}

for (const stage of RUNS_LONG_TESTS ? [0, 6] : [6])
  describe(
    `request fields of the wrong type, sent to a node of stage ${stage}`,
    simulated(() => wrongTypeTests(stage)),
  );
