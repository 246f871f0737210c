import { expect } from 'chai';
import { matchesKeyPattern } from '../../../config/document/key-pattern.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';

describe('key patterns', () => {
  const cases: [pattern: string, matches: string[], others: string[]][] = [
    ['db/password', ['db/password', '/db/password', 'db/password/old'], ['db/password2', 'x/db/password']],
    ['db/*', ['db/host', 'db/a/b'], ['db', 'dbx/host']],
    ['db/', ['db/host'], ['db']],
    ['*password', ['password', 'a/b/db_password'], ['password_hint']],
    ['a*a', ['aa', 'a/a'], ['a']],
    ['a.[b]?', ['a.[b]?'], ['axb', 'a.b']],
    ['', [''], ['a']],
  ];
  for (const [pattern, matches, others] of cases)
    it(`"${pattern}" matches ${matches.join(', ')}, but not ${others.join(', ')}`, () => {
      expect([...matches, ...others].filter(path => matchesKeyPattern(pattern, path))).to.deep.equal(matches);
    });

  it('a pattern with many stars does not backtrack', () => {
    expect(matchesKeyPattern(`${'a*'.repeat(200)}b`, 'a'.repeat(1_000))).to.equal(false);
  });

  it('a key is sensitive if it could hold a sensitive path as a JSON object', () => {
    const policies = [{ prefix: '/p/', sensitive: ['db/password'] }];
    expect(['/p/db', '/p/d', '/p/db/host'].filter(key => isSensitive(policies, key))).to.deep.equal([
      '/p/db',
    ]);
  });

  it('a parent key is sensitive only if the pattern names it without a wildcard', () => {
    const masksParent = (pattern: string) => isSensitive([{ prefix: '/p/', sensitive: [pattern] }], '/p/db');
    expect(['db/*', '*/password', 'd*/password'].filter(masksParent)).to.deep.equal(['db/*']);
  });

  it('a key is sensitive if one of its values has a sensitive member, even under a policy below it', () => {
    const [secret, harmless] = ['{"main":{"password":"x"}}', '{"main":{"host":"x"}}'];
    for (const prefix of ['/p/', '/p/db/']) {
      const masks = (...values: (string | null)[]) =>
        isSensitive([{ prefix, sensitive: ['*/password'] }], '/p/db', ...values);
      expect([masks(harmless, secret), masks(harmless, null), masks('password')]).to.deep.equal([
        true,
        false,
        false,
      ]);
    }
  });

  it('in a namespace, the patterns of an enclosing policy include the path to the namespace', () => {
    expect(isSensitive([{ prefix: '/', base: 'db/', sensitive: ['db/password'] }], '/password')).to.equal(
      true,
    );
  });

  it('a key is sensitive if a pattern of any policy above it matches', () => {
    const policies = [{ prefix: '/p/', sensitive: ['*/password'] }, { prefix: '/p/db/' }];
    const keys = ['/p/db/password', '/p/db/host', '/q/db/password'];
    expect(keys.filter(key => isSensitive(policies, key))).to.deep.equal(['/p/db/password']);
  });
});
