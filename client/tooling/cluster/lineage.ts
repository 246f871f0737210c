/** A cluster's `origin`, and the origins of the clusters that its data was restored or recovered from. */
export interface Lineage {
  readonly origin?: string | undefined;
  readonly ancestors?: readonly string[] | undefined;
}

export function descendsFrom({ ancestors = [] }: Lineage, { origin }: Lineage): boolean {
  return origin !== undefined && ancestors.includes(origin);
}

/**
 * Whether a cluster descends from another, or shares an ancestor with it, as when one backup is restored twice. An
 * ancestor is no successor: it may have kept running after the restore, and lacks everything written to its descendant.
 */
export function isSuccessorOf(cluster: Lineage, other: Lineage): boolean {
  if (descendsFrom(other, cluster)) return false;
  return [other.origin, ...(other.ancestors ?? [])].some(origin => descendsFrom(cluster, { origin }));
}
