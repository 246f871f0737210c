import { parseJson } from '../../src/wire/json.ts';

/** The types of JSON Schema. Every `integer` is also a `number`. */
export type JsonType = 'string' | 'integer' | 'number' | 'boolean' | 'null' | 'array' | 'object';

/**
 * The type information that a schema has for one path of a document. It resolves what keys leave ambiguous: whether
 * `50` is a number or a string, and whether `a/b` is one name or two. An outline takes precedence over a shape.
 */
export interface Shape {
  /** The types that are expected here; undefined if nothing is known. Empty if nothing may be here. */
  readonly types: ReadonlySet<JsonType> | undefined;
  /**
   * The schema's own spelling of a member name, given its trimmed form (see `trimName`); undefined if it is not
   * declared.
   */
  declaredName(trimmedName: string): string | undefined;
  /** True if no declared name has a slash, which saves the search for one. */
  readonly hasOnlyPlainNames?: boolean;
  member(name: string): Shape;
  /** Missing if nothing is known about the items of a list. */
  item?(index: number): Shape;
  /**
   * How to store a null or an empty object here. It needs a key only if a rule distinguishes it from a missing member.
   */
  whenEmpty(type: 'null' | 'object'): 'omit' | 'store' | 'reject';
}

/** The shape of a document about which nothing is known. */
export const ANY_SHAPE: Shape = {
  types: undefined,
  declaredName: () => undefined,
  member: () => ANY_SHAPE,
  whenEmpty: () => 'omit',
};

/** Strips the leading and trailing slashes of a name, which are not stored in its key. */
export function trimName(name: string): string {
  return name.replace(/^\/+|(?<!\/)\/+$/g, '');
}

export function jsonTypeOf(value: unknown): JsonType {
  if (value === null) return 'null';
  if (Array.isArray(value)) return 'array';
  return Number.isInteger(value) ? 'integer' : (typeof value as JsonType);
}

export function allowsType(types: Shape['types'], type: JsonType): boolean {
  return types === undefined || types.has(type) || (type === 'integer' && types.has('number'));
}

/** A quick test before `JSON.parse`, which avoids a slow exception for most plain strings. */
const START_OF_JSON = /^\s*(?:[-\d[{]|true|false|null)/;

/** A stored text is read as JSON if that gives it one of the expected types. Otherwise it is a string. */
export function readValue(text: string, types: Shape['types']): unknown {
  if ((types?.size === 1 && types.has('string')) || !START_OF_JSON.test(text)) return text;
  const value = parseJson(text);
  return value !== undefined && allowsType(types, jsonTypeOf(value)) ? value : text;
}
