import { expect } from 'chai';
import { isLargerThan, mayHaveLargeResult, ResultBudget } from '../../../server/state/result-budget.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import { LIMITS, MAX_LARGE_RESULT_CHARACTERS } from '../../../src/wire/limits.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { slow } from '../../shared/long.ts';
import { attempt, fill, set, storeAfter, txn } from './stores.ts';

function chargeOf(charge: (budget: ResultBudget) => void, write: { ticket?: string } = {}): number {
  const budget = new ResultBudget(write);
  charge(budget);
  return budget.maxBytes - budget.bytesLeft;
}

describe('the charges for the results of a write', () => {
  it('the charges of a transaction add up to the JSON of its results', () => {
    for (const [succeeded, results] of [
      [true, []],
      [false, [{ mod: 1 }]],
      [true, [{ mod: 1 }, { removed: 0 }]],
    ] as const) {
      const charged = chargeOf(budget => {
        for (const result of results) budget.charge(result);
        budget.chargeNested(succeeded, results.length);
      });
      expect(charged).to.equal(JSON.stringify({ succeeded, results }).length + 1);
    }
  });

  it('the brackets of a nested transaction count toward the size of the reply', () => {
    const get = { op: 'get', key: '/00000' };
    const overhead = JSON.stringify({ key: get.key, value: '', create: 1, mod: 1, version: 1 }).length + 1;
    const store = fill(storeAfter(), 1, 'x'.repeat(MAX_PAGE_BYTES / 64 - overhead));
    const { error } = attempt(store, txn(...Array(64).fill(get), txn()));
    expect(error).to.include({ code: 'TOO_LARGE', index: 64, limit: MAX_PAGE_BYTES });
  });

  it('with a ticket, each result and entry costs 64 characters besides its key and values', () => {
    const result = {
      results: [
        { key: 'ab', value: 'cde' },
        { prev: { value: 'fghi' } },
        { entries: [{ key: 'j', value: null }] },
      ],
    };
    const characters = 5 * 64 + 10;
    expect(chargeOf(budget => budget.charge(result), { ticket: '' })).to.equal(characters);
    expect(chargeOf(budget => budget.chargeNested(true, 0), { ticket: '' })).to.equal(0);
    expect(new ResultBudget({ ticket: '' }).pageLimit).to.deep.equal({
      maxBytes: MAX_LARGE_RESULT_CHARACTERS,
      isJson: false,
    });
    for (let limit = 0; limit <= characters; limit += 1)
      expect(isLargerThan(result, limit), `limit ${limit}`).to.equal(limit < characters);
  });

  it('measuring a result stops once it exceeds the limit', () => {
    const unread = {
      get value(): string {
        return expect.fail('this entry is beyond the limit');
      },
    };
    expect(isLargerThan({ results: [{ entries: [{}, unread] }] }, 3 * 64 - 1)).to.equal(true);
  });

  slow.it(
    'one large value is exempt where it exceeds the budget, unless it is one of several entries',
    () => {
      const value = 'x'.repeat(LIMITS.line);
      const isExempt = (...results: object[]) =>
        chargeOf(budget => {
          for (const result of results) budget.charge(result);
        }) < 100;
      expect(
        [{ value }, { prev: { value } }, { entries: [{ value }] }].map(result => isExempt(result)),
      ).to.not.include(false);
      expect([isExempt({ entries: [{ value }, {}] }), isExempt({ value }, { value })]).to.deep.equal([
        false,
        false,
      ]);
    },
  );

  it('a large value that fills the budget exactly is charged in full', () => {
    const value = 'x'.repeat(MAX_PAGE_BYTES - '{"value":""},'.length);
    expect(chargeOf(budget => budget.charge({ value }))).to.equal(MAX_PAGE_BYTES);
  });

  it('only a transaction or range removal that returns stored values may have a large result', () => {
    const range = { key: '/a', to: '/b' };
    const large = [
      txn(set('/a'), { op: 'range', ...range }),
      txn(txn(set('/a', 'x', { prev: true }))),
      { op: 'remove', ...range, prev: true },
    ];
    const others = [
      txn(set('/a'), set('/a', 'x', { prev: false }), { op: 'get', key: '/a' }),
      { op: 'remove', ...range },
      { op: 'remove', key: '/a', prev: true },
      set('/a', 'x', { prev: true }),
    ];
    expect(([...large, ...others] as WriteRequest[]).filter(mayHaveLargeResult)).to.deep.equal(large);
  });
});
