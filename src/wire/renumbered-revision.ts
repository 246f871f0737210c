import { NEW_CLUSTER_OFFSET } from './limits.ts';

/** The last twelve digits of a revision skip to the next multiple of this after a restore (see `server/state/new-cluster.ts`). */
export const REVISIONS_PER_GENERATION = 10_000_000_000;

/** How many restores the data had been through when this revision was written. */
export function generationOf(rev: number): number {
  return Math.floor((rev % NEW_CLUSTER_OFFSET) / REVISIONS_PER_GENERATION);
}

/**
 * Whether an entry with this mod revision was written at or before `rev`. A restore adds a multiple of
 * `NEW_CLUSTER_OFFSET` to the revisions of the history but not to those of entries, so they are also compared without it.
 */
export function wasWrittenBy(mod: number, rev: number): boolean {
  return mod <= rev && mod % NEW_CLUSTER_OFFSET <= rev % NEW_CLUSTER_OFFSET;
}

/**
 * Explains why a revision from before a restore is unavailable; undefined for a revision that this cluster issued. The
 * message suggests the renumbered revision, but only as a hint: if the original came after the restored state, it was
 * lost, and its new number belongs to an unrelated write.
 */
export function explainRenumbering(rev: number, oldestRev: number): string | undefined {
  const offset = oldestRev - (oldestRev % NEW_CLUSTER_OFFSET);
  if (rev >= offset) return undefined;
  const newRev = offset + (rev % NEW_CLUSTER_OFFSET);
  const cause = `revision ${rev} is from before this cluster was restored or recovered, which renumbered the history`;
  return newRev < oldestRev
    ? `${cause}; it has also been compacted: the oldest available revision is ${oldestRev}`
    : `${cause}; if the restored data included it, it is now revision ${newRev} (check with raftline changes)`;
}

/** Explains why a revision is unavailable that lies in the gap between the restored history and this cluster's own. */
export function explainSkip(rev: number): string {
  return `revision ${rev} does not exist here: this cluster skipped it after a restore or recovery`;
}
