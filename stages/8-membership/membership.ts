import {
  type Configuration,
  finalConfiguration,
  haveSameVoters,
  jointConfiguration,
} from '../../src/raft/configuration.ts';
import type { ChangeBlocker, Timing } from '../../src/raft/core.ts';
import type { Message } from '../../src/raft/messages.ts';
import { bestSuccessor, Progress } from '../../src/raft/progress.ts';
import type { IndexedConfiguration, State } from '../../src/raft/state.ts';
import type { Replication } from '../4-log-replication/replication.ts';
import { type Election, isFromLeader } from '../6-election/election.ts';

/** For how many election timeouts the leader still sends the log to a removed node, so that the node learns of its removal. */
const REMOVAL_GRACE_ELECTION_TIMEOUTS = 4;

/** How far a new voter has caught up: it is ready when a whole round took less than an election timeout. */
interface CatchUpRound {
  /** The end of the leader's log when the round began. */
  targetIndex: number;
  ticks: number;
  isCaughtUp: boolean;
}

/** A change that waits until the new voters have caught up. */
interface PendingChange {
  readonly to: Configuration;
  readonly rounds: ReadonlyMap<string, CatchUpRound>;
}

/**
 * Membership (§6).
 *
 * The problem: the nodes cannot all change from the old set of voters to the new one at the same moment. Meanwhile each set
 * could elect its own leader.
 *
 * The rule: the cluster first changes to a joint configuration, in which every decision needs a majority of the old voters and
 * a majority of the new ones. A configuration is an entry of the log. Each node uses the latest one in its log, committed or
 * not. If that entry is truncated, the one before it counts again. When the joint configuration is committed, neither set
 * can decide alone. Then the leader appends the new configuration. When that is committed, the change is done.
 *
 * This is correct only if there is one change at a time, and if a leader has first committed an entry of its own term.
 * Before that, its latest configuration may come from an earlier leader, and may still be lost (Ongaro, raft-dev 2015).
 *
 * New nodes begin as learners: they get the log, and do not vote. They become voters when they have caught up (thesis
 * §4.2.1), so that commits need not wait for them. A leader that the change removes leads until the new configuration is
 * committed, without counting itself, and then transfers leadership (thesis §4.2.2). A removed node still gets the log for a
 * short time, so that it learns of its removal. After that it asks for no votes (thesis §4.2.3).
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
  /** This leader no longer votes, and transfers leadership. */
  #isRetiring = false;

  constructor(state: State, replication: Replication, election: Election, timing: Timing) {
    this.#state = state;
    this.#replication = replication;
    this.#election = election;
    this.#timing = timing;
  }

  /**
   * The other nodes that this one keeps a connection to, and their addresses: the members, those that become members again if
   * a configuration is rolled back, and those that a leader has yet to tell of their removal.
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
   * Whether this node may ask for votes. It may if it is a voter, and also if a configuration that is not committed yet
   * removes it: perhaps no other node has that configuration (thesis §4.2.2). Then its own vote does not count.
   */
  get mayCampaign(): boolean {
    const { id, configurations, committedConfigurationIndex: committedIndex } = this.#state;
    const isVoter = ({ index, configuration: { voters, old = [] } }: IndexedConfiguration) =>
      index >= committedIndex && (voters.includes(id) || old.includes(id));
    return !this.#isReportedRemoved && configurations.some(isVoter);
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

  /** This node was a member, and was removed. */
  get isRemoved(): boolean {
    if (this.#isReportedRemoved) return true;
    const { id, configuration, configurationIndex, commitIndex, wasMember } = this.#state;
    const isMember = Object.hasOwn(configuration.nodes, id);
    return !isMember && (wasMember || this.isOrWasMember(id)) && configurationIndex <= commitIndex;
  }

  /** Another member has said that this node was removed. It counts until a leader sends something again. */
  markRemoved(): void {
    this.#isReportedRemoved = true;
  }

  /** Called for every message that this node accepts. */
  onMessage(message: Message): void {
    if (isFromLeader(message)) this.#isReportedRemoved = false;
  }

  /** Begins to lead. A change that waited at the former leader is forgotten. */
  becomeLeader(): void {
    this.#pendingChange = undefined;
    this.#ticksSinceRemoval.clear();
    this.#isRetiring = false;
  }

  /** Why no change can begin now; undefined when one can. */
  get changeBlocker(): ChangeBlocker | undefined {
    const { role, commitIndex, termStartIndex, configuration, configurationIndex } = this.#state;
    if (role !== 'leader') return 'not-leading';
    if (commitIndex < termStartIndex) return 'no-op';
    const isStable = commitIndex >= configurationIndex && configuration.old === undefined;
    if (this.#pendingChange !== undefined || !isStable) return 'change';
    return this.#state.transfer === undefined ? undefined : 'transfer';
  }

  /** The new voters that a change waits for, since they lag behind. Undefined while no change waits. */
  get laggingVoters(): readonly string[] | undefined {
    if (this.#pendingChange === undefined) return undefined;
    return [...this.#pendingChange.rounds]
      .filter(([id, round]) => !this.#isCaughtUp(id, round))
      .map(([id]) => id);
  }

  /** Begins to change the members. `force`: it does not wait until new voters have caught up. */
  proposeChange(to: Configuration, force: boolean): void {
    const { configuration: from, log } = this.#state;
    if (this.changeBlocker !== undefined)
      throw new Error(`broken invariant: ${this.#state.id} cannot change the members: ${this.changeBlocker}`);
    if (to.voters.length === 0) throw new Error('broken invariant: a cluster in which nobody votes');
    if (haveSameVoters(from, to)) {
      this.#appendConfiguration(to);
      return;
    }
    const newVoters = force ? [] : to.voters.filter(id => !from.voters.includes(id));
    const newRound = (): CatchUpRound => ({ targetIndex: log.last.index, ticks: 0, isCaughtUp: false });
    this.#pendingChange = { to, rounds: new Map(newVoters.map(id => [id, newRound()])) };
    this.#enterJointIfCaughtUp();
  }

  /** Cancels a change that still waits. */
  cancelChange(): void {
    this.#pendingChange = undefined;
  }

  #isCaughtUp(id: string, { isCaughtUp }: CatchUpRound): boolean {
    const progress = this.#state.progress.get(id);
    return isCaughtUp && progress !== undefined && (progress.isActive || progress.wasActive);
  }

  /** Begins the joint configuration when all new voters have caught up. */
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

  /** Appends a configuration, which counts at once, and begins to send the log to new members. */
  #appendConfiguration(configuration: Configuration): void {
    const { progress, log } = this.#state;
    const size = 64 * (Object.keys(configuration.nodes).length + 1);
    this.#replication.propose([{ command: configuration, size }]);
    for (const id of this.#state.peers) {
      // A node that was removed and is added again may have another data directory, and so another log.
      const isReadded = this.#ticksSinceRemoval.delete(id);
      if (progress.has(id) && !isReadded) continue;
      progress.set(id, new Progress(log.last.index + 1));
    }
    for (const id of progress.keys()) {
      if (!this.#state.peers.includes(id) && !this.#ticksSinceRemoval.has(id))
        this.#ticksSinceRemoval.set(id, 0);
    }
  }

  /** At the leader, once a turn: takes the next step when the step before it is committed. */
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

  /** At the leader, at the end of a turn: a removed leader steps down, once another node was told to ask for votes. */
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
      round.ticks += 1;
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
