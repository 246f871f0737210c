/** The revisions between these two do not exist. */
export type Skip = readonly [last: number, next: number];

/**
 * The revisions that this cluster and its ancestors have skipped at their start (see `new-cluster.ts`). Another cluster
 * from the same backup may have issued them. A revision's *position* is the number that it would have without the skips.
 */
export class SkippedRevisions {
  /** Oldest first. */
  readonly skips: readonly Skip[];

  constructor(skips: readonly Skip[] = []) {
    this.skips = skips;
  }

  with(skip: Skip): SkippedRevisions {
    return new SkippedRevisions([...this.skips, skip]);
  }

  rebase(offset: number): SkippedRevisions {
    return new SkippedRevisions(this.skips.map(([last, next]) => [last + offset, next + offset]));
  }

  has(rev: number): boolean {
    return this.revAt(this.positionOf(rev)) !== rev;
  }

  /** The first existing revision after this one. */
  next(rev: number): number {
    return this.revAt(this.positionOf(rev) + 1);
  }

  /** A skipped revision has the position of the last one before it. */
  positionOf(rev: number): number {
    let position = rev;
    for (const skip of this.skips) if (rev > skip[0]) position -= Math.min(rev, skip[1] - 1) - skip[0];
    return position;
  }

  revAt(position: number): number {
    let rev = position;
    for (const skip of this.skips) if (rev > skip[0]) rev += skip[1] - 1 - skip[0];
    return rev;
  }
}
