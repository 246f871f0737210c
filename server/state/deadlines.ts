import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import { compareLeases } from '../../src/wire/lease-order.ts';

type DeadlineEntry<Id extends LeaseId> = readonly [deadline: number, id: Id];

function compareDeadlines(a: DeadlineEntry<LeaseId>, b: DeadlineEntry<LeaseId>): number {
  return a[0] - b[0] || compareLeases(a[1], b[1]);
}

/**
 * A grace period after each deadline. The clocks of successive leaders may drift, and a lease must never expire before
 * the time that its holder was promised.
 */
export const EXPIRY_SLACK_MS = 250;

/** Whether a deadline has certainly passed. */
export function isDue(deadline: number, now: number): boolean {
  return deadline + EXPIRY_SLACK_MS <= now;
}

/** Lease or session ids, ordered by their deadlines in milliseconds of cluster time. */
export class Deadlines<Id extends LeaseId = number> {
  readonly #tree: Tree<DeadlineEntry<Id>, undefined>;

  /** Creates an empty index, or a copy of `source` in O(1). */
  constructor(source?: Deadlines<Id>) {
    this.#tree =
      source === undefined
        ? new BTree<DeadlineEntry<Id>, undefined>(undefined, compareDeadlines)
        : source.#tree.clone();
  }

  /** The earliest deadline plus the grace period; undefined if there are no deadlines. */
  get next(): number | undefined {
    const first = this.#tree.minKey();
    return first === undefined ? undefined : first[0] + EXPIRY_SLACK_MS;
  }

  add(deadline: number, id: Id): void {
    this.#tree.set([deadline, id], undefined);
  }

  delete(deadline: number, id: Id): void {
    this.#tree.delete([deadline, id]);
  }

  /** Up to `limit` entries that are due, earliest first. */
  due(now: number, limit: number): DeadlineEntry<Id>[] {
    const due: DeadlineEntry<Id>[] = [];
    for (const entry of this.#tree.keys()) {
      if (!isDue(entry[0], now) || due.length === limit) break;
      due.push(entry);
    }
    return due;
  }
}
