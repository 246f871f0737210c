/* Parses and validates the value of one setting. */

import { type ConfigNode, Literal } from '../../config/document/tree.ts';
import type { StoredValue } from '../../config/engine/read.ts';
import { parseJson } from '../../src/wire/json.ts';
import { escapeInvisible } from '../../src/wire/text.ts';

export interface SettingProblem {
  readonly name: string;
  readonly key: string;
  readonly message: string;
  /** False if the setting keeps its last valid value, or uses the value of an earlier layer. */
  readonly usesDefault?: boolean;
}

/**
 * The part of a Standard Schema validator (https://standardschema.dev) that the client uses. Schemas of zod, valibot
 * and arktype implement it.
 */
export interface Validator<Value> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Validated<Value> | Promise<Validated<Value>>;
  };
}

type Validated<Value> =
  { readonly value: Value; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  /** The member at fault, as a list of names or of objects with a `key`. A hand-written validator may have any type here. */
  readonly path?: unknown;
}

export type ParseResult = { readonly value: unknown } | { readonly problem: string };

const BOOLEAN_WORDS: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['yes', true],
  ['on', true],
  ['1', true],
  ['false', false],
  ['no', false],
  ['off', false],
  ['0', false],
]);

export function validate(value: unknown, validator: Validator<unknown> | undefined): ParseResult {
  if (validator === undefined) return { value };
  try {
    const result = validator['~standard'].validate(value);
    if (result instanceof Promise) {
      result.catch(() => {});
      return { problem: 'cannot be checked: its validator is asynchronous, and must not be' };
    }
    if (result.issues === undefined) return { value: result.value };
    return { problem: `is not valid (${result.issues.map(describeIssue).join('; ')})` };
  } catch (error) {
    return { problem: `cannot be checked: its validator has thrown ${error}` };
  }
}

/** Spells the path like a key below the setting: `pool/size`. */
function describeIssue({ message, path }: Issue): string {
  if (!Array.isArray(path) || path.length === 0) return message;
  const names = Array.from(path, segment => String(segment?.key ?? segment));
  return `${escapeInvisible(names.join('/'))}: ${message}`;
}

/**
 * Parses a stored value by the type of its default. With a null default, the document gives the type. A YAML name
 * without a value has no `text`. It means '' for a string, and for an object it overrides nothing, so its value is
 * undefined.
 */
export function parseStored({ layer, key, text, node }: StoredValue, defaultValue: unknown): ParseResult {
  const kind = kindOf(defaultValue);
  if (text === undefined) {
    if (typeof defaultValue === 'string') return { value: '' };
    if (kind === 'object') return { value: undefined };
    return kind === 'null' ? { value: null } : { problem: 'is null' };
  }
  if (
    kind === 'null' &&
    (node.type === 'string' || !node.isTyped) &&
    layer.isSecret(key, text) &&
    !isDelimitedJson(text)
  )
    return { value: text };
  // Only the validator knows how to make an instance, and a date or a URL is no JSON.
  if (classOf(defaultValue) !== undefined)
    return { value: node.isTyped || isDelimitedJson(text) ? node.toJSON() : text };
  if (node.isExact && kind === 'null') return { value: node.toJSON() };
  const isYamlNumber = node.type === 'yaml' && typeof defaultValue === 'number';
  return parseLikeDefault(isYamlNumber ? String(node.toJSON()) : text, defaultValue);
}

/** A JSON object, list or quoted string. Any other secret is a password, even if it is `123456` or `null`. */
function isDelimitedJson(text: string): boolean {
  return /^\s*[[{"]/.test(text) && parseJson(text) !== undefined;
}

function parseLikeDefault(text: string, defaultValue: unknown): ParseResult {
  if (typeof defaultValue === 'string') return { value: text };
  const trimmed = text.trim();
  if (typeof defaultValue === 'number') {
    const value = Number(trimmed);
    return trimmed !== '' && Number.isFinite(value) ? { value } : { problem: 'is not a number' };
  }
  if (typeof defaultValue === 'boolean') {
    const value = BOOLEAN_WORDS.get(trimmed.toLowerCase());
    return value === undefined ? { problem: 'is neither true nor false' } : { value };
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return { problem: 'is not JSON' };
  }
  // The value must have the same JSON type as the default, unless the default is null.
  const kind = kindOf(defaultValue);
  return kind === 'null' || kindOf(value) === kind
    ? { value }
    : { problem: `is not ${KIND_DESCRIPTIONS[kind]}` };
}

const KIND_DESCRIPTIONS = {
  array: 'a JSON array',
  object: 'a JSON object',
  null: 'null',
  other: 'of the right kind',
};

export function kindOf(value: unknown): keyof typeof KIND_DESCRIPTIONS {
  if (value === null || value === undefined) return 'null';
  if (Array.isArray(value)) return 'array';
  return typeof value === 'object' ? 'object' : 'other';
}

/** The class of a value that JSON cannot describe, such as `Date`. A class with plain fields is read like an object. */
export function classOf(value: unknown): string | undefined {
  if (typeof value !== 'bigint' && kindOf(value) !== 'object') return undefined;
  const tag = Object.prototype.toString.call(value).slice('[object '.length, -1);
  if (tag !== 'Object') return tag;
  // An object of another realm has another `Object.prototype`.
  const prototype = Object.getPrototypeOf(value);
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return isPlain || Object.keys(value as object).length > 0 ? undefined : prototype.constructor.name;
}

/** A node as `JSON.parse` would return it. */
export function jsonOf(node: ConfigNode): unknown {
  // `1e999` has been parsed to Infinity, which is not JSON.
  if (node instanceof Literal) return parseJson(node.text) ?? Number(node.text);
  if (node instanceof Map)
    return Object.fromEntries([...node].map(([name, member]) => [name, jsonOf(member)]));
  return Array.isArray(node) ? node.map(jsonOf) : node;
}
