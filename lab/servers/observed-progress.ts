import type { ProgressView } from '../../server/replica/view.ts';
import type { PeerMessage } from './wiretap.ts';

/** The fields of a small leader's `status` that tell how far its followers are. */
export interface ReplicationStatus {
  readonly term?: number;
  readonly log?: { readonly last: number };
  readonly members?: readonly { readonly id: string; readonly lag?: number }[];
}

/**
 * Infers a small leader's `matchIndex` and `nextIndex` from outside. Its `status` gives the first. The second follows in
 * two cases: the follower has the whole log, or the leader still searches for their last common entry. In between, it
 * depends on messages that the leader may have dropped before the lab could see them.
 */
export class ObservedProgress {
  readonly #lastAppends = new Map<string, { readonly term: unknown; readonly prevIndex: number }>();
  /** The latest term in which each follower has accepted an AppendEntries, which ends the search. */
  readonly #acceptedTerms = new Map<string, unknown>();

  onSent(to: string, { type, term, prevIndex }: PeerMessage): void {
    if (type === 'append') this.#lastAppends.set(to, { term, prevIndex: Number(prevIndex) });
    if (type === 'install') this.#lastAppends.delete(to);
  }

  onAddressed(from: string, { type, term }: PeerMessage): void {
    if (type === 'appended') this.#acceptedTerms.set(from, term);
  }

  /** A fixed leader restarts in the same term, but with new indexes. */
  reset(): void {
    this.#lastAppends.clear();
    this.#acceptedTerms.clear();
  }

  viewOf({ term, log, members = [] }: ReplicationStatus): ProgressView[] {
    return members.flatMap(({ id, lag }) => {
      if (log === undefined || lag === undefined) return [];
      const matchIndex = log.last - lag;
      if (lag === 0) return { id, matchIndex, nextIndex: matchIndex + 1 };
      const append = this.#lastAppends.get(id);
      const isProbing = append !== undefined && append.term === term && this.#acceptedTerms.get(id) !== term;
      return { id, matchIndex, nextIndex: isProbing ? append.prevIndex + 1 : undefined };
    });
  }
}
