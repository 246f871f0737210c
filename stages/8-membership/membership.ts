import {
  type Configuration,
  finalConfiguration,
  haveSameVoters,
  jointConfiguration,
} from '../../src/raft/configuration.ts';
import type { ChangeBlocker, Timing } from '../../src/raft/core.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { Message } from '../../src/raft/messages.ts';
import { bestSuccessor, Progress } from '../../src/raft/progress.ts';
import type { IndexedConfiguration, State } from '../../src/raft/state.ts';
import type { Replication } from '../4-log-replication/replication.ts';
import { type Election, isFromLeader } from '../6-election/election.ts';

/** How long the leader keeps replicating to a removed node, so that the node learns of its removal. */
const REMOVAL_GRACE_ELECTION_TIMEOUTS = 4;

/** A new voter has caught up when a round of replication takes less than an election timeout (thesis §4.2.1). */
interface CatchUpRound {
  /** The leader's last index when the round started. */
  targetIndex: number;
  /** Ticks since the target was committed. Until then the voters are no faster, as when all disks are slow. */
  ticks: number;
  isCaughtUp: boolean;
}

/** A change that waits until the new voters have caught up. */
interface PendingChange {
  readonly to: Configuration;
  readonly rounds: ReadonlyMap<string, CatchUpRound>;
}

/**
 * Membership changes by joint consensus (§6).
 *
 * The problem: the nodes cannot all switch from the old voters to the new ones at the same instant. In between, each
 * set could elect its own leader.
 *
 * The rule: the cluster first moves to a joint configuration, in which every decision needs a majority of both the
 * old and the new voters. Configurations are log entries. Each node uses the latest one in its log, committed or not,
 * and falls back to the previous one if that entry is truncated. Once the joint configuration is committed, neither
 * set can decide alone, and the leader appends the new configuration. Committing that completes the change.
 *
 * This is correct only if there is one change at a time, and if the leader has first committed an entry of its own
 * term. Until then, a node with an earlier leader's uncommitted configuration, which this leader has never seen, could
 * still be elected (Ongaro, raft-dev 2015).
 *
 * New nodes start as learners, which receive the log but do not vote. They are promoted once they have caught up, so
 * that they do not stall commits (thesis §4.2.1). A leader that is being removed keeps leading, without counting
 * itself, until the new configuration is committed, and then transfers leadership (thesis §4.2.2). A removed node
 * receives the log for a short grace period, so that it learns of its removal and stops campaigning (thesis §4.2.3).
 */
export class Membership {
  readonly #state: State;
  readonly #replication: Replication;
  readonly #election: Election;
  readonly #timing: Timing;
  #pendingChange: PendingChange | undefined;
  /** The removed nodes, each with the ticks since its removal was committed. */
  readonly #ticksSinceRemoval = new Map<string, number>();
  #isReportedRemoved = false;
  /** This leader is no longer a voter, and is transferring leadership. */
  #isRetiring = false;

  constructor(state: State, replication: Replication, election: Election, timing: Timing) {
    this.#state = state;
    this.#replication = replication;
    this.#election = election;
    this.#timing = timing;
  }

  /**
   * The peers to stay connected to: the members, nodes that become members again if an uncommitted configuration is
   * rolled back, and removed nodes in their grace period.
   */
  get peerAddresses(): Readonly<Record<string, string>> {
    const { id: selfId, configurations, committedConfigurationIndex: committedIndex, progress } = this.#state;
    const addresses = new Map<string, string>();
    for (const { index, configuration } of configurations) {
      for (const [id, address] of Object.entries(configuration.nodes)) {
        if (id !== selfId && (index >= committedIndex || progress.has(id))) addresses.set(id, address);
      }
    }
    return Object.fromEntries(addresses);
  }

  /**
   * Voters may campaign. So may a node whose removal is not committed yet, because it may be the only one with that
   * configuration (thesis §4.2.2). Its own vote then does not count.
   */
  get mayCampaign(): boolean {
    if (this.#isReportedRemoved) return false;
    const { id, configurations, committedConfigurationIndex: committedIndex } = this.#state;
    const isVoter = ({ index, configuration: { voters, old = [] } }: IndexedConfiguration) =>
      index >= committedIndex && (voters.includes(id) || old.includes(id));
    return configurations.some(isVoter);
  }

  /** The index of the latest configuration that has this node as a member; 0 when none has. */
  get memberSince(): number {
    const { id, configurations } = this.#state;
    return configurations.findLast(({ configuration }) => Object.hasOwn(configuration.nodes, id))?.index ?? 0;
  }

  /** Whether a node is or was a member, as far as this log shows. */
  isOrWasMember(id: string): boolean {
    return this.#state.configurations.some(({ configuration }) => Object.hasOwn(configuration.nodes, id));
  }

  get isRemoved(): boolean {
    if (this.#isReportedRemoved) return true;
    const { id, configuration, configurationIndex, commitIndex, wasMember } = this.#state;
    const isMember = Object.hasOwn(configuration.nodes, id);
    return !isMember && (wasMember || this.isOrWasMember(id)) && configurationIndex <= commitIndex;
  }

  /** Records a peer's report that this node was removed. The next message from a leader overrides it. */
  markRemoved(): void {
    this.#isReportedRemoved = true;
  }

  /** Called for every message that this node accepts. */
  onMessage(message: Message): void {
    if (isFromLeader(message)) this.#isReportedRemoved = false;
  }

  /** Drops any change that was still pending in an earlier term. */
  becomeLeader(): void {
    this.#pendingChange = undefined;
    this.#ticksSinceRemoval.clear();
    this.#isRetiring = false;
  }

  /** Why a membership change cannot start now; undefined if it can. */
  get changeBlocker(): ChangeBlocker | undefined {
    const { role, commitIndex, termStartIndex, configuration, configurationIndex } = this.#state;
    if (role !== 'leader') return 'not-leading';
    if (commitIndex < termStartIndex) return 'no-op';
    const isStable = commitIndex >= configurationIndex && configuration.old === undefined;
    if (this.#pendingChange !== undefined || !isStable) return 'change';
    return this.#state.transfer === undefined ? undefined : 'transfer';
  }

  /** The new voters that the pending change is waiting for. Undefined if no change is pending. */
  get laggingVoters(): readonly string[] | undefined {
    if (this.#pendingChange === undefined) return undefined;
    return [...this.#pendingChange.rounds]
      .filter(([id, round]) => !this.#isCaughtUp(id, round))
      .map(([id]) => id);
  }

  /** Starts a membership change. `force` skips waiting for the new voters to catch up. */
  proposeChange(to: Configuration, force: boolean): void {
    const { configuration: from, log } = this.#state;
    if (this.changeBlocker !== undefined)
      throw new BrokenInvariantError(`${this.#state.id} cannot change the members: ${this.changeBlocker}`);
    if (to.voters.length === 0) throw new BrokenInvariantError('configuration has no voters');
    if (haveSameVoters(from, to)) {
      this.#appendConfiguration(to);
      return;
    }
    const newVoters = force ? [] : to.voters.filter(id => !from.voters.includes(id));
    const newRound = (): CatchUpRound => ({ targetIndex: log.last.index, ticks: 0, isCaughtUp: false });
    this.#pendingChange = { to, rounds: new Map(newVoters.map(id => [id, newRound()])) };
    this.#enterJointIfCaughtUp();
  }

  /** Cancels the pending change, unless it has reached the log. */
  cancelChange(): void {
    this.#pendingChange = undefined;
  }

  #isCaughtUp(id: string, { isCaughtUp }: CatchUpRound): boolean {
    return isCaughtUp && this.#state.progress.get(id)?.isReachable === true;
  }

  #enterJointIfCaughtUp(): void {
    if (this.#pendingChange === undefined) return;
    const { progress, log, configuration } = this.#state;
    for (const [id, round] of this.#pendingChange.rounds) {
      if ((progress.get(id)?.matchIndex ?? 0) < round.targetIndex) continue;
      round.isCaughtUp = round.ticks < this.#timing.electionTicks;
      round.targetIndex = log.last.index;
      round.ticks = 0;
    }
    if (this.laggingVoters?.length !== 0 || this.#state.transfer !== undefined) return;
    const { to } = this.#pendingChange;
    this.#pendingChange = undefined;
    this.#appendConfiguration(jointConfiguration(configuration, to));
  }

  /** Appends a configuration, which takes effect immediately, and starts replicating to new members. */
  #appendConfiguration(configuration: Configuration): void {
    const { progress, log } = this.#state;
    const size = 64 * (Object.keys(configuration.nodes).length + 1);
    this.#replication.propose([{ command: configuration, size }]);
    for (const id of this.#state.peers) {
      if (!progress.has(id)) progress.set(id, new Progress(log.last.index + 1));
    }
    this.#updateRemovedNodes();
  }

  /** Starts the grace period of each node that has left the configuration, and ends it for each that is back. */
  #updateRemovedNodes(): void {
    const { progress, log } = this.#state;
    for (const id of this.#state.peers) {
      // A node that is re-added may have a new data directory, so its old progress is invalid.
      if (this.#ticksSinceRemoval.delete(id)) progress.set(id, new Progress(log.last.index + 1));
    }
    for (const id of progress.keys()) {
      if (!this.#state.peers.includes(id) && !this.#ticksSinceRemoval.has(id))
        this.#ticksSinceRemoval.set(id, 0);
    }
  }

  /** Leader only, once per Ready cycle: moves the change to its next phase when the previous one is committed. */
  advance(): void {
    this.#enterJointIfCaughtUp();
    const { configuration, configurationIndex, commitIndex, termStartIndex, quorum, id } = this.#state;
    if (commitIndex < configurationIndex || commitIndex < termStartIndex) return;
    if (configuration.old !== undefined) this.#appendConfiguration(finalConfiguration(configuration));
    else if (!quorum.has(id)) this.#startRetiring();
  }

  #startRetiring(): void {
    if (this.#isRetiring) return;
    this.#isRetiring = true;
    const { progress, quorum } = this.#state;
    const successor = bestSuccessor(progress, id => quorum.has(id));
    if (successor !== undefined) this.#election.transferLeadership(successor);
  }

  /** Leader only, at the end of a Ready cycle: a removed leader steps down once it has sent TimeoutNow. */
  stepDownIfRemoved(): void {
    if (!this.#isRetiring) return;
    const { transfer } = this.#state;
    if (transfer === undefined || transfer.isTimeoutNowSent) this.#election.stepDown();
  }

  tick(): void {
    const { role, commitIndex, configurationIndex, progress } = this.#state;
    if (role !== 'leader') return;
    const { electionTicks } = this.#timing;
    for (const round of this.#pendingChange?.rounds.values() ?? []) {
      if (commitIndex >= round.targetIndex) round.ticks += 1;
      if (round.ticks >= electionTicks) round.isCaughtUp = false;
    }
    if (commitIndex < configurationIndex) return;
    for (const [id, ticks] of this.#ticksSinceRemoval) {
      this.#ticksSinceRemoval.set(id, ticks + 1);
      if (ticks < REMOVAL_GRACE_ELECTION_TIMEOUTS * electionTicks) continue;
      this.#ticksSinceRemoval.delete(id);
      progress.delete(id);
    }
  }
}
