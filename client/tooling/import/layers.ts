/* Checks the base keys in an export before it is imported. */

import { isBaseKey, layerOfBaseKey, parseBase } from '../../../config/document/base.ts';
import type { Texts } from '../../../config/engine/environment.ts';
import type { Finding } from '../../../config/engine/findings.ts';
import {
  afterChange,
  findNewlyBrokenChains,
  type LayerSource,
  readChangedEnvironments,
} from '../../config/environments.ts';

export type ImportedKeys = () =>
  | AsyncIterable<{ readonly key: string; readonly value: string }>
  | Iterable<{ readonly key: string; readonly value: string }>;

export async function baseKeysAmong(keys: ImportedKeys): Promise<Texts> {
  const baseKeys = new Map<string, string>();
  for await (const { key, value } of keys()) if (isBaseKey(key)) baseKeys.set(key, value);
  return baseKeys;
}

/** The chains that the base keys of an export would break. The export may bring a base along, even in a later batch. */
export async function findChainsBrokenBy(
  baseKeys: Texts,
  keys: ImportedKeys,
  stored: LayerSource,
): Promise<Finding[]> {
  const layers = [...baseKeys.keys()].flatMap(key => layerOfBaseKey(key) ?? []);
  const unseen = new Set(
    [...baseKeys].flatMap(([key, text]) => parseBase(layerOfBaseKey(key) ?? '', text) ?? []),
  );
  // One imported key of a base is enough to show that the base will exist.
  const writes = new Map(baseKeys);
  for await (const { key, value } of unseen.size === 0 ? [] : keys()) {
    for (const base of unseen) if (key.startsWith(base) && unseen.delete(base)) writes.set(key, value);
    if (unseen.size === 0) break;
  }
  return findNewlyBrokenChains(await readChangedEnvironments(layers, stored, afterChange(stored, writes)));
}
