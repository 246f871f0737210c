import { expect } from 'chai';
import { Store } from '../../../server/state/store.ts';
import { processesValues } from '../../../server/state/transaction.ts';
import { evaluateConditions } from '../../../server/state/transaction-conditions.ts';
import { MAX_VALUE_CHARACTERS, runToCompletion, WorkMeter } from '../../../server/state/work.ts';
import type { TxnBranches } from '../../../src/wire/key-ops.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { attempt, fill, set, storeAfter, txn, write, yieldsOf } from './stores.ts';

const ALL = { key: '/', to: '0' };

describe('the work of the conditions of a transaction', () => {
  withThresholds({ visitsPerStep: 1_024 });

  const cases: [condition: object, characters: number][] = [
    [{ key: '/00000', value: 'abc' }, 0],
    [{ key: '/00000', value: 'abc', bytes: true }, 8 * (5 + 3)],
    [{ ...ALL, value: 'abc' }, 2 * 3],
    [{ ...ALL, value: 'abcdefg' }, 2 * 5],
  ];
  for (const [condition, characters] of cases) {
    it(`${JSON.stringify(condition)} costs ${characters} characters if two keys have 5 each`, () => {
      const evaluate = (charactersLeft: number) => {
        const meter = new WorkMeter(true);
        meter.chargeCharacters(MAX_VALUE_CHARACTERS - charactersLeft);
        return runToCompletion(
          evaluateConditions(fill(storeAfter(), 2, 'value'), [{ ...condition, is: '>' }], meter),
        );
      };
      expect(evaluate(characters)).to.equal(true);
      if (characters > 0) expect(evaluate(characters - 1)).to.include({ reason: 'tooMuchValueWork' });
    });
  }

  it('from feature level 7 on, conditions beyond the work limit fail the whole transaction', () => {
    // The value is charged but never compared, since `mod` fails first.
    const condition = { key: '/a', mod: 9, value: 'x'.repeat(2 ** 20 - 1), bytes: true };
    const errorAt = (level: number, count: number) => {
      const store = write(new Store(), { op: 'upgrade', level, version: '' }, set('/a'));
      return attempt(store, txn(...Array(count).fill({ ...txn(), if: [condition] }))).error;
    };
    expect([errorAt(7, 512), errorAt(6, 513)]).to.deep.equal([undefined, undefined]);
    expect(errorAt(7, 513))
      .to.include({ code: 'TOO_LARGE', limit: MAX_VALUE_CHARACTERS })
      .and.not.have.property('index');
  });

  it('skipping 1,024 leased keys takes a step', () => {
    const yieldsFor = (count: number) => {
      const store = fill(storeAfter({ op: 'grant', ttl: 5 }), count, 'x', 1);
      return yieldsOf(evaluateConditions(store, [{ ...ALL, skipLeased: true, count: 0 }], new WorkMeter()));
    };
    expect([1_023, 1_024].map(yieldsFor)).to.deep.equal([0, 1]);
  });

  it('a transaction that compares the bytes of a single key processes values', () => {
    const request = { ...txn(), if: [{ key: '/a', value: 'x', bytes: true }] };
    expect(processesValues(request as TxnBranches)).to.equal(true);
  });

  it('a list in a transaction gets only the bytes that earlier results have left', () => {
    const store = fill(storeAfter(), 3, 'x'.repeat(20_000));
    const { results } = attempt(
      store,
      txn(...Array(49).fill({ op: 'get', key: '/00000' }), { op: 'list', values: true }),
    );
    expect(results.at(-1).next).to.equal('/00001');
  });
});
