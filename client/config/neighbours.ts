/* Reads the stored keys that new keys may conflict with, beyond those that a writer has read anyway. */

import { directoryOutlinedBy } from '../../config/document/outline.ts';
import { keysAround, listedRivalsOf, type Target, type Version } from '../../config/engine/plan.ts';
import type { ClientContext } from '../context/context.ts';
import { readScattered } from '../keys/scattered.ts';
import { ignoreUnreadable } from './bases.ts';
import { type LayerSource, Snapshot } from './environments.ts';

/** Other spellings that no outline lists are guessed, which takes several reads for each key. Only so many keys get those. */
const MAX_GUESSED_KEYS = 100;

/**
 * The `neighbours` of a target in which these keys are written. `isRead` tells the keys that would be among its entries if
 * they existed. It takes no request if no key is new, or if all that matters has been read.
 */
export async function readNeighbours(
  context: ClientContext,
  { entries, policies }: Pick<Target, 'entries' | 'policies'>,
  keys: readonly string[],
  isRead: (key: string) => boolean,
  readLayer: LayerSource = new Snapshot(context).read,
): Promise<Map<string, Version>> {
  const neighbours = new Map<string, Version>();
  const added = keys.filter(key => !entries.has(key) && directoryOutlinedBy(key) === undefined);
  if (added.length === 0) return neighbours;
  // In an applied layer every key counts, whether an outline lists it or not.
  const layers = policies.flatMap(({ prefix, isApplied }) =>
    isApplied && !isRead(prefix) && added.some(key => key.startsWith(prefix)) ? prefix : [],
  );
  const asked = new Set<string>();
  const isUnread = (key: string) =>
    !entries.has(key) && !isRead(key) && !asked.has(key) && !layers.some(layer => key.startsWith(layer));
  for (const texts of await Promise.all(layers.map(layer => readLayer(layer).catch(ignoreUnreadable))))
    for (const [key, value] of texts ?? []) if (!entries.has(key)) neighbours.set(key, { value });
  const isInReadDirectory = (key: string) => isRead(key.slice(0, key.lastIndexOf('/') + 1));
  let guessed = added
    .filter(key => !isInReadDirectory(key))
    .slice(0, MAX_GUESSED_KEYS)
    .flatMap(keysAround);
  for (;;) {
    const rivals = listedRivalsOf(added, new Map([...entries, ...neighbours]));
    const unread = [...new Set([...guessed, ...rivals])].filter(isUnread);
    if (unread.length === 0) return neighbours;
    for (const key of unread) asked.add(key);
    for (const entry of await readScattered(context, unread)) neighbours.set(entry.key, entry);
    guessed = [];
  }
}
