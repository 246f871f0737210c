import type { Client } from '../../client/client.ts';

export async function hasFeatureLevel(client: Client, needed: number): Promise<boolean> {
  const { level = 0 } = await client.status();
  return level >= needed;
}
