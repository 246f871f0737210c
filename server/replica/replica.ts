import type { Clock, Timer } from '../../src/ports/clock.ts';
import { NO_CONFIGURATION } from '../../src/raft/configuration.ts';
import { type Core, DEFAULT_TIMING, type Timing } from '../../src/raft/core.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import type { InitialState, State } from '../../src/raft/state.ts';
import { Headroom } from '../memory/headroom.ts';
import { Ledger } from '../memory/ledger.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { UNLIMITED_HEAP } from '../ports/memory.ts';
import type { RecoveredState, Storage, StorageListener } from '../ports/storage.ts';
import type { Transport, TransportListener } from '../ports/transport.ts';
import { DEFAULT_HISTORY, type HistoryBounds } from '../state/history.ts';
import { Store } from '../state/store.ts';
import type { Health } from './cluster/health.ts';
import { leaderTimeoutOf } from './cluster/leadership.ts';
import { type ComponentOptions, type Components, createComponents } from './components.ts';
import { type LevelHoldStore, type ReplicaContext, SWEEP_INTERVAL_MS } from './context.ts';
import { Idleness } from './idleness.ts';
import { hasMemoryForEntries } from './memory/entry-admission.ts';
import { isHeartbeat, Messenger } from './messenger.ts';
import { ReplicaReport } from './report.ts';
import type { RequestRouter } from './request-router.ts';
import { Scheduler } from './scheduler.ts';

const FIRST_STAGE_WITH_HEARTBEATS = 5;

export interface RaftStage {
  readonly number: number;
  /** The leader, in stages 4 and 5, where it never changes. */
  readonly leader?: string;
  readonly makeCore: (initialState: InitialState, timing: Timing, random: () => number) => Core;
}

export interface ReplicaOptions extends ComponentOptions {
  readonly id: string;
  readonly stage: RaftStage;
  readonly recovered: RecoveredState;
  /** The store loaded from the startup snapshot. The replica takes ownership and mutates it. */
  readonly store?: Store;
  readonly storage: Storage<Store>;
  readonly transport: Transport<NodeMessage>;
  readonly clock: Clock;
  /** How many revisions the history keeps for watches. */
  readonly history?: HistoryBounds | undefined;
  readonly levelOf?: ReplicaContext['levelOf'];
  readonly priorityOf?: ReplicaContext['priorityOf'];
  readonly isAbsent?: ReplicaContext['isAbsent'];
  readonly isDirectoryDeleted?: ReplicaContext['isDirectoryDeleted'];
  readonly holds?: LevelHoldStore;
  /** By default, memory is unlimited. */
  readonly ledger?: Ledger | undefined;
  /** Called periodically, for example to update the peer connections. */
  readonly onSweep?: () => void;
  /** Called when the leader, the term or the membership changes. */
  readonly onClusterChange?: () => void;
}

/**
 * A cluster member: the Raft core, the state machine, and the client requests in progress. It reaches sockets, files
 * and clocks only through ports, so that the simulator can replace them.
 *
 * Incoming messages are stepped into the core immediately. At the end of the event-loop iteration, one Ready cycle
 * proposes the new writes, takes the core's `Ready`, and then sends, persists, applies and replies. Votes and
 * acknowledgements are sent only once durable. The leader sends entries in parallel with its own disk write.
 */
export class Replica implements TransportListener<NodeMessage>, StorageListener {
  readonly core: Core;
  readonly store: Store;
  readonly ledger: Ledger;
  readonly requests: RequestRouter;
  readonly health: Health;
  readonly report: ReplicaReport;
  /**
   * Only for the simulator. It uses them to inject faults while work is in progress, and to check derived state against
   * the state that it is derived from.
   */
  readonly internals: Components & Pick<ReplicaContext, 'scheduler'>;
  readonly #state: State;
  readonly #context: ReplicaContext;
  readonly #components: Components;
  readonly #messenger: Messenger;
  readonly #idleness: Idleness;
  readonly #timers: readonly Timer[];
  readonly #onClusterChange: (() => void) | undefined;
  readonly #onSweep: (() => void) | undefined;
  #isCycleScheduled = false;
  /**
   * Set while the log is replayed at startup. No snapshot may start meanwhile: it would make no progress until the
   * replay ends, and would keep every overwritten value in memory.
   */
  #isRecovering = false;
  #isStopped = false;
  /** The sequence numbers (`Batch.mark`) of the last batch passed to the storage, and of the last durable one. */
  #writtenMark = 0;
  #durableMark = 0;
  /** Leadership as of the last Ready cycle. */
  #lastLeadership:
    | { readonly term: number; readonly leader: string | null; readonly acceptsWrites: boolean }
    | undefined;

  constructor(options: ReplicaOptions) {
    const { id, stage, recovered, storage, transport, clock, random, isAbsent } = options;
    const { store = new Store(), ledger = new Ledger(UNLIMITED_HEAP), timing = DEFAULT_TIMING } = options;
    store.history.setBounds(options.history ?? DEFAULT_HISTORY);
    storage.listener = this;
    const core = stage.makeCore({ configuration: NO_CONFIGURATION, ...recovered, id }, timing, random);
    const context: ReplicaContext = {
      core,
      state: core.state,
      store,
      storage,
      transport,
      clock,
      scheduler: new Scheduler(clock),
      memory: new Headroom(ledger),
      ledger,
      leaderTimeout: leaderTimeoutOf(timing),
      hasHeartbeats: stage.number >= FIRST_STAGE_WITH_HEARTBEATS,
      levelOf: options.levelOf ?? (() => undefined),
      priorityOf: options.priorityOf ?? (() => 0),
      isAbsent,
      isDirectoryDeleted: options.isDirectoryDeleted,
      holds: options.holds ?? NO_HOLDS,
      scheduleReadyCycle: this.#scheduleReadyCycle,
    };
    this.#idleness = new Idleness(context, () => this.#isWaiting);
    const components = createComponents(context, options);
    this.core = core;
    this.store = store;
    this.ledger = ledger;
    this.requests = components.router;
    this.health = components.health;
    this.report = new ReplicaReport(context, components, timing.tick);
    this.internals = { ...components, scheduler: context.scheduler };
    this.#state = core.state;
    this.#context = context;
    this.#components = components;
    this.#messenger = new Messenger(context, components);
    this.#onClusterChange = options.onClusterChange;
    this.#onSweep = options.onSweep;
    this.#timers = [
      clock.every(timing.tick, () => this.#onTick()),
      clock.every(SWEEP_INTERVAL_MS, () => this.#onSweepTimer()),
    ];
    this.#scheduleReadyCycle();
  }

  // ---- Input ----

  onMessage(from: string, message: NodeMessage): void {
    this.#components.forwarding.onHeardFrom(from);
    if (message.type === 'forward' || message.type === 'forwarded')
      this.#components.forwarding.step(from, message);
    else if (!this.#isStopped && this.#hasMemoryFor(message)) {
      if (this.#components.stallPoll.step(from, message)) return;
      if (message.type === 'vote') {
        this.#components.time.onVote(message);
        this.#components.preference.reach.onVote(from);
      }
      this.core.step(from, message);
      if (message.type === 'read-index-answer') this.#components.time.onReadIndex(message);
      if (isHeartbeat(message)) {
        this.#messenger.onHeartbeat(from, message);
        this.#afterRoutineInput();
      } else this.#scheduleReadyCycle(isAboutReadIndex(message) ? 'routine' : undefined);
    }
  }

  /** Whether this node can take the entries in a message now. Dropping them is safe, since the leader resends them. */
  #hasMemoryFor(message: Message): boolean {
    if (message.type !== 'append' || message.entries.length === 0) return true;
    return !this.#components.loader.isLoading && hasMemoryForEntries(message.entries, this.#context);
  }

  onLinkUp(to: string): void {
    this.core.onLinkUp(to);
    this.#components.preference.restartWait(to);
    this.#components.time.onPeerConnected();
    this.#components.renewals.onPeerConnected();
    this.#scheduleReadyCycle();
  }

  onLinkDown(to: string, wasUp: boolean): void {
    this.#components.forwarding.onLinkDown(to, wasUp);
  }

  onPeerAccepted(from: string): void {
    this.#components.forwarding.onPeerAccepted(from);
  }

  /**
   * Starts a fast failover if the leader seems to have crashed. Skipped if most peers are unreachable too: the cause is
   * then more likely a shared proxy, and no election could succeed.
   */
  onPeerSuspected(peer: string): void {
    const { id, leader, quorum } = this.#state;
    const { transport } = this.#context;
    if (peer !== leader || !quorum.hasMajority(voter => voter === id || transport.isUp(voter))) return;
    this.core.failover.suspect(peer);
    this.#scheduleReadyCycle();
  }

  onDurable(mark: number): void {
    if (this.#isStopped) return;
    this.core.onDurable(mark);
    this.#durableMark = mark;
    this.#messenger.sendDurable(mark);
    // A leader may now be able to commit. A follower has nothing new to send or apply.
    if (this.#state.role === 'leader') this.#scheduleReadyCycle();
  }

  #onTick(): void {
    this.core.tick();
    this.#components.stallPoll.tick();
    this.#components.preference.tick();
    this.#afterRoutineInput();
  }

  /** After a tick or a heartbeat, an idle replica skips the Ready cycle if the core has only messages to send. */
  #afterRoutineInput(): void {
    if (!this.#idleness.isIdle) {
      this.#scheduleReadyCycle('routine');
      return;
    }
    this.#components.reads.requestReadIndex(); // stale reads get a new time slice
    const ready = this.core.ready();
    const isRoutine = changesNothing(ready) && !this.#hasLeadershipChanged;
    if (isRoutine && ready.reads.length === 0) this.#messenger.send(ready.messages);
    else {
      if (!isRoutine) this.#scheduleReadyCycle();
      this.#handleReady(ready);
    }
  }

  // ---- The Ready cycle ----

  readonly #scheduleReadyCycle = (kind?: 'routine'): void => {
    if (kind !== 'routine') this.#idleness.wake();
    if (this.#isCycleScheduled || this.#isStopped) return;
    this.#isCycleScheduled = true;
    this.#context.clock.soon(this.#runReadyCycle);
  };

  readonly #runReadyCycle = (): void => {
    this.#isCycleScheduled = false;
    if (this.#isStopped) return;
    this.#checkLeaderChange();
    this.#components.writes.propose();
    this.#components.reads.requestReadIndex();
    this.#handleReady(this.core.ready());
  };

  #handleReady(ready: Ready): void {
    const {
      applier,
      loader,
      time,
      renewals,
      leaderEntries,
      reads,
      watches,
      incomingSnapshot,
      compaction,
      clusterStatus,
    } = this.#components;
    this.#messenger.send(ready.messages);
    this.#persist(ready);

    applier.add(ready.committed);
    const isChangingStore = applier.hasEntries || loader.isLoading;
    const { memory } = this.#context;
    if (loader.isLoading) loader.runSlice();
    else if (memory.snapshot !== 'urgent') applier.runSlice();
    if (isChangingStore) memory.readers.notifyIfShort();
    if (time.hasExpiryBacklog || renewals.hasClosingBacklog) leaderEntries.propose();

    for (const read of ready.reads) reads.onReadIndex(read);
    for (const chunk of ready.snapshotChunks) incomingSnapshot.receive(chunk);
    reads.serveUpTo(this.#state.lastApplied);
    watches.afterReadyCycle();

    // Check the memory in each cycle, since a small heap can fill between two sweeps. A cycle that only serves reads
    // adds no data, so it skips the check.
    const hasReads = ready.reads.length > 0 || reads.isWaiting;
    const hasOnlyReads =
      hasReads && ready.entries.length + ready.snapshotChunks.length === 0 && !isChangingStore;
    if (!hasOnlyReads) this.#updateMemory();
    const changes = clusterStatus.takeChanges();
    incomingSnapshot.afterReadyCycle();
    if (!this.#isRecovering) compaction.afterReadyCycle(ready.committed.length + ready.reads.length > 0);
    if (changes.length === 0) return;
    watches.onClusterChange(changes);
    this.#onClusterChange?.();
  }

  /** Starts to write a batch. The storage calls `onDurable`, which releases its votes and acknowledgements. */
  #persist({ mark, vote, resetTo, entries, commit, messagesAfterSync }: Ready): void {
    const hasHardStateChanged = vote !== undefined || resetTo !== undefined || commit !== undefined;
    if (hasHardStateChanged || entries.length > 0)
      this.#context.storage.write({ mark, vote, resetTo, entries, commit });
    this.#writtenMark = mark;
    if (messagesAfterSync.length === 0) return;
    this.#messenger.holdUntilDurable(mark, messagesAfterSync);
    this.#messenger.sendDurable(this.#durableMark);
  }

  #updateMemory(): void {
    const { storeMemory, loader, applier } = this.#components;
    storeMemory.update(loader.isLoading || applier.isInLongCommand);
  }

  /**
   * Synchronously applies the entries that were committed before startup. No request may be served earlier: users and
   * permissions would be outdated, and access control might appear to be off.
   */
  applyRecoveredEntries(): void {
    const { commitIndex } = this.#state;
    this.#isRecovering = true;
    this.#updateMemory(); // how the first entry is applied depends on the free memory
    while (this.#state.lastApplied < commitIndex && !this.#isStopped) this.#runReadyCycle();
    this.#isRecovering = false;
  }

  get #acceptsWrites(): boolean {
    return this.#state.role === 'leader' && this.#state.transfer === undefined;
  }

  get #hasLeadershipChanged(): boolean {
    const { term, leader } = this.#state;
    const last = this.#lastLeadership;
    return last?.term !== term || last.leader !== leader || last.acceptsWrites !== this.#acceptsWrites;
  }

  /** Sends the waiting requests to a new leader. */
  #checkLeaderChange(): void {
    if (!this.#hasLeadershipChanged) return;
    const { term, leader } = this.#state;
    this.#lastLeadership = { term, leader, acceptsWrites: this.#acceptsWrites };
    this.#idleness.wake();
    this.#components.reads.onLeaderChange();
    this.#components.writes.onLeaderChange();
  }

  // ---- Periodic work ----

  get #isWaiting(): boolean {
    const { writes, reads, health } = this.#components;
    return (
      this.#durableMark < this.#writtenMark || writes.isWaiting || reads.isWaiting || health.isReportedStuck
    );
  }

  #onSweepTimer(): void {
    this.#components.time.tick();
    if (this.#idleness.countSweep()) {
      if (this.#idleness.isIdle) this.#scheduleReadyCycle('routine');
      this.#sweep();
      this.#onSweep?.();
      return;
    }
    // Lease expiry and watch timeouts must not be delayed, so check them in every sweep even while idle.
    const { watches, leaderEntries } = this.#components;
    if (watches.count > 0) watches.sweep();
    leaderEntries.propose();
  }

  /** Fails requests that have waited too long, and does the other periodic work. */
  #sweep(): void {
    const components = this.#components;
    this.#updateMemory();
    components.writes.sweep();
    components.reads.sweep();
    components.watches.sweep();
    components.renewals.sweep();
    components.leaderEntries.propose();
    components.featureLevel.sweep(this.#context.clock.now());
    components.compaction.sweep();
    components.transfers.sweep();
    components.consistency.sweep();
    components.health.sample(this.#durableMark, this.#writtenMark);
    components.forwarding.sweep(this.#state.leader);
    components.advanceMembership();
  }

  // ---- Calls from the node ----

  /** `user` is empty if the name is unknown. */
  onFailedLogin(user: string, address: string): void {
    this.#components.failedLogins.add(user, 1, address);
  }

  /** A peer reports that this node was removed. A leader ignores that, since its own configuration is authoritative. */
  onReportedRemoved(): void {
    if (this.#state.role !== 'leader') this.core.membership.markRemoved();
  }

  /** Called before this node stops, so that the leader does not hand over to it because of its `--leader-priority`. */
  declineLeadership(): void {
    this.#components.preference.isStopping = true;
  }

  /** Starts a leadership transfer before shutdown. Returns false if this node does not lead, or has no successor. */
  resign(): boolean {
    return this.#components.transfers.resign();
  }

  /** Whether the voters that this node is connected to are a majority without it. */
  get isDispensable(): boolean {
    return this.#state.quorum.hasMajority(voter => this.#context.transport.isUp(voter));
  }

  /** Whether forwarded requests are still waiting for a reply from this node. */
  get hasPendingReplies(): boolean {
    return this.#components.forwarding.hasPendingReplies;
  }

  abortPendingRequests(): void {
    const { writes, reads, compaction, forwarding, membership } = this.#components;
    for (const component of [writes, reads, compaction, forwarding, membership]) component.shutDown();
  }

  stop(): void {
    for (const timer of this.#timers) timer.stop();
    this.#context.memory.stop();
    this.#components.loader.stop();
    this.abortPendingRequests();
    this.#isStopped = true;
  }
}

function isAboutReadIndex({ type }: Message): boolean {
  return type === 'read-index' || type === 'read-index-answer';
}

/** Whether there is nothing to write or apply. */
function changesNothing(ready: Ready): boolean {
  const { vote, resetTo, commit, entries, committed, messagesAfterSync, snapshotChunks } = ready;
  const count = entries.length + committed.length + messagesAfterSync.length + snapshotChunks.length;
  return count === 0 && (vote ?? resetTo ?? commit) === undefined;
}

/** The default for a replica that cannot hold its feature level. */
const NO_HOLDS: LevelHoldStore = { latest: () => undefined, hold: () => false };
