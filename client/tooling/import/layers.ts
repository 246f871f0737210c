/* Finds the layers that an import may write to. */

import { baseKeyOf } from '../../../config/document/base.ts';
import { directoriesOf } from '../../../config/document/outline.ts';
import { policiesNear } from '../../../config/document/policy-index.ts';
import type { Finding } from '../../../config/engine/findings.ts';
import { ignoreUnreadable } from '../../config/bases.ts';
import { mayBeApplied, recordKeyOf } from '../../config/layer-records.ts';
import type { Policy } from '../../config/policies.ts';
import { byKey } from '../../config/target.ts';
import type { ClientContext } from '../../context/context.ts';
import type { Entry } from '../../results.ts';
import { recordsBase } from '../apply/record.ts';
import { readScattered } from '../read/stored-members.ts';

export interface StoredLayers {
  readonly baseKeys: readonly Entry[];
  /** The layers that lack the base key that `apply` has written, as after `remove --prefix`. */
  readonly withLostBase: readonly string[];
}

/** The layers around a prefix, and the applied ones below it, as far as the user may read them. */
export async function readLayersNear(
  context: ClientContext,
  prefix: string,
  policies: readonly Policy[],
): Promise<StoredLayers> {
  const applied = policiesNear(policies, prefix)
    .filter(mayBeApplied)
    .map(policy => policy.prefix);
  const [baseKeys, records] = await Promise.all([
    readScattered(context, [...new Set([...directoriesOf(prefix), ...applied])].map(baseKeyOf)),
    readScattered(context, applied.map(recordKeyOf)).then(byKey),
  ]);
  const found = byKey(baseKeys);
  const withLostBase: string[] = [];
  for (const layer of applied.filter(layer => !found.has(baseKeyOf(layer)))) {
    const record = records.get(recordKeyOf(layer));
    if (record === undefined || !recordsBase(record)) continue;
    // The key may only be unreadable.
    const entry = await context.request('get', { key: baseKeyOf(layer) }).catch(ignoreUnreadable);
    if (entry?.value === null) withLostBase.push(layer);
  }
  return { baseKeys, withLostBase };
}

/** Once such a layer has a key again, a reader would start with that layer alone. An export can bring the base along. */
export async function findLostBases(
  { withLostBase }: StoredLayers,
  {
    keys,
    isExport,
  }: { keys(): AsyncIterable<{ readonly key: string }>; readonly isExport?: boolean | undefined },
): Promise<Finding[]> {
  const [written, restored] = [new Set<string>(), new Set<string>()];
  for await (const { key } of withLostBase.length === 0 ? [] : keys())
    for (const layer of withLostBase.filter(prefix => key.startsWith(prefix)))
      (isExport && key === baseKeyOf(layer) ? restored : written).add(layer);
  return [{ code: 'base-lost', keys: [...written].filter(layer => !restored.has(layer)) }];
}
