import type { NodeMessage } from '../../server/peers/codec.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { Ledger } from './ledger.ts';
import { violated } from './violation.ts';

/**
 * Checks each message when it leaves its node. A vote or an acknowledgement must not depend on data that the disk could still
 * lose, and a commit index must cover only committed entries.
 */
export class MessageChecker {
  readonly #nodeOf: (id: string) => SimNode | undefined;
  readonly #ledger: Ledger;
  /** The candidate that each node voted for in each term, across restarts. */
  readonly #votes = new Map<string, string>();

  constructor(nodeOf: (id: string) => SimNode | undefined, ledger: Ledger) {
    this.#nodeOf = nodeOf;
    this.#ledger = ledger;
  }

  /** The candidate to which a node sent its vote in a term. That vote was already checked for durability. */
  voteOf(node: string, term: number): string | undefined {
    return this.#votes.get(`${node} ${term}`);
  }

  checkMessage(from: SimNode, to: string, message: NodeMessage): void {
    switch (message.type) {
      case 'vote':
        if (message.granted && !message.pre) this.#checkVote(from, message.term, to);
        return;
      case 'request-vote':
        if (!message.pre) this.#checkVote(from, message.term, from.id);
        return;
      case 'appended':
        this.#checkAppendAck(from, message.term, message.match);
        return;
      case 'append':
      case 'heartbeat':
        this.#checkCommitIndex(from.id, to, message);
        return;
      default:
    }
  }

  #checkVote({ id, durable }: SimNode, term: number, candidate: string): void {
    const key = `${id} ${term}`;
    const earlierVote = this.#votes.get(key) ?? candidate;
    if (earlierVote !== candidate)
      violated('one vote a term', `${id} voted for ${earlierVote} and ${candidate} in term ${term}`);
    this.#votes.set(key, candidate);
    // Once a higher term is durable, the node can no longer vote in this term.
    if (durable.voteIn(term) === candidate || durable.term > term) return;
    violated(
      'no vote before its fsync',
      `${id} sent its vote for ${candidate} in term ${term}, but its disk does not have the vote`,
    );
  }

  #checkAppendAck({ id, durable, raft }: SimNode, term: number, match: number): void {
    if (durable.term < term) {
      violated(
        'no reply before its fsync',
        `${id} replied in term ${term}, but its disk has term ${durable.term}`,
      );
    }
    // A leader of a higher term may have replaced the entry before it was written. Then the reply no longer matters.
    if (durable.term > term) return;
    if (durable.highestIndex < match) {
      violated(
        'no reply before its fsync',
        `${id} acknowledged entry ${match}, but its disk ends at ${durable.highestIndex}`,
      );
    }
    // A leader of a higher term may also have replaced the entry on disk while that term is not durable yet.
    if (raft === undefined || raft.state.term > term || match === 0) return;
    if (match <= durable.snapshot || durable.entryAt(match)?.term === raft.state.log.termAt(match)) return;
    violated(
      'no reply before its fsync',
      `${id} acknowledged entry ${match}, but its disk has another entry there`,
    );
  }

  /** A message's commit index must be committed, and in a heartbeat must also be within the receiver's durable log. */
  #checkCommitIndex(
    from: string,
    to: string,
    message: NodeMessage & { readonly type: 'append' | 'heartbeat' },
  ): void {
    const { commit } = message;
    if (commit > this.#ledger.lastIndex) {
      violated(
        'a message has no commit index beyond the committed entries',
        `${from} sent ${to} the commit index ${commit}, but only ${this.#ledger.lastIndex} entries are committed`,
      );
    }
    if (message.type === 'append' || commit === 0) return;
    const committedEntry = this.#ledger.entryAt(commit);
    if (committedEntry !== undefined && this.#nodeOf(to)?.durable.hasEntry(commit, committedEntry)) return;
    violated(
      'a heartbeat has no commit index beyond the log of its receiver',
      `${from} sent ${to} the commit index ${commit}, but ${to} does not have that entry`,
    );
  }
}
