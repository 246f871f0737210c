/* Describes a change of an outline for a diff: which members change their type, name or order. */

import { byCodePoint } from '../../src/wire/key-order.ts';
import { truncateText } from '../../src/wire/text.ts';
import {
  directoryOutlinedBy,
  formatOutline,
  guessTypeOf,
  type Member,
  type Outline,
  outlineKeyOf,
  parseOutline,
  recordedOrderOf,
} from './outline.ts';

/** Null means that the key does not exist. */
export interface TextChange {
  readonly before: string | null;
  readonly after: string | null;
}

/** The value of a member before and after the change; undefined if it is unknown or must not be shown. */
export type MemberTexts = (key: string) => TextChange | undefined;

const MAX_VALUE_CHARS = 40;
/** The marks that diffs report. */
const VISIBLE_MARKS = ['blank', 'bare', 'bareNames', 'bareValues'] as const;

/**
 * Normalises a value for comparison by dropping `strict` marks. The same value has that mark if it was imported from
 * JSON, but not if it came from YAML or from release 0.7.0.
 */
export function comparableValue<Text extends string | null | undefined>(
  key: string,
  text: Text,
): Text | string {
  const members = directoryOutlinedBy(key) === undefined ? [] : [...(parseOutline(text) ?? [])];
  if (!members.some(([, { strict }]) => strict)) return text;
  return formatOutline(new Map(members.map(([path, { strict: _, ...member }]) => [path, member])));
}

/** Whether two values of a key differ. */
export function areDifferent(key: string, first: string | null | undefined, second: typeof first): boolean {
  return first !== second && comparableValue(key, first) !== comparableValue(key, second);
}

/**
 * Finds the outlines that only add information about existing members: types, order or marks. Such a change contradicts
 * no stored outline, and so is not a difference.
 */
export function findFirstRecords(changes: ReadonlyMap<string, TextChange>): Set<string> {
  // An empty object exists only as its outline, so creating that outline is a real change.
  const isNewEmptyObject = (directory: string): boolean => {
    const { before, after } = changes.get(outlineKeyOf(directory)) ?? {};
    const members = before === null ? parseOutline(after) : undefined;
    return (
      members !== undefined &&
      [...members].every(([path, member]) => isNewWithoutKey(directory + path, member))
    );
  };
  const isNewWithoutKey = (key: string, { type }: Member): boolean =>
    type === 'null' || (type === 'object' && isNewEmptyObject(`${key}/`));
  const isFirstRecord = (directory: string, { before, after }: TextChange): boolean => {
    const [old, next] = [parseOutline(before), parseOutline(after)];
    if (old === undefined || next === undefined) return before === null && next !== undefined;
    const isKept = ([path, listed]: [string, Member]): boolean => {
      const member = next.get(path);
      return (
        member?.name === listed.name &&
        member.type === listed.type &&
        VISIBLE_MARKS.every(mark => !listed[mark] || member[mark])
      );
    };
    const order = recordedOrderOf(old.values());
    const ordered = new Set(order);
    return (
      [...old].every(isKept) &&
      ![...next].some(([path, member]) => !old.has(path) && isNewWithoutKey(directory + path, member)) &&
      recordedOrderOf(next.values())
        .filter(name => ordered.has(name))
        .every((name, index) => name === order[index])
    );
  };
  return new Set(
    [...changes].flatMap(([key, change]) => {
      const directory = directoryOutlinedBy(key);
      return directory !== undefined && isFirstRecord(directory, change) ? key : [];
    }),
  );
}

export class OutlineChange {
  /** What the keys of the members begin with. */
  readonly directory: string;
  readonly #before: Outline;
  readonly #after: Outline;
  /** The paths whose type or name differs, or that only one outline lists. */
  readonly #paths: readonly string[];

  private constructor(directory: string, before: Outline, after: Outline) {
    this.directory = directory;
    this.#before = before;
    this.#after = after;
    this.#paths = [...new Set([...before.keys(), ...after.keys()])].sort(byCodePoint).filter(path => {
      const [old, current] = [before.get(path), after.get(path)];
      return old?.type !== current?.type || old?.name !== current?.name || old?.blank !== current?.blank;
    });
  }

  /** Undefined unless each side is an outline or is absent. */
  static of(key: string, change: TextChange): OutlineChange | undefined {
    const directory = directoryOutlinedBy(key);
    if (directory === undefined) return undefined;
    const [before, after] = [change.before, change.after].map(text =>
      text === null ? new Map() : parseOutline(text),
    );
    return before && after && new OutlineChange(directory, before, after);
  }

  /** The keys whose values `describe` asks for. */
  get memberKeys(): string[] {
    return this.#paths.map(path => this.directory + path);
  }

  /** Returns lines such as `port: 80 → "80"`. It omits a member if the diff of its key already shows the change. */
  describe(textsOf: MemberTexts): string[] {
    const lines = this.#paths.flatMap(
      path => this.#describeMember(path, textsOf(this.directory + path)) ?? [],
    );
    lines.push(...this.#describeQuotes());
    const [oldOrder = [], order = []] = [this.#before, this.#after].map(outline =>
      recordedOrderOf(outline.values()),
    );
    const [oldNames, names] = [new Set(oldOrder), new Set(order)];
    const isReordered =
      order.length > 0 && oldOrder.length === 0
        ? true
        : JSON.stringify(oldOrder.filter(name => names.has(name))) !==
          JSON.stringify(order.filter(name => oldNames.has(name)));
    if (isReordered) lines.push(`(order: ${truncateText(order.join(', '), 5 * MAX_VALUE_CHARS)})`);
    else if (oldOrder.length > 0 && order.length === 0 && this.#after.size > 0)
      lines.push('(order: sorted by name)');
    return lines;
  }

  /** Lines such as `"404" → 404`, for the stored members whose quotes in YAML change. */
  #describeQuotes(): string[] {
    return [...this.#after].flatMap(([path, { name, bare, bareNames, bareValues }]) => {
      const old = this.#before.get(path);
      if (old === undefined) return [];
      const lines = old.bare === bare ? [] : [bare ? `"${name}" → ${name}` : `${name} → "${name}"`];
      if (old.bareNames !== bareNames || old.bareValues !== bareValues)
        lines.push(`${name}: (other quotes in YAML)`);
      return lines;
    });
  }

  #describeMember(path: string, texts: TextChange | undefined): string | undefined {
    const [old, current] = [this.#before.get(path), this.#after.get(path)];
    const isTypeSwitched = texts === undefined && old !== undefined && current !== undefined;
    if (!isTypeSwitched && isEvident(path, old, texts?.before) && isEvident(path, current, texts?.after))
      return undefined;
    const [oldName, name] = [old?.name ?? path, current?.name ?? path];
    const [from, to] = [formatMember(old, texts?.before), formatMember(current, texts?.after)];
    if (from === undefined) return `${name}: ${to}`;
    if (to === undefined) return `${oldName}: ${from} → (removed)`;
    return oldName === name ? `${name}: ${from} → ${to}` : `${oldName}: ${from} → ${name}: ${to}`;
  }
}

/** Whether a reader would guess a member's name from its path, and its type from its text. */
function isEvident(path: string, member: Member | undefined, text: string | null | undefined): boolean {
  if (member === undefined) return true;
  if (member.name !== path || member.type === 'null') return false;
  return typeof text !== 'string' || member.type === 'yaml' || member.type === guessTypeOf(text);
}

/** Undefined if there is no such member. */
function formatMember(member: Member | undefined, text: string | null | undefined): string | undefined {
  if (member?.type === 'null') return member.blank ? '(no value)' : 'null';
  if (typeof text !== 'string') return member && `(${member.type})`;
  const shown = truncateText(text, MAX_VALUE_CHARS);
  return (member?.type ?? guessTypeOf(text)) === 'string' ? JSON.stringify(shown) : shown;
}
