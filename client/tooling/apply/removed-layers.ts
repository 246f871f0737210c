/* Finds the layers that were applied under a name, and have since left its manifest. */
import type { Client } from '../../client.ts';
import { contextOfClient } from '../../config/target.ts';
import type { WantedLayer } from './plan-layers.ts';
import { parseProvenance } from './provenance.ts';
import { prefixOfRecord, provenanceKeyOf, RECORD_PREFIX } from './record.ts';

export type RemovedLayer = Required<WantedLayer>;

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
      values: new Map(),
      removal: { except: [...outer, ...inner] },
    };
  });
}

async function listRecordedPrefixes(client: Client): Promise<string[]> {
  const prefixes = new Set<string>();
  for (const directory of await readableRecordDirectories(client))
    for await (const key of client.list(directory)) {
      const prefix = prefixOfRecord(key);
      if (prefix !== undefined) prefixes.add(prefix);
    }
  return [...prefixes];
}

/** A node does not filter a list by permission, and a role usually covers only the records of one team. */
async function readableRecordDirectories(client: Client): Promise<string[]> {
  const { access, all, read, write } = await contextOfClient(client).request('whoami', {});
  const readable = access && !all ? [...read, ...write] : [''];
  if (readable.some(prefix => RECORD_PREFIX.startsWith(prefix))) return [RECORD_PREFIX];
  return readable.filter(prefix => prefix.startsWith(RECORD_PREFIX));
}
