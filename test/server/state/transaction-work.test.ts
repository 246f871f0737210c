import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply, startLongCommand } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { MAX_VALUE_CHARACTERS } from '../../../server/state/work.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import type { KeyOp, NestedTxn } from '../../../src/wire/key-ops.ts';
import { byCodePoint } from '../../../src/wire/key-order.ts';
import { MAX_SCANNED_KEYS } from '../../../src/wire/limits.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

const ALL = { key: '/k', to: '/l' } as const;

function times<Item>(count: number, item: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => item(index));
}

/** Builds a transaction, splitting the operations into nested transactions if there are more than 128. */
function txn(then: readonly KeyOp[]): NestedTxn {
  if (then.length <= 128) return { op: 'txn', then };
  return txn(times(Math.ceil(then.length / 128), index => txn(then.slice(index * 128, (index + 1) * 128))));
}

function storeWith(values: readonly string[], level: number = FEATURE_LEVEL.boundedTransactions): Store {
  const store = new Store();
  apply(store, { op: 'upgrade', level, version: '' });
  for (const [index, value] of values.entries()) apply(store, { op: 'set', key: `/k${index}`, value });
  return store;
}

/** Applies a command as a node does, and counts the steps between which it can send heartbeats. */
function inSteps(store: Store, command: Command): { reply: Outcome; steps: number } {
  const work = startLongCommand(store, command);
  if (work === undefined) return { reply: apply(store, command), steps: 1 };
  for (let steps = 1; ; steps += 1) {
    const { done, value } = work.next();
    if (done === true) return { reply: value, steps };
  }
}

/** Expects a rejection that names the limit, and a rollback of the write that precedes the operations. */
function expectRejected(store: Store, ops: readonly KeyOp[], limit: number): void {
  const before = [store.hash, store.size];
  const { reply } = inSteps(store, txn([{ op: 'add', key: '/counter', by: 1, ttl: 60 }, ...ops]));
  expect(reply.ok || reply.error).to.include({ code: 'TOO_LARGE', definite: true, limit });
  expect([store.hash, store.size]).to.deep.equal(before);
}

describe('the work limit of a transaction', function () {
  this.timeout(120_000);
  const sortByValue = { op: 'range', ...ALL, by: 'value', limit: 1, only: 'keys' } as const;

  long.unless(IS_MUTATION_RUN)('sorts over large similar values are accepted, and run in many steps', () => {
    const store = storeWith(times(15, index => `${'x'.repeat(999_000)}${99 - index}`));
    const { reply, steps } = inSteps(store, txn(times(128, () => sortByValue)));
    expect(reply).to.have.nested.property('results[127].entries[0].key', '/k14');
    expect(steps).to.be.at.least(128 * 7);
  });

  long.unless(IS_MUTATION_RUN)(
    'sorting by value counts the characters of the values towards the work limit',
    () => {
      const store = storeWith(times(64, index => String(index).padEnd(2 ** 19, '.')));
      const allowed = MAX_VALUE_CHARACTERS / (64 * 2 ** 19);
      expect(apply(store, txn(times(allowed, () => sortByValue))).ok).to.equal(true);
      expectRejected(
        store,
        times(allowed + 1, () => sortByValue),
        MAX_VALUE_CHARACTERS,
      );
    },
  );

  long.it('value conditions on a range count towards the work limit, also in nested transactions', () => {
    const value = 'b'.repeat(2 ** 13);
    const store = storeWith(times(2 ** 13, () => `a${value}`));
    const inner: NestedTxn = { ...txn([]), if: times(2, () => ({ ...ALL, is: '<', value })) };
    expect(apply(store, txn(times(32, () => inner))).ok).to.equal(true);
    expectRejected(
      store,
      times(33, () => inner),
      MAX_VALUE_CHARACTERS,
    );
  });

  it('a set that keeps a large value counts towards the work limit of a transaction', () => {
    const store = storeWith(['x'.repeat(2 ** 19)]);
    const keepValue = { op: 'set', key: '/k0', value: '', keep: 'value' } as const;
    const { reply, steps } = inSteps(store, txn(times(1_024, () => keepValue)));
    expect([reply.ok, steps >= 1_024]).to.deep.equal([true, true]);
    expectRejected(
      store,
      times(1_025, () => keepValue),
      MAX_VALUE_CHARACTERS,
    );
  });

  long.it('scans of keys that the transaction creates are bounded from feature level 7 on', () => {
    const creates = times(2_048, (index): KeyOp => ({ op: 'set', key: `/k${index}`, value: '' }));
    const scans = (count: number) => times(count, (): KeyOp => ({ op: 'range', ...ALL, maxMod: 0 }));
    const allowed = MAX_SCANNED_KEYS / creates.length;
    const { reply, steps } = inSteps(storeWith([]), txn([...creates, ...scans(allowed)]));
    expect([reply.ok, steps >= allowed]).to.deep.equal([true, true]);
    expectRejected(storeWith([]), [...creates, ...scans(allowed + 1)], MAX_SCANNED_KEYS);
    expect(apply(storeWith([], 6), txn([...creates, ...scans(allowed + 1)])).ok).to.equal(true);
  });

  long.unless(IS_MUTATION_RUN)(
    'from feature level 7 on, a count-only range is charged for one sixteenth of its keys',
    () => {
      const creates = times(8_192, (index): KeyOp => ({ op: 'set', key: `/k${index}`, value: '' }));
      // These scans are charged in full but stop at once. They leave enough of the limit for 16 count-only ranges.
      const scan = { op: 'range', ...ALL, minMod: 1, limit: 1 } as const;
      const ops = [
        ...creates,
        ...times(MAX_SCANNED_KEYS / creates.length - 1, () => scan),
        ...times(16, (): KeyOp => ({ op: 'range', ...ALL, only: 'count' })),
      ];
      const overLimitOps = [...ops, { op: 'range', ...ALL, limit: 1 } as const];
      expect(apply(storeWith([]), txn(ops)).ok).to.equal(true);
      expectRejected(storeWith([]), overLimitOps, MAX_SCANNED_KEYS);
      expect(apply(storeWith([], 6), txn(overLimitOps)).ok).to.equal(true);
    },
  );

  long.unless(IS_MUTATION_RUN)('long strings with a common prefix compare like their UTF-8 bytes', () =>
    withSeed(random => {
      const parts = ['a', 'b', 'é', '\uff5e', '😀'];
      for (let round = 0; round < 300; round += 1) {
        const prefix = random.pick(parts).repeat(random.pick([0, 60, 250, 4_090, 65_530]) + random.below(10));
        const [a = '', b = ''] = times(2, () => prefix + random.text(parts, 3) + random.pick(['', prefix]));
        expect(Math.sign(byCodePoint(a, b))).to.equal(Buffer.compare(Buffer.from(a), Buffer.from(b)));
      }
    }),
  );
});
