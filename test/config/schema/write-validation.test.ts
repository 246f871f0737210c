import { expect } from 'chai';
import { checkValue, findViolations } from '../../../config/schema/write-validation.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { long, slow } from '../../shared/long.ts';
import { policyWith, property, ruleOf } from './schemas.ts';

describe('the validation of one key', function () {
  this.timeout(60_000);
  const schema = {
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
      db: { type: 'object', properties: { port: { $ref: '#/definitions/port' } } },
      'cache/ttl': { type: 'number', multipleOf: 0.1 },
    },
  };
  const policy = policyWith(schema);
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

  for (const isStandard of [true, false])
    it(`a ${isStandard ? 'standard' : 'legacy'} schema reads each value as the type that its path has`, () => {
      const rules = policyWith(schema, isStandard);
      expect(cases.map(([path, value]) => [path, value, ruleOf(rules, path, value)])).to.deep.equal(cases);
    });

  const differences: [
    what: string,
    schema: object,
    path: string,
    value: string,
    legacy: string,
    standard: string,
  ][] = [
    ['text where only properties are described', { properties: { b: true } }, 'a', 'x', 'type', 'valid'],
    ['a key below a union', { type: ['object', 'null'] }, 'a/disk', 'ssd', 'type', 'valid'],
    [
      'a name with a slash',
      { additionalProperties: { type: 'string' } },
      'a/x.org/team',
      'x',
      'type',
      'valid',
    ],
    ['a fraction for an integer or string', { type: ['integer', 'string'] }, 'a', '0.5', 'type', 'valid'],
    ['a string constant that looks like a number', { enum: ['1', 2] }, 'a', '1', 'enum', 'valid'],
  ];
  for (const [what, rule, path, value, ...expected] of differences)
    it(`only a legacy schema rejects ${what}`, () => {
      const verdicts = [false, true].map(isStandard =>
        ruleOf(policyWith(property(rule), isStandard), path, value),
      );
      expect(verdicts).to.deep.equal(expected);
    });

  const hosts = (count: number) =>
    JSON.stringify(Array.from({ length: count }, (_, n) => `web-${n}.eu.example.com`));
  const hostName = '^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$';
  const corrections: [what: string, schema: object, value: string, rule: string][] = [
    ['a no-break space is a space', { type: 'string', pattern: '^\\S+$' }, 'a\u00a0b', 'pattern'],
    ['a decimal multiple is one', { type: 'number', multipleOf: 0.01 }, '1234567.89', 'valid'],
    ['a near multiple is none', { type: 'number', multipleOf: 0.01 }, '1234567.891', 'multipleOf'],
    ['a large odd number is not even', { type: 'number', multipleOf: 2 }, '9007199254740991', 'multipleOf'],
    [
      'a list of host names is not too large',
      { type: 'array', items: { type: 'string', pattern: hostName } },
      hosts(150),
      'valid',
    ],
    ['a long list can be unique', { type: 'array', uniqueItems: true }, hosts(3_000), 'valid'],
    [
      'the order of names does not make an object unique',
      { type: 'array', uniqueItems: true },
      '[{"a":1,"b":2},{"b":2,"a":1}]',
      'uniqueItems',
    ],
  ];
  for (const [what, rule, value, expected] of corrections)
    it(what, () => {
      for (const isStandard of [true, false])
        expect(ruleOf(policyWith(property(rule), isStandard), 'a', value)).to.equal(expected);
    });

  slow.it(
    'the key that the prefix names holds the whole document, unless it is plain text outside the prefix',
    () => {
      for (const prefix of ['/p', '/p/']) {
        const rulesFor = (isStandard: boolean) =>
          ['{"a":1}', '{"a":"x"}', '{"a":', 'v2'].map(
            value =>
              runToCompletion(
                checkValue(policyWith(property({ type: 'integer' }), isStandard, prefix), '/p', value),
              )[0]?.rule,
          );
        expect(rulesFor(true)).to.deep.equal([
          undefined,
          'type',
          'type',
          prefix === '/p' ? 'type' : undefined,
        ]);
        expect(rulesFor(false)).to.deep.equal([undefined, 'type', 'type', undefined]);
      }
    },
  );

  it('checks formats and patterns with lookaround', () => {
    const rules = policyWith({ properties: { mail: { format: 'email' }, name: { pattern: '^(?!admin)' } } });
    expect(['a@example.com', 'a.example.com'].map(value => ruleOf(rules, 'mail', value))).to.deep.equal([
      'valid',
      'format',
    ]);
    expect(['ann', 'admin'].map(value => ruleOf(rules, 'name', value))).to.deep.equal(['valid', 'pattern']);
  });

  it('compares an object that has a valueOf like any other', () => {
    const objects = policyWith(property({ const: { b: 1 } }));
    expect(ruleOf(objects, 'a', '{"valueOf":1}')).to.equal('const');
  });

  it('a name with slashes also applies inside a JSON object at one of its parents', () => {
    for (const flat of [true, false].map(isStandard =>
      policyWith({ properties: { 'db/main/port': { type: 'integer' } } }, isStandard),
    ))
      expect([
        ruleOf(flat, 'db', '{"main":{"port":"x"}}'),
        ruleOf(flat, 'db/main', '{"port":"x"}'),
        ruleOf(flat, 'db', '{"main":{"port":1},"other":"x"}'),
        ruleOf(flat, 'db', 'postgres'),
      ]).to.deep.equal(['type', 'type', 'valid', 'valid']);
  });

  it('matches a pattern without backtracking', () => {
    expect(ruleOf(policyWith(property({ pattern: '^(a+)+$' })), 'a', `${'a'.repeat(100)}!`)).to.equal(
      'pattern',
    );
  });

  const twice = (index: number) => ({ allOf: Array(2).fill({ $ref: `#/$defs/${index + 1}` }) });
  const $defs = [...Array.from({ length: 60 }, (_, index) => twice(index)), true];
  const endless: [what: string, schema: object, value: string][] = [
    ['references that expand exponentially', { $defs, ...property({ $ref: '#/$defs/0' }) }, 'x'],
    ['a pattern that backtracks exponentially', property({ pattern: '^(?=(a+)+$)' }), `${'a'.repeat(100)}!`],
    ['a format that backtracks', property({ format: 'url' }), `http://${'a:@'.repeat(100_000)} `],
    [
      'a value that is nested too deeply',
      property({ items: { $ref: '#/properties/a' } }),
      '['.repeat(9_000) + ']'.repeat(9_000),
    ],
  ];
  for (const [what, rules, value] of endless)
    long.it(`gives up on ${what}, and pauses on the way`, () => {
      const validation = findViolations(() => [policyWith(rules)], { op: 'set', key: '/p/a', value });
      let step = validation.next();
      for (; !step.done; step = validation.next()) expect(step.value).to.be.below(4_000_000);
      expect(step.value.map(({ rule }) => rule)).to.deep.equal(['limit']);
    });

  it('describes the invalid sums of an add as ranges', () => {
    const counters = policyWith(
      property({ type: 'integer', minimum: 0, exclusiveMaximum: 10.5, not: { const: 7 } }),
    );
    const violations = runToCompletion(findViolations(() => [counters], { op: 'add', key: '/p/a', by: 1 }));
    expect(violations.map(({ from, to, rule }) => [from, to, rule])).to.deep.equal([
      [Number.MIN_SAFE_INTEGER, -1, 'minimum'],
      [7, 7, 'not'],
      [11, Number.MAX_SAFE_INTEGER, 'exclusiveMaximum'],
    ]);
  });

  const invalidSums = (schemaPolicy: typeof policy, key: string) =>
    runToCompletion(findViolations(() => [schemaPolicy], { op: 'add', key, by: 1 })).map(
      ({ from, to, rule }) => [from, to, rule],
    );

  for (const prefix of ['/p', '/p/'])
    it(`checks the sum of an add to /p against the top level of the schema of ${prefix}`, () => {
      const counter = policyWith({ type: 'integer', minimum: 0, maximum: 5 }, true, prefix);
      expect(invalidSums(counter, '/p')).to.deep.equal([
        [Number.MIN_SAFE_INTEGER, -1, 'minimum'],
        [6, Number.MAX_SAFE_INTEGER, 'maximum'],
      ]);
    });

  it('allows an add to /p, which is no part of the object at /p/', () => {
    const strings = policyWith({ maxLength: 3, additionalProperties: { type: 'string', maxLength: 3 } });
    expect(invalidSums(strings, '/p')).to.deep.equal([]);
  });

  const txn = (then: object[], otherwise: object[] = []) => ({ op: 'txn', then, else: otherwise });
  const violationsOf = (write: object, schemaPolicy = policy) =>
    runToCompletion(findViolations(() => [schemaPolicy, schemaPolicy], write as WriteRequest));

  it('logs only the first violation of each branch that can be reached', () => {
    const [valid, invalid] = ['1', 'x'].map(value => ({ op: 'set', key: '/p/pageSize', value })) as [
      object,
      object,
    ];
    const write = txn([txn([valid, invalid, invalid], [invalid]), invalid, txn([invalid])], [valid, invalid]);
    expect(violationsOf(write).map(({ index }) => index)).to.deep.equal([1, 3, 4, 7]);
  });

  slow.it('logs one violation for a whole transaction whose violations are too large', () => {
    const key = `/p/${'\udcff'.repeat(1_000)}`;
    const branches = (count: number) => Array(count).fill(txn([{ op: 'set', key, value: '' }]));
    const closed = policyWith({ additionalProperties: false });
    expect(violationsOf(txn(branches(100)), closed)).to.have.length(100);
    const [violation, ...others] = violationsOf(txn(branches(100), branches(100)), closed);
    expect(violation).to.include({ key, rule: 'additionalProperties' }).and.not.have.property('index');
    expect(others).to.deep.equal([]);
  });
});
