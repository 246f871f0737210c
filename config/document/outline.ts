/*
 * An outline records what the keys of one object lose: the type of each member, and the names that differ from their
 * paths. It is an ordinary key beside those members, so history, permissions, backups and copies carry it with them.
 *
 *     /app/python              3.10
 *     /app/api/search          20
 *     /app/.raftline-outline   {"api/search":{"name":"/api/search","type":"number"},"python":"string","user":"null"}
 *
 * A null has no key. Nor has an object, which is listed only if its name needs that, since it has an outline itself.
 *
 * An outline may also record the order of a file. Each member, even an object, then has a position, which clients and
 * nodes of 0.7.0 ignore: {"admin":{"name":"admin","type":"string","position":0}}
 * They also ignore `"strict":true`, with which a YAML export tags a number such as `1e-05`, and quotes a time.
 * Those of 0.14.0 ignore `"blank":true`, and those of 0.15.0 the marks for YAML without quotes, such as `"bare":true`.
 * An unknown type would make the whole outline invalid for them.
 */

import { isObject, parseJson } from '../../src/wire/json.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';

export const OUTLINE_NAME = '.raftline-outline';
/** The outline of an object without members. */
export const EMPTY_OUTLINE = '{}';

/** `yaml` is an unquoted scalar that JSON would spell differently, such as `0644` or `True`. */
const MEMBER_TYPES = ['string', 'number', 'boolean', 'array', 'object', 'null', 'yaml'] as const;
export type MemberType = (typeof MEMBER_TYPES)[number];

export interface Member {
  readonly name: string;
  readonly type: MemberType;
  /** Its place among its siblings, if the order is recorded. Members without a position follow those that have one. */
  readonly position?: number;
  /** Whether it is, or its list has, a `StrictLiteral`. The same text from a YAML file may be a commit id, and is left as it is. */
  readonly strict?: true;
  /** Whether a null was a YAML name without a value. Unlike a written null, that erases no members. */
  readonly blank?: true;
  /** Whether its name, such as `404` or `on`, had no quotes in YAML. With them, a reader would find it under another type. */
  readonly bare?: true;
  /** Whether its JSON value has such names, and none of them had quotes. */
  readonly bareNames?: true;
  /** Whether its JSON value has strings such as `1,000`, and none of them had quotes. */
  readonly bareValues?: true;
}

const MARKS = ['strict', 'blank', 'bare', 'bareNames', 'bareValues'] as const;
export type Marks = Pick<Member, (typeof MARKS)[number]>;

/** The marks that are set, in the order in which an outline has them. */
export function marksOf(fields: { readonly [Name in keyof Marks]?: unknown }): Marks {
  return Object.fromEntries(MARKS.flatMap(name => (fields[name] === true ? [[name, true]] : [])));
}

function hasMarks({ strict, blank, bare, bareNames, bareValues }: Marks): boolean {
  return (strict ?? blank ?? bare ?? bareNames ?? bareValues) !== undefined;
}

/** The members of an object, by the path at which each is stored below it. */
export type Outline = ReadonlyMap<string, Member>;

/** Finds the outline of a directory. A directory is what the keys of its members begin with, such as `/app/db/`. */
export type OutlineLookup = (directory: string) => Outline | undefined;

export const NO_OUTLINES: OutlineLookup = () => undefined;

/** An object is listed only if its name cannot be read from its path. */
export function isObjectListed(name: string, path: string): boolean {
  return name !== path || name.includes('/');
}

/** The type of a text that no outline lists and no schema describes. */
export function guessTypeOf(text: string): MemberType {
  const value = parseJson(text);
  if (Array.isArray(value)) return 'array';
  if (value === null) return 'null';
  const type = typeof value;
  return type === 'number' || type === 'boolean' || type === 'object' ? type : 'string';
}

export function outlineKeyOf(directory: string): string {
  return directory + OUTLINE_NAME;
}

/** The directory that a key with the name of an outline describes; undefined for any other key. */
export function directoryOutlinedBy(key: string): string | undefined {
  return key.endsWith(OUTLINE_NAME) ? key.slice(0, -OUTLINE_NAME.length) : undefined;
}

/** A key that has the name of an outline, but other content, is an ordinary value. */
export function isOutline(key: string, text: string | null | undefined): boolean {
  return key.endsWith(OUTLINE_NAME) && parseOutline(text) !== undefined;
}

/** Undefined unless the text is a valid outline. */
export function parseOutline(text: string | null | undefined): Outline | undefined {
  const entries = typeof text === 'string' ? parseJson(text) : undefined;
  if (!isObject(entries)) return undefined;
  const outline = new Map<string, Member>();
  const names = new Set<string>();
  for (const path of Object.keys(entries)) {
    const member = memberOf(path, (entries as Record<string, unknown>)[path]);
    if (member === undefined || names.has(member.name)) return undefined;
    names.add(member.name);
    outline.set(path, member);
  }
  return outline;
}

function memberOf(path: string, entry: unknown): Member | undefined {
  const fields = isObject(entry) ? entry : { name: path, type: entry };
  const { name, type, position } = fields as Record<string, unknown>;
  const knownType = MEMBER_TYPES[MEMBER_TYPES.indexOf(type as MemberType)];
  if (path === '' || typeof name !== 'string' || knownType === undefined) return undefined;
  const member =
    typeof position === 'number' ? { name, type: knownType, position } : { name, type: knownType };
  // Spreading is slow, and few members have these marks.
  return hasMarks(fields as Marks) ? { ...member, ...marksOf(fields as Marks) } : member;
}

/** Equal outlines have the same text, so that importing a file again writes nothing. */
export function formatOutline(outline: Outline): string {
  const entries = [...outline]
    .sort(([a], [b]) => byCodePoint(a, b))
    .map(([path, member]) => {
      const { name, type, position } = member;
      if (hasMarks(member)) return [path, { name, type, position, ...marksOf(member) }];
      return [path, name === path && position === undefined ? type : { name, type, position }];
    });
  return JSON.stringify(Object.fromEntries(entries));
}

/** The names that have a position, in that order. */
export function recordedOrderOf(members: Iterable<Member>): string[] {
  return [...members]
    .filter((member): member is Member & { position: number } => member.position !== undefined)
    .sort((a, b) => a.position - b.position || byCodePoint(a.name, b.name))
    .map(({ name }) => name);
}

/**
 * Applies the order of `upper` to that of `lower`. A name that only `lower` has keeps its place. A new name goes before
 * the next one that both have, or else last, so `[x, any]` over `[a, any]` gives `[a, x, any]`.
 */
export function mergeOrders(lower: readonly string[], upper: readonly string[]): string[] {
  const [inLower, inUpper] = [new Set(lower), new Set(upper)];
  const merged: string[] = [];
  let next = 0;
  for (const name of lower) {
    if (!inUpper.has(name)) merged.push(name);
    else {
      do merged.push(upper[next] as string);
      while (!inLower.has(upper[next++] as string));
    }
  }
  return merged.concat(upper.slice(next));
}

/**
 * The order in which a reader sees `upper` over `lower`. It is that of `mergeOrders`, except that no name passes one that
 * only `lower` has. The first rule that matches often wins, and an override must not disable a rule that it does not name.
 */
export function overrideOrder(lower: readonly string[], upper: readonly string[]): string[] {
  const inUpper = new Set(upper);
  // A name that only `lower` has is a run of its own, and the shared names between two of those are one run.
  const runByName = new Map<string, number>();
  let run = 0;
  for (const name of lower) {
    runByName.set(name, inUpper.has(name) ? run : run + 1);
    if (!inUpper.has(name)) run += 2;
  }
  // A new name joins the run of the next one that both have.
  for (const name of upper.toReversed()) {
    run = runByName.get(name) ?? run;
    runByName.set(name, run);
  }
  const runOf = (name: string) => runByName.get(name) as number;
  return [...lower.filter(name => !inUpper.has(name)), ...upper].sort((a, b) => runOf(a) - runOf(b));
}

/** A lookup that reads and parses each outline once. */
export function outlinesIn(textOf: (key: string) => string | null | undefined): OutlineLookup {
  const parsed = new Map<string, Outline | undefined>();
  // A large document has many objects of one kind, and their outlines are equal.
  const byText = new Map<string, Outline | undefined>();
  return directory => {
    const known = parsed.get(directory);
    if (known !== undefined || parsed.has(directory)) return known;
    const text = textOf(outlineKeyOf(directory));
    // A directory without an outline gets no entry, since a large prefix has very many of those.
    if (typeof text !== 'string') return undefined;
    const outline = byText.getOrInsertComputed(text, () => parseOutline(text));
    parsed.set(directory, outline);
    return outline;
  };
}

/** The directories that contain a key, outermost first: `/a/b` is in `/` and `/a/`. */
export function directoriesOf(key: string): string[] {
  const directories: string[] = [];
  for (let slash = key.indexOf('/'); slash !== -1; slash = key.indexOf('/', slash + 1))
    directories.push(key.slice(0, slash + 1));
  return directories;
}
