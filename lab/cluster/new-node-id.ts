import { isNodeId, NODE_ID_RULE } from '../../src/wire/address.ts';

/** Matches the ids that a lab gives its nodes, and captures the number. */
export const NUMBERED_NODE_ID = /^n(\d+)$/;

/** The id for a node that `add` creates: the requested one, or the next number. Throws if the id cannot be used. */
export function chooseNewNodeId(
  requestedId: string | undefined,
  ids: readonly string[],
  removedIds: ReadonlySet<string>,
): string {
  const numbers = [...ids, ...removedIds].map(id => Number(NUMBERED_NODE_ID.exec(id)?.[1] ?? 0));
  const id = requestedId ?? `n${Math.max(...numbers) + 1}`;
  if (!isNodeId(id)) throw new Error(`${JSON.stringify(id)} is not a node id: use ${NODE_ID_RULE}`);
  if (ids.includes(id)) throw new Error(`${id} already exists: choose another id, or omit it`);
  if (removedIds.has(id))
    throw new Error(`${id} was removed, and its id cannot be used again: choose another id, or omit it`);
  return id;
}
