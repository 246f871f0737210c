/* Finds the layers that were applied under a name, and have since left its manifest. */
import type { Client } from '../../client.ts';
import { provenanceKeyOf } from '../../config/layer-records.ts';
import { listRecordedPrefixes } from './applied-layers.ts';
import type { WantedLayer } from './plan-layers.ts';
import { parseProvenance } from './provenance.ts';

export type RemovedLayer = Required<Omit<WantedLayer, 'profiles'>>;

/** `declared` has the prefixes in the manifest. Only the records that the user may read are searched. */
export async function findRemovedLayers(
  client: Client,
  name: string,
  declared: readonly string[],
): Promise<RemovedLayer[]> {
  const undeclared = (await listRecordedPrefixes(client)).filter(prefix => !declared.includes(prefix));
  const names = await Promise.all(
    undeclared.map(async prefix => parseProvenance(await client.get(provenanceKeyOf(prefix))).name),
  );
  const removed = undeclared.filter((_, index) => names[index] === name);
  const others = [...declared, ...undeclared.filter(prefix => !removed.includes(prefix))];
  return removed.map(prefix => {
    const inner = [...declared, ...undeclared].filter(other => other !== prefix && other.startsWith(prefix));
    const outer = others.filter(other => prefix.startsWith(other));
    return {
      prefix,
      bases: [],
      policy: { prefix },
      encrypt: [],
      values: new Map(),
      removal: { except: [...outer, ...inner] },
    };
  });
}
