import { Headroom } from '../memory/headroom.ts';
import { Ledger } from '../memory/ledger.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { type ForwardedService, RequestForwarder } from '../peers/forwarding.ts';
import type { ExtendedHeartbeat, ExtendedHeartbeatResponse } from '../peers/heartbeat-extensions.ts';
import type { Clock } from '../ports/clock.ts';
import { UNLIMITED_HEAP } from '../ports/memory.ts';
import type { Client, HealthMetrics } from '../ports/requests.ts';
import type { RecoveredState, Storage, StorageListener } from '../ports/storage.ts';
import type { Transport, TransportListener } from '../ports/transport.ts';
import { NO_CONFIGURATION } from '../raft/configuration.ts';
import { type Core, DEFAULT_TIMING, type Timing } from '../raft/core.ts';
import { BrokenInvariantError } from '../raft/invariant-error.ts';
import type { Entry, Position } from '../raft/log.ts';
import type { AppendEntries, Envelope, Message, Ready, StoredEntryRange } from '../raft/messages.ts';
import type { InitialState, State } from '../raft/state.ts';
import { isCommand, type LevelHold } from '../state/command-levels.ts';
import { DEFAULT_HISTORY, type HistoryBounds } from '../state/history.ts';
import { estimateReplyBytes } from '../state/reply-size.ts';
import { Store } from '../state/store.ts';
import type { Work } from '../state/work.ts';
import { THRESHOLDS } from '../tuning/thresholds.ts';
import type { Notice } from '../wire/notice.ts';
import { OPS } from '../wire/ops.ts';
import { type AllFields, EMPTY_LOG, type LogStatus, type MemberStatus, type Status } from '../wire/status.ts';
import { ClusterFeatureLevel } from './cluster/cluster-level.ts';
import { ClusterStatus } from './cluster/cluster-status.ts';
import { ConsistencyChecker } from './cluster/consistency.ts';
import { Health } from './cluster/health.ts';
import { leaderOf, leaderTimeoutOf } from './cluster/leadership.ts';
import { LeadershipTransfers } from './cluster/leadership-transfers.ts';
import { type AdmissionOptions, MembershipChanges } from './cluster/membership.ts';
import { ClusterOrigin } from './cluster/origin.ts';
import type { LevelHoldStore, ReplicaContext } from './context.ts';
import { ClusterTime } from './leases/cluster-time.ts';
import { Renewals } from './leases/renewals.ts';
import { describeMemoryUse, isMemoryFull, mayAddData } from './memory/full-memory.ts';
import { StoreMemory } from './memory/store-memory.ts';
import { Reads } from './reads/reads.ts';
import { RequestRouter } from './request-router.ts';
import { Scheduler } from './scheduler.ts';
import { Compaction, type CompactionLimits } from './snapshots/compaction.ts';
import { IncomingSnapshot } from './snapshots/incoming-snapshot.ts';
import { Watches } from './watches/watches.ts';
import { FailedLoginReports } from './writes/failed-logins.ts';
import { LeaderEntries } from './writes/leader-entries.ts';
import { Writes } from './writes/writes.ts';

/** How often timeouts are checked and other periodic work runs. */
const SWEEP_INTERVAL_MS = 100;
/** A replica is idle after this many sweeps without work. */
const SWEEPS_UNTIL_IDLE = 20;
/** An idle replica does all of its periodic work only in every nth sweep. */
const IDLE_SWEEP_RATIO = 10;

const FIRST_STAGE_WITH_HEARTBEATS = 5;

export interface RaftStage {
  readonly number: number;
  /** The leader, in stages 4 and 5, where it never changes. */
  readonly leader?: string;
  readonly makeCore: (initialState: InitialState, timing: Timing, random: () => number) => Core;
}

/** The fields of `status` that depend only on the replica. */
type ReplicaStatus = { readonly rev: number } & LogStatus &
  Pick<AllFields<Status>, 'leader' | 'stalled' | 'keys' | 'bytes' | 'memory' | 'watches'>;

export interface ReplicaOptions extends Partial<AdmissionOptions> {
  readonly id: string;
  readonly stage: RaftStage;
  readonly recovered: RecoveredState;
  /** The store loaded from the startup snapshot. The replica takes ownership and mutates it. */
  readonly store?: Store;
  readonly storage: Storage<Store>;
  readonly transport: Transport<NodeMessage>;
  readonly clock: Clock;
  /** Uniformly distributed in [0, 1). */
  readonly random: () => number;
  /** Generates the secret that signs auth tokens. Missing where no client can request a token. */
  readonly newTokenKey?: () => string;
  readonly timing?: Timing | undefined;
  /** From stage 7: when the log is compacted. */
  readonly limits?: CompactionLimits | undefined;
  /** How many revisions the history keeps for watches. */
  readonly history?: HistoryBounds | undefined;
  readonly levelOf?: ReplicaContext['levelOf'];
  readonly isAbsent?: ReplicaContext['isAbsent'];
  readonly holds?: LevelHoldStore;
  /** By default, memory is unlimited. */
  readonly ledger?: Ledger | undefined;
  /** Called before this node stops because its state at this index differs from the majority's. */
  readonly onOutvoted?: (index: number) => void;
  /** Called periodically, for example to update the peer connections. */
  readonly onSweep?: () => void;
  /** Called when the leader, the term or the membership changes. */
  readonly onClusterChange?: () => void;
}

/** A snapshot from the leader whose state is being built. */
interface SnapshotLoad {
  readonly index: number;
  readonly steps: Work<Store | undefined>;
}

/**
 * A cluster member: the Raft core, the state machine, and the client requests in progress. It reaches sockets, files
 * and clocks only through ports, so that the simulator can replace them.
 *
 * Incoming messages are stepped into the core immediately. At the end of the event-loop iteration, one Ready cycle
 * proposes the new writes, takes the core's `Ready`, and then sends, persists, applies and replies. Votes and
 * acknowledgements are sent only once durable. The leader sends entries in parallel with its own disk write.
 *
 * A replica that has handled only ticks and heartbeats for a while is idle. It passes these straight through the core,
 * at the same times as otherwise, and visits its other components only once a second. Any other event wakes it.
 */
export class Replica implements TransportListener<NodeMessage>, StorageListener {
  readonly core: Core;
  readonly store: Store;
  readonly requests: RequestRouter;
  readonly health: Health;
  readonly ledger: Ledger;
  readonly #state: State;
  readonly #storage: Storage<Store>;
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #memory: Headroom;
  readonly #tickMs: number;
  readonly #forwarding: RequestForwarder;
  readonly #writes: Writes;
  readonly #reads: Reads;
  readonly #renewals: Renewals;
  readonly #watches: Watches;
  readonly #time: ClusterTime;
  readonly #storeMemory: StoreMemory;
  readonly #featureLevel: ClusterFeatureLevel;
  readonly #origin: ClusterOrigin;
  readonly #cluster: ClusterStatus;
  readonly #transfers: LeadershipTransfers;
  readonly #membership: MembershipChanges;
  readonly #compaction: Compaction;
  readonly #incomingSnapshot: IncomingSnapshot;
  readonly #consistency: ConsistencyChecker;
  readonly #failedLogins: FailedLoginReports;
  readonly #leaderEntries: LeaderEntries;
  readonly #transport: Transport<NodeMessage>;
  readonly #timers: readonly { stop(): void }[];
  readonly #onClusterChange: () => void;
  readonly #onSweep: () => void;
  #isCycleScheduled = false;
  #sweepsWithoutWork = 0;
  #isStopped = false;
  /** The committed entries from the core, and how many of them have been applied. */
  #entriesToApply: readonly Entry[] = [];
  #appliedCount = 0;
  #loading: SnapshotLoad | undefined;
  /** Votes and acknowledgements that wait until their batch is durable, oldest first. */
  readonly #messagesAwaitingSync: { readonly mark: number; readonly messages: readonly Envelope[] }[] = [];
  /** The sequence numbers (`Batch.mark`) of the last batch passed to the storage, and of the last durable one. */
  #writtenMark = 0;
  #durableMark = 0;
  /** Leadership as of the last Ready cycle. */
  #lastLeadership:
    | { readonly term: number; readonly leader: string | null; readonly acceptsWrites: boolean }
    | undefined;

  constructor({
    id,
    stage,
    recovered,
    store = new Store(),
    storage,
    transport,
    clock,
    random,
    newTokenKey,
    timing = DEFAULT_TIMING,
    limits = {},
    history = DEFAULT_HISTORY,
    ledger = new Ledger(UNLIMITED_HEAP),
    levelOf = () => undefined,
    isAbsent,
    holds = NO_HOLDS,
    cluster = '',
    queryStatus = unsupportedStatusQuery,
    directoryIdOf = () => undefined,
    onOutvoted = () => {},
    onSweep = () => {},
    onClusterChange = () => {},
  }: ReplicaOptions) {
    this.#onClusterChange = onClusterChange;
    this.#onSweep = onSweep;
    this.store = store;
    store.history.setBounds(history);
    this.#storage = storage;
    this.#transport = transport;
    storage.listener = this;
    this.#clock = clock;
    this.#scheduler = new Scheduler(clock);
    this.#memory = new Headroom(ledger);
    this.ledger = ledger;
    this.#tickMs = timing.tick;
    const initialState: InitialState = { configuration: NO_CONFIGURATION, ...recovered, id };
    const core = stage.makeCore(initialState, timing, random);
    const { state } = core;
    this.core = core;
    this.#state = state;
    const firstRequestId = Math.floor(random() * 2 ** 47);
    const leaderTimeout = leaderTimeoutOf(timing);
    const scheduleReadyCycle = this.#scheduleReadyCycle;
    const context: ReplicaContext = {
      core,
      state,
      store,
      storage,
      transport,
      clock,
      scheduler: this.#scheduler,
      memory: this.#memory,
      ledger,
      leaderTimeout,
      hasHeartbeats: stage.number >= FIRST_STAGE_WITH_HEARTBEATS,
      levelOf,
      isAbsent,
      holds,
      scheduleReadyCycle,
    };
    const service: ForwardedService = {
      stage: stage.number,
      estimateReply: request => estimateReplyBytes(this.store, request),
      execute: (request, responder) => this.requests.route(request, responder),
    };
    this.#forwarding = new RequestForwarder(transport, service, clock, firstRequestId, leaderTimeout / 2);
    this.#cluster = new ClusterStatus(context);
    this.#storeMemory = new StoreMemory(context);
    this.health = new Health(context);
    this.#time = new ClusterTime(context);
    this.#featureLevel = new ClusterFeatureLevel(context);
    this.#reads = new Reads(context, firstRequestId);
    this.#renewals = new Renewals(context, this.#time, this.#reads);
    this.#writes = new Writes(context, this.#forwarding, this.#time, this.#featureLevel, this.#renewals);
    this.#watches = new Watches(context, this.#reads, this.#cluster);
    this.#transfers = new LeadershipTransfers(context);
    this.#origin = new ClusterOrigin(context, random);
    const admission = { cluster, queryStatus, directoryIdOf };
    this.#membership = new MembershipChanges(context, this.#origin, this.#cluster, admission);
    this.#compaction = new Compaction(context, limits, snapshot => this.#onSnapshotRestored(snapshot));
    this.#incomingSnapshot = new IncomingSnapshot(context, this.#compaction);
    this.#consistency = new ConsistencyChecker(context, onOutvoted);
    this.#failedLogins = new FailedLoginReports(context);
    this.#leaderEntries = new LeaderEntries(
      context,
      this.#time,
      this.#featureLevel,
      this.#failedLogins,
      this.#renewals,
      newTokenKey,
    );
    this.requests = new RequestRouter(context, {
      writes: this.#writes,
      reads: this.#reads,
      renewals: this.#renewals,
      watches: this.#watches,
      transfers: this.#transfers,
      membership: this.#membership,
      compaction: this.#compaction,
      forwarding: this.#forwarding,
      level: this.#featureLevel,
    });
    this.#timers = [
      clock.every(timing.tick, () => this.#onTick()),
      clock.every(SWEEP_INTERVAL_MS, () => this.#onSweepTimer()),
    ];
    scheduleReadyCycle();
  }

  // ---- Input ----

  onMessage(from: string, message: NodeMessage): void {
    if (message.type === 'forward' || message.type === 'forwarded') this.#forwarding.step(from, message);
    else if (!this.#isStopped && this.#hasMemoryFor(message)) {
      this.core.step(from, message);
      if (isHeartbeat(message)) {
        this.#onHeartbeatExtensions(from, message);
        this.#afterRoutineInput();
      } else this.#scheduleReadyCycle();
    }
  }

  /**
   * Whether this node has the memory for a message's entries. If not, it drops them and the leader resends them later.
   * Accepting them would crash the process, and again after each restart.
   */
  #hasMemoryFor(message: Message): boolean {
    if (message.type !== 'append' || message.entries.length === 0) return true;
    return this.#loading === undefined && !(this.#memory.isExhausted && message.entries.some(mayAddData));
  }

  #onHeartbeatExtensions(from: string, message: ExtendedHeartbeat | ExtendedHeartbeatResponse): void {
    this.#consistency.onHashCheck(from, message);
    if (message.type === 'heartbeat') {
      this.health.onHeartbeat(message);
      this.#renewals.onHeartbeat(message);
    } else if (message.refused !== undefined) this.#failedLogins.receive(message.refused);
  }

  onLinkUp(to: string): void {
    this.core.onLinkUp(to);
    this.#time.onPeerConnected();
    this.#renewals.onPeerConnected();
    this.#scheduleReadyCycle();
  }

  onLinkDown(to: string, wasUp: boolean): void {
    this.#forwarding.onLinkDown(to, wasUp);
  }

  /**
   * Starts a fast failover if the leader seems to have crashed. Skipped if most peers are unreachable too: the cause is
   * then more likely a shared proxy, and no election could succeed.
   */
  onPeerSuspected(peer: string): void {
    const { id, leader, quorum } = this.#state;
    if (peer !== leader || !quorum.hasMajority(voter => voter === id || this.#transport.isUp(voter))) return;
    this.core.failover.suspect(peer);
    this.#scheduleReadyCycle();
  }

  onDurable(mark: number): void {
    if (this.#isStopped) return;
    this.core.onDurable(mark);
    this.#durableMark = mark;
    this.#sendDurable();
    // A leader may now be able to commit. A follower has nothing new to send or apply.
    if (this.#state.role === 'leader') this.#scheduleReadyCycle();
  }

  #onTick(): void {
    this.core.tick();
    this.#afterRoutineInput();
  }

  // ---- Idleness ----

  get #isIdle(): boolean {
    return this.#sweepsWithoutWork >= SWEEPS_UNTIL_IDLE;
  }

  /** Whether work is pending or something is unhealthy, so that the replica must not become idle. */
  get #hasWork(): boolean {
    const { leader, log, lastApplied, progress, transfer } = this.#state;
    if (leader === null || transfer !== undefined || lastApplied < log.last.index) return true;
    for (const { matchIndex, isActive, wasActive } of progress.values())
      if (matchIndex < lastApplied || !(isActive || wasActive)) return true;
    const isDiskWaiting = this.#durableMark < this.#writtenMark;
    const isWaiting = isDiskWaiting || this.#writes.isWaiting || this.#reads.isWaiting;
    return isWaiting || this.#memory.isFull || this.health.isReportedStuck || this.core.membership.isRemoved;
  }

  /** Called after a tick or a heartbeat. */
  #afterRoutineInput(): void {
    if (!this.#isIdle) {
      this.#scheduleRoutineCycle();
      return;
    }
    this.#reads.requestReadIndex(); // stale reads get a new time slice
    const ready = this.core.ready();
    if (hasOnlyMessages(ready) && !this.#hasLeadershipChanged) this.#send(ready.messages);
    else {
      this.#scheduleReadyCycle();
      this.#handleReady(ready);
    }
  }

  #onSweepTimer(): void {
    this.#sweepsWithoutWork = this.#hasWork ? 0 : this.#sweepsWithoutWork + 1;
    if (!this.#isIdle || this.#sweepsWithoutWork % IDLE_SWEEP_RATIO === 0) {
      if (this.#isIdle) this.#scheduleRoutineCycle();
      this.#sweep();
      this.#onSweep();
      return;
    }
    // Lease expiry and watch timeouts must not be delayed, so check them in every sweep even while idle.
    if (this.#watches.count > 0) this.#watches.sweep();
    this.#leaderEntries.propose();
  }

  // ---- The Ready cycle ----

  readonly #scheduleReadyCycle = (): void => {
    this.#sweepsWithoutWork = 0;
    this.#scheduleRoutineCycle();
  };

  /** Schedules a Ready cycle without resetting the idle counter. */
  #scheduleRoutineCycle(): void {
    if (this.#isCycleScheduled || this.#isStopped) return;
    this.#isCycleScheduled = true;
    this.#clock.soon(this.#runReadyCycle);
  }

  readonly #runReadyCycle = (): void => {
    this.#isCycleScheduled = false;
    if (this.#isStopped) return;
    this.#checkLeaderChange();
    this.#writes.propose();
    this.#reads.requestReadIndex();
    this.#handleReady(this.core.ready());
  };

  #handleReady(ready: Ready): void {
    const { mark, vote, resetTo, entries, commit } = ready;
    this.#send(ready.messages);
    const hasHardStateChanged = vote !== undefined || resetTo !== undefined || commit !== undefined;
    if (hasHardStateChanged || entries.length > 0)
      this.#storage.write({ mark, vote, resetTo, entries, commit });
    this.#writtenMark = mark;
    if (ready.messagesAfterSync.length > 0) {
      this.#messagesAwaitingSync.push({ mark, messages: ready.messagesAfterSync });
      this.#sendDurable();
    }
    if (ready.committed.length > 0) this.#entriesToApply = ready.committed;
    const isChangingStore = this.#entriesToApply.length > 0 || this.#loading !== undefined;
    if (this.#loading === undefined) this.#applyCommitted();
    else this.#loadSnapshot(this.#loading);
    if (this.#time.hasExpiryBacklog) this.#leaderEntries.propose();
    for (const read of ready.reads) this.#reads.onReadIndex(read);
    for (const chunk of ready.snapshotChunks) this.#incomingSnapshot.receive(chunk);
    this.#reads.serveUpTo(this.#state.lastApplied);
    this.#watches.afterReadyCycle();
    // A small heap can fill between two sweeps. Reads add no data, so a cycle of only reads leaves this to the sweep.
    const hasOnlyReads = ready.reads.length > 0 && entries.length === 0 && !isChangingStore;
    if (!hasOnlyReads) this.#updateMemory();
    const changes = this.#cluster.takeChanges();
    this.#incomingSnapshot.afterReadyCycle();
    this.#compaction.afterReadyCycle(ready.committed.length + ready.reads.length > 0);
    if (changes.length === 0) return;
    this.#watches.onClusterChange(changes);
    this.#onClusterChange();
  }

  #updateMemory(): void {
    this.#storeMemory.update(this.#loading !== undefined || this.#writes.isInLongCommand);
  }

  /** Sends the votes and acknowledgements whose batches are durable. */
  #sendDurable(): void {
    while (
      this.#messagesAwaitingSync[0] !== undefined &&
      this.#messagesAwaitingSync[0].mark <= this.#durableMark
    )
      this.#send(this.#messagesAwaitingSync.shift()?.messages ?? []);
  }

  /** Sends messages to other nodes. Old entries and snapshots are no longer in memory, and are read from disk here. */
  #send(envelopes: readonly Envelope[]): void {
    for (const { to, message } of envelopes) {
      if (message.type === 'append' && message.stored !== undefined) {
        this.#sendStored(to, message, message.stored);
      } else if (message.type === 'install') {
        for (const chunk of this.#compaction.readChunks(to, message)) {
          this.#transport.send(to, chunk);
          this.#scheduleReadyCycle(); // the core asks for more in the next cycle
        }
      } else this.#transport.send(to, this.#annotate(to, message));
    }
  }

  #annotate(to: string, message: Message): Message {
    if (!isHeartbeat(message)) return message;
    const annotated = this.#consistency.annotate(to, message);
    return annotated.type === 'heartbeat-answer'
      ? this.#failedLogins.annotate(annotated)
      : this.health.annotate(to, this.#renewals.annotate(annotated));
  }

  /** Sends a batch of entries from disk. The core requests more in the next cycle. */
  #sendStored(
    to: string,
    { stored: _, ...header }: AppendEntries,
    { from, to: lastIndex }: StoredEntryRange,
  ): void {
    const entries = this.#storage.read(from, lastIndex, THRESHOLDS.diskReadBytes);
    const lastEntry = entries.at(-1);
    if (lastEntry === undefined) throw new BrokenInvariantError(`entry ${from} is not on disk`);
    const size = entries.reduce((sum, entry) => sum + entry.size, 0);
    this.#state.progress.get(to)?.onStoredEntriesSent(lastEntry.index, size);
    this.#transport.send(to, { ...header, entries });
    this.#scheduleReadyCycle();
  }

  /**
   * Synchronously applies the entries that were committed before startup. No request may be served earlier: users and
   * permissions would be outdated, and access control might appear to be off.
   */
  applyRecoveredEntries(): void {
    const { commitIndex } = this.#state;
    while (this.#state.lastApplied < commitIndex && !this.#isStopped) this.#runReadyCycle();
  }

  /** Applies entries for one time slice per cycle, so that heartbeats are not delayed. */
  #applyCommitted(): void {
    const slice = this.#scheduler.startSlice('apply');
    for (let isPastDeadline = false; this.#appliedCount < this.#entriesToApply.length; ) {
      const entry = this.#entriesToApply[this.#appliedCount] as Entry;
      if (!isPastDeadline && !this.#watches.dispatchBeforeApply()) return; // the watches schedule the next cycle
      if (isPastDeadline || !this.#writes.apply(entry)) {
        this.#scheduleReadyCycle();
        return;
      }
      this.#appliedCount += 1;
      this.#state.lastApplied = entry.index;
      if (entry.index === this.#consistency.awaitedIndex) this.#consistency.captureHash();
      this.#compaction.onApplied(entry);
      // A no-op or a configuration may unblock the next phase of a membership change. A removed leader must reply
      // now, since it may be stopped at any moment.
      if (!isCommand(entry.command)) {
        this.#advanceMembership();
        if (entry.command === null) {
          // Raise a new cluster's feature level first, so that its first writes get timestamps.
          this.#leaderEntries.propose();
          this.#scheduleReadyCycle(); // writes have been waiting for the no-op
        }
      }
      // Check after every entry: even a small one can be slow, for example if its session retains a large result.
      isPastDeadline = slice.isOver();
    }
    this.#entriesToApply = [];
    this.#appliedCount = 0;
    if (this.#state.commitIndex > this.#state.applyingIndex) this.#scheduleReadyCycle(); // committed while this node was applying
  }

  #advanceMembership(): void {
    this.#origin.proposeIfMissing();
    this.#membership.checkProgress();
  }

  /**
   * A snapshot from the leader has replaced the log. The heap may not hold its state beside the old one, so the store is
   * cleared first. Until the new one is loaded, no entry counts as applied, and reads wait.
   */
  #onSnapshotRestored(snapshot: Position): void {
    this.#loading?.steps.return(undefined);
    this.#loading = { index: snapshot.index, steps: this.#storage.snapshots.load(snapshot) };
    this.store.clear();
    this.#state.lastApplied = 0;
    this.#entriesToApply = [];
    this.#appliedCount = 0;
    this.#reads.setPaused(true);
    this.#writes.onSnapshotRestored(snapshot.index);
  }

  /** Loads the snapshot for one time slice per cycle, so that heartbeats and votes are not delayed. */
  #loadSnapshot({ index, steps }: SnapshotLoad): void {
    const step = this.#scheduler.startSlice('snapshot').advance(steps);
    if (step.done === true && step.value === undefined) return; // the node is stopping
    this.#scheduleReadyCycle();
    if (step.done !== true || step.value === undefined) return;
    this.#loading = undefined;
    this.store.replaceWith(step.value);
    this.#state.lastApplied = index;
    this.#time.reset();
    this.#renewals.reset();
    this.#reads.setPaused(false);
    this.#consistency.onSnapshotRestored();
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
    this.#sweepsWithoutWork = 0;
    this.#reads.onLeaderChange();
    this.#writes.onLeaderChange();
  }

  /** Fails requests that have waited too long, and does the other periodic work. */
  #sweep(): void {
    this.#updateMemory();
    this.#writes.sweep();
    this.#reads.sweep();
    this.#watches.sweep();
    this.#renewals.sweep();
    this.#leaderEntries.propose();
    this.#featureLevel.sweep(this.#clock.now());
    this.#compaction.sweep();
    this.#transfers.sweep();
    this.#consistency.sweep();
    this.health.sample(this.#durableMark, this.#writtenMark);
    this.#forwarding.sweep(this.#state.leader);
    this.#advanceMembership();
  }

  /** `user` is empty if the name is unknown. */
  onFailedLogin(user: string, address: string): void {
    this.#failedLogins.add(user, 1, address);
  }

  /** A peer reports that this node was removed. A leader ignores that, since its own configuration is authoritative. */
  onReportedRemoved(): void {
    if (this.#state.role !== 'leader') this.core.membership.markRemoved();
  }

  /** Starts a leadership transfer before shutdown. Returns false if this node does not lead, or has no successor. */
  resign(): boolean {
    return this.#transfers.resign();
  }

  /** Whether forwarded requests are still waiting for a reply from this node. */
  get hasPendingReplies(): boolean {
    return this.#forwarding.hasPendingReplies;
  }

  // ---- Status and membership ----

  get members(): readonly MemberStatus[] {
    return this.#cluster.members;
  }

  get notices(): readonly Notice[] {
    return [...this.#featureLevel.notices, ...this.#storeMemory.notices, ...this.health.notices];
  }

  /** Set while an operator holds the cluster's feature level. */
  get hold(): LevelHold | undefined {
    return this.#featureLevel.hold;
  }

  get healthMetrics(): HealthMetrics {
    const { id, configuration } = this.#state;
    const { lastBackupAt, level } = this.store;
    const { usedBytes, freeBytes } = this.#memory;
    const peers = Object.keys(configuration.nodes).filter(member => member !== id);
    return {
      connected: peers.map(member => [member, this.#transport.isUp(member)]),
      heap: { used: usedBytes, free: freeBytes, most: this.ledger.heap.capacityBytes },
      isFull: this.#storage.isFull || this.fullMemoryCause !== undefined,
      backedUp: lastBackupAt ?? (level < OPS['note-backup'].level ? undefined : 0),
    };
  }

  /** Whether this node is dropping new entries or a snapshot for lack of memory. */
  get isFallingBehind(): boolean {
    return this.#memory.isExhausted || this.#incomingSnapshot.isTooLarge;
  }

  /** The largest consumer of memory, while writes are being rejected for lack of it. */
  get fullMemoryCause(): string | undefined {
    return isMemoryFull(this.#state) ? describeMemoryUse(this.#memory.usage) : undefined;
  }

  watchCountOf(client: Client): number {
    return this.#watches.countOf(client);
  }

  /** The fields of `status` about the leader, the log and the store. */
  get status(): ReplicaStatus {
    const { term, commitIndex: commit, lastApplied: applied } = this.#state;
    const { ticksSinceLeader } = this.core.heartbeats;
    const { latest } = this.#storage.snapshots;
    const { rev, hash, size: keys, bytes } = this.store;
    return {
      rev,
      stalled: this.health.stalls,
      leader: leaderOf(this.#state),
      term,
      commit,
      applied,
      log: this.#storage.extent,
      silence: ticksSinceLeader === undefined ? undefined : ticksSinceLeader * this.#tickMs,
      hash: this.#loading === undefined ? hash : undefined,
      snapshot: latest ? { index: latest.index, term: latest.term, bytes: latest.bytes } : EMPTY_LOG.snapshot,
      keys,
      bytes,
      memory: this.#memory.usage,
      watches: this.#watches.count,
    };
  }

  abortPendingRequests(): void {
    this.#writes.shutDown();
    this.#reads.shutDown();
    this.#compaction.shutDown();
    this.#forwarding.shutDown();
    this.#membership.shutDown();
  }

  stop(): void {
    for (const timer of this.#timers) timer.stop();
    this.#memory.stop();
    this.#loading?.steps.return(undefined);
    this.abortPendingRequests();
    this.#isStopped = true;
  }
}

function isHeartbeat(message: Message): message is ExtendedHeartbeat | ExtendedHeartbeatResponse {
  return message.type === 'heartbeat' || message.type === 'heartbeat-answer';
}

function hasOnlyMessages(ready: Ready): boolean {
  const { vote, resetTo, commit, entries, committed, messagesAfterSync, reads, snapshotChunks } = ready;
  const count =
    entries.length + committed.length + messagesAfterSync.length + reads.length + snapshotChunks.length;
  return count === 0 && (vote ?? resetTo ?? commit) === undefined;
}

/** The default for a replica that cannot hold its feature level. */
const NO_HOLDS: LevelHoldStore = { latest: () => undefined, hold: () => false };

/** The default for a replica that cannot add members. */
function unsupportedStatusQuery(): never {
  throw new Error('this replica cannot query other nodes');
}
