/*
 * A properties file has one key for each item of a list. If it starts a list, it replaces the stored one, as a later
 * layer does in rendered properties. Merging key by key would keep the tail of a longer list.
 */
import { isOutline } from '../../document/outline.ts';
import { findOverridden, listsOf } from '../reading/property-names.ts';
import { secretsOf } from '../secrets.ts';
import type { Target } from './goals.ts';

export interface ListTails {
  /** The stored keys of the items that the file no longer has. */
  readonly keys: ReadonlySet<string>;
  /** A stored member that the file omits in an item of a shortened list. It suggests that the file is only a patch. */
  readonly missingMember: string | undefined;
}

export function findListTails({ base, entries, policies }: Target, fileKeys: ReadonlySet<string>): ListTails {
  const storedKeys = [...entries].flatMap(([key, { value, lease }]) =>
    key.startsWith(base) && lease === undefined && !isOutline(key, value) ? key : [],
  );
  const nameOf = (key: string): string => key.slice(base.length).replaceAll('/', '.');
  const [stored = [], file = []] = [storedKeys, [...fileKeys]].map((keys, index) =>
    keys.map(key => ({ name: nameOf(key), source: { key, layer: { index } } })),
  );
  const lists = file.flatMap(({ name }) => listsOf(name));
  const started = new Set([...file, ...lists].map(({ name }) => name));
  const items = new Set(lists.map(itemNameOf));
  const [tail, lacked]: [string[], string[]] = [[], []];
  for (const { name, source } of findOverridden([...stored, ...file], name => name)) {
    if (fileKeys.has(source.key)) continue;
    // A list that is stored as one value has no item of its own, and is replaced too.
    const isItem = listsOf(name).length > 0;
    const dropped = listsOf(name).find(list => !items.has(itemNameOf(list)));
    if (dropped === undefined ? !isItem : started.has(dropped.name)) tail.push(source.key);
    else lacked.push(source.key);
  }
  const outermostListOf = (key: string): string | undefined => listsOf(nameOf(key))[0]?.name;
  const shortened = new Set(tail.map(outermostListOf));
  // A file routinely lacks the secrets of its items.
  const isSecret = (key: string): boolean =>
    [...secretsOf(policies, key, entries.get(key)?.value)].length > 0;
  return {
    keys: new Set(tail),
    missingMember: lacked.find(key => shortened.has(outermostListOf(key)) && !isSecret(key)),
  };
}

function itemNameOf({ name, index }: { readonly name: string; readonly index: number }): string {
  return `${name}[${index}]`;
}
