import { isDeepStrictEqual } from 'node:util';
import { trimName } from '../../src/document/shape.ts';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import { type CacheChange, Cached } from './cached.ts';
import { type ClientContext, notifyListeners, warn } from './context.ts';
import { type SettingProblem, SettingReader, type Validator } from './setting-reader.ts';

/** A setting whose value has changed. */
export type SettingChange<Values> = {
  readonly [Name in keyof Values]: {
    readonly name: Name;
    readonly value: Values[Name];
    readonly before: Values[Name];
  };
}[keyof Values];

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
  /** The keys whose stored values are currently invalid. */
  readonly $problems: readonly SettingProblem[];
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

  const readers = new Map<string, SettingReader>();
  for (const [name, value] of Object.entries(defaults))
    readers.set(name, new SettingReader(cache, name, value, validators[name]));

  const namesByPath = new Map<string, string[]>();
  for (const name of readers.keys())
    for (const path of [name, trimName(name)])
      namesByPath.set(path, [...(namesByPath.get(path) ?? []), name]);

  const applyChanges = (changes: readonly CacheChange[]) => {
    const changedKeys = new Set(changes.map(({ key }) => key));
    const paths = new Set(changes.flatMap(({ key }) => pathsOf(key.slice(directory.length))));
    const changed: { name: string; value: unknown; before: unknown }[] = [];
    const problems: SettingProblem[] = [];
    for (const name of new Set([...paths].flatMap(path => namesByPath.get(path) ?? []))) {
      const reader = readers.get(name) as SettingReader;
      const knownProblems = new Set(reader.problems.map(({ message }) => message));
      const value = reader.read();
      problems.push(
        ...reader.problems.filter(({ key, message }) => changedKeys.has(key) || !knownProblems.has(message)),
      );
      if (isDeepStrictEqual(value, current[name])) continue;
      changed.push({ name, value, before: current[name] });
      defineSetting(name, value);
    }
    if (changed.length > 0)
      notifyListeners(listeners, changed as unknown as readonly SettingChange<Values>[]);
    for (const problem of problems) notifyListeners([onInvalid], problem);
  };
  cache.onChange(applyChanges);

  return Object.defineProperties(current, {
    $ready: { value: cache.ready },
    $isCurrent: { get: () => cache.isCurrent },
    $problems: { get: () => [...readers.values()].flatMap(({ problems }) => problems) },
    $onChange: {
      value: (listener: (changes: readonly SettingChange<Values>[]) => void) => {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    },
    $close: { value: () => cache.close() },
  }) as Settings<Values>;
}

/** `a/b/c` has the paths `a`, `a/b` and `a/b/c`. */
function pathsOf(name: string): string[] {
  return name.split('/').map((_, index, parts) => parts.slice(0, index + 1).join('/'));
}

/** Rejects a default from which no type can be inferred. */
function checkDefault(name: string, value: unknown): void {
  const rejectDefault = (problem: string) => {
    const message = `the setting ${excerpt(name)} ${problem}`;
    throw localError('BAD_REQUEST', message, { op: 'watch' }, { field: name });
  };
  if (name.startsWith('$')) rejectDefault('needs a name that does not begin with $');
  if (['bigint', 'function', 'symbol'].includes(typeof value))
    rejectDefault(`has a ${typeof value} as its default: use a string, a number, a boolean, or a JSON value`);
}
