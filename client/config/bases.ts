/* Reads what lies below a layer. A base that the user may not read ends the chain, and so is not checked. */

import { baseKeyOf, chainOf, isBaseKey, layerOfBaseKey } from '../../config/document/base.ts';
import { directoriesOf } from '../../config/document/outline.ts';
import type { Version } from '../../config/engine/plan.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import { type KeyState, readState } from '../keys/key-state.ts';
import { readPermitted } from '../keys/surroundings.ts';
import type { CallOptions } from '../options.ts';
import type { Entry } from '../results.ts';

export type KeyedVersion = Version & { readonly key: string };

export const ignoreUnreadable = ignoring('DENIED', 'BAD_REQUEST', 'COMPACTED');

/** The base keys of the directories around a prefix, which is then a section of a layer. */
export function readOuterBaseKeys(
  context: ClientContext,
  prefix: string,
  options: CallOptions,
): Promise<Entry[]> {
  const directories = directoriesOf(prefix).filter(directory => directory !== prefix);
  return readPermitted(context, directories.map(baseKeyOf), options);
}

/** The base keys among `known`, and what `readBase` finds in each base that they lead to. That includes its base key. */
export async function followBases(
  known: Iterable<KeyedVersion>,
  readBase: (prefix: string) => Promise<Iterable<KeyedVersion>>,
): Promise<Map<string, KeyedVersion>> {
  const entries = new Map([...known].flatMap(entry => (isBaseKey(entry.key) ? [[entry.key, entry]] : [])));
  const layers = [...entries.keys()].flatMap(key => layerOfBaseKey(key) ?? []);
  for (const asked = new Set<string>(); ;) {
    const bases = layers.flatMap(layer => chainOf(layer, key => entries.get(key)?.value).slice(0, -1));
    const unread = [...new Set(bases)].filter(base => !asked.has(base));
    if (unread.length === 0) return entries;
    for (const base of unread) asked.add(base);
    for (const found of await Promise.all(unread.map(readBase)))
      for (const entry of found) entries.set(entry.key, entry);
  }
}

/** The `baseEntries` of a target. Each step down a chain costs a round trip. */
export function readBases(
  context: ClientContext,
  known: Iterable<KeyedVersion>,
): Promise<Map<string, KeyedVersion>> {
  return followBases(known, async base => (await readLayer(context, base, {}))?.entries.values() ?? []);
}

export function readLayer(
  context: ClientContext,
  prefix: string,
  options: CallOptions,
): Promise<KeyState | undefined> {
  return readState(context, { keys: prefix, base: prefix }, options).catch(ignoreUnreadable);
}
