import type { Condition } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from '../recipes/context.ts';
import type { Exclusion } from '../recipes/exclusion.ts';
import { isInRange, type KeyRange, withoutRange } from '../recipes/key-ranges.ts';
import { rangesOf, type Scope } from '../recipes/key-selection.ts';
import { type KeyState, readState } from '../recipes/key-state.ts';

/** For a range with `count` keys without a lease. A removed key lowers the count, and any other has a later revision. */
export function unchangedSince(rev: number, range: KeyRange, count: number): Condition & KeyRange {
  return { ...range, count, skipLeased: true, is: '<', mod: rev + 1 };
}

/**
 * Detects changes to the target of a plan, except to leased and excluded keys, which may change all the time.
 *
 * Range conditions do this atomically, and skip each range in which a pattern may match. For a pattern such as `*.tmp`,
 * that range has other keys too. There, each write checks its own key, and the rest is reread just before the commit.
 */
export class TargetGuard {
  /** For the `if` of the transaction. */
  readonly conditions: readonly (Condition & KeyRange)[];
  /** Whether the conditions cover all keys that must not change. */
  readonly isComplete: boolean;
  readonly #context: ClientContext;
  readonly #exclusion: Exclusion;
  readonly #scope: Scope;
  readonly #rev: number;
  /** A plan may be shown for a long time, so this retains no values. */
  readonly #keys: readonly string[];

  constructor(context: ClientContext, target: KeyState, exclusion: Exclusion) {
    const { keys, base, rev } = target;
    this.#context = context;
    this.#exclusion = exclusion;
    this.#scope = { keys, base };
    this.#rev = rev;
    this.#keys = [...this.#guardedMods(target).keys()];
    const holes = exclusion.rangesAt(context, base);
    const ranges = holes.reduce(withoutRange, rangesOf(keys));
    const unleased = [...target.entries.values()].filter(({ lease }) => lease === undefined);
    this.conditions = ranges
      .slice(0, LIMITS.conditions)
      .map(range => unchangedSince(rev, range, unleased.filter(({ key }) => isInRange(key, range)).length));
    this.isComplete = ranges.length <= LIMITS.conditions && holes.every(({ isExact }) => isExact);
  }

  /** The condition that one write needs, if any. `mod` is the key's mod revision when it was read. */
  conditionOn(key: string, mod: number | undefined): Condition | undefined {
    // The conditions on the ranges do not notice a key that was created with a lease.
    if (mod === undefined) return { absent: true };
    return this.conditions.some(range => isInRange(key, range)) ? undefined : { mod };
  }

  /** Reads the target again, and returns a key that was created, written or removed since. */
  async findChangedKey(options: CallOptions): Promise<string | undefined> {
    const mods = this.#guardedMods(await readState(this.#context, this.#scope, options));
    for (const [key, mod] of mods) if (mod > this.#rev) return key;
    return this.#keys.find(key => !mods.has(key));
  }

  #guardedMods({ entries }: KeyState): Map<string, number> {
    const mods = new Map<string, number>();
    for (const [path, { key, mod, lease }] of entries)
      if (lease === undefined && !this.#exclusion.covers(path)) mods.set(key, mod);
    return mods;
  }
}
