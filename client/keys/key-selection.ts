/* Which keys the arguments of a diff or a plan stand for. The library and the CLI share these rules. */

import { stemOfPrefix } from '../../src/wire/binary-key.ts';
import { prefixEnd } from '../../src/wire/key-order.ts';
import { type KeyRange, rangeOfKey, successorOf } from '../../src/wire/key-ranges.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';
import { endsWithName } from '../../src/wire/text.ts';
import type { ClientContext } from '../context/context.ts';
import { ClientError, ignoreUnsupported, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import { revisionAt } from './history.ts';

/**
 * The keys of a diff or a plan:
 *
 * - `'/app/'` selects all keys with that prefix.
 * - `{ key: '/app' }` selects one key, and with `recursive` also the keys under `/app/`.
 * - `'/app'` selects `/app` and `/app/db`, but not `/application`. If you compare it with a prefix such as `/b/`, it
 *   means `/app/`, and is rejected if `/app` is itself a key.
 */
export type KeySelection = string | { readonly key: string; readonly recursive?: boolean | undefined };

/** A selection in which a string is always a plain prefix. */
export interface Scope {
  readonly keys: KeySelection;
  /** The start of each key. The rest of a key is its path. */
  readonly base: string;
}

type NameLookup = Pick<ClientContext, 'request' | 'absoluteKey'>;

export function baseOf(keys: KeySelection): string {
  const base = typeof keys === 'string' ? keys : keys?.key;
  if (typeof base === 'string') return base;
  throw localError('BAD_REQUEST', 'expected a prefix, or an object with a "key"', { op: 'range' });
}

export function isSelected(keys: KeySelection, key: string): boolean {
  if (typeof keys === 'string') return key.startsWith(keys);
  return key === keys.key || (keys.recursive === true && key.startsWith(`${keys.key}/`));
}

export function rangeOfPrefix(prefix: string): KeyRange {
  // Paths are cut from keys as strings, which fails if the prefix ends inside a character.
  if (stemOfPrefix(prefix) !== prefix)
    throw localError('BAD_REQUEST', 'the prefix ends inside a UTF-8 character; use a shorter or longer one', {
      op: 'range',
    });
  return { key: prefix || successorOf(''), to: prefixEnd(prefix) ?? '' };
}

export function rangesOf(keys: KeySelection): KeyRange[] {
  if (typeof keys === 'string') return [rangeOfPrefix(keys)];
  return keys.recursive ? [rangeOfKey(keys.key), rangeOfPrefix(`${keys.key}/`)] : [rangeOfKey(keys.key)];
}

/** Resolves selections that are compared with each other, or one that is compared with its state at `when`. */
export async function resolveScopes<const Selections extends readonly KeySelection[]>(
  context: NameLookup,
  selections: Selections,
  options: CallOptions,
  when?: number | Date,
): Promise<{ [Index in keyof Selections]: Scope }> {
  const names = selections.map(baseOf);
  const stringCount = selections.filter(keys => typeof keys === 'string').length;
  if (stringCount > 0 && stringCount < selections.length)
    throw localError('BAD_REQUEST', 'expected two prefixes, or two objects with a "key"', { op: 'range' });
  const resolved = stringCount === 0 ? selections : await resolveNames(context, names, options, when);
  if (resolved === undefined) {
    const message = `${names.find(endsWithName)} is a key, but the other side is a prefix; end both with a slash, or neither`;
    throw localError('BAD_REQUEST', message, { op: 'range' });
  }
  // A key is `base` + path, so both bases must end alike: `/a` with `/b`, but `/a/` with `/b/`.
  const keepsNames = names.every(endsWithName);
  return resolved.map((keys, index) => ({ keys, base: keepsNames ? names[index] : baseOf(keys) })) as never;
}

/**
 * Returns one selection for each name; undefined if a key is paired with a prefix. If `/app` is only a directory, it
 * stands for `/app/`, since permissions and policies usually begin there. With `when`, it must have been only a
 * directory then, too.
 */
export async function resolveNames(
  context: NameLookup,
  names: readonly string[],
  options: CallOptions,
  when?: number | Date,
): Promise<readonly KeySelection[] | undefined> {
  if (!names.some(endsWithName)) return names;
  const kinds = await Promise.all(names.map(name => kindOf(context, name, options, when)));
  if (!kinds.includes('key') && kinds.includes('directory'))
    return names.map(name => (endsWithName(name) ? `${name}/` : name));
  return names.every(endsWithName) ? names.map(key => ({ key, recursive: true })) : undefined;
}

async function kindOf(
  context: NameLookup,
  name: string,
  options: CallOptions,
  when: number | Date | undefined,
): Promise<'key' | 'directory' | 'missing'> {
  if (!endsWithName(name)) return 'directory';
  const hasKeys = async (fields: FieldsOf<'range'>) =>
    (await context.request('range', { ...fields, only: 'keys', limit: 1 }, options)).entries.length > 0;
  try {
    if (await hasKeys({ key: name })) return 'key';
    const rev = when instanceof Date ? await revisionAt(context, { key: name }, when, options) : when;
    if (rev !== undefined && (await hasKeys({ key: name, rev }))) return 'key';
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    // A permission for `/app/` does not cover the key `/app`.
    if (error.code === 'DENIED') return 'directory';
    if (error.code !== 'COMPACTED') throw error;
    // A policy for `/app/` keeps no history of the key `/app`, but shows that the name is a directory.
    return (await hasPolicy(context, `${name}/`, options)) ? 'directory' : 'key';
  }
  return (await hasKeys(rangeOfPrefix(`${name}/`))) ? 'directory' : 'missing';
}

async function hasPolicy(context: NameLookup, directory: string, options: CallOptions): Promise<boolean> {
  const prefix = context.absoluteKey(directory);
  const fields = { prefix, after: prefix.slice(0, -1), limit: 1 };
  const page = await context.request('policies', fields, options).catch(ignoreUnsupported);
  return page?.policies[0]?.prefix === prefix;
}
