/* What the commands need from the client library beyond its public methods. */
import type { Client } from '../../client/client.ts';
import type { ClientContext } from '../../client/recipes/context.ts';

/** A minimal context for typed requests, and for recipes that only send requests. The CLI uses no namespaces. */
export function contextOf(client: Client): ClientContext {
  const unchanged = (key: string) => key;
  return {
    request: client.request.bind(client),
    absoluteKey: unchanged,
    canonicalKey: unchanged,
  } as ClientContext;
}

export async function hasFeatureLevel(client: Client, needed: number): Promise<boolean> {
  const { level = 0 } = await contextOf(client).request('status', {});
  return level >= needed;
}
