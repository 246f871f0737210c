import type { Timing } from '../../src/raft/core.ts';
import { NO_OP, type Proposal } from '../../src/raft/log.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import { type InitialState, State } from '../../src/raft/state.ts';
import { Replication } from '../4-log-replication/replication.ts';
import { Heartbeats } from '../5-heartbeats/heartbeats.ts';
import { Election } from '../6-election/election.ts';
import { Snapshots } from '../7-compaction/snapshots.ts';
import { Failover } from './failover.ts';
import { Membership } from './membership.ts';

/** Raft, complete: a replicated log with an elected leader, snapshots, membership changes, and fast failover. */
export class Raft {
  readonly state: State;
  readonly #replication: Replication;
  readonly heartbeats: Heartbeats;
  readonly election: Election;
  readonly snapshots: Snapshots;
  readonly membership: Membership;
  readonly failover: Failover;

  constructor(initialState: InitialState, timing: Timing, random: () => number) {
    this.state = new State(initialState);
    this.snapshots = new Snapshots(this.state);
    this.#replication = new Replication(this.state, {
      hasFixedLeader: false,
      onSnapshotNeeded: progress => this.snapshots.startSending(progress),
    });
    this.heartbeats = new Heartbeats(this.state, this.#replication, timing);
    this.election = new Election(this.state, {
      timing,
      random,
      onElected: () => this.#becomeLeader(),
      mayCampaign: () => this.membership.mayCampaign,
    });
    this.membership = new Membership(this.state, this.#replication, this.election, timing);
    this.failover = new Failover(this.state, this.election, this.membership, timing);
  }

  #becomeLeader(): void {
    this.#replication.becomeLeader();
    this.heartbeats.becomeLeader();
    this.membership.becomeLeader();
    this.state.termStartIndex = this.#replication.propose([NO_OP]);
  }

  step(from: string, message: Message): void {
    if (!this.election.checkTerm(from, message)) return;
    this.heartbeats.recordActivity(from);
    this.membership.onMessage(message);
    if (this.snapshots.step(from, message)) return;
    if (this.failover.step(from, message)) return;
    this.#replication.step(from, message);
    this.heartbeats.step(from, message);
    this.election.step(from, message);
  }

  tick(): void {
    this.heartbeats.tick();
    if (!this.state.hasQuorum) this.election.stepDown();
    this.election.tick();
    this.membership.tick();
    this.failover.tick();
  }

  propose(proposals: readonly Proposal[]): number {
    return this.#replication.propose(proposals);
  }

  onLinkUp(peer: string): void {
    if (!this.snapshots.onLinkUp(peer)) this.#replication.restartProbe(peer);
    this.election.onLinkUp(peer);
  }

  onDurable(mark: number): void {
    this.state.onDurable(mark);
    this.election.onDurable();
    if (this.state.role === 'leader') this.#replication.advanceCommitIndex();
  }

  ready(): Ready {
    if (this.state.role === 'leader') {
      this.membership.advance();
      this.#replication.broadcast();
      this.snapshots.broadcast();
      this.heartbeats.broadcast();
      this.election.advanceTransfer();
      this.membership.stepDownIfRemoved();
    }
    return this.state.ready();
  }
}
