import { Ajv } from 'ajv';
import { expect } from 'chai';
import { addedViolations } from '../../../config/schema/document-validation.ts';
import type { KeyView } from '../../../config/schema/key-view.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { long } from '../../shared/long.ts';
import { accepts, addedBy, policyWith, property } from './schemas.ts';

describe('the rules that span keys', function () {
  this.timeout(60_000);
  const policy = policyWith({
    required: ['name'],
    properties: { db: { required: ['host', 'port'] }, workers: { maxProperties: 1 } },
    if: { required: ['tls'], properties: { tls: { const: true } } },
    then: { properties: { port: { minimum: 443 } } },
  });
  const valid = { name: 'shop', 'db/host': 'a', 'db/port': '1' };

  it('a write may not add a violation, but may leave one or repair it', () => {
    const broken = { 'db/host': 'a' };
    expect(addedBy(policy, valid, broken)).to.deep.equal(['/p/name required', '/p/db/port required']);
    expect(addedBy(policy, broken, { ...broken, name: 'shop' })).to.deep.equal([]);
    expect(addedBy(policy, broken, { 'db/port': '1' })).to.deep.equal(['/p/db/host required']);
  });

  it('a value that breaks a conditional rule is rejected, even if the one that it replaces did too', () => {
    const before = { name: 'shop', port: '80' };
    expect(addedBy(policy, before, { ...before, tls: 'true' })).to.deep.equal(['/p/port minimum']);
    expect(
      addedBy(policy, { ...before, tls: 'true' }, { ...before, tls: 'true', port: '81' }),
    ).to.have.length(1);
  });

  it('an empty prefix is valid, so the first write must be complete and the last may remove everything', () => {
    expect(addedBy(policy, {}, { other: '1' })).to.deep.equal(['/p/name required']);
    expect(addedBy(policy, valid, {})).to.deep.equal([]);
    expect(addedBy(policy, { ...valid, 'db/lock': ['a'] }, { 'db/lock': ['a'] })).to.deep.equal([]);
  });

  it('a key with a lease can break a rule, but cannot satisfy one', () => {
    expect(addedBy(policy, {}, { 'locks/a': ['x'] })).to.deep.equal([]);
    expect(addedBy(policy, valid, { ...valid, name: ['shop'] })).to.deep.equal(['/p/name required']);
    const one = { ...valid, 'workers/a': ['x'] as [string] };
    expect(addedBy(policy, one, { ...one, 'workers/b': ['x'] })).to.deep.equal(['/p/workers maxProperties']);
  });

  it('a registry that is over its limit takes no further leased key, but its members may be rewritten', () => {
    const overfull = { ...valid, 'workers/a': ['x'] as [string], 'workers/static': 'x' };
    expect(addedBy(policy, overfull, { ...overfull, 'workers/b': ['x'] })).to.deep.equal([
      '/p/workers maxProperties',
    ]);
    expect(addedBy(policy, overfull, { ...overfull, 'workers/a': ['y'] })).to.deep.equal([]);
    expect(addedBy(policy, overfull, { ...overfull, lock: ['x'] })).to.deep.equal([]);
  });

  it('plain text at the key that the prefix names neither breaks a rule nor hides the document', () => {
    const viewWith = (keys: Record<string, string>): KeyView => ({
      get: key => (key in keys ? { value: keys[key] as string } : undefined),
      entriesWithPrefix: prefix =>
        Object.entries(keys).flatMap(([key, value]) =>
          key.startsWith(prefix) ? [[key, { value }] as const] : [],
        ),
    });
    const added = (before: Record<string, string>, key: string) => {
      const change = { before: viewWith(before), after: viewWith({ ...before, [key]: 'x' }), keys: [key] };
      return runToCompletion(addedViolations(policy, change)).map(({ key, rule }) => `${key} ${rule}`);
    };
    expect(added({}, '/p')).to.deep.equal([]);
    expect(added({ '/p': 'the shop' }, '/p/other')).to.deep.equal(['/p/name required']);
  });

  it('removing a value exposes the keys that it has hidden', () => {
    const nested = policyWith(property({ required: ['host'] }));
    expect(addedBy(nested, { a: '{"host":"x"}' }, { a: '{"host":"x"}', 'a/port': '1' })).to.deep.equal([]);
    expect(addedBy(nested, { a: '{"host":"x"}', 'a/port': '1' }, { 'a/port': '1' })).to.deep.equal([
      '/p/a/host required',
    ]);
  });

  it('only the objects around the written keys are read', () => {
    const tenants = policyWith({ additionalProperties: { required: ['plan'] } });
    const read: string[] = [];
    const view: KeyView = {
      get: key => (key === '/p/a/size' ? { value: '1' } : undefined),
      entriesWithPrefix(prefix) {
        read.push(prefix);
        return [['/p/a/plan', { value: 'x' }]];
      },
    };
    expect(
      runToCompletion(addedViolations(tenants, { before: view, after: view, keys: ['/p/a/size'] })),
    ).to.deep.equal([]);
    expect(read.slice(1), 'after the test for an empty prefix').to.deep.equal(['/p/a/']);
  });

  long.it('a prefix that is too large to be validated can still be removed as a whole', () => {
    const keys = Object.fromEntries(Array.from({ length: 6_000 }, (_, index) => [`k${index}`, 'x']));
    const slow = policyWith({ anyOf: [{ additionalProperties: { allOf: Array(300).fill(true) } }, true] });
    expect(addedBy(slow, keys, { ...keys, one: 'x' })).to.deep.equal(['/p/ limit']);
    expect(addedBy(slow, keys, {})).to.deep.equal([]);
  });
});

describe('a file under a schema', function () {
  this.timeout(60_000);
  const draft = (name: string) => ({ $schema: `http://json-schema.org/draft-0${name}/schema#` });
  const tree = {
    type: 'object',
    properties: { size: { type: 'integer' } },
    additionalProperties: { $ref: '#node' },
  };
  const port = (kind: string, type: string) => ({ properties: { kind: { const: kind }, port: { type } } });
  const cases: [what: string, schema: object, valid: object, invalid: object][] = [
    [
      'an exclusive bound of draft 4',
      { ...draft('4'), ...property({ maximum: 5, exclusiveMaximum: true }) },
      { a: 4 },
      { a: 5 },
    ],
    [
      'a tuple of draft 7',
      { ...draft('7'), ...property({ items: [{ type: 'string' }], additionalItems: false }) },
      { a: ['x'] },
      { a: ['x', 1] },
    ],
    ['dependencies', { dependencies: { a: ['b'], b: { required: ['c'] } } }, { a: 1, b: 1, c: 1 }, { b: 1 }],
    [
      'a reference with siblings',
      { $defs: { n: { minimum: 1 } }, ...property({ $ref: '#/$defs/n', maximum: 5 }) },
      { a: 5 },
      { a: 6 },
    ],
    [
      'recursion through an anchor',
      { $ref: '#node', $defs: { tree: { $anchor: 'node', ...tree } } },
      { x: { y: { size: 1 } } },
      { x: { y: { size: 'x' } } },
    ],
    [
      'a reference to an identifier',
      {
        ...draft('4'),
        id: 'urn:shop',
        definitions: { n: { id: 'urn:n', type: 'integer' } },
        ...property({ $ref: 'urn:n' }),
      },
      { a: 1 },
      { a: 'x' },
    ],
    [
      'a dynamic reference',
      {
        $dynamicAnchor: 'node',
        $ref: 'tree',
        maxProperties: 1,
        $defs: {
          tree: { $id: 'tree', $dynamicAnchor: 'node', additionalProperties: { $dynamicRef: '#node' } },
        },
      },
      { x: { y: 1 } },
      { x: { y: 1, z: 1 } },
    ],
    ['nullable', property({ type: 'integer', nullable: true }), { a: null }, { a: 'x' }],
    [
      'a null',
      { properties: { a: { type: ['string', 'null'] }, b: { type: 'string' } } },
      { a: null },
      { b: null },
    ],
    ['a required null or empty object', { required: ['a', 'b'] }, { a: null, b: {} }, { a: null }],
    ['an empty object that requires a name', property({ required: ['b'] }), { a: { b: 1 } }, { a: {} }],
    [
      'a type that depends on another key',
      { oneOf: [port('named', 'string'), port('fixed', 'integer')] },
      { kind: 'named', port: '80' },
      { kind: 'fixed', port: 'http' },
    ],
    [
      'names that start with a slash',
      property({ patternProperties: { '^/': { type: 'integer' } }, additionalProperties: false }),
      { a: { '/api/v1': 1 } },
      { a: { '/api': 'x' } },
    ],
    [
      'names with a slash in one branch',
      {
        anyOf: [
          { patternProperties: { '^\\w+/\\w+$': { type: 'integer' } }, additionalProperties: false },
          { ...property(true), additionalProperties: false },
        ],
      },
      { 'elm/core': 1 },
      { 'elm/core': 'x' },
    ],
    [
      'unevaluated properties',
      { anyOf: [property(true), { required: ['b'] }], unevaluatedProperties: false },
      { a: 1 },
      { a: 1, b: 1 },
    ],
  ];
  for (const [what, schema, valid, invalid] of cases)
    it(`is judged by ${what}`, () => {
      const policy = policyWith(schema);
      expect([accepts(policy, valid), accepts(policy, invalid)]).to.deep.equal([true, false]);
    });

  /** Compares the verdicts on some files under a random schema, and returns them. */
  function compareWithAjv(seed: number): boolean[] {
    const rng = new Rng(seed);
    const name = () => rng.pick(['a', 'b', 'c']);
    const some = <Item>(most: number, item: () => Item) => Array.from({ length: rng.between(1, most) }, item);
    const objectOf = (member: () => unknown) => Object.fromEntries(some(3, () => [name(), member()]));
    const randomValue = (depth: number): unknown =>
      depth > 0 && rng.chance(0.5)
        ? rng.pick([objectOf(() => randomValue(depth - 1)), some(3, () => randomValue(depth - 1))])
        : rng.pick([0, 1, 2.5, true, 'x', 'yz']);
    const schemaOf = (depth: number): unknown => {
      const child = () => schemaOf(depth - 1);
      const assertions = [
        { type: rng.pick(['integer', 'number', 'boolean', 'object', 'array']) },
        { enum: [1, 'x', { a: 1 }, [0]] },
        { minimum: 1 },
        { pattern: '^[^y]' },
        { required: [name()] },
        { maxProperties: 1 },
        { dependencies: { [name()]: [name()] } },
        { uniqueItems: true },
      ];
      const applicators = [
        () => ({ properties: objectOf(child) }),
        () => ({ patternProperties: { '^[ab]$': child() } }),
        () => ({ [rng.pick(['additionalProperties', 'items', 'contains', 'not'])]: child() }),
        () => ({ [rng.pick(['allOf', 'anyOf', 'oneOf'])]: some(3, child) }),
        () => ({ if: child(), then: child(), else: child() }),
        () => ({ dependencies: { [name()]: child() } }),
        () => ({ propertyNames: { enum: ['a', 'b'] } }),
        () => ({ properties: { [name()]: { $ref: '#' } } }),
      ];
      return Object.assign(
        {},
        ...some(2, () => (depth > 0 ? rng.pick(applicators)() : rng.pick(assertions))),
        rng.chance(0.3) && rng.pick(assertions),
      );
    };
    const schema = { ...(schemaOf(2) as object), type: 'object' };
    const [policy, validate] = [policyWith(schema), ajv.compile(schema)];
    return Array.from({ length: 20 }, () => {
      const file = objectOf(() => randomValue(2));
      const isValid = validate(file) as boolean;
      if (accepts(policy, file) !== isValid)
        expect(
          isValid ? [] : storedAlike(file).filter(other => validate(other)),
          JSON.stringify({ seed, schema, file, isValid }),
        ).not.to.be.empty;
      return isValid;
    });
  }
  const ajv = new Ajv({ strict: false, validateSchema: false, meta: false });

  /** The values that differ from this one only in that some of their numbers, booleans and lists are strings. */
  function storedAlike(value: unknown): unknown[] {
    if (typeof value === 'string') return [value];
    if (typeof value !== 'object' || Array.isArray(value)) return [value, JSON.stringify(value)];
    return Object.entries(value as object).reduce<object[]>(
      (objects, [name, member]) =>
        storedAlike(member).flatMap(other => objects.map(object => ({ ...object, [name]: other }))),
      [{}],
    );
  }

  long.it(
    'is accepted if Ajv finds it valid, and rejected if Ajv finds all files invalid that are stored alike',
    () => {
      expect([1, 2, 3, 4, 5].flatMap(compareWithAjv)).to.include.members([true, false]);
    },
  );

  long.it('gets the verdict of Ajv under many random schemas', () => {
    for (let seed = 6; seed <= 400; seed += 1) compareWithAjv(seed);
  });
});
