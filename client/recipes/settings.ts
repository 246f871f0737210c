import { isDeepStrictEqual } from 'node:util';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import { type CacheChange, Cached } from './cached.ts';
import { type ClientContext, notifyListeners, warn } from './context.ts';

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

/** A setting whose value has changed. */
export type SettingChange<Values> = {
  readonly [Name in keyof Values]: {
    readonly name: Name;
    readonly value: Values[Name];
    readonly before: Values[Name];
  };
}[keyof Values];

/** A key whose value is invalid for its setting. */
export interface SettingProblem {
  readonly name: string;
  readonly key: string;
  readonly message: string;
}

export interface SettingsOptions<Values> {
  /** Additional validators by setting name. Each receives the parsed value, and must be synchronous. */
  readonly validate?: { readonly [Name in keyof Values]?: Validator<Values[Name]> };
  /** Called when a key has an invalid value. Default: emit a process warning. */
  readonly onInvalid?: (problem: SettingProblem) => void;
}

/**
 * An object with one property per setting, which holds the value of its key, or the default if the key does not exist.
 * The other members start with `$`.
 */
export type Settings<Values> = Readonly<Values> & {
  /** Resolves once the settings are loaded. Until then they have their defaults. */
  readonly $ready: Promise<void>;
  /** Whether the watch is connected and caught up, like `isCurrent` of a cache. */
  readonly $isCurrent: boolean;
  /**
   * Calls the listener with all settings that a revision has changed. The initial load counts as a change too. Returns a
   * function that removes the listener.
   */
  $onChange(listener: (changes: readonly SettingChange<Values>[]) => void): () => void;
  /** Stops the updates. The settings keep their values. */
  $close(): void;
};

export function settings<Values extends object>(
  context: ClientContext,
  prefix: string,
  defaults: Values,
  { validate = {}, onInvalid = ({ message }) => warn(message) }: SettingsOptions<Values>,
): Settings<Values> {
  for (const [name, value] of Object.entries(defaults)) checkDefault(name, value);
  const directory = prefix === '' || prefix.endsWith('/') ? prefix : `${prefix}/`;
  const validators = validate as Readonly<Record<string, Validator<unknown> | undefined>>;
  const listeners = new Set<(changes: readonly SettingChange<Values>[]) => void>();
  const cache = new Cached(context, directory);
  const current: Record<string, unknown> = {};
  const defineSetting = (name: string, value: unknown) =>
    Object.defineProperty(current, name, { value, enumerable: true, configurable: true });
  for (const [name, value] of Object.entries(defaults)) defineSetting(name, value);

  const applyChanges = (changes: readonly CacheChange[]) => {
    const changed: { name: string; value: unknown; before: unknown }[] = [];
    const problems: SettingProblem[] = [];
    for (const { key, entry } of changes) {
      const name = key.slice(directory.length);
      if (!Object.hasOwn(defaults, name)) continue;
      const defaultValue = (defaults as Readonly<Record<string, unknown>>)[name];
      const before = current[name];
      const text = entry?.value ?? undefined;
      const parsed =
        text === undefined ? { value: defaultValue } : readSetting(text, defaultValue, validators[name]);
      if ('problem' in parsed) {
        const message = `${excerpt(key)} ${parsed.problem}: the setting keeps its last value`;
        problems.push({ name, key, message });
      } else if (!isDeepStrictEqual(parsed.value, before)) {
        defineSetting(name, parsed.value);
        changed.push({ name, value: parsed.value, before });
      }
    }
    if (changed.length > 0)
      notifyListeners(listeners, changed as unknown as readonly SettingChange<Values>[]);
    for (const problem of problems) notifyListeners([onInvalid], problem);
  };
  cache.onChange(applyChanges);

  return Object.defineProperties(current, {
    $ready: { value: cache.ready },
    $isCurrent: { get: () => cache.isCurrent },
    $onChange: {
      value: (listener: (changes: readonly SettingChange<Values>[]) => void) => {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    },
    $close: { value: () => cache.close() },
  }) as Settings<Values>;
}

/** Rejects a default from which no type can be inferred. */
function checkDefault(name: string, value: unknown): void {
  const rejectDefault = (message: string) => {
    throw localError(
      'BAD_REQUEST',
      `the setting ${excerpt(name)} ${message}`,
      { op: 'watch' },
      { field: name },
    );
  };
  if (name.startsWith('$')) rejectDefault('needs a name that does not begin with $');
  if (['bigint', 'function', 'symbol'].includes(typeof value))
    rejectDefault(`has a ${typeof value} as its default: use a string, a number, a boolean, or a JSON value`);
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

/** Parses a value as the type of its default, and validates it. */
function readSetting(
  text: string,
  defaultValue: unknown,
  validator: Validator<unknown> | undefined,
): ParseResult {
  const parsed = parseLikeDefault(text, defaultValue);
  if ('problem' in parsed || validator === undefined) return parsed;
  try {
    const result = validator['~standard'].validate(parsed.value);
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
  // Check at least the JSON type. A null default accepts any.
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
