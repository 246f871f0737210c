import { Document, type DocumentNode } from '../../src/document/document.ts';
import { trimName } from '../../src/document/shape.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Entry } from '../results.ts';
import type { Cached } from './cached.ts';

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
  | { readonly value: Value; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string }[] };

/** A key whose value is invalid for its setting. */
export interface SettingProblem {
  readonly name: string;
  readonly key: string;
  readonly message: string;
  /** True if this process has not seen a valid value, and uses the default. False if it keeps the last valid value. */
  readonly usesDefault?: boolean;
}

/**
 * Derives the value of one setting from the document of a cached prefix (see src/document). The default decides what the
 * keys leave open. Its properties are looked up directly, so that an update does not scan the cache.
 */
export class SettingReader {
  /** The problems found by the last `read`. */
  problems: SettingProblem[] = [];
  readonly #cache: Cached;
  readonly #name: string;
  readonly #defaultValue: unknown;
  readonly #validator: Validator<unknown> | undefined;
  /** The last successfully parsed value of each key. */
  readonly #lastParsed = new Map<string, unknown>();
  /** Listed at most once per `read`. */
  #entries: readonly Entry[] | undefined;
  #value: unknown;
  #usesDefault = true;

  constructor(cache: Cached, name: string, defaultValue: unknown, validator: Validator<unknown> | undefined) {
    this.#cache = cache;
    this.#name = name;
    this.#defaultValue = defaultValue;
    this.#validator = validator;
    this.#value = defaultValue;
  }

  /** Returns the stored value, the default if there is none, or the last valid value if the stored one is invalid. */
  read(): unknown {
    this.problems = [];
    const key = this.#keyOf(this.#cache.prefix, this.#name);
    const result = this.#readKey(key, this.#defaultValue);
    this.#entries = undefined;
    const checked =
      result !== undefined && 'value' in result ? validate(result.value, this.#validator) : result;
    if (checked !== undefined && 'problem' in checked) this.#report(key, checked.problem, this.#usesDefault);
    else {
      this.#value = checked === undefined ? this.#defaultValue : checked.value;
      this.#usesDefault = checked === undefined;
    }
    return this.#value;
  }

  /** `import` drops the slashes at the ends of a name, but a program may have written them. */
  #keyOf(parent: string, name: string): string {
    const key = parent + name;
    return trimName(name) === name || !isEmpty(this.#nodeAt(key)) ? key : parent + trimName(name);
  }

  /** Undefined if nothing is stored at or below the key. */
  #readKey(key: string, defaultValue: unknown): ParseResult | undefined {
    const text = this.#cache.get(key);
    if (text !== undefined) return parseLikeDefault(text, defaultValue);
    if (kindOf(defaultValue) !== 'object') return undefined;
    const declared = Object.entries(defaultValue as object);
    if (declared.length === 0) {
      const node = this.#nodeAt(key);
      return isEmpty(node) ? undefined : { value: textsOf(node) };
    }
    const stored = declared.flatMap(([name, fallback]) =>
      this.#readProperty(this.#keyOf(`${key}/`, name), fallback).map(value => [name, value] as const),
    );
    return stored.length === 0 ? undefined : { value: Object.fromEntries([...declared, ...stored]) };
  }

  /** Returns the property's last valid stored value as a one-element array; empty if the default applies. */
  #readProperty(key: string, defaultValue: unknown): unknown[] {
    const result = this.#readKey(key, defaultValue);
    if (result === undefined) this.#lastParsed.delete(key);
    else if ('value' in result) this.#lastParsed.set(key, result.value);
    else this.#report(key, result.problem, !this.#lastParsed.has(key));
    return this.#lastParsed.has(key) ? [this.#lastParsed.get(key)] : [];
  }

  #nodeAt(key: string): DocumentNode {
    const prefix = `${key}/`;
    const document = new Document(prefix);
    this.#entries ??= this.#cache.entries();
    for (const entry of this.#entries)
      if (entry.key === key || entry.key.startsWith(prefix)) document.add(entry.key, entry.value ?? '');
    return document.root;
  }

  #report(key: string, problem: string, usesDefault: boolean): void {
    const consequence = usesDefault ? 'uses its default' : 'keeps its last value';
    const message = `${excerpt(key)} ${problem}: the setting ${consequence}`;
    this.problems.push({ name: this.#name, key, message, usesDefault });
  }
}

function isEmpty({ text, members }: DocumentNode): boolean {
  return text === undefined && members === undefined;
}

/** An empty object as the default stands for nested maps of strings. */
function textsOf({ text, members = new Map() }: DocumentNode): unknown {
  return text ?? Object.fromEntries([...members].map(([name, member]) => [name, textsOf(member)]));
}

type ParseResult = { readonly value: unknown } | { readonly problem: string };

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

function validate(value: unknown, validator: Validator<unknown> | undefined): ParseResult {
  if (validator === undefined) return { value };
  try {
    const result = validator['~standard'].validate(value);
    if (result instanceof Promise) {
      result.catch(() => {});
      return { problem: 'cannot be checked: its validator is asynchronous, and must not be' };
    }
    if (result.issues === undefined) return { value: result.value };
    return { problem: `is not valid (${result.issues.map(({ message }) => message).join('; ')})` };
  } catch (error) {
    return { problem: `cannot be checked: its validator has thrown ${error}` };
  }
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

function kindOf(value: unknown): keyof typeof KIND_DESCRIPTIONS {
  if (value === null || value === undefined) return 'null';
  if (Array.isArray(value)) return 'array';
  return typeof value === 'object' ? 'object' : 'other';
}
