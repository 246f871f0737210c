import { BTree, type Tree } from '../kv/b-tree.ts';
import { compareLeases, type LeaseId } from '../wire/fields.ts';

/** A deadline, and the number of the lease or session that it belongs to. */
type DeadlineEntry<Id extends LeaseId> = readonly [deadline: number, id: Id];

function compareDeadlines(a: DeadlineEntry<LeaseId>, b: DeadlineEntry<LeaseId>): number {
  return a[0] - b[0] || compareLeases(a[1], b[1]);
}

/**
 * Milliseconds that a lease or a session lasts after its deadline. The clocks of two leaders may run at slightly different
 * speeds, and a lease must never end before the time that its holder was promised.
 */
export const EXPIRY_SLACK_MS = 250;

/** Whether a deadline has certainly passed. */
export function isDue(deadline: number, now: number): boolean {
  return deadline + EXPIRY_SLACK_MS <= now;
}

/** The numbers of leases or sessions in the order of their deadlines, in milliseconds of cluster time. */
export class Deadlines<Id extends LeaseId = number> {
  readonly #tree: Tree<DeadlineEntry<Id>, undefined>;

  /** Without `from`, this is empty. With it, this is a copy, made in O(1). */
  constructor(source?: Deadlines<Id>) {
    this.#tree =
      source === undefined
        ? new BTree<DeadlineEntry<Id>, undefined>(undefined, compareDeadlines)
        : source.#tree.clone();
  }

  /** The time when the first one is due, if there is any. */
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

  /** The numbers whose deadline has passed, earliest first, at most `most` of them. */
  due(now: number, limit: number): DeadlineEntry<Id>[] {
    const due: DeadlineEntry<Id>[] = [];
    for (const entry of this.#tree.keys()) {
      if (!isDue(entry[0], now) || due.length === limit) break;
      due.push(entry);
    }
    return due;
  }
}
