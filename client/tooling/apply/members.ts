/* A layer as a flat list of members and policy settings. `apply` compares, shows and records this list. */

import { baseKeyOf, parseBase } from '../../../config/document/base.ts';
import { jsonTextOf } from '../../../config/document/json-text.ts';
import { isOutline } from '../../../config/document/outline.ts';
import { trimName } from '../../../config/document/shape.ts';
import {
  type ConfigNode,
  type JsonParser,
  Literal,
  unlessTooComplex,
} from '../../../config/document/tree.ts';
import { layerOf, type Member, membersOf, READERS, read } from '../../../config/engine/read.ts';
import { parseJson as parseStrictJson } from '../../../src/wire/json.ts';
import type { ListedPolicy, PolicySettings } from '../../../src/wire/policy-ops.ts';

/** The settings that the files decide. The others, such as `pinned`, stay as an administrator has set them. */
export const MANAGED_SETTINGS = ['schema', 'partial', 'keepVersions', 'encrypt', 'recipients'] as const;

/** The base is compared, shown and recorded like a member. No member of a file is stored at this path. */
export const BASE_PATH = baseKeyOf('');

/** The stored texts of a layer by key, with its outlines. */
export type Texts = ReadonlyMap<string, string>;

export interface LayerTexts {
  readonly prefix: string;
  readonly texts: Texts;
}

export interface FlatMember {
  /** A string without its quotes, and any other value as JSON. */
  readonly text: string;
  readonly isString?: boolean;
  /** Set for an object whose members are listed too. Its text is `{}`. */
  readonly hasMembers?: boolean;
  /** The key that holds it. A null or an object may have none. */
  readonly key?: string | undefined;
}

/** By path or by name, in the order of the document. */
export type FlatMembers = ReadonlyMap<string, FlatMember>;

export interface LayerState {
  readonly members: FlatMembers;
  readonly settings: FlatMembers;
}

export interface MemberChange {
  readonly path: string;
  readonly before: FlatMember | undefined;
  readonly after: FlatMember | undefined;
}

/** What differs between two states of a layer. */
export interface LayerChanges {
  readonly members: readonly MemberChange[];
  readonly settings: readonly MemberChange[];
  readonly isReordered: boolean;
}

/** One layer, with its base. */
export function flatMembersOf(prefix: string, texts: Texts, parseJson: JsonParser): FlatMembers {
  const members = new Map<string, FlatMember>();
  const base = parseBase(prefix, texts.get(baseKeyOf(prefix)));
  if (base !== undefined) members.set(BASE_PATH, { text: base, isString: true, key: baseKeyOf(prefix) });
  addMembers(members, documentOf([{ prefix, texts }], parseJson));
  // A key that the document hides is data too.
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

/** What the readers of these layers get. The lowest layer comes first. */
export function mergedMembersOf(layers: readonly LayerTexts[], parseJson: JsonParser): FlatMembers {
  const members = new Map<string, FlatMember>();
  addMembers(members, documentOf(layers, parseJson));
  return members;
}

function documentOf(layers: readonly LayerTexts[], parseJson: JsonParser): Member {
  const stack = layers.map(({ prefix, texts }) =>
    layerOf(
      prefix,
      [...texts].map(([key, value]) => ({ key, value })),
    ),
  );
  return read(stack, READERS.export, parseJson).document();
}

function addMembers(members: Map<string, FlatMember>, parent: Member, directory = ''): void {
  for (const [name, member] of membersOf(parent)) {
    const { value, source } = member;
    let path = directory + trimName(name);
    // `/admin` and `/admin/` are different names with the same path.
    while (members.has(path)) path += '%';
    if (value === undefined || value instanceof Map)
      members.set(path, { text: '{}', hasMembers: membersOf(member).size > 0, key: source?.key });
    else
      members.set(path, {
        text: textOf(value) ?? source?.text ?? '',
        isString: typeof value === 'string',
        key: source?.key,
      });
    addMembers(members, member, `${path}/`);
  }
}

function textOf(node: ConfigNode): string | undefined {
  if (typeof node === 'string') return node;
  return node instanceof Literal ? node.spelling : unlessTooComplex(() => jsonTextOf(node, ''));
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

/** An object that is added or removed is left out, since its members are listed. */
export function diffMembers(old: FlatMembers, next: FlatMembers): MemberChange[] {
  return [...new Set([...next.keys(), ...old.keys()])]
    .map(path => ({ path, before: old.get(path), after: next.get(path) }))
    .filter(({ before, after }) => typedTextOf(before) !== typedTextOf(after))
    .filter(({ before, after }) =>
      [before, after].some(member => member !== undefined && !member.hasMembers),
    );
}

export function typedTextOf(member: FlatMember | undefined): string | undefined {
  return member?.isString ? JSON.stringify(member.text) : member?.text;
}

/** Compares only the names that both lists have. */
export function differInOrder(first: readonly string[], second: readonly string[]): boolean {
  const [inFirst, inSecond] = [new Set(first), new Set(second)];
  const shared = second.filter(name => inFirst.has(name));
  return first.filter(name => inSecond.has(name)).some((name, index) => name !== shared[index]);
}
