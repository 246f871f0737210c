/* A layer as a flat list of members and policy settings. `apply` compares, shows and records this list. */

import { baseKeyOf, parseBase } from '../../../config/document/base.ts';
import { isOutline } from '../../../config/document/outline.ts';
import type { JsonParser } from '../../../config/document/tree.ts';
import {
  diffMembers,
  type FlatMember,
  type FlatMembers,
  type MemberChange,
  mergedMembersOf,
  type Texts,
} from '../../../config/engine/environment.ts';
import { READERS } from '../../../config/engine/read.ts';
import { parseJson as parseStrictJson } from '../../../src/wire/json.ts';
import type { ListedPolicy, PolicySettings } from '../../../src/wire/policy-ops.ts';

/** The settings that the files decide. The others, such as `pinned`, stay as an administrator has set them. */
export const MANAGED_SETTINGS = ['schema', 'partial', 'keepVersions', 'encrypt', 'recipients'] as const;

/**
 * The path under which a layer's base is compared, shown and recorded like a member. No file can have a member at this
 * path.
 */
export const BASE_PATH = baseKeyOf('');

export interface LayerState {
  readonly members: FlatMembers;
  readonly settings: FlatMembers;
}

/** What differs between two states of a layer. */
export interface LayerChanges {
  readonly members: readonly MemberChange[];
  readonly settings: readonly MemberChange[];
  readonly isReordered: boolean;
}

/** The members of one layer alone. The name of its base is the member at `BASE_PATH`. */
export function flatMembersOf(prefix: string, texts: Texts, parseJson: JsonParser): FlatMembers {
  const members = new Map<string, FlatMember>();
  const base = parseBase(prefix, texts.get(baseKeyOf(prefix)));
  if (base !== undefined) members.set(BASE_PATH, { text: base, isString: true, key: baseKeyOf(prefix) });
  // The digests in stored records depend on this reader.
  for (const [path, member] of mergedMembersOf([{ prefix, texts }], parseJson, READERS.export))
    members.set(path, member);
  // Also list each key that the document hides, such as `db/pool` below a value at `db`.
  const visible = new Set([...members.values()].map(({ key }) => key));
  for (const [key, text] of texts) {
    if (visible.has(key) || isOutline(key, text)) continue;
    const path = key.slice(prefix.length);
    members.set(members.has(path) ? `${path} (hidden)` : path, {
      text,
      isString: parseStrictJson(text) === undefined,
      key,
    });
  }
  return members;
}

export function flatSettingsOf(
  policy: ListedPolicy | undefined,
  names: readonly (keyof PolicySettings)[] = MANAGED_SETTINGS,
): FlatMembers {
  const settings = new Map<string, FlatMember>();
  for (const name of names) {
    const value = policy?.[name];
    // The order of a list and the layout of a schema have no meaning.
    const canonical = Array.isArray(value)
      ? value.toSorted()
      : typeof value === 'string'
        ? JSON.parse(value)
        : value;
    if (value !== undefined) settings.set(name, { text: JSON.stringify(canonical) });
  }
  return settings;
}

export function changesBetween(before: LayerState, after: LayerState): LayerChanges {
  return {
    members: diffMembers(before.members, after.members),
    settings: diffMembers(before.settings, after.settings),
    isReordered: differInOrder([...before.members.keys()], [...after.members.keys()]),
  };
}

export function countOf({ members, settings, isReordered }: LayerChanges): number {
  return members.length + settings.length + Number(isReordered);
}

/** Compares only the names that both lists have. */
export function differInOrder(first: readonly string[], second: readonly string[]): boolean {
  const [inFirst, inSecond] = [new Set(first), new Set(second)];
  const shared = second.filter(name => inFirst.has(name));
  return first.filter(name => inSecond.has(name)).some((name, index) => name !== shared[index]);
}
