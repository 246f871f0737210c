import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply, startLongCommand } from '../../../server/state/commands.ts';
import { Digest, fingerprintOf, hashOf as hashOfEntry, hashOfNumbers } from '../../../server/state/digest.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import { TreeBuilder } from '../../../server/state/tree-builder.ts';
import type { Condition } from '../../../src/wire/key-ops.ts';
import type { KeyWrite, RequestOf } from '../../../src/wire/ops.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long, RUNS_LONG_TESTS } from '../../shared/long.ts';

interface Entry {
  readonly value: string;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

type KeyRead = RequestOf<'get'> | RequestOf<'list'>;

/** A naive reference model of the store: a Map, with all keys sorted again for every list. */
class Model {
  rev = 0;
  readonly map: Map<string, Entry>;

  constructor(map = new Map<string, Entry>(), rev = 0) {
    this.map = map;
    this.rev = rev;
  }

  apply(request: KeyWrite): object {
    for (const condition of request.if ?? []) {
      const key = condition.key ?? request.key ?? '';
      if (!this.#holds(condition, this.map.get(key)))
        return { conflict: key, mod: this.map.get(key)?.mod ?? 0 };
    }
    if (request.op === 'set') {
      this.rev += 1;
      const old = this.map.get(request.key);
      const { value } = request;
      this.map.set(request.key, {
        ...{ value, create: old?.create ?? this.rev, mod: this.rev, version: (old?.version ?? 0) + 1 },
      });
      return { ok: true, rev: this.rev, mod: this.rev, ...(request.prev ? { prev: old ?? null } : {}) };
    }
    const { key, prefix } = request;
    const keysToRemove = [...this.map.keys()].filter(name =>
      key === undefined ? name.startsWith(prefix ?? '') : name === key,
    );
    for (const name of keysToRemove) this.map.delete(name);
    if (keysToRemove.length > 0) this.rev += 1;
    return { ok: true, rev: this.rev, removed: keysToRemove.length };
  }

  replyTo(request: KeyRead): object {
    const absent = { value: null, create: 0, mod: 0, version: 0 };
    if (request.op === 'get') {
      return { ok: true, rev: this.rev, key: request.key, ...(this.map.get(request.key) ?? absent) };
    }
    const { prefix = '', depth = Number.POSITIVE_INFINITY, limit = 1_000, after = '', values } = request;
    const names = new Set<string>();
    for (const key of this.map.keys())
      if (key.startsWith(prefix)) names.add(truncateToDepth(key, prefix, depth));
    const sorted = [...names].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
    const rest = sorted.filter(name => Buffer.compare(Buffer.from(name), Buffer.from(after)) > 0);
    const page = rest.slice(0, limit);
    const next = rest.length > limit ? (page.at(-1) ?? null) : null;
    if (!values) return { ok: true, rev: this.rev, keys: page, next };
    const entries = page.map(key => ({ key, ...(this.map.get(key) ?? absent) }));
    return { ok: true, rev: this.rev, entries, next };
  }

  #holds(condition: Condition, entry: Entry | undefined): boolean {
    return (
      (condition.mod === undefined || condition.mod === (entry?.mod ?? 0)) &&
      (condition.create === undefined || condition.create === (entry?.create ?? 0)) &&
      (condition.version === undefined || condition.version === (entry?.version ?? 0)) &&
      (condition.value === undefined || condition.value === entry?.value) &&
      !(condition.absent && entry) &&
      !(condition.exists && !entry)
    );
  }
}

/** Returns the key, or its ancestor directory if the key is more than `depth` levels below the prefix. */
function truncateToDepth(key: string, prefix: string, depth: number): string {
  const suffix = key.slice(prefix.length);
  const slash = suffix.startsWith('/') && !prefix.endsWith('/') ? '/' : '';
  const levels = suffix.slice(slash.length).split('/');
  if (levels.length <= depth) return key;
  return `${prefix}${slash}${levels.slice(0, depth).join('/')}/`;
}

const KEY_SEGMENTS = ['a', 'b', 'ab', '', '\uff5e', '\u{1f600}', '0'];

function randomKey(random: Random): string {
  const parts = Array.from({ length: 1 + random.below(4) }, () => random.pick(KEY_SEGMENTS));
  return parts.join('/') || 'a';
}

function randomConditions(random: Random, index: number): { if?: Condition[] } {
  if (random.chance(0.6)) return {};
  const randomCondition = (): Condition => ({
    key: randomKey(random),
    ...random.pick<Condition>([
      ...([
        { absent: true },
        { exists: true },
        { mod: random.below(index + 2) },
        { create: random.below(index + 2) },
      ] as const),
      ...([
        { version: random.below(3) },
        { value: String(random.below(5)) },
        { exists: true, version: 1 },
      ] as const),
    ]),
  });
  return { if: Array.from({ length: random.below(3) }, randomCondition) };
}

function randomWrite(random: Random, index: number): KeyWrite {
  const common = randomConditions(random, index);
  if (random.chance(0.7)) {
    return {
      op: 'set',
      key: randomKey(random),
      value: String(random.below(5)),
      prev: random.chance(0.3),
      ...common,
    };
  }
  if (random.chance(0.8)) return { op: 'remove', key: randomKey(random), ...common };
  return { op: 'remove', prefix: randomKey(random), ...common };
}

function randomRead(random: Random): KeyRead {
  if (random.chance(0.4)) return { op: 'get', key: randomKey(random) };
  return {
    op: 'list',
    prefix: random.chance(0.4) ? '' : randomKey(random),
    values: random.chance(0.5),
    ...(random.chance(0.5) ? { depth: 1 + random.below(4) } : {}),
    ...(random.chance(0.5) ? { limit: 1 + random.below(5) } : {}),
    ...(random.chance(0.4) ? { after: randomKey(random) } : {}),
  };
}

/** An outcome without its error message. */
function withoutMessage(outcome: ReturnType<typeof apply>): object {
  return outcome.ok ? outcome : { conflict: outcome.error.key, mod: outcome.error.mod };
}

/** The hash of a store with these entries, computed from scratch. */
function hashOf({ map, rev }: Model): string {
  const digest = new Digest();
  for (const [name, entry] of map) digest.toggle(hashOfEntry(name, entry));
  digest.toggle(hashOfNumbers(0, 0, 0));
  return `${digest}-${rev}`;
}

describe('B-trees bulk-loaded from sorted keys', () => {
  long.unless(IS_MUTATION_RUN)(
    'a bulk-loaded tree has all its keys in valid nodes, and accepts writes like any other',
    () => {
      for (const size of [0, 1, 31, 32, 33, 64, 1_023, 1_024, 1_025, 40_000]) {
        const builder = new TreeBuilder<number, string>((a, b) => a - b);
        for (let key = 0; key < size; key += 1) expect(builder.add(2 * key, `${key}`)).to.equal(true);
        const tree = builder.finish();
        expect(tree.size).to.equal(size);
        tree.checkValid(true);
        const copy = tree.clone();
        for (let key = 1; key < 2 * size; key += 74) tree.set(key, 'between');
        for (let key = 0; key < 2 * size; key += 6) tree.delete(key);
        tree.checkValid(true);
        expect(copy.keysArray()).to.deep.equal(Array.from({ length: size }, (_, key) => 2 * key));
      }
    },
  );

  it('bulk loading rejects a key that is out of order', () => {
    const builder = new TreeBuilder<number, undefined>((a, b) => a - b);
    expect([3, 3, 2, 4].map(key => builder.add(key, undefined))).to.deep.equal([true, false, false, true]);
    expect(builder.finish().keysArray()).to.deep.equal([3, 4]);
  });
});

describe('the store', () => {
  it('long values hash the same as in earlier releases', () => {
    const hashes = [
      'configuration '.repeat(2_000),
      `${'x'.repeat(9_000)}é${'y'.repeat(9_000)}`,
      '設定'.repeat(6_000),
    ]
      .map(value => [value, hashOfEntry('/a', { value, create: 3, mod: 9, version: 4 }, 2)] as const)
      .map(([value, hash]) => [hash, fingerprintOf({ op: 'set', value })]);
    expect(hashes).to.deep.equal([
      [
        { high: -1615274402, low: -731311640 },
        { high: -1192902522, low: -1205983895 },
      ],
      [
        { high: 1172357864, low: -107162707 },
        { high: 954727495, low: 1328850019 },
      ],
      [
        { high: -1911219222, low: -714615625 },
        { high: 1898944555, low: 1508946045 },
      ],
    ]);
  });

  // Exercises of `npm run learn` run this test, so it must not be a long one.
  it('the store behaves like a plain map under random commands', () =>
    withSeed(random => {
      for (let run = 0; run < (RUNS_LONG_TESTS ? 50 : 8); run += 1) {
        const store = new Store();
        const model = new Model();
        for (let step = 0; step < 150; step += 1) {
          const write = randomWrite(random, model.rev);
          expect(withoutMessage(apply(store, write)), JSON.stringify(write)).to.deep.equal(
            model.apply(write),
          );
          const query = randomRead(random);
          expect(readStore(store, query), JSON.stringify(query)).to.deep.equal(model.replyTo(query));
          expect([store.rev, store.size]).to.deep.equal([model.rev, model.map.size]);
        }
      }
    }));

  it('copies of a store change independently, and each copy’s hash matches its content', () =>
    withSeed(random => {
      for (let run = 0; run < (RUNS_LONG_TESTS ? 20 : 4); run += 1) {
        const pairs = [{ store: new Store(), model: new Model() }];
        for (let step = 0; step < 200; step += 1) {
          const { store, model } = random.pick(pairs);
          if (random.chance(0.05))
            pairs.push({ store: new Store(store), model: new Model(new Map(model.map), model.rev) });
          const write = randomWrite(random, model.rev);
          expect(withoutMessage(apply(store, write))).to.deep.equal(model.apply(write));
        }
        for (const { store, model } of pairs) {
          expect(store.hash).to.equal(hashOf(model));
          const listAll = { op: 'list', values: true, limit: 10_000 } as const;
          expect(readStore(store, listAll)).to.deep.equal(model.replyTo(listAll));
        }
      }
    }));

  long.it('copies of a large store change independently', () =>
    withSeed(random => {
      const versions = [{ store: new Store(), model: new Map<string, string>() }];
      for (let step = 0; step < 30_000; step += 1) {
        if (step % 3_000 === 2_999) {
          const { store, model } = random.pick(versions);
          versions.push({ store: new Store(store), model: new Map(model) });
        }
        const { store, model } = random.pick(versions);
        const name = `/k/${random.below(5_000)}`;
        if (random.chance(0.2)) {
          expect(store.delete(name)).to.equal(model.delete(name));
        } else {
          store.put(name, `${step}`);
          model.set(name, `${step}`);
        }
        store.commit();
      }
      for (const { store, model } of versions) {
        const contents = [...store.entries('')].map(([name, { value }]) => [name, value]);
        const expected = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
        expect(contents).to.deep.equal(expected);
        expect(store.size).to.equal(model.size);
      }
    }),
  );

  long.unless(IS_MUTATION_RUN)('the same commands produce the same outcomes and the same store', () =>
    withSeed(random => {
      const [first, other] = [new Store(), new Store()];
      for (let step = 0; step < 2_000; step += 1) {
        const write = randomWrite(random, first.rev);
        expect(apply(first, write)).to.deep.equal(apply(other, structuredClone(write)));
      }
      expect([...first.entries('')]).to.deep.equal([...other.entries('')]);
      expect(first.hash).to.equal(other.hash);
      first.put('/one more', '');
      expect(first.hash).to.not.equal(other.hash);
    }),
  );

  long.it(
    'an incremental mass removal is invisible until it completes, and has the same result as a one-step removal',
    () =>
      withSeed(random => {
        const [store, other] = [new Store(), new Store()];
        const applyToBoth = (command: Command) => [store, other].map(target => apply(target, command))[0];
        const remove = { op: 'remove', prefix: '/k/' } as const;
        const set = { op: 'set', key: '/k/1', value: 'new' } as const;
        const txn = { op: 'txn', then: [remove, set] } as const;
        const rejected = { op: 'set', key: '/k/2', value: '', lease: 99 } as const;
        applyToBoth({ op: 'session', ttl: 3_600, at: 1_000 });
        applyToBoth({ op: 'grant', ttl: 10, at: 1_000 });
        applyToBoth({ op: 'grant', ttl: 10, at: 1_000 });
        const commands: readonly Command[] = [
          { ...txn, then: [remove, set, rejected] },
          { ...txn, session: 1, seq: 1, at: 2_000 },
          remove,
          { op: 'revoke', lease: 1 },
          { op: 'time', at: 60_000 },
        ];
        for (const command of commands) {
          for (let n = 0; n < 7_000; n += 1) {
            const lease = [1, 2].filter(id => store.leases.get(id) !== undefined)[random.below(2)];
            const key = `/k/${n % 2 === 0 ? n : random.below(1_000_000)}`;
            applyToBoth({ op: 'set', key, value: String(n), ...(lease !== undefined && { lease }) });
          }
          const before = store.hash;
          const longCommand = startLongCommand(store, command);
          let steps = 0;
          for (let step = longCommand?.next(); ; step = longCommand?.next()) {
            if (step?.done !== false) {
              expect(step?.value).to.deep.equal(apply(other, command));
              break;
            }
            steps += 1;
            expect(store.hash).to.equal(before);
          }
          expect(steps).to.be.greaterThan(5);
          expect(store.hash).to.equal(other.hash);
          // Compared as strings, since a deep comparison of so many objects takes seconds.
          const [content, expected] = [store, other].map(target =>
            JSON.stringify([
              [...target.entries('')],
              [...target.leases.entries(0)],
              target.history.at(target.rev),
            ]),
          );
          expect(content === expected, 'the same keys, leases and events').to.equal(true);
        }
        expect(startLongCommand(store, { op: 'remove', prefix: '/none/' })).to.equal(undefined);
      }),
  );

  long.unless(IS_MUTATION_RUN)('a transaction that removes 10,000 keys is committed in several steps', () => {
    const store = new Store();
    for (let n = 0; n < 10_000; n += 1) {
      store.put(`/k/${n}`, '');
      store.commit();
    }
    store.put('/other', '');
    expect(store.deleteFirst({ from: '/k/', to: '/k0' }, 10_000)).to.equal(10_000);
    const commitSteps = store.commitInSteps();
    let steps = 0;
    while (commitSteps.next().done !== true) steps += 1;
    expect(steps).to.be.at.least(5);
    expect([store.rev, store.size]).to.deep.equal([10_001, 1]);
  });

  long.it('a store keeps 100,000 keys in order', () => {
    const store = new Store();
    for (let n = 0; n < 100_000; n += 1) {
      store.put(`/k/${(n * 7_919) % 100_000}`, '');
      store.commit();
    }
    expect([store.size, store.rev]).to.deep.equal([100_000, 100_000]);
    const keys = [...store.entries('')].map(([name]) => name);
    expect(keys).to.deep.equal(Array.from({ length: 100_000 }, (_, n) => `/k/${n}`).sort());
  });
});
