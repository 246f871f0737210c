import { expect } from 'chai';
import { readRangeInSteps } from '../../../server/state/queries.ts';
import type { Store } from '../../../server/state/store.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { attempt, fill, read, set, storeAfter, txn, yieldsOf } from './stores.ts';

const policyFor = (prefix: string, rule: object) => ({
  op: 'set-policy',
  prefix,
  schema: JSON.stringify({ type: 'object', additionalProperties: rule }),
});
const INTEGERS = policyFor('/', { type: 'integer' });

function pageOf(store: Store, query: object = {}): { keys: string[]; next: string | null } {
  const { violations, next } = read(store, { op: 'validate', ...query });
  return { keys: violations.map(({ key }: { key: string }) => key), next };
}

describe('validating stored keys', () => {
  const test = long.unless(IS_MUTATION_RUN);

  test('a page has the invalid keys with the prefix, after the cursor', () => {
    const store = storeAfter(INTEGERS, ...['/a', '/b1', '/b2', '/c'].map(key => set(key)), set('/b3', '7'));
    const keysAfter = (after?: string) => pageOf(store, { prefix: '/b', after }).keys.join(' ');
    expect([undefined, '/', '/b1', '/b10', '/b2'].map(keysAfter)).to.deep.equal([
      '/b1 /b2',
      '/b1 /b2',
      '/b2',
      '/b2',
      '',
    ]);
    expect(read(store, { op: 'validate', prefix: '/b3' })).to.deep.equal({
      ok: true,
      rev: 6,
      violations: [],
      next: null,
    });
  });

  test('a value is checked against each policy from the longest prefix on, until one rejects it', () => {
    const store = storeAfter(
      policyFor('/a/', { type: 'integer', maximum: 5 }),
      policyFor('/a', { type: 'integer', minimum: 9 }),
    );
    const prefixesFor = (value: string) =>
      read(store, { op: 'validate', key: '/a/x', value }).violations.map(
        ({ prefix }: { prefix: string }) => prefix,
      );
    expect(['7', '3'].map(prefixesFor)).to.deep.equal([['/a/'], ['/a']]);
  });

  test('a page ends after 100 violations', () => {
    const pages = [100, 101].map(count => pageOf(fill(storeAfter(INTEGERS), count)));
    expect(pages.map(({ keys, next }) => `${keys.length} ${next}`)).to.deep.equal(['100 null', '100 /00099']);
  });

  test('a page ends after 50,000 keys without a schema', () => {
    const entry = { value: '', create: 1, mod: 1, version: 1 };
    const pairs = Array.from({ length: 50_001 }, (_, index) => [`${index + 1}`, entry]);
    expect(pageOf(Object.assign(storeAfter(), { entriesInRange: () => pairs })).next).to.equal('50000');
  });

  it('each stored key is validated in a step of its own', () => {
    expect(yieldsOf(readRangeInSteps(fill(storeAfter(), 3), { op: 'validate' }))).to.equal(3);
  });
});

describe('the violations that the leader has logged with a write', () => {
  const violation = (rule: string, fields: object = {}) => ({
    key: '/a',
    prefix: '/',
    rule,
    reason: 'is bad',
    ...fields,
  });

  it('a violation with an index rejects only that operation, and one without rejects the first', () => {
    const command = txn({ op: 'get', key: '/a' }, set('/a'), set('/b'), set('/c'));
    const errorFor = (...violations: object[]) => attempt(storeAfter(), { ...command, violations }).error;
    expect(errorFor(violation('r', { index: 1 }))).to.include({ code: 'BAD_REQUEST', rule: 'r', index: 2 });
    expect(errorFor(violation('r'))).to.include({ index: 1 });
    expect(errorFor(violation('first', { index: 2 }), violation('second', { index: 2 }))).to.include({
      rule: 'first',
    });
  });

  it('a violation of an operation in the other branch has no effect', () => {
    const command = { ...txn(set('/a')), else: [set('/b')], violations: [violation('r', { index: 1 })] };
    expect(attempt(storeAfter(), command).ok).to.equal(true);
  });

  it('an add is rejected only if its sum is within the inclusive range of a violation', () => {
    const violations = [
      violation('low', { to: 1 }),
      violation('middle', { from: 4, to: 5 }),
      violation('high', { from: 8 }),
    ];
    const ruleFor = (by: number) =>
      attempt(storeAfter(), { op: 'add', key: '/a', by, violations }).error?.rule ?? 'ok';
    expect([1, 2, 3, 4, 5, 6, 8].map(ruleFor).join(' ')).to.equal('low ok ok middle middle ok high');
  });
});
