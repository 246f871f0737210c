import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { slow } from '../../shared/long.ts';
import { addedBy, policyWith, ruleOf } from './schemas.ts';

const partialWith = (schema: object) => ({ ...policyWith(schema), partial: true });
const integerAt = (name: string) => ({ properties: { [name]: { type: 'integer' } } });

describe('the schema of a partial document', () => {
  it('it requires no keys, but an object in one value must be complete', () => {
    const db = { required: ['host', 'port'], minProperties: 2, ...integerAt('port') };
    const policy = partialWith({ required: ['name', 'db'], properties: { db } });
    expect(addedBy(policy, {}, { 'db/port': '1' })).to.deep.equal([]);
    expect(ruleOf(policy, 'db/port', 'x')).to.equal('type');
    expect(ruleOf(policy, 'db', '{"port":1,"user":"a"}')).to.equal('required');
  });

  it('it enforces the rules that no other layer could repair', () => {
    const cases: [schema: object, rule: string][] = [
      [{ maxProperties: 1 }, '/p/ maxProperties'],
      [{ oneOf: [integerAt('a'), integerAt('b')] }, '/p/ oneOf'],
      [{ if: integerAt('a'), else: integerAt('b') }, '/p/b type'],
      [{ dependentSchemas: { a: integerAt('b') } }, '/p/b type'],
      [{ properties: { a: true }, unevaluatedProperties: false }, '/p/b additionalProperties'],
    ];
    for (const [schema, rule] of cases)
      expect(addedBy(partialWith(schema), {}, { a: 'x', b: 'y' })).to.deep.equal([rule]);
  });

  slow.it('it accepts any part of a valid document', () => {
    const rng = new Rng(1);
    const name = () => rng.pick(['a', 'b', 'c']);
    const rulesOf = (depth: number): object => {
      const inner = () => rulesOf(depth - 1);
      const leaves = [
        () => ({ required: [name()] }),
        () => ({ [rng.pick(['minProperties', 'maxProperties'])]: 2 }),
        () => ({ dependentRequired: { [name()]: [name()] } }),
        () => integerAt(name()),
      ];
      const branches = [
        () => ({ [rng.pick(['allOf', 'anyOf', 'oneOf'])]: [inner(), inner()] }),
        () => ({ not: inner() }),
        () => ({ if: inner(), then: inner(), else: inner() }),
        () => ({ dependentSchemas: { [name()]: inner() } }),
        () => ({ allOf: [inner(), integerAt(name())], unevaluatedProperties: { type: 'boolean' } }),
      ];
      return rng.pick<() => object>(depth === 0 ? leaves : branches)();
    };
    let validDocuments = 0;
    for (let run = 0; run < 60; run += 1) {
      const schema = rulesOf(2);
      const [complete, partial] = [policyWith(schema), partialWith(schema)];
      for (let attempt = 0; attempt < 8; attempt += 1) {
        const keys = [name(), name(), name()].map(path => [path, rng.pick(['1', 'true'])] as const);
        const document = Object.fromEntries(keys);
        if (addedBy(complete, {}, document).length > 0) continue;
        validDocuments += 1;
        const layer = Object.fromEntries(Object.entries(document).filter(() => rng.chance(0.5)));
        expect(addedBy(partial, {}, layer), JSON.stringify({ schema, document, layer })).to.deep.equal([]);
      }
    }
    expect(validDocuments).to.be.above(100);
  });
});
