import { expect } from 'chai';
import { evictSchemas, loadSchema, schemaCacheVersion } from '../../../src/schema/policy-schemas.ts';
import { runToCompletion } from '../../../src/state/work.ts';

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
