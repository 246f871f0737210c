import { expect } from 'chai';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import type { Condition, KeyOp } from '../../../src/wire/key-ops.ts';
import type { RequestOf, WriteRequest } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long, slow } from '../../shared/long.ts';

const set = (key: string, value: string, extraFields: object = {}): KeyOp => ({
  op: 'set',
  key,
  value,
  ...extraFields,
});
const remove = (key: string): KeyOp => ({ op: 'remove', key });
const get = (key: string): KeyOp => ({ op: 'get', key });

/** Builds a transaction with `ops` as its `then` branch. `others` may add `if` and `else`. */
function txn(ops: readonly KeyOp[], others: Partial<RequestOf<'txn'>> = {}): RequestOf<'txn'> {
  return { op: 'txn', then: ops, ...others };
}

/** A store in which `/a` was set twice, and `/b` once. */
function populatedStore(): Store {
  const store = new Store();
  for (const key of ['/a', '/a', '/b']) apply(store, { op: 'set', key, value: 'old' });
  return store;
}

function codeOf(outcome: Outcome): string {
  return outcome.ok ? 'ok' : outcome.error.code;
}

describe('transactions', () => {
  it('a condition with `count` notices a removed key, and with `skipLeased` ignores keys with a lease', () => {
    const store = populatedStore();
    const unchanged: Condition = { key: '/', to: '0', count: 2, is: '<', mod: store.rev + 1 };
    const holds = (condition: Condition) => apply(store, txn([], { if: [condition] }));
    expect(holds(unchanged)).to.include({ succeeded: true });
    apply(store, { op: 'set', key: '/leased', value: '', ttl: 60 });
    expect(holds(unchanged)).to.include({ succeeded: false });
    expect(holds({ ...unchanged, skipLeased: true })).to.include({ succeeded: true });
    apply(store, { op: 'remove', key: '/b' });
    expect(holds({ ...unchanged, skipLeased: true })).to.include({ succeeded: false });
    expect(holds({ key: '/x', to: '/y', count: 0 })).to.include({ succeeded: true });
  });

  it('all operations of `then` are applied in one revision, with results in their order', () => {
    const store = populatedStore();
    const ops = [set('/a', '1', { prev: true }), get('/b'), remove('/b'), remove('/none'), set('/c', '2')];
    expect(apply(store, txn(ops))).to.deep.equal({
      ok: true,
      rev: 4,
      succeeded: true,
      results: [
        { mod: 4, prev: { value: 'old', create: 1, mod: 2, version: 2 } },
        { key: '/b', value: 'old', create: 3, mod: 3, version: 1 },
        { removed: 1 },
        { removed: 0 },
        { mod: 4 },
      ],
    });
    expect(store.get('/a')).to.deep.equal({ value: '1', create: 1, mod: 4, version: 3 });
    expect(store.get('/c')).to.deep.equal({ value: '2', create: 4, mod: 4, version: 1 });
    expect(store.rev).to.equal(4);
  });

  it('`else` is applied when a condition fails', () => {
    const store = populatedStore();
    const unmetConditions = {
      if: [
        { key: '/a', mod: 2 },
        { key: '/b', absent: true as const },
      ],
    };
    const outcome = apply(store, txn([set('/a', 'never')], { ...unmetConditions, else: [get('/b')] }));
    expect(outcome).to.deep.include({ ok: true, rev: 3, succeeded: false });
    expect(outcome).to.have.property('results').that.has.length(1);
    expect(apply(store, txn([set('/a', 'never')], unmetConditions))).to.deep.equal({
      ...{ ok: true, rev: 3, succeeded: false, results: [] },
    });
  });

  it('each operation of a transaction sees the writes of those before it', () => {
    const store = populatedStore();
    const ops = [
      set('/a', '1'),
      get('/a'),
      set('/a', '2', { if: [{ version: 3 }] }),
      remove('/b'),
      set('/b', 'new'),
      get('/b'),
      set('/c', 'for a moment'),
      remove('/c'),
      { op: 'list', prefix: '/' } as const,
    ];
    const outcome = apply(store, txn(ops));
    expect(outcome).to.deep.include({ ok: true, rev: 4 });
    const results = outcome.ok ? (outcome.results as object[]) : [];
    expect(results[1]).to.deep.equal({ key: '/a', value: '1', create: 1, mod: 4, version: 3 });
    expect(results[5]).to.deep.equal({ key: '/b', value: 'new', create: 4, mod: 4, version: 1 });
    expect(results[8]).to.deep.equal({ keys: ['/a', '/b'], next: null });
    expect(store.get('/a')).to.deep.equal({ value: '2', create: 1, mod: 4, version: 4 });
    const events = store.history.at(4)?.map(({ key, entry, prev }) => [key, entry?.value, prev?.value]);
    expect(events).to.deep.equal([
      ['/a', '2', 'old'],
      ['/b', 'new', 'old'],
      ['/c', undefined, undefined],
    ]);
  });

  it('a transaction without a write does not advance the revision', () => {
    const store = populatedStore();
    expect(apply(store, txn([get('/a'), remove('/none')]))).to.deep.include({ ok: true, rev: 3 });
    expect(apply(store, txn([]))).to.deep.equal({ ok: true, rev: 3, succeeded: true, results: [] });
  });

  slow.it('a transaction with a failed operation changes nothing', () => {
    const largeValue = 'x'.repeat(500_000);
    for (const [command, code] of [
      [set('/b', '2', { if: [{ mod: 7 }] }), 'CONFLICT'],
      [set('/b', '2', { lease: 9 }), 'LEASE_NOT_FOUND'],
      [get('/big'), 'TOO_LARGE'],
    ] as const) {
      const store = populatedStore();
      for (const key of ['/big', '/big/2', '/big/3']) apply(store, { op: 'set', key, value: largeValue });
      const before = new Store(store);
      const ops = [set('/a', '1'), remove('/b'), set('/c', '1'), remove('/c'), get('/big/2'), get('/big/3')];
      const outcome = apply(
        store,
        txn(code === 'TOO_LARGE' ? [...ops, command] : [...ops.slice(0, 4), command]),
      );
      expect(codeOf(outcome)).to.equal(code);
      if (!outcome.ok)
        expect(outcome.error).to.include({ index: code === 'TOO_LARGE' ? 6 : 4, definite: true });
      expect([...store.entries('')]).to.deep.equal([...before.entries('')]);
      expect([store.hash, store.rev, store.history.lastRev]).to.deep.equal([before.hash, before.rev, 6]);
      apply(store, { op: 'set', key: '/next', value: '' });
      expect(store.history.at(7)).to.have.length(1);
    }
  });

  long.unless(IS_MUTATION_RUN)(
    'a transaction has the same result as its operations run separately, but uses one revision',
    () =>
      withSeed(random => {
        for (let round = 0; round < 300; round += 1) {
          const store = new Store();
          for (let step = 0; step < 20; step += 1) apply(store, randomWrite(random));
          const before = new Store(store);
          const ops = Array.from({ length: random.below(8) }, () => randomWrite(random));
          const outcome = apply(store, txn(ops));
          const reference = new Store(before);
          const outcomes = ops.map(op => apply(reference, op as WriteRequest));
          if (outcome.ok) {
            expect(outcomes.every(({ ok }) => ok)).to.equal(true);
            const values = (target: Store) =>
              [...target.entries('')].map(([key, { value, version }]) => [key, value, version]);
            expect(values(store)).to.deep.equal(values(reference));
            expect(store.rev - before.rev).to.equal(reference.rev > before.rev ? 1 : 0);
          } else {
            expect(outcomes.some(({ ok }) => !ok)).to.equal(true);
            expect(store.hash).to.equal(before.hash);
          }
          expect(replayed(before, store)).to.deep.equal([...store.entries('')]);
        }
      }),
  );
});

/** The state that a watcher reconstructs from a store's last revisions and its state before them. */
function replayed(before: Store, after: Store): unknown[] {
  const observed = new Store(before);
  const map = new Map(observed.entries(''));
  for (let rev = before.rev + 1; rev <= after.rev; rev += 1) {
    for (const { key, entry, prev } of after.history.at(rev) ?? []) {
      expect(prev).to.deep.equal(map.get(key));
      if (entry === undefined) map.delete(key);
      else map.set(key, entry);
    }
  }
  return [...map].sort(([a], [b]) => (a < b ? -1 : 1));
}

function randomWrite(random: Random): Extract<KeyOp, { op: 'set' | 'remove' }> {
  const key = random.pick(['/a', '/a/b', '/b', '/c']);
  const conditions: { if?: Condition[] } = random.chance(0.9)
    ? {}
    : { if: [{ key, ...random.pick([{ exists: true }, { absent: true }] as const) }] };
  if (random.chance(0.6)) return { op: 'set', key, value: String(random.below(9)), ...conditions };
  return random.chance(0.5)
    ? { op: 'remove', key, ...conditions }
    : { op: 'remove', prefix: key, ...conditions };
}
