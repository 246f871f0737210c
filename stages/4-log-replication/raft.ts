import type { Proposal } from '../../src/raft/log.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import { type InitialState, State } from '../../src/raft/state.ts';
import { Replication } from './replication.ts';

/** The only term, since the leader never changes. */
const ONLY_TERM = 1;

/** Raft so far: a replicated log, whose leader never changes. */
export class Raft {
  readonly state: State;
  readonly #replication: Replication;

  constructor(initialState: InitialState, leader: string) {
    this.state = new State(initialState);
    this.#replication = new Replication(this.state, { hasFixedLeader: true });
    // Recording the leader as this node's vote makes it reject a different leader after a restart.
    if (this.state.votedFor !== leader) this.state.setTermAndVote(ONLY_TERM, leader);
    this.state.leader = leader;
    if (leader === this.state.id) this.#becomeLeader();
  }

  #becomeLeader(): void {
    this.state.role = 'leader';
    this.#replication.becomeLeader();
  }

  step(from: string, message: Message): void {
    if (message.term !== ONLY_TERM) return;
    this.#replication.step(from, message);
  }

  /** Nothing depends on time before stage 5. */
  tick(): void {}

  propose(proposals: readonly Proposal[]): number {
    return this.#replication.propose(proposals);
  }

  onLinkUp(peer: string): void {
    this.#replication.restartProbe(peer);
  }

  onDurable(mark: number): void {
    this.state.onDurable(mark);
    if (this.state.role === 'leader') this.#replication.advanceCommitIndex();
  }

  ready(): Ready {
    if (this.state.role === 'leader') this.#replication.broadcast();
    return this.state.ready();
  }
}
