import { requiredFeatureLevel } from '../../server/state/command-levels.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { Condition, KeyOp, SingleWrite } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { Rng } from '../core/rng.ts';
import { DATA_URL_HEADER } from '../model/keys.ts';
import type { Model } from '../model/model.ts';

type OpOf<Name extends KeyOp['op']> = Extract<KeyOp, { op: Name }>;

/** There are few keys, so that operations collide. The last ones sort differently by code point and by UTF-16 unit. */
const KEY_NAMES = ['a', 'a/', 'a/1', 'a/2', 'a/2/x', 'a0', 'b/1', 'b/2', 'b/"\\\n', 'n', 'é', '\ufffd', '😀'];
const PREFIXES = ['', 'a', 'a/', 'a/', 'a/2', 'b/', 'b/', 'bulk/', '😀'];
const RANGE_BOUNDS = ['a', 'a/', 'a/1\0', 'a0', 'b/', 'b0', 'bulk/', 'bulk0', 'z', '\ufffd', '😁'];
/** Keys, prefixes and bounds that are not UTF-8. Some end inside é (C3 A9) or 😀 (F0 9F 98 80). */
const BINARY_NAMES = [
  'a/\udc80',
  'a/\udcff/x',
  '\udcc3',
  '\udcc3/x',
  '\udcc3\udcc0',
  '\udcf0\udc9f',
  '\udcff',
];
const SHORT_VALUES = ['', 'x', 'y', 'é', '\ufffd', '😀', '"\\\n\0\u2028', '-0', '07', '1.5', ' 1', '1e3'];
const EXTREME_INTEGERS = [LIMITS.integer, -LIMITS.integer, LIMITS.integer - 1];
const BULK_KEYS = 3_000;
/** Each transaction adds two levels of JSON nesting, and a condition of the innermost operation adds two more. */
const MAX_TXN_DEPTH = Math.floor((LIMITS.nesting - 3) / 2);

/** Returns the optional fields with the given probability, and otherwise nothing. Meant for object spreads. */
export function sometimes<const T extends object>(
  rng: Rng,
  probability: number,
  fields: () => T,
): T | undefined {
  return rng.chance(probability) ? fields() : undefined;
}

/** Calls one of the functions, chosen at random by weight. */
export function weighted<T>(rng: Rng, choices: readonly (readonly [weight: number, make: () => T])[]): T {
  let remaining = rng.next() * choices.reduce((sum, [weight]) => sum + weight, 0);
  for (const [weight, make] of choices) {
    remaining -= weight;
    if (remaining < 0) return make();
  }
  throw new Error('no choice has a weight');
}

export function listOf<T>(length: number, make: () => T): T[] {
  return Array.from({ length }, make);
}

/**
 * Generates operations on keys, with their conditions. It takes operands from the model, so that conditions hold about as
 * often as they fail. It writes only keys that start with `root`, or sort after it.
 */
export class KeyOperations {
  /** How many more large values may be generated. Only one fits in a request. */
  largeValues = 0;
  readonly #rng: Rng;
  readonly #model: Model;
  readonly #root: string;

  constructor(rng: Rng, model: Model, root: string) {
    this.#rng = rng;
    this.#model = model;
    this.#root = root;
  }

  key(): string {
    if (this.#rng.chance(0.01)) return `${this.#root}a/`.padEnd(LIMITS.key, 'k');
    return this.#root + this.#sometimesBinary(this.#rng.pick(KEY_NAMES));
  }

  prefix(): string {
    return this.#root + this.#sometimesBinary(this.#rng.pick(PREFIXES));
  }

  /** Usually a recent revision, and sometimes a future revision. */
  revision(): number {
    const rng = this.#rng;
    return rng.chance(0.05) ? 0 : Math.max(0, this.#model.rev + 1 - rng.exponential(rng.pick([2, 30])));
  }

  /** Usually the id of an existing lease. */
  lease(): LeaseId {
    const ids = [...this.#model.leases.keys()];
    return ids.length > 0 && this.#rng.chance(0.9) ? this.#rng.pick(ids) : this.newLease();
  }

  /**
   * A client-chosen lease id. Some are just above the highest existing id, to collide with ids that the store assigns.
   */
  newLease(): LeaseId {
    const rng = this.#rng;
    if (rng.chance(0.15))
      return rng.pick([-1, -LIMITS.integer, `${-(2n ** 53n)}`, `${-(10n ** 16n)}`, `${-(2n ** 63n)}`]);
    if (rng.chance(0.3))
      return rng.pick([LIMITS.integer, `${2n ** 53n}`, `${10n ** 16n}`, `${2n ** 63n - 1n}`]);
    const assigned = [...this.#model.leases.keys()].map(Number).filter(id => id < LIMITS.integer);
    return Math.max(0, ...assigned) + rng.between(1, 2);
  }

  ttl(): number {
    return this.#rng.chance(0.02) ? LIMITS.ttl : this.#rng.between(1, 8);
  }

  /** Each write to a key, with its weight. */
  writes(): (readonly [weight: number, make: () => SingleWrite])[] {
    const writes: Record<SingleWrite['op'], readonly [number, () => SingleWrite]> = {
      set: [8, () => this.set()],
      add: [2, () => this.add()],
      remove: [2, () => this.remove()],
    };
    return Object.values(writes);
  }

  set(): OpOf<'set'> {
    const rng = this.#rng;
    const key = this.key();
    const keep = rng.chance(0.15) ? rng.pick(['value', 'lease', 'both'] as const) : undefined;
    return {
      op: 'set',
      key,
      value: keep === 'value' || keep === 'both' ? '' : this.#value(),
      ...(keep && { keep }),
      ...sometimes(rng, keep === 'lease' || keep === 'both' ? 0 : 0.35, () =>
        rng.chance(0.7) ? { lease: this.lease() } : { ttl: this.ttl() },
      ),
      ...this.#writeOptions(key),
    };
  }

  /** A `set` whose condition is much larger than its value. */
  compareAndSet(): OpOf<'set'> {
    const condition = { key: this.key(), value: this.#value() };
    return { op: 'set', key: this.key(), value: 'x', if: [condition] };
  }

  add(): OpOf<'add'> {
    const rng = this.#rng;
    const key = rng.chance(0.5) ? `${this.#root}a/count/${rng.below(3)}` : this.key();
    const delta = rng.chance(0.1) ? rng.pick(EXTREME_INTEGERS) : rng.between(-2, 5);
    return {
      op: 'add',
      key,
      by: delta,
      ...sometimes(rng, 0.5, () => (rng.chance(0.6) ? { ttl: this.ttl() } : { window: this.ttl() })),
      ...this.#writeOptions(key),
    };
  }

  remove(): OpOf<'remove'> {
    if (this.#rng.chance(0.7)) {
      const key = this.key();
      return { op: 'remove', key, ...this.#writeOptions(key) };
    }
    const keys = this.#rng.chance(0.5) ? { prefix: this.prefix() } : this.#bounds();
    return { op: 'remove', ...keys, ...this.#writeOptions(undefined) };
  }

  list(): OpOf<'list'> {
    const rng = this.#rng;
    return {
      op: 'list',
      ...sometimes(rng, 0.9, () => ({ prefix: this.prefix() })),
      ...sometimes(rng, 0.4, () => ({ depth: rng.between(1, 3) })),
      ...sometimes(rng, 0.5, () => ({ values: rng.chance(0.8) })),
      ...sometimes(rng, 0.4, () => ({ limit: rng.pick([1, 2, 5, LIMITS.list]) })),
      ...sometimes(rng, 0.3, () => ({ after: this.key() })),
    };
  }

  range(): OpOf<'range'> {
    const rng = this.#rng;
    return {
      op: 'range',
      ...(rng.chance(0.85) ? this.#bounds() : { key: this.key() }),
      ...sometimes(rng, 0.4, () => ({ limit: rng.pick([1, 2, 5, LIMITS.integer]) })),
      ...sometimes(rng, 0.6, () => ({ by: rng.pick(['key', 'version', 'create', 'mod', 'value'] as const) })),
      ...(this.#hasBinaryData && sometimes(rng, 0.4, () => ({ bytes: rng.chance(0.9) }))),
      ...sometimes(rng, 0.5, () => ({ desc: rng.chance(0.8) })),
      ...sometimes(rng, 0.25, () => ({ only: rng.pick(['keys', 'count'] as const) })),
      ...sometimes(rng, 0.12, () => ({ minMod: this.#revisionOfKey('mod') })),
      ...sometimes(rng, 0.12, () => ({ maxMod: this.#revisionOfKey('mod') })),
      ...sometimes(rng, 0.12, () => ({ minCreate: this.#revisionOfKey('create') })),
      ...sometimes(rng, 0.12, () => ({ maxCreate: this.#revisionOfKey('create') })),
    };
  }

  txn(depth = 1): OpOf<'txn'> {
    const rng = this.#rng;
    const operations = (): KeyOp[] => listOf(rng.between(0, 4), () => this.#operation(depth));
    return {
      op: 'txn',
      ...sometimes(rng, 0.6, () => ({ if: listOf(rng.pick([1, 1, 2]), () => this.#txnCondition()) })),
      then: operations(),
      ...sometimes(rng, 0.7, () => ({ else: operations() })),
    };
  }

  /** A transaction with as many conditions and operations as the protocol allows. It fills a range with many keys. */
  widestTxn(): OpOf<'txn'> {
    const rng = this.#rng;
    const lease = sometimes(rng, 0.5, () => ({ lease: this.lease() }));
    const first = rng.below(BULK_KEYS);
    const sets = Array.from({ length: LIMITS.operations }, (_, index): KeyOp => {
      return {
        op: 'set',
        key: `${this.#root}bulk/${(first + index) % BULK_KEYS}`,
        value: `${index}`,
        ...lease,
      };
    });
    return { op: 'txn', if: listOf(LIMITS.conditions, () => this.#txnCondition()), then: sets, else: sets };
  }

  /** Nested transactions that repeat an expensive operation until they are near the work limit. */
  heaviestTxn(): OpOf<'txn'> {
    const rng = this.#rng;
    const key = `${this.#root}heavy/`;
    const bounds = { key, to: `${this.#root}heavy0` };
    const sets = (count: number, value: string): KeyOp[] =>
      Array.from({ length: count }, (_, index) => ({ op: 'set', key: `${key}${index}`, value }));
    const repeat = (limit: number, op: KeyOp): KeyOp[] => listOf(limit + rng.below(2), () => op);
    const large = 'x'.repeat(800_000);
    const ops = weighted<KeyOp[]>(rng, [
      [1, () => [...sets(1_024, ''), ...repeat(2_048, { op: 'range', ...bounds, maxMod: 0 })]],
      [1, () => [...sets(1, large), ...repeat(671, { op: 'set', key: `${key}0`, value: '', keep: 'value' })]],
    ]);
    const nested: KeyOp[] = [];
    while (ops.length > 0) nested.push({ op: 'txn', then: ops.splice(0, LIMITS.operations) });
    const clear = { op: 'remove', prefix: key } as const;
    return { op: 'txn', then: [clear, ...nested, clear] };
  }

  /** Transactions nested to the maximum depth that the protocol allows. */
  deepestTxn(depth = 1, maxDepth = MAX_TXN_DEPTH): OpOf<'txn'> {
    const inner = depth === maxDepth ? this.set() : this.deepestTxn(depth + 1, maxDepth);
    return { op: 'txn', then: depth > MAX_TXN_DEPTH ? [inner] : [this.#operation(MAX_TXN_DEPTH), inner] };
  }

  /**
   * Calls `make` until the feature level supports the result. `asCommand` wraps the result in a command for that check.
   */
  retryUntilSupported<T>(make: () => T, asCommand: (part: T) => unknown = part => part): T {
    const { largeValues } = this;
    for (;;) {
      const part = make();
      if (requiredFeatureLevel(asCommand(part)) <= this.#model.level) return part;
      this.largeValues = largeValues;
    }
  }

  #operation(depth: number): KeyOp {
    const make = (): KeyOp =>
      weighted<KeyOp>(this.#rng, [
        ...this.writes(),
        [2, () => ({ op: 'get', key: this.key() })],
        [2, () => this.list()],
        [3, () => this.range()],
        [depth < 3 ? 2 : 0, () => this.txn(depth + 1)],
      ]);
    return this.retryUntilSupported(make, op => ({ op: 'txn', else: [op] }));
  }

  #bounds(): { readonly key: string; readonly to: string } {
    const rng = this.#rng;
    // A few ranges end before they start.
    const start = rng.below(RANGE_BOUNDS.length - 2);
    const end = rng.chance(0.1) ? rng.pick(RANGE_BOUNDS) : rng.pick(RANGE_BOUNDS.slice(start + 1));
    return {
      key: this.#root + this.#sometimesBinary(RANGE_BOUNDS[start] as string),
      to: rng.chance(0.15) ? '' : this.#root + this.#sometimesBinary(end),
    };
  }

  #sometimesBinary(name: string): string {
    return this.#hasBinaryData && this.#rng.chance(0.12) ? this.#rng.pick(BINARY_NAMES) : name;
  }

  get #hasBinaryData(): boolean {
    return this.#model.level >= FEATURE_LEVEL.binaryKeys;
  }

  #writeOptions(ownKey: string | undefined): { readonly if?: readonly Condition[]; readonly prev?: boolean } {
    const rng = this.#rng;
    const condition = (): Condition => {
      if (ownKey !== undefined && rng.chance(0.7)) return this.#comparisons(ownKey);
      const key = this.key();
      return { key, ...this.#comparisons(key) };
    };
    return {
      ...sometimes(rng, 0.25, () => ({ if: listOf(rng.pick([1, 1, 2]), condition) })),
      ...sometimes(rng, 0.3, () => ({ prev: rng.chance(0.8) })),
    };
  }

  #txnCondition(): Condition {
    const make = (): Condition => {
      const keys = this.#rng.chance(0.3) ? this.#bounds() : { key: this.key() };
      const entries = this.#model.keys.select(keys);
      const condition = { ...keys, ...this.#comparisons(entries[0]?.key ?? keys.key) };
      if (this.#hasBinaryData && condition.value !== undefined && this.#rng.chance(0.5))
        return { ...condition, bytes: true };
      if (!('to' in keys) || this.#rng.chance(0.6)) return condition;
      const unleased = entries.filter(({ lease }) => lease === undefined);
      return {
        ...(this.#rng.chance(0.5) ? keys : condition),
        count: this.#rng.pick([entries, unleased]).length,
        ...sometimes(this.#rng, 0.5, () => ({ skipLeased: true as const })),
      };
    };
    return this.retryUntilSupported(make, condition => ({ op: 'txn', if: [condition] }));
  }

  /** The comparisons of a condition. Their operands equal the key's current fields, or are slightly off. */
  #comparisons(key: string): Condition {
    const rng = this.#rng;
    const { value, mod, create, version, lease = 0 } = this.#model.keys.get(key);
    const jitter = (number: number): number => Math.max(0, number + rng.pick([0, 0, 0, 1, -1]));
    const isCopyable = value !== null && value.length < 5_000 && this.largeValues === 0;
    const comparison = (): Condition =>
      weighted<Condition>(rng, [
        [2, () => ({ mod: jitter(mod) })],
        [2, () => ({ create: jitter(create) })],
        [2, () => ({ version: jitter(version) })],
        [3, () => ({ value: isCopyable && rng.chance(0.6) ? value : this.#value() })],
        [2, () => ({ lease: rng.chance(0.6) ? lease : this.lease() })],
        [1, () => ({ absent: true })],
        [2, () => ({ exists: true })],
      ]);
    return {
      ...comparison(),
      ...sometimes(rng, 0.15, comparison),
      ...sometimes(rng, 0.4, () => ({ is: rng.pick(['=', '!=', '<', '>'] as const) })),
    };
  }

  #revisionOfKey(field: 'mod' | 'create'): number {
    return this.#model.keys.get(this.key())[field] || this.revision();
  }

  #value(): string {
    const rng = this.#rng;
    if (this.largeValues > 0) {
      this.largeValues -= 1;
      return this.#largeValue();
    }
    return weighted(rng, [
      [8, () => rng.pick(SHORT_VALUES)],
      [5, () => `${rng.between(-5, 50)}`],
      [1, () => `${BigInt(rng.pick(EXTREME_INTEGERS)) + BigInt(rng.below(2))}`],
      [
        2,
        () => DATA_URL_HEADER + Buffer.from(listOf(rng.below(20), () => rng.below(256))).toString('base64'),
      ],
      [5, () => `${rng.below(1_000)} ${'v'.repeat(rng.below(60))}`],
      [0.5, () => rng.pick(['w', 'é']).repeat(rng.between(500, 5_000))],
    ]);
  }

  /** A value up to the size limit. Such values differ only at their end, which makes them expensive to compare. */
  #largeValue(): string {
    const rng = this.#rng;
    const bytes = rng.pick([70_000, 400_000, 700_000, LIMITS.value, LIMITS.value]);
    const unit = rng.pick(['x', 'x', 'x', '€', '"']);
    const unitBytes = Buffer.byteLength(JSON.stringify(unit)) - 2;
    return `${unit.repeat(Math.floor((bytes - 1) / unitBytes))}${rng.below(10)}`;
  }
}
