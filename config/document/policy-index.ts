/* Finds the policies that concern a key, at a cost that does not grow with the policies of other prefixes. */
import { partitionPoint } from '../../src/collections/partition-point.ts';

interface Prefixed {
  readonly prefix: string;
}

/** A policy in an index, which is sorted by prefix in UTF-16 order. */
interface IndexEntry extends Prefixed {
  /** Its position in the list. */
  readonly position: number;
  /** The nearest earlier entry whose prefix is a prefix of this one. */
  readonly outer: IndexEntry | undefined;
}

/** Up to this length, a scan of a list is faster than building its index. */
const MAX_SCANNED_POLICIES = 16;

const indexes = new WeakMap<readonly Prefixed[], readonly IndexEntry[]>();

/**
 * The policies that can apply to a key or to a member of its value, in list order: those whose prefix starts the key,
 * or starts with the key. A long list is indexed on first use, so pass the same array for each key.
 */
export function policiesNear<Policy extends Prefixed>(policies: readonly Policy[], key: string): Policy[] {
  if (policies.length <= MAX_SCANNED_POLICIES)
    return policies.filter(({ prefix }) => key.startsWith(prefix) || prefix.startsWith(key));
  const index = indexOf(policies);
  const start = partitionPoint(0, index.length, at => (index[at] as IndexEntry).prefix < key);
  const positions: number[] = [];
  for (let entry = enclosing(index[start - 1], key); entry !== undefined; entry = entry.outer)
    positions.push(entry.position);
  for (let at = start; index[at]?.prefix.startsWith(key); at += 1)
    positions.push((index[at] as IndexEntry).position);
  return positions.sort((a, b) => a - b).map(position => policies[position] as Policy);
}

function indexOf(policies: readonly Prefixed[]): readonly IndexEntry[] {
  const known = indexes.get(policies);
  if (known !== undefined) return known;
  const sorted = policies
    .map(({ prefix }, position) => ({ prefix, position }))
    .sort((a, b) => Number(a.prefix > b.prefix) - Number(a.prefix < b.prefix));
  const index: IndexEntry[] = [];
  for (const { prefix, position } of sorted)
    index.push({ prefix, position, outer: enclosing(index.at(-1), prefix) });
  // Freeze the list: the index would miss a policy that was added later, and its secrets would be shown.
  indexes.set(Object.freeze(policies), index);
  return index;
}

/** Finds the longest prefix of `key`. It must also be a prefix of `last`, the last entry that sorts before the key. */
function enclosing(last: IndexEntry | undefined, key: string): IndexEntry | undefined {
  let entry = last;
  while (entry !== undefined && !key.startsWith(entry.prefix)) entry = entry.outer;
  return entry;
}
