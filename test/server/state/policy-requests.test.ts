import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { startLongCommand } from '../../../server/state/commands.ts';
import { visitsManyVersions } from '../../../server/state/policy-requests.ts';
import type { Store } from '../../../server/state/store.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import { ANN, attempt, fakeSize, read, set, storeAfter, storeWithAnn, write } from './stores.ts';

const setPolicy = (prefix: string, fields: object = {}) => ({ op: 'set-policy', prefix, ...fields });

function pageOf(store: Store, query: object = {}, login?: number): string {
  const { policies, next } = read(store, { op: 'policies', ...query }, login);
  return `${policies.map(({ prefix }: { prefix: string }) => prefix).join(' ')}, next ${next}`;
}

describe('changing policies', () => {
  it('at the limit of 1,000 policies, existing ones can be changed but none can be added', () => {
    const codeAt = (size: number, prefix: string) => {
      const store = storeAfter(setPolicy('/old'));
      fakeSize(store.policies, size);
      return attempt(store, setPolicy(prefix)).error?.code ?? 'ok';
    };
    expect([codeAt(999, '/new'), codeAt(1_000, '/old'), codeAt(1_000, '/new')]).to.deep.equal([
      'ok',
      'ok',
      'BUSY',
    ]);
  });

  it('removing a policy that does not exist is an error', () => {
    const { error } = attempt(storeAfter(setPolicy('/a')), { op: 'remove-policy', prefix: '/' });
    expect(error).to.include({ code: 'BAD_REQUEST', field: 'prefix' });
  });

  it('a policy takes 200 bytes besides its JSON, and its replacement leaves no trace', () => {
    const { policies } = storeAfter(
      setPolicy('/a', { keepVersions: 1 }),
      setPolicy('/b'),
      setPolicy('/a', { unset: ['keepVersions'] }),
    );
    expect(policies.bytes).to.equal(2 * (200 + '{"prefix":"/a"}'.length));
    expect(String(policies.digest)).to.equal(
      String(storeAfter(setPolicy('/b'), setPolicy('/a')).policies.digest),
    );
  });

  it('a key has the schemas of all its prefixes, and the version count of the longest that sets one', () => {
    const { policies } = storeAfter(
      setPolicy('/a/b/c', { schema: '{}' }),
      setPolicy('/a/b', { sensitive: ['x'] }),
      setPolicy('/a', { keepVersions: 3 }),
      setPolicy('/', { keepVersions: 5, schema: '{}' }),
    );
    expect(policies.schemasOf('/a/b/c/d').map(({ prefix }) => prefix)).to.deep.equal(['/a/b/c', '/']);
    expect(['/a/b/c', '/b', 'x', '.'].map(key => policies.keepVersionsOf(key))).to.deep.equal([3, 5, 0, 0]);
  });

  it('versions stop being known from a policy once it no longer keeps them', () => {
    const store = storeAfter(setPolicy('/a', { keepVersions: 1 }), setPolicy('/b'));
    expect([...store.versions.starts.keys()]).to.deep.equal(['/a']);
    expect(write(store, setPolicy('/a', { unset: ['keepVersions'] })).versions.starts.size).to.equal(0);
  });

  it('a purge or policy change runs in steps only if its range has many kept changes', () => {
    const store = storeAfter(
      setPolicy('/', { keepVersions: 5 }),
      set('/a'),
      set('/a'),
      set('/ab'),
      set('/b'),
    );
    const purge = { op: 'purge', prefix: '/a' } as const;
    expect([3, 4].map(count => visitsManyVersions(store, purge, count))).to.deep.equal([true, false]);
    for (const command of [purge, setPolicy('/'), { op: 'remove-policy', prefix: '/' }])
      expect(startLongCommand(store, command as Command)).to.equal(undefined);
  });
});

describe('listing policies', () => {
  const POLICIES = ['/c', '/a/x', '/', '/a', '/b'].map(prefix => setPolicy(prefix));

  it('a page has the policies that overlap the prefix, in order, after the cursor and up to the limit', () => {
    const store = storeAfter(...POLICIES);
    expect(pageOf(store, { prefix: '/a/' })).to.equal('/ /a /a/x, next null');
    expect(pageOf(store, { limit: 2 })).to.equal('/ /a, next /a');
    expect(pageOf(store, { limit: 2, after: '/a' })).to.equal('/a/x /b, next /b');
    expect(pageOf(store, { limit: 2, after: '/a/x' })).to.equal('/b /c, next null');
  });

  it('a user sees the policies for keys that any permission covers, and an administrator sees all', () => {
    const store = storeWithAnn({ read: ['/b/'], write: ['/c/'] }, ...POLICIES);
    expect(pageOf(store, {}, ANN)).to.equal('/ /b /c, next null');
    expect(pageOf(store, {}, 2)).to.equal('/ /a /a/x /b /c, next null');
    write(store, { op: 'access', on: false, by: 2 });
    expect(pageOf(store, {}, ANN), 'without access control').to.equal('/ /a /a/x /b /c, next null');
  });

  it('a page is filled exactly to the size of a line', () => {
    const pageWith = (extraBytes: number) => {
      const store = storeAfter(setPolicy('/a'), setPolicy('/b'));
      const schema = 'x'.repeat(MAX_PAGE_BYTES / 2 - '{"prefix":"/a","schema":""},'.length + extraBytes);
      store.policies.all = () => ['/a', '/b'].map(prefix => ({ prefix, schema, isStandard: true }));
      return pageOf(store);
    };
    expect([0, 1].map(pageWith)).to.deep.equal(['/a /b, next null', '/a, next /a']);
  });
});
