/*
 * An outline is the metadata of one object. It records what flat keys lose: the type of each member, the order, and
 * names that differ from their paths. It is stored as an ordinary key beside the members, so history, permissions,
 * backups and copies need no special case.
 *
 *     /app/python              3.10
 *     /app/api/search          20
 *     /app/.raftline-outline   {"api/search":{"name":"/api/search","type":"number"},"python":"string","user":"null"}
 *
 * Names are unique within an outline. A null exists only as an entry. A nested object has its own outline, and is
 * listed only for its name, position or marks. An entry may outlive its key, since a plain `remove` leaves it there.
 *
 * To extend the format, add a field: older releases ignore unknown fields, but an unknown type invalidates the whole
 * outline for them.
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
  /** Set if a YAML export must tag or quote this value, or an item of it. See `StrictLiteral`. */
  readonly strict?: true;
  /** Whether a null was a YAML name without a value. Unlike a written null, that erases no members. */
  readonly blank?: true;
  /** Set if the name, such as `404` or `on`, was unquoted in YAML. Quotes would change its type for some parsers. */
  readonly bare?: true;
  /** Whether its JSON value has such names, and none of them had quotes. */
  readonly bareNames?: true;
  /** Whether its JSON value has strings such as `1,000`, and none of them had quotes. */
  readonly bareValues?: true;
}

const MARKS = ['strict', 'blank', 'bare', 'bareNames', 'bareValues'] as const;
export type Marks = Pick<Member, (typeof MARKS)[number]>;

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

/** The text is canonical, so that importing a file again writes nothing. */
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
 * Merges two orders. A name that only `lower` has keeps its place. A new name goes before the next shared name, or else
 * last, so `[x, any]` over `[a, any]` gives `[a, x, any]`.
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
 * The order that readers see for the layer `upper` over `lower`. Unlike in `mergeOrders`, no name moves past a name
 * that only `lower` has. In a list of rules the first match often wins, and an override must not shadow a rule that it
 * does not mention.
 */
export function overrideOrder(lower: readonly string[], upper: readonly string[]): string[] {
  const inUpper = new Set(upper);
  // Split `lower` into runs: one for each name that only `lower` has, and one for the shared names in between.
  const runByName = new Map<string, number>();
  let run = 0;
  for (const name of lower) {
    runByName.set(name, inUpper.has(name) ? run : run + 1);
    if (!inUpper.has(name)) run += 2;
  }
  // A new name joins the run of the next shared name.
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
    // Misses are not cached, since a large prefix may have very many directories without an outline.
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
