import type { Client } from '../../client/client.ts';
import { baseKeyOf, formatBase } from '../../config/document/base.ts';
import { advance } from './simulated.ts';

/** The key that puts a layer over a base, or records that it has none. */
export function over(layer: string, base: string | undefined): Record<string, string> {
  return { [baseKeyOf(layer)]: formatBase(layer, base) };
}

/** Writes one revision, and lets it arrive. Null removes a key. */
export async function writeRevision(client: Client, values: Record<string, string | null>): Promise<void> {
  await client.transaction(tx => {
    for (const [key, value] of Object.entries(values))
      if (value === null) tx.remove(key);
      else tx.set(key, value);
  });
  await advance(2_000);
}
