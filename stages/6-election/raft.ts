import type { Timing } from '../../src/raft/core.ts';
import { NO_OP, type Proposal } from '../../src/raft/log.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import { type InitialState, State } from '../../src/raft/state.ts';
import { Replication } from '../4-log-replication/replication.ts';
import { Heartbeats } from '../5-heartbeats/heartbeats.ts';
import { Election } from './election.ts';

/** Raft so far: a replicated log with an elected leader, which is replaced when it fails. */
export class Raft {
  readonly state: State;
  readonly #replication: Replication;
  readonly heartbeats: Heartbeats;
  readonly election: Election;

  constructor(initialState: InitialState, timing: Timing, random: () => number) {
    this.state = new State(initialState);
    this.#replication = new Replication(this.state, { hasFixedLeader: false });
    this.heartbeats = new Heartbeats(this.state, this.#replication, timing);
    this.election = new Election(this.state, { timing, random, onElected: () => this.#becomeLeader() });
  }

  #becomeLeader(): void {
    this.#replication.becomeLeader();
    this.heartbeats.becomeLeader();
    this.state.termStartIndex = this.#replication.propose([NO_OP]);
  }

  step(from: string, message: Message): void {
    if (!this.election.checkTerm(from, message)) return;
    this.heartbeats.recordActivity(from);
    this.#replication.step(from, message);
    this.heartbeats.step(from, message);
    this.election.step(from, message);
  }

  tick(): void {
    this.heartbeats.tick();
    if (!this.state.hasQuorum) this.election.stepDown();
    this.election.tick();
  }

  propose(proposals: readonly Proposal[]): number {
    return this.#replication.propose(proposals);
  }

  onLinkUp(peer: string): void {
    this.#replication.restartProbe(peer);
    this.election.onLinkUp(peer);
  }

  onDurable(mark: number): void {
    this.state.onDurable(mark);
    this.election.onDurable();
    if (this.state.role === 'leader') this.#replication.advanceCommitIndex();
  }

  ready(): Ready {
    if (this.state.role === 'leader') {
      this.#replication.broadcast();
      this.heartbeats.broadcast();
      this.election.advanceTransfer();
    }
    return this.state.ready();
  }
}
