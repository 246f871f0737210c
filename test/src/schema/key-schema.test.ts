import { expect } from 'chai';
import { checkSchema, checkValue, findViolations } from '../../../src/schema/write-validation.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';

function finish<Result>(steps: Generator<unknown, Result, void>): Result {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

const policyWith = (schema: object) => ({ prefix: '/p/', schema: JSON.stringify(schema) });
const problemOf = (schema: object) => finish(checkSchema(JSON.stringify(schema)));
/** The rule that a value breaks, or `valid`. */
const ruleOf = (policy: ReturnType<typeof policyWith>, path: string, value: string) =>
  finish(checkValue(policy, `/p/${path}`, value))[0]?.rule ?? 'valid';

describe('the schema of a prefix', function () {
  this.timeout(60_000);
  const policy = policyWith({
    $schema: 'http://json-schema.org/draft-07/schema#',
    definitions: { port: { type: 'integer', minimum: 1 } },
    additionalProperties: false,
    patternProperties: { '^flag_': { type: 'boolean' } },
    properties: {
      pageSize: { type: 'integer', maximum: 500, description: 'rows per page' },
      zip: { type: 'string', pattern: '^\\d{5}$' },
      level: { enum: ['1', 'debug'] },
      limit: { type: ['integer', 'string'], maximum: 5 },
      hosts: { type: 'array', items: { type: 'object', required: ['name'] } },
      db: { properties: { port: { $ref: '#/definitions/port' } } },
      'cache/ttl': { type: 'number', multipleOf: 0.1 },
    },
  });
  const cases = [
    ['pageSize', '50', 'valid'],
    ['pageSize', '5O', 'type'],
    ['pageSize', '', 'type'],
    ['pageSize', '"50"', 'type'],
    ['pageSize', '1e999', 'type'],
    ['pageSize', '501', 'maximum'],
    ['pageSize/x', '1', 'type'],
    ['pagesize', '50', 'additionalProperties'],
    ['__proto__', '{}', 'additionalProperties'],
    ['zip', '12345', 'valid'],
    ['zip', '12345\n', 'pattern'],
    ['level', '1', 'valid'],
    ['level', 'info', 'enum'],
    ['limit', 'none', 'valid'],
    ['limit', '6', 'maximum'],
    ['hosts', '[{"name":"a"}]', 'valid'],
    ['hosts', '[{}]', 'required'],
    ['db/port', '0', 'minimum'],
    ['db/any/thing', 'x', 'valid'],
    ['db', '{"port":1}', 'valid'],
    ['db', '{"port":"1"}', 'type'],
    ['db', 'postgres', 'type'],
    ['cache/ttl', '0.3', 'valid'],
    ['cache/size', '1', 'additionalProperties'],
    ['flag_a', 'true', 'valid'],
    ['flag_a', 'yes', 'type'],
  ] as const;

  it('validates each value as the type that its path has in the schema', () => {
    expect(cases.map(([path, value]) => [path, value, ruleOf(policy, path, value)])).to.deep.equal(cases);
  });

  const property = (schema: object) => ({ properties: { a: schema } });
  const rejected: [schema: object, message: string][] = [
    [{ required: ['a'] }, '"required" cannot be enforced'],
    [
      property({ type: 'object', minProperties: 1 }),
      'at "/properties/a": "minProperties" cannot be enforced',
    ],
    [{ anyOf: [property({ const: 1 })] }, '"anyOf" cannot be enforced'],
    [{ type: 'string' }, 'must have the type "object"'],
    [property({ type: 'integer', maximun: 5 }), 'use "maximum"'],
    [property({ type: 'string', format: 'uri' }), '"format" is not supported'],
    [property({ maximum: 5 }), '"maximum" has no effect'],
    [property({ type: 'integer', maximum: '5' }), 'maximum must be number'],
    [property({ type: 'int' }), 'allowed values: array, boolean, integer'],
    [{ pageSize: { type: 'integer' } }, 'move it into "properties"'],
    [property({ $ref: 'http://schema.example/a.json' }), 'nothing is fetched'],
    [property({ $ref: '#' }), 'recursive'],
    [property({ $ref: '#/$defs/none' }), 'points to nothing'],
    [property({ type: 'string', pattern: '(a)\\1' }), 'backreference'],
    [property({ type: 'string', pattern: '(' }), 'is invalid'],
    [{ properties: [] }, 'must be an object'],
    [property({ type: { toString: 1 } }), 'malformed'],
    [property({ allOf: [{ required: ['host'] }] }), 'at "/properties/a/allOf/0": "required" has no effect'],
    [property({ anyOf: [{ const: 'none' }, { maximum: 5 }] }), '"maximum" has no effect'],
    [{ properties: { ['a/'.repeat(33)]: true } }, 'more than 32 segments'],
  ];
  for (const [schema, message] of rejected)
    it(`rejects ${JSON.stringify(schema)}`, () => {
      expect(problemOf(schema)).to.include(message);
    });

  it('rejects a constant that is nested too deeply for the stack', () => {
    const constant = '['.repeat(100_000) + ']'.repeat(100_000);
    expect(finish(checkSchema(`{"properties":{"a":{"const":${constant}}}}`))).to.include('malformed');
  });

  it('rejects a value that makes the validator throw', () => {
    const lists = policyWith(property({ type: 'array', uniqueItems: true }));
    expect(ruleOf(lists, 'a', '[{"valueOf":1},{"valueOf":1}]')).to.equal('limit');
  });

  it('a branch of allOf or anyOf may rely on the type that is given beside it', () => {
    expect(problemOf(property({ type: 'integer', anyOf: [{ maximum: 5 }, { minimum: 9 }] }))).to.equal(
      undefined,
    );
    expect(problemOf(property({ allOf: [{ type: 'integer' }, { maximum: 5 }] }))).to.equal(undefined);
  });

  it('a name with slashes also applies inside a JSON object at one of its parents', () => {
    const flat = policyWith({ properties: { 'db/main/port': { type: 'integer' } } });
    expect([
      ruleOf(flat, 'db', '{"main":{"port":"x"}}'),
      ruleOf(flat, 'db/main', '{"port":"x"}'),
      ruleOf(flat, 'db', '{"main":{"port":1},"other":"x"}'),
      ruleOf(flat, 'db', 'postgres'),
    ]).to.deep.equal(['type', 'type', 'valid', 'valid']);
  });

  it('rejects references that expand exponentially', () => {
    const twice = (index: number) => ({ allOf: Array(2).fill({ $ref: `#/$defs/${index + 1}` }) });
    const $defs = [...Array.from({ length: 14 }, (_, index) => twice(index)), true];
    expect(problemOf({ $defs, ...property({ $ref: '#/$defs/0' }) })).to.include('more than 5000 subschemas');
  });

  it('matches a pattern without backtracking, and rejects values that would take too long', () => {
    const slow = policyWith({
      properties: { a: { type: 'string', pattern: '^(a+)+$' }, set: { type: 'array', uniqueItems: true } },
    });
    expect(ruleOf(slow, 'a', `${'a'.repeat(100)}!`)).to.equal('pattern');
    expect(ruleOf(slow, 'a', 'a'.repeat(1_000_000))).to.equal('limit');
    expect(
      ruleOf(slow, 'set', JSON.stringify(Array.from({ length: 50_000 }, (_, index) => [index]))),
    ).to.equal('limit');
    expect(ruleOf(policy, 'db', `{"port":${'['.repeat(100_000)}${']'.repeat(100_000)}}`)).to.equal('limit');
  });

  it('describes the invalid sums of an add as ranges', () => {
    const counters = policyWith(
      property({ type: 'integer', minimum: 0, exclusiveMaximum: 10.5, not: { const: 7 } }),
    );
    const violations = finish(findViolations(() => [counters], { op: 'add', key: '/p/a', by: 1 }));
    expect(violations.map(({ from, to, rule }) => [from, to, rule])).to.deep.equal([
      [Number.MIN_SAFE_INTEGER, -1, 'minimum'],
      [7, 7, 'not'],
      [11, Number.MAX_SAFE_INTEGER, 'exclusiveMaximum'],
    ]);
  });

  const txn = (then: object[], otherwise: object[] = []) => ({ op: 'txn', then, else: otherwise });
  const violationsOf = (write: object, schemaPolicy = policy) =>
    finish(findViolations(() => [schemaPolicy, schemaPolicy], write as WriteRequest));

  it('logs only the first violation of each branch that can be reached', () => {
    const [valid, invalid] = ['1', 'x'].map(value => ({ op: 'set', key: '/p/pageSize', value })) as [
      object,
      object,
    ];
    const write = txn([txn([valid, invalid, invalid], [invalid]), invalid, txn([invalid])], [valid, invalid]);
    expect(violationsOf(write).map(({ index }) => index)).to.deep.equal([1, 3, 4, 7]);
  });

  it('logs one violation for a whole transaction whose violations are too large', () => {
    const key = `/p/${'\udcff'.repeat(1_000)}`;
    const branches = (count: number) => Array(count).fill(txn([{ op: 'set', key, value: '' }]));
    const closed = policyWith({ additionalProperties: false });
    expect(violationsOf(txn(branches(100)), closed)).to.have.length(100);
    const [violation, ...others] = violationsOf(txn(branches(100), branches(100)), closed);
    expect(violation).to.include({ key, rule: 'additionalProperties' }).and.not.have.property('index');
    expect(others).to.deep.equal([]);
  });
});
