import type { Finding } from '../../src/config/findings.ts';
import type { Client } from '../client.ts';
import { ClientError } from '../errors.ts';

/** Reviews a write to a key such as `/app/db.host`, which an import would have stored as `/app/db/host`. */
export async function reviewSpelling(client: Client, key: string): Promise<Finding[]> {
  const nameStart = key.lastIndexOf('/') + 1;
  const nested = key.slice(0, nameStart) + key.slice(nameStart).replaceAll('.', '/');
  if (nested === key) return [];
  try {
    const { value } = await client.get(nested);
    return value === null ? [] : [{ code: 'second-spelling', keys: [nested], later: key }];
  } catch (error) {
    // The write has succeeded, and its user may have no permission to read.
    if (error instanceof ClientError) return [];
    throw error;
  }
}
