import { areDifferent } from '../../config/document/outline-changes.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import type { ClientContext } from '../context/context.ts';
import type { Entry } from '../results.ts';
import type { KeySelection } from './key-selection.ts';
import { readPastState, readState } from './key-state.ts';
import { type SelectionOptions, selectScopes } from './name-neighbours.ts';

export interface Difference {
  readonly type: 'added' | 'removed' | 'changed';
  /** The key without the prefix that was compared. */
  readonly path: string;
  /** Set if a plan changes an outline outside its target. `path` is then the same whole key. */
  readonly key?: string;
  /** Null if the key was added. */
  readonly before: string | null;
  /** Null if the key was removed. */
  readonly after: string | null;
}

export interface Diff {
  /** In key order. */
  readonly differences: readonly Difference[];
  /** The paths that were not compared, because they have a lease. */
  readonly leased: readonly string[];
}

/** One side of a comparison: values by path, stored or not. */
export interface Comparable {
  readonly entries: ReadonlyMap<string, Pick<Entry, 'value'> & Partial<Entry>>;
}

/** Compares two selections as they are now, or one selection at an earlier revision or time with the present. */
export async function diff(
  context: ClientContext,
  keys: KeySelection,
  other: KeySelection | number | Date,
  { plainPrefix, ...options }: SelectionOptions = {},
): Promise<Diff> {
  if (typeof other === 'number' || other instanceof Date) {
    const [scope] = await selectScopes(context, [keys], plainPrefix, options, other);
    const present = await readState(context, scope, options);
    return compareStates(await readPastState(context, present, other, options), present);
  }
  const [first, second] = await selectScopes(context, [keys, other], plainPrefix, options);
  return compareStates(await readState(context, first, options), await readState(context, second, options));
}

export function compareStates(before: Comparable, after: Comparable): Diff {
  const differences: Difference[] = [];
  const leased: string[] = [];
  const paths = new Set([...before.entries.keys(), ...after.entries.keys()]);
  for (const path of [...paths].sort(byCodePoint)) {
    const [oldEntry, newEntry] = [before.entries.get(path), after.entries.get(path)];
    if (oldEntry?.lease !== undefined || newEntry?.lease !== undefined) leased.push(path);
    else if (areDifferent(path, oldEntry?.value, newEntry?.value)) {
      const type = oldEntry === undefined ? 'added' : newEntry === undefined ? 'removed' : 'changed';
      differences.push({ type, path, before: oldEntry?.value ?? null, after: newEntry?.value ?? null });
    }
  }
  return { differences, leased };
}
