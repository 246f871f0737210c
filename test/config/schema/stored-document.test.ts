import { expect } from 'chai';
import { Document } from '../../../config/document/document.ts';
import { OUTLINE_NAME, outlinesIn } from '../../../config/document/outline.ts';
import { addedViolations, documentViolations } from '../../../config/schema/document-validation.ts';
import type { KeyView } from '../../../config/schema/key-view.ts';
import { loadSchema } from '../../../config/schema/policy-schemas.ts';
import type { StandardSchema } from '../../../config/schema/standard-schema.ts';
import { StoredDocument } from '../../../config/schema/stored-document.ts';
import { NO_MEMBERS, namesOf, type ValueNode } from '../../../config/schema/value-node.ts';
import type { Validation } from '../../../config/schema/work.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { setThresholds } from '../../../src/tuning/thresholds.ts';
import { slow } from '../../shared/long.ts';
import { addedBy, policyWith, viewOf } from './schemas.ts';

/** All that the evaluator can see of a node. */
function describeNode(node: ValueNode): object {
  const { key, text, visibleText, isTyped, outline, shape, members = NO_MEMBERS } = node;
  return {
    ...{ key, text, visibleText, isTyped, types: shape.types, outline: outline && [...outline] },
    value: visibleText === undefined ? undefined : node.toJSON(),
    members:
      node.members && [...namesOf(members)].map(name => [name, describeNode(members.get(name) as ValueNode)]),
  };
}

function workOf(validation: Validation<unknown>): number {
  return [...validation].reduce((sum, work) => sum + work, 0);
}

describe('a document that is read in place', function () {
  this.timeout(60_000);
  afterEach(() => setThresholds());

  const SCHEMAS = [
    {},
    { properties: { 'a/b': { type: 'string' }, '/b': { additionalProperties: { type: 'integer' } } } },
    {
      properties: {
        '//a/': { properties: { '/': {}, '/a/b//': {} } },
        'b/2/': { properties: { 'a/a': {} } },
      },
    },
    {
      additionalProperties: { patternProperties: { '^/': { type: 'integer' } }, additionalProperties: false },
    },
  ];

  /** Keys whose names sort between each other, are array indexes, are empty or binary, or are renamed by an outline. */
  function randomTexts(rng: Rng, prefix: string): Map<string, string> {
    const some = <Item>(most: number, item: () => Item) => Array.from({ length: rng.between(1, most) }, item);
    const name = () => rng.pick(['a', 'a', 'b', 'b', 'a-b', '2', '10', '', '__proto__', '\udc80', '\udc81']);
    const member = () => {
      const type = rng.pick(['string', 'number', 'null', 'object', 'yaml']);
      return [rng.pick([name(), name(), 'a/b']), rng.chance(0.3) ? { name: name(), type } : type];
    };
    const entry = (): [string, string] => {
      const directory =
        rng.pick([prefix, '/p/']) +
        some(3, () => `${name()}/`)
          .slice(1)
          .join('');
      if (rng.chance(0.2))
        return [directory + OUTLINE_NAME, JSON.stringify(Object.fromEntries(some(3, member)))];
      return [
        rng.chance(0.05) ? '/p' : directory + name(),
        rng.pick(['1', 'x', 'True', 'null', '{}', '{"a":1}']),
      ];
    };
    return new Map(some(rng.pick([12, 12, 40]), entry));
  }

  for (const [caches, validationCacheCharacters] of [
    ['large', 100_000],
    ['tiny', 1],
  ] as const)
    slow.it(`has the same nodes as one that is built on the heap, with ${caches} caches`, () => {
      setThresholds({ validationCacheCharacters });
      const schemas = ['/p/', '/p'].flatMap(prefix =>
        SCHEMAS.map(
          schema => runToCompletion(loadSchema(policyWith(schema, true, prefix))) as StandardSchema,
        ),
      );
      for (let seed = 1; seed <= 400; seed += 1) {
        const rng = new Rng(seed);
        const schema = rng.pick(schemas);
        const texts = randomTexts(rng, schema.prefix);
        const view: KeyView = {
          get: key => (texts.has(key) ? { value: texts.get(key) as string } : undefined),
          entriesWithPrefix: () => [],
        };
        const built = new Document(
          schema.prefix,
          schema.shape,
          outlinesIn(key => texts.get(key)),
        );
        const stored = new StoredDocument(schema, view);
        for (const document of [built, stored]) for (const [key, text] of texts) document.add(key, text);
        expect(describeNode(stored.root), `seed ${seed}`).to.eql(describeNode(built.root));
        schema.meter.take();
      }
    });

  it('consults the schema only once to split a key whose name has a slash', () => {
    const policy = policyWith({ properties: { 'a/b': { type: 'object' } } });
    const { prefix, shape, meter } = runToCompletion(loadSchema(policy)) as StandardSchema;
    const asked: string[] = [];
    const root = {
      types: shape.types,
      member: shape.member.bind(shape),
      whenEmpty: shape.whenEmpty.bind(shape),
      declaredName(name: string) {
        asked.push(name);
        return shape.declaredName(name);
      },
    };
    const stored = new StoredDocument({ prefix, shape: root, meter }, viewOf({ 'a/b/c/d': '1' }));
    stored.add('/p/a/b/c/d', '1');
    expect(asked.splice(0)).to.include('a/b');
    expect(JSON.stringify(describeNode(stored.root))).to.include('["a/b",');
    expect(asked).to.eql([]);
  });

  const entries = Object.fromEntries(Array.from({ length: 50 }, (_, n) => [`s${n}/list`, '[1,2,3]']));

  slow.it('is charged the same work however often its caches are emptied', () => {
    const list = { properties: { list: { minItems: 1 } }, required: ['port'] };
    const policy = policyWith({
      anyOf: [{ required: ['x'] }, true],
      allOf: [list, list].map(each => ({ additionalProperties: each })),
      if: true,
      then: { additionalProperties: list },
    });
    const change = {
      before: viewOf(entries),
      after: viewOf({ ...entries, 'new/list': '[]' }),
      keys: ['/p/new/list'],
    };
    workOf(addedViolations(policy, change)); // compiles the assertions
    const work = workOf(addedViolations(policy, change));
    setThresholds({ validationCacheCharacters: 1, validationWorkPerStep: 1 });
    expect(workOf(addedViolations(policy, change))).to.be.closeTo(work, 0.001);
  });

  it('gives a new violation among many old ones', () => {
    setThresholds({ validationCacheCharacters: 100 });
    const policy = policyWith({ minProperties: 1, additionalProperties: { required: ['port'] } });
    expect(addedBy(policy, entries, { ...entries, 't/list': '[]' })).to.eql(['/p/t/port required']);
  });

  it('gives only as many violations as are asked for, of those that are wanted', () => {
    const policy = policyWith({ additionalProperties: { required: ['port'] } });
    const violations = runToCompletion(
      documentViolations(policy, viewOf(entries), key => key.startsWith('/p/s2'), 2),
    );
    expect(violations.map(({ key }) => key)).to.eql(['/p/s2/port', '/p/s20/port']);
  });

  it('equals a constant only if it has no further members at any depth', () => {
    const policy = policyWith({ enum: [{ a: { b: 1 } }, { c: 1 }] });
    expect(addedBy(policy, {}, { 'a/b': '1' })).to.eql([]);
    expect(addedBy(policy, {}, { 'a/b': '1', 'a/c': '1', 'a/d': '1' })).to.eql(['/p/ enum']);
    expect(addedBy(policy, {}, { c: '1', ...entries })).to.eql(['/p/ enum']);
  });
});
