import { isBinaryKey, stemOfPrefix } from '../../src/wire/binary-key.ts';
import { byCodePoint, ceilingText, prefixEnd } from '../../src/wire/key-order.ts';
import { endsWithName } from '../../src/wire/text.ts';
import { ClientError, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { Entry, RangeReply } from '../results.ts';
import type { ClientContext } from './context.ts';
import { revisionAt } from './history.ts';

/** All keys with a prefix, or one `key`. With `recursive`, also the keys below that key, which begin with `key/`. */
export type KeySelection = string | { readonly key: string; readonly recursive?: boolean };

/** A key whose value differs between two states. */
export interface Difference {
  readonly type: 'added' | 'removed' | 'changed';
  /** The key without the prefix that was compared. */
  readonly path: string;
  /** Null if the key was added. */
  readonly before: string | null;
  /** Null if the key was removed. */
  readonly after: string | null;
}

export interface Diff {
  /** In key order. */
  readonly differences: readonly Difference[];
  /** The paths that were not compared, because the key has a lease in one of the two states. */
  readonly leased: readonly string[];
}

interface KeyRange {
  readonly key: string;
  readonly to: string;
}

/** The selected keys at one revision. */
export interface KeyState {
  readonly rev: number;
  /** What all keys begin with. */
  readonly base: string;
  /** The ranges that were read, each with its number of keys that have no lease. */
  readonly ranges: readonly (KeyRange & { readonly count: number })[];
  /** By path, which is the key without `base`. */
  readonly entries: ReadonlyMap<string, Entry>;
}

/** Compares two selections as they are now, or one selection at an earlier revision or time with the present. */
export async function diff(
  context: ClientContext,
  keys: KeySelection,
  other: KeySelection | number | Date,
  options: CallOptions = {},
): Promise<Diff> {
  const isPast = typeof other === 'number' || other instanceof Date;
  const [first, second] = isPast ? [keys, keys] : await alignSelections(context, keys, other, options);
  const before = await readState(context, first, options, isPast ? other : undefined);
  return compareStates(before, await readState(context, second, options));
}

/** Gives the paths of two selections the same form: paired with `/b/`, the name `/a` stands for `/a/`, as in the CLI. */
export async function alignSelections(
  context: ClientContext,
  first: KeySelection,
  second: KeySelection,
  options: CallOptions,
): Promise<[KeySelection, KeySelection]> {
  const [firstBase, secondBase] = [baseOf(first), baseOf(second)];
  if (typeof first !== typeof second)
    throw localError('BAD_REQUEST', 'expected two prefixes, or two objects with a "key"', { op: 'range' });
  if (typeof first !== 'string' || endsWithName(firstBase) === endsWithName(secondBase))
    return [first, second];
  const name = endsWithName(firstBase) ? firstBase : secondBase;
  if (await isKey(context, name, options)) {
    const message = `${name} is a key, but the other side is a prefix; end both with a slash, or neither`;
    throw localError('BAD_REQUEST', message, { op: 'range' });
  }
  return name === first ? [`${name}/`, second] : [first, `${name}/`];
}

async function isKey(context: ClientContext, key: string, options: CallOptions): Promise<boolean> {
  try {
    return (await context.request('get', { key }, options)).value !== null;
  } catch (error) {
    // A permission for `/a/` does not cover the key `/a`.
    if (error instanceof ClientError && error.code === 'DENIED') return false;
    throw error;
  }
}

/** Reads the selected keys at a single revision: the current one, or that of `when`. */
export async function readState(
  context: ClientContext,
  keys: KeySelection,
  options: CallOptions,
  when?: number | Date,
): Promise<KeyState> {
  const base = baseOf(keys);
  const ranges: KeyState['ranges'][number][] = [];
  const entries = new Map<string, Entry>();
  const target = typeof keys === 'string' || keys.recursive ? { prefix: base } : { key: base };
  let rev = when instanceof Date ? await revisionAt(context, target, when, options) : when;
  for (let { key, to } of rangesOf(keys)) {
    let count = 0;
    for (let start: string | undefined = key; start !== undefined; ) {
      let page: RangeReply;
      try {
        page = await context.request('range', { key: start, to, rev }, options);
      } catch (error) {
        // A prefix whose last byte is 7F or BF has a binary end, which nodes before 0.5.0 reject. They have only text
        // keys, so the next text selects the same ones.
        if (!(error instanceof ClientError) || error.failure.field !== 'to' || !isBinaryKey(to)) throw error;
        to = ceilingText(to) ?? '';
        continue;
      }
      rev ??= page.rev;
      for (const entry of page.entries) entries.set(entry.key.slice(base.length), entry);
      count += page.entries.filter(({ lease }) => lease === undefined).length;
      start = page.more ? successorOf((page.entries.at(-1) as Entry).key) : undefined;
    }
    ranges.push({ key, to, count });
  }
  return { rev: rev as number, base, ranges, entries };
}

export function compareStates(before: KeyState, after: KeyState): Diff {
  const differences: Difference[] = [];
  const leased: string[] = [];
  const paths = new Set([...before.entries.keys(), ...after.entries.keys()]);
  for (const path of [...paths].sort(byCodePoint)) {
    const [oldEntry, newEntry] = [before.entries.get(path), after.entries.get(path)];
    if (oldEntry?.lease !== undefined || newEntry?.lease !== undefined) leased.push(path);
    else if (oldEntry?.value !== newEntry?.value) {
      const type = oldEntry === undefined ? 'added' : newEntry === undefined ? 'removed' : 'changed';
      differences.push({ type, path, before: oldEntry?.value ?? null, after: newEntry?.value ?? null });
    }
  }
  return { differences, leased };
}

export function baseOf(keys: KeySelection): string {
  const base = typeof keys === 'string' ? keys : keys?.key;
  if (typeof base === 'string') return base;
  throw localError('BAD_REQUEST', 'expected a prefix, or an object with a "key"', { op: 'range' });
}

function rangesOf(keys: KeySelection): KeyRange[] {
  if (typeof keys === 'string') return [prefixRange(keys)];
  const single = { key: keys.key, to: successorOf(keys.key) };
  return keys.recursive ? [single, prefixRange(`${keys.key}/`)] : [single];
}

function prefixRange(prefix: string): KeyRange {
  // The keys would not start with the prefix as strings, so their paths would name other keys.
  if (stemOfPrefix(prefix) !== prefix)
    throw localError('BAD_REQUEST', 'the prefix ends inside a UTF-8 character; use a shorter or longer one', {
      op: 'range',
    });
  return { key: prefix || successorOf(''), to: prefixEnd(prefix) ?? '' };
}

/** The smallest key that sorts after this one. */
function successorOf(key: string): string {
  return `${key}\0`;
}
