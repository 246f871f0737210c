/*
 * Matches the list items of a file with the stored items. Items may have been added, removed or reordered, and no item
 * may receive the secret of another.
 */
import type { ValuePart } from '../../document/encrypted.ts';
import type { PlanPolicy, Version } from '../planning/goals.ts';
import { isBlankText, isSecret } from '../secrets.ts';

export interface ListItem {
  /** What the keys of its leaves begin with. */
  readonly key: string;
  readonly position: number;
  readonly leaves: readonly ValuePart[];
  /** Its own members that are strings, in the order of the file. */
  readonly strings: readonly ValuePart[];
}

/** For each wanted item, the index of the matching stored item, if any. Adding a `name` to an item keeps its match. */
export function matchItems(
  policies: readonly PlanPolicy[],
  stored: readonly ListItem[],
  wanted: readonly ListItem[],
): (number | undefined)[] {
  const matches = matchAsWritten(policies, stored, wanted);
  const taken = new Set(matches);
  const unnamed = [...stored.entries()].filter(([index, item]) => !taken.has(index) && !hasName(item));
  const named = [...wanted.entries()].filter(
    ([index, item]) => matches[index] === undefined && hasName(item),
  );
  const late = matchAsWritten(
    policies,
    unnamed.map(([, item]) => item),
    named.map(([, item]) => withoutName(item)),
  );
  for (const [at, [index]] of named.entries()) matches[index] = unnamed[late[at] ?? -1]?.[0];
  return matches;
}

function hasName(item: ListItem): boolean {
  return withoutName(item).leaves.length < item.leaves.length;
}

function withoutName(item: ListItem): ListItem {
  const isOther = ({ key }: ValuePart) => key.slice(item.key.length + 1) !== 'name';
  return { ...item, leaves: item.leaves.filter(isOther), strings: item.strings.filter(isOther) };
}

/**
 * Matches items one to one: first by all members except the secrets, and then by a label. The label is the `name`, or
 * else the first string, or else the position.
 */
function matchAsWritten(
  policies: readonly PlanPolicy[],
  stored: readonly ListItem[],
  wanted: readonly ListItem[],
): (number | undefined)[] {
  const labelOf = (item: ListItem) => {
    const labels = publicOf(policies, item, item.strings);
    return JSON.stringify(labels.find(([name]) => name === 'name') ?? labels[0] ?? item.position);
  };
  const old = stored.map(item => contentOf(policies, item));
  const next = wanted.map(item => contentOf(policies, item));
  // In an unchanged list, even items that differ only in their secrets are where they were.
  if (String(old) === String(next)) return [...wanted.keys()];
  const byContent = matchUnique(old, next);
  const taken = new Set(byContent);
  return matchUnique(stored.map(labelOf), wanted.map(labelOf)).map(
    (byLabel, index) => byContent[index] ?? (taken.has(byLabel) ? undefined : byLabel),
  );
}

/** A fingerprint of an item without its secrets. An item that has only secrets is identified by its position. */
export function contentOf(policies: readonly PlanPolicy[], item: ListItem): string {
  const members = publicOf(policies, item, item.leaves).sort();
  return JSON.stringify(members.length > 0 ? members : item.position);
}

function publicOf(
  policies: readonly PlanPolicy[],
  item: ListItem,
  leaves: readonly ValuePart[],
): [path: string, text: string][] {
  return leaves
    .filter(leaf => !isBlankText(leaf.text) && !isSecret(policies, leaf))
    .map(({ key, text }) => [key.slice(item.key.length + 1), text]);
}

function matchUnique(stored: readonly string[], wanted: readonly string[]): (number | undefined)[] {
  const [old, next] = [uniqueIndexesOf(stored), uniqueIndexesOf(wanted)];
  return wanted.map(id => (next.get(id) === undefined ? undefined : old.get(id)));
}

/** An id that occurs more than once has no index. */
function uniqueIndexesOf(ids: readonly string[]): Map<string, number | undefined> {
  const indexes = new Map<string, number | undefined>();
  for (const [index, id] of ids.entries()) indexes.set(id, indexes.has(id) ? undefined : index);
  return indexes;
}

/** A document, or an item of a list in it. */
export type Properties = Pick<ListItem, 'key' | 'leaves'>;

export function propertiesOf(base: string, versions: ReadonlyMap<string, Version>): Properties {
  const leaves = [...versions].flatMap(([key, { value }]) =>
    key.includes('[', base.length) ? { key, text: value ?? '' } : [],
  );
  return { key: base, leaves };
}

/** The items of lists that have a key for each member, such as `db[0].name`, by list. */
export function propertyListsOf({ key: base, leaves }: Properties): Map<string, ListItem[]> {
  const items = new Map<string, ListItem & { leaves: ValuePart[]; strings: ValuePart[] }>();
  const lists = new Map<string, ListItem[]>();
  for (const leaf of leaves) {
    const [, name, index, member = ''] = /^(.*?)\[(\d+)\](.*)$/s.exec(leaf.key.slice(base.length)) ?? [];
    if (name === undefined) continue;
    const key = `${base}${name}[${index}]`;
    const item = items.get(key) ?? { key, position: Number(index), leaves: [], strings: [] };
    if (!lists.has(name)) lists.set(name, []);
    if (!items.has(key)) lists.get(name)?.push(item);
    items.set(key, item);
    item.leaves.push(leaf);
    // A property has no type, so a number or a boolean is known by its text.
    if (/^[./][^./[]+$/.test(member) && !/^(?:true|false|-?\d+(?:\.\d+)?)$/.test(leaf.text))
      item.strings.push(leaf);
  }
  for (const list of lists.values()) list.sort((a, b) => a.position - b.position);
  return lists;
}
