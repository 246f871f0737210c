/* An outline that lies below the moved prefix moves like any key. This file handles the others. */
import type { Client, Entry } from '../../client/client.ts';
import type { Replacement } from '../../client/recipes/diff-id.ts';
import { readOuterOutlines, textsOf } from '../../client/recipes/surroundings.ts';
import { formatOutline, parseOutline } from '../../src/document/outline.ts';
import { copyOuterOutlines, OutlineIndex } from '../../src/document/outline-index.ts';
import { contextOf } from '../program/library.ts';

/**
 * The changes to the outlines around the old and the new name, which list the moved members. `newKeyOf` returns
 * undefined for a key that does not move.
 */
export async function outerOutlineChanges(
  client: Client,
  [from, to]: readonly [string, string],
  newKeyOf: (key: string) => string | undefined,
): Promise<Replacement[]> {
  const context = contextOf(client);
  const sources = await readOuterOutlines(context, from, {});
  const copies = new OutlineIndex(copyOuterOutlines(textsOf(sources), newKeyOf));
  const moved = [...new OutlineIndex(textsOf(sources)).members.keys()].filter(
    key => newKeyOf(key) !== undefined,
  );
  if (moved.length === 0) return [];
  const stored = new Map<string, Entry>();
  for (const entry of [...sources, ...(await readOuterOutlines(context, to, {}))])
    stored.set(entry.key, entry);
  // A member whose name has a slash may arrive directly below `to`.
  for (const key of copies.toTexts().keys()) {
    const entry = stored.get(key) ?? (await client.get(key));
    if (entry.value !== null) stored.set(key, entry);
  }
  const index = new OutlineIndex(textsOf(stored.values()));
  for (const key of moved) index.members.delete(key);
  for (const [key, member] of copies.members) index.members.set(key, member);
  return [...index.toTexts()]
    .filter(([key, value]) => value !== stored.get(key)?.value)
    .map(([key, value]) => ({ key, before: stored.get(key), after: { value } }));
}

/** The outline of an object into which the members of another are moved. */
export function mergeOutlines(target: string | null, moved: string): string {
  const added = parseOutline(moved);
  if (added === undefined) return moved;
  const names = new Set([...added.values()].map(({ name }) => name));
  const staying = [...(parseOutline(target) ?? [])].filter(([, { name }]) => !names.has(name));
  return formatOutline(new Map([...staying, ...added]));
}
