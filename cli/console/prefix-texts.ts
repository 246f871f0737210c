import type { Client } from '../../client/client.ts';
import { readPrefix } from '../documents/prefix-document.ts';

/** The new value of each key. null removes it. */
export type Writes = ReadonlyMap<string, string | null>;

/** The values by key, without those that have a lease. */
export interface PrefixTexts {
  readonly before: ReadonlyMap<string, string>;
  readonly after: ReadonlyMap<string, string>;
}

/** A prefix as it is stored, and as it would be after some writes. */
export async function previewWrites(client: Client, prefix: string, writes: Writes): Promise<PrefixTexts> {
  const before = new Map<string, string>();
  for (const { key, value, lease } of (await readPrefix(client, prefix)).entries)
    if (lease === undefined) before.set(key, value ?? '');
  const after = new Map(before);
  for (const [key, value] of writes) {
    if (value === null) after.delete(key);
    else if (key.startsWith(prefix)) after.set(key, value);
  }
  return { before, after };
}
