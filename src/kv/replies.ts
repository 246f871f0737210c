/**
 * The replies to `get`, `set` and `remove`. Client sessions retain and hash them, so their fields and the order of
 * those fields are replicated state: a change needs a new feature level.
 */
import type { LeaseId } from '../wire/fields.ts';
import type { GetReply, RemoveReply, SetReply } from '../wire/key-replies.ts';
import type { Entry, KeyReader } from './keyspace.ts';

export const ABSENT_ENTRY = { value: null, create: 0, mod: 0, version: 0 };

export function get(store: KeyReader, key: string): GetReply<LeaseId> {
  const entry = store.get(key);
  const { value, create, mod, version } = entry ?? ABSENT_ENTRY;
  const { rev } = store;
  if (entry?.lease === undefined) return { ok: true, rev, key, value, create, mod, version };
  return { ok: true, rev, key, value, create, mod, version, lease: entry.lease };
}

/** `prev` is the replaced entry, null if the key was absent, or undefined if the request did not ask for it. */
export function setReply({ mod }: Entry, prev: Entry | null | undefined): SetReply {
  return prev === undefined ? { ok: true, rev: mod, mod } : { ok: true, rev: mod, mod, prev };
}

/** Call this before the commit. Empty `entries` are omitted, since gRPC cannot tell an empty list from none. */
export function removeReply(
  store: KeyReader,
  removed: number,
  entries: RemoveReply<LeaseId>['entries'] = [],
): RemoveReply<LeaseId> {
  const rev = removed > 0 ? store.nextRev : store.rev;
  return entries.length === 0 ? { ok: true, rev, removed } : { ok: true, rev, removed, entries };
}
