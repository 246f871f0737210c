import type { State } from '../../src/raft/state.ts';

/** With the default timing, the longest election timeout is 8 to 16 s. That leaves room for four fsyncs of 2 s. */
export const MAX_BACKOFF_FACTOR = 16;

/**
 * Lengthens the election timeout while elections fail. This is not in the paper.
 *
 * An election takes two fsyncs in sequence: the candidate's vote, and then the voters'. If they outlast a fixed
 * timeout, every election is abandoned before its votes arrive. So each election that fails doubles the timeout of
 * the next, at the candidate and at the voters, which must not interrupt it either.
 */
export class Backoff {
  readonly #state: State;
  /** The latest term that has been counted. */
  #term: number;
  /** How many terms this node has entered since it last heard from a leader, or lasted as one. */
  #termsWithoutLeader: number;
  #ticksAsLeader = 0;

  constructor(state: State) {
    this.#state = state;
    this.#term = state.term;
    // The backoff outlasts a restart. Otherwise a node that keeps crashing would raise its term in each short life,
    // faster than slow disks finish an election, and its higher term would end every one. Each leader appends an entry,
    // so the terms after the last entry are those without a known leader.
    this.#termsWithoutLeader = state.term - state.log.last.term;
  }

  /** What the election timeout is multiplied by. */
  get factor(): number {
    // PreVote writes nothing, and does not back off. Otherwise a node would be slow to notice that a majority is back.
    if (this.#state.role === 'pre-candidate') return 1;
    const failedElections = Math.max(0, this.#termsWithoutLeader - 1);
    return Math.min(2 ** failedElections, MAX_BACKOFF_FACTOR);
  }

  /** Must be called whenever this node may have entered a term, or heard from a leader. */
  update(): void {
    const { id, term, leader } = this.#state;
    if (term > this.#term) {
      this.#term = term;
      this.#termsWithoutLeader += 1;
      this.#ticksAsLeader = 0;
    }
    if (leader !== null && leader !== id) this.#termsWithoutLeader = 0;
  }

  /**
   * A leader's backoff ends once it has led for as long as its timeout. If winning were enough, a node whose link keeps
   * breaking would win every election with a short timeout, and lose its quorum before slow disks have stored a write.
   */
  tickAsLeader(timeoutTicks: number): void {
    this.#ticksAsLeader += 1;
    if (this.#ticksAsLeader >= timeoutTicks) this.#termsWithoutLeader = 0;
  }
}
