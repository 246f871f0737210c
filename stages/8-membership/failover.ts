import type { Timing } from '../../src/raft/core.ts';
import type { Position } from '../../src/raft/log.ts';
import type { Message } from '../../src/raft/messages.ts';
import type { State } from '../../src/raft/state.ts';
import type { Election } from '../6-election/election.ts';
import type { Membership } from './membership.ts';

/** A node that asks for pre-votes, and the last entry of its log. */
interface Contender extends Position {
  readonly id: string;
}

/** The choice of a successor for the leader of `term`. */
interface Succession {
  readonly term: number;
  /** The best contender that this node has heard of. It starts as the node itself. */
  best: Contender;
  ticks: number;
}

/**
 * Failover without waiting for the election timeout. This is not in the paper; it follows ZooKeeper's leader election.
 *
 * The problem: when the leader's process dies, its operating system closes its connections and refuses new ones. The
 * followers know of the crash within milliseconds, and still wait for the timeout. But if all of them campaigned at
 * once, they would split the vote.
 *
 * The rule: a follower that suspects its leader forgets it, and asks for pre-votes at once. Contenders are ordered by
 * their logs, and then by their ids. A node withdraws in favour of a better contender, and ignores all that are worse
 * than the best it has heard of. So normally only one passes PreVote, and it has a log that the others will vote for.
 *
 * A suspicion may be wrong. That is safe, because it only changes when a node campaigns and which pre-votes it grants,
 * and the safety of Raft depends on neither. Nor does it depose a leader unless a majority shares it, since the nodes
 * that still follow the leader ignore the requests (thesis §4.2.3).
 *
 * A new cluster has no leader to wait for either. All its logs are equal, so the lowest id is the best contender.
 */
export class Failover {
  readonly #state: State;
  readonly #election: Election;
  readonly #membership: Membership;
  readonly #timing: Timing;
  #succession: Succession | undefined;

  constructor(state: State, election: Election, membership: Membership, timing: Timing) {
    this.#state = state;
    this.#election = election;
    this.#membership = membership;
    this.#timing = timing;
  }

  /** Called when the transport has evidence that a peer has crashed. Ignored unless that peer is the leader. */
  suspect(peer: string): void {
    const { id, leader, term, log } = this.#state;
    if (peer !== leader) return;
    this.#election.stepDown();
    if (!this.#membership.mayCampaign) return;
    this.#succession = { term, best: { id, index: log.last.index, term: log.last.term }, ticks: 0 };
    this.#election.requestPreVotes();
  }

  /** Ranks the sender of a PreVote request. Returns true if the request must be ignored. */
  step(from: string, message: Message): boolean {
    const succession = this.#succession;
    if (succession?.term !== this.#state.term) return false;
    if (message.type !== 'request-vote' || !message.pre || message.term <= succession.term) return false;
    const contender = { id: from, index: message.lastIndex, term: message.lastTerm };
    if (isBetter(succession.best, contender)) {
      // Ask again: the sender may have ignored this node's earlier request because it still followed the leader.
      if (this.#state.role === 'pre-candidate') this.#election.requestPreVotes();
      return true;
    }
    succession.best = contender;
    this.#election.stepDown();
    return false;
  }

  /** The best contender may fail too, or not reach a majority. Then the randomised timeouts decide. */
  tick(): void {
    // It asks on every tick, since the other founders may not be connected yet.
    if (this.#isFirstFounder) this.#election.requestPreVotes();
    if (this.#succession === undefined) return;
    this.#succession.ticks += 1;
    if (this.#succession.ticks >= this.#timing.electionTicks) this.#succession = undefined;
  }

  /** Founders start in term 1, with their configuration as the only entry. The first election ends that term. */
  get #isFirstFounder(): boolean {
    const { id, term, log, configurationIndex, quorum } = this.#state;
    const isNewCluster = term === 1 && log.last.index === 1 && configurationIndex === 1;
    return isNewCluster && this.#membership.mayCampaign && [...quorum.voters].every(voter => id <= voter);
  }
}

/** The order of §5.4.1, with the lower id first among equal logs. */
function isBetter(a: Contender, b: Contender): boolean {
  if (a.term !== b.term) return a.term > b.term;
  return a.index === b.index ? a.id < b.id : a.index > b.index;
}
