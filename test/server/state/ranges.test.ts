import { expect } from 'chai';
import { apply, startLongCommand } from '../../../server/state/commands.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import type { Comparison, Condition, KeyOp, NestedTxn, TxnBranches } from '../../../src/wire/key-ops.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long, slow } from '../../shared/long.ts';

function txn(ops: readonly KeyOp[], overrides: Partial<TxnBranches> = {}): RequestOf<'txn'> & NestedTxn {
  return { op: 'txn', then: ops, ...overrides };
}

type RangeQuery = Extract<KeyOp, { op: 'range' }>;

interface Entry {
  readonly value: string;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

type Keys = ReadonlyMap<string, Entry>;

function compare(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

/** All keys that a selector matches, in order. */
function keysInRange(
  keys: Keys,
  { key, to, prefix }: { key?: string; to?: string; prefix?: string },
): [string, Entry][] {
  const isSelected = (name: string) => {
    if (key === undefined) return name.startsWith(prefix ?? '');
    if (to === undefined) return name === key;
    return compare(name, key) >= 0 && (to === '' || compare(name, to) < 0);
  };
  return [...keys].filter(([name]) => isSelected(name)).sort(([a], [b]) => compare(a, b));
}

function passes(order: number, comparison: Comparison = '='): boolean {
  return { '=': order === 0, '!=': order !== 0, '<': order < 0, '>': order > 0 }[comparison];
}

function holds(keys: Keys, condition: Condition): boolean {
  const { is, value } = condition;
  const found = keysInRange(keys, condition).map(([, entry]) => entry);
  return (found.length === 0 ? [undefined] : found).every(entry => {
    for (const name of ['mod', 'create', 'version'] as const) {
      const number = condition[name];
      if (number !== undefined && !passes((entry?.[name] ?? 0) - number, is)) return false;
    }
    return value === undefined || (entry !== undefined && passes(compare(entry.value, value), is));
  });
}

/** A naive model of a transaction. All conditions are evaluated against the state before it. */
class Model {
  keys = new Map<string, Entry>();
  rev = 0;
  #hasChanged = false;

  txn(branches: TxnBranches): object {
    this.#hasChanged = false;
    const keys = new Map(this.keys);
    const { succeeded, results } = this.#applyTxn(keys, branches);
    this.keys = keys;
    if (this.#hasChanged) this.rev += 1;
    return { ok: true, rev: this.rev, succeeded, results };
  }

  #applyTxn(keys: Map<string, Entry>, { if: conditions = [], then, else: others = [] }: TxnBranches) {
    const succeeded = conditions.every(condition => holds(this.keys, condition));
    return { succeeded, results: (succeeded ? then : others).map(op => this.#applyOp(keys, op)) };
  }

  #applyOp(keys: Map<string, Entry>, op: KeyOp): object {
    const mod = this.rev + 1;
    if (op.op === 'txn') return this.#applyTxn(keys, op);
    if (op.op === 'range') return rangeOf(keys, op);
    if (op.op === 'set') {
      const { create = mod, version = 0 } = keys.get(op.key) ?? {};
      keys.set(op.key, { value: op.value, create, mod, version: version + 1 });
      this.#hasChanged = true;
      return { mod };
    }
    if (op.op !== 'remove') throw new Error(op.op);
    const found = keysInRange(keys, op);
    for (const [key] of found) keys.delete(key);
    this.#hasChanged ||= found.length > 0;
    const entries = found.map(([key, entry]) => ({ key, ...entry }));
    return { removed: found.length, ...(op.prev && found.length > 0 && { entries }) };
  }
}

function rangeOf(keys: Keys, query: Omit<RangeQuery, 'op'>): object {
  const matching = keysInRange(keys, query);
  const { by = 'key', desc, limit = 1_000, only } = query;
  const { minMod = 0, maxMod = 1e9, minCreate = 0, maxCreate = 1e9 } = query;
  const filtered = matching
    .filter(([, { mod }]) => mod >= minMod && mod <= maxMod)
    .filter(([, { create }]) => create >= minCreate && create <= maxCreate);
  const order = ([a, entryA]: [string, Entry], [b, other]: [string, Entry]) =>
    by === 'key'
      ? compare(a, b)
      : by === 'value'
        ? compare(entryA.value, other.value)
        : entryA[by] - other[by];
  filtered.sort((a, b) => (desc ? order(b, a) : order(a, b)));
  if (only === 'count') return { entries: [], count: matching.length, more: false };
  const entries = filtered
    .slice(0, limit)
    .map(([key, entry]) => ({ key, ...entry, ...(only && { value: null }) }));
  return { entries, count: matching.length, more: filtered.length > limit };
}

const PARTS = ['a', 'b', 'ab', '\0', '\uff5e', '\u{1f600}', '0'];

function key(random: Random): string {
  return Array.from({ length: 1 + random.below(3) }, () => random.pick(PARTS)).join('/');
}

function target(random: Random): { key: string; to?: string } {
  if (random.chance(0.4)) return { key: key(random) };
  return { key: key(random), to: random.chance(0.2) ? '' : key(random) };
}

function condition(random: Random, rev: number): Condition {
  const number = random.below(rev + 2);
  const test = random.pick([
    ...[
      { mod: number },
      { create: number },
      { version: random.below(3) },
      { value: String(random.below(5)) },
    ],
    { mod: number, version: 1 },
  ]);
  const comparison = random.pick(['=', '!=', '<', '>'] as const);
  return { ...target(random), ...test, ...(random.chance(0.8) && { is: comparison }) };
}

function query(random: Random, rev: number): Omit<RangeQuery, 'op'> {
  const maybe = <Value>(name: string, value: Value) => (random.chance(0.3) ? { [name]: value } : {});
  return {
    ...target(random),
    ...maybe('limit', 1 + random.below(4)),
    ...maybe('by', random.pick(['key', 'version', 'create', 'mod', 'value'])),
    ...maybe('desc', random.chance(0.7)),
    ...maybe('only', random.pick(['keys', 'count'])),
    ...maybe(random.pick(['minMod', 'maxMod', 'minCreate', 'maxCreate']), random.below(rev + 2)),
  };
}

function branches(random: Random, rev: number, depth = 0): TxnBranches {
  const op = (): KeyOp => {
    if (depth < 3 && random.chance(0.2)) return { op: 'txn', ...branches(random, rev, depth + 1) };
    if (random.chance(0.3)) return { op: 'range', ...query(random, rev) };
    if (random.chance(0.6)) return { op: 'set', key: key(random), value: String(random.below(5)) };
    const selection = random.chance(0.8) ? target(random) : { prefix: key(random) };
    return { op: 'remove', ...selection, ...(random.chance(0.5) && { prev: true }) };
  };
  const ops = () => Array.from({ length: random.below(5) }, op);
  return {
    then: ops(),
    ...(random.chance(0.5) && { else: ops() }),
    ...(random.chance(0.6) && {
      if: Array.from({ length: 1 + random.below(2) }, () => condition(random, rev)),
    }),
  };
}

interface RangeResult {
  readonly entries: readonly Entry[];
  readonly error: object;
}

describe('ranges and nested transactions', () => {
  long.unless(IS_MUTATION_RUN)(
    'ranges and nested transactions behave like a plain map under random commands',
    () =>
      withSeed(random => {
        const [store, model] = [new Store(), new Model()];
        /** The keys at each revision. */
        const keysByRevision: Keys[] = [model.keys];
        for (let count = 0; count < 600; count += 1) {
          const request: RequestOf<'txn'> = { op: 'txn', ...branches(random, store.rev) };
          expect(apply(store, request), JSON.stringify(request)).to.deep.equal(model.txn(request));
          keysByRevision[store.rev] = model.keys;
          const pastRev = random.below(keysByRevision.length);
          const before = query(random, pastRev);
          const old = readStore(store, { op: 'range', ...before, rev: pastRev });
          expect(old, JSON.stringify([pastRev, before])).to.deep.include(
            rangeOf(keysByRevision[pastRev] ?? new Map(), before),
          );
          const randomQuery = query(random, store.rev);
          const { ok, rev, ...found } = readStore(store, { op: 'range', ...randomQuery }) as {
            ok: true;
            rev: number;
          };
          expect(found, JSON.stringify(randomQuery)).to.deep.equal(rangeOf(model.keys, randomQuery));
        }
        expect([...store.entries('')]).to.deep.equal(keysInRange(model.keys, {}));
      }),
  );

  it('a range at a compacted or future revision is rejected', () => {
    const store = new Store(undefined, { revisions: 2, characters: 1_000 });
    for (const value of ['1', '2', '3', '4']) apply(store, { op: 'set', key: '/a', value });
    const readAt = (rev: number) =>
      readStore(store, { op: 'range', key: '/a', rev }) as unknown as RangeResult;
    expect([2, 3, 4].map(rev => readAt(rev).entries[0]?.value)).to.deep.equal(['2', '3', '4']);
    expect(readAt(1).error).to.include({ code: 'COMPACTED', compacted: 2 });
    expect(readAt(5).error).to.include({ code: 'FUTURE_REV', rev: 4 });
  });

  slow.it('a transaction reads a bounded number of keys', () => {
    const store = new Store();
    for (let n = 0; n < 2_048; n += 1) store.put(`/k/${n}`, '');
    store.commit();
    const first = { op: 'range', key: '/k/', to: '/k0', limit: 1 } as const;
    const inner = (times: number) => txn(Array.from({ length: times }, () => first));
    const times = [inner(128), inner(128), inner(128), inner(128)];
    expect(apply(store, txn(times))).to.include({ ok: true });
    const outcome = apply(store, txn([{ op: 'set', key: '/a', value: '' }, ...times, first]));
    expect(outcome).to.have.nested.property('error.code', 'TOO_LARGE');
    expect(store.get('/a')).to.equal(undefined);
  });

  slow.it('a condition on many keys and a large range removal both run incrementally', () => {
    const wholeRange = { key: '/k/', to: '/k0' };
    const removal = { op: 'remove', ...wholeRange } as const;
    const inner = txn([removal], { if: [{ key: '/k/1', exists: true }] });
    for (const command of [txn([], { if: [{ ...wholeRange, version: 1 }] }), txn([inner]), removal]) {
      const store = new Store();
      for (let n = 0; n < 5_000; n += 1) store.put(`/k/${n}`, '');
      store.commit();
      const work = startLongCommand(store, command);
      let steps = 0;
      while (work?.next().done === false) steps += 1;
      expect(steps, JSON.stringify(command)).to.be.at.least(3);
    }
  });
});
