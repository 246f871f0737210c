import type { Client } from '../../client/client.ts';
import { RECORD_PREFIX } from '../../client/config/layer-records.ts';
import { hasPrefix } from '../../src/wire/binary-key.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { sendRequest } from '../program/command-context.ts';

export interface Permissions {
  readonly user: string | null;
  readonly readable: readonly string[];
  readonly writable: readonly string[];
  readonly hasAllPermissions: boolean;
}

/** The prefixes that the client's user may read and write. */
export async function readPermissions(client: Client): Promise<Permissions> {
  const { access, all, user, read, write } = await sendRequest({ client }, 'whoami', {});
  if (!access || all) return { user, readable: [''], writable: [''], hasAllPermissions: true };
  return {
    user,
    readable: outermost([...read, ...write]),
    writable: outermost(write),
    hasAllPermissions: false,
  };
}

/** Sorts prefixes, and drops those that another one covers. */
function outermost(prefixes: readonly string[]): string[] {
  const roots: string[] = [];
  for (const prefix of prefixes.toSorted(byCodePoint)) {
    const last = roots.at(-1);
    if (last === undefined || !hasPrefix(prefix, last)) roots.push(prefix);
  }
  return roots;
}

/** The page opens on the first prefix, and proposes it for a new key. That should not be among the records of `apply`. */
export function withRecordsLast(prefixes: readonly string[]): string[] {
  const isRecord = (prefix: string) => Number(prefix.startsWith(RECORD_PREFIX));
  return prefixes.toSorted((a, b) => isRecord(a) - isRecord(b));
}
