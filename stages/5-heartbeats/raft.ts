import type { Timing } from '../../src/raft/core.ts';
import type { Proposal } from '../../src/raft/log.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import { type InitialState, State } from '../../src/raft/state.ts';
import { Replication } from '../4-log-replication/replication.ts';
import { Heartbeats } from './heartbeats.ts';

/** The only term, since the leader never changes. */
const ONLY_TERM = 1;

/** Raft so far: a replicated log. Its leader never changes, but knows whether it still reaches a majority. */
export class Raft {
  readonly state: State;
  readonly #replication: Replication;
  readonly heartbeats: Heartbeats;

  constructor(initialState: InitialState, timing: Timing, leader: string) {
    this.state = new State(initialState);
    this.#replication = new Replication(this.state, { hasFixedLeader: true });
    this.heartbeats = new Heartbeats(this.state, this.#replication, timing);
    // Recording the leader as this node's vote makes it reject a different leader after a restart.
    if (this.state.votedFor !== leader) this.state.setTermAndVote(ONLY_TERM, leader);
    this.state.leader = leader;
    if (leader === this.state.id) this.#becomeLeader();
  }

  #becomeLeader(): void {
    this.state.role = 'leader';
    this.#replication.becomeLeader();
    this.heartbeats.becomeLeader();
  }

  step(from: string, message: Message): void {
    if (message.term !== ONLY_TERM) return;
    this.heartbeats.recordActivity(from);
    this.#replication.step(from, message);
    this.heartbeats.step(from, message);
  }

  tick(): void {
    this.heartbeats.tick();
  }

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
    if (this.state.role === 'leader') {
      this.#replication.broadcast();
      this.heartbeats.broadcast();
    }
    return this.state.ready();
  }
}
