import { expect } from 'chai';
import { evictSchemas, loadSchema, schemaCacheVersion } from '../../../config/schema/policy-schemas.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { slow } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';
import { policyWith, ruleOf } from './schemas.ts';

describe('the cache of loaded schemas', () => {
  it('the least recently used schemas are evicted, and are loaded again on demand', () => {
    const policies = ['/a/', '/b/', '/c/'].map(prefix => ({ prefix, schema: '{}', isStandard: true }));
    const loadAll = () => policies.map(policy => runToCompletion(loadSchema(policy)));
    const version = schemaCacheVersion();
    const first = loadAll();
    expect(schemaCacheVersion()).not.to.equal(version);
    runToCompletion(loadSchema(policies[0] as (typeof policies)[0]));
    const bytes = evictSchemas(policies, Number.POSITIVE_INFINITY);
    expect(evictSchemas(policies, bytes - 1)).to.equal((2 * bytes) / 3);
    expect(loadAll().map((rules, index) => rules === first[index])).to.eql([true, false, true]);
  });
});

describe('the parts that a schema compiles on first use', () => {
  const membersWith = (count: number, memberOf: (n: number) => unknown) =>
    Object.fromEntries(Array.from({ length: count }, (_, n) => [`m${n}`, memberOf(n)]));
  const section = { properties: { ...membersWith(2_000, () => true), port: { type: 'integer' } } };
  /** Each kind has parts of over 2 MB. Its checks are valid values, and a last one that breaks a rule. */
  const KINDS = {
    patterns: {
      count: 8,
      schemaOf: (n: number) => ({ type: 'string', pattern: `^.{1,${1_000 - n}}$` }),
      path: '',
      bad: '',
      rule: 'pattern',
    },
    assertions: {
      count: 320,
      schemaOf: (n: number) => ({ maximum: n + 1 }),
      path: '',
      bad: '999',
      rule: 'maximum',
    },
    shapes: {
      count: 24,
      schemaOf: () => ({ $ref: '#/$defs/section' }),
      path: '/port',
      bad: 'x',
      rule: 'type',
    },
  };
  afterEach(resetRoom);

  for (const [kind, { count, schemaOf, path, bad, rule }] of Object.entries(KINDS))
    slow.it(`${kind} are counted, and are dropped and compiled again if the heap is short`, () => {
      const bytesAfterUse = (hasRoom: boolean) => {
        fakeRoom(() => hasRoom);
        const policy = policyWith({ properties: membersWith(count, schemaOf), $defs: { section } });
        expect(ruleOf(policy, `m0${path}`, '1')).to.equal('valid');
        const bytesBefore = evictSchemas([policy], Number.POSITIVE_INFINITY);
        for (let n = 1; n < count; n += 1) expect(ruleOf(policy, `m${n}${path}`, '1')).to.equal('valid');
        expect(ruleOf(policy, `m0${path}`, bad)).to.equal(rule);
        return evictSchemas([policy], Number.POSITIVE_INFINITY) - bytesBefore;
      };
      expect(bytesAfterUse(true)).to.be.above(2_000_000);
      expect(bytesAfterUse(false)).to.be.below(2_000_000);
    });
});
