import { isCommand, type LevelHold } from '../state/command-levels.ts';
import { DEFAULT_HISTORY, type HistoryBounds } from '../state/history.ts';
import { estimateReplyBytes } from '../state/reply-size.ts';
import { Store } from '../state/store.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { Forwarding } from '../peers/forwarding.ts';
import { type Clock, TIME_SLICE } from '../ports/clock.ts';
import { ENDLESS, type Memory } from '../ports/memory.ts';
import type { Client, Service, Vitals } from '../ports/requests.ts';
import type { Recovered, Storage, StorageListener } from '../ports/storage.ts';
import type { Transport, TransportListener } from '../ports/transport.ts';
import { NO_CONFIGURATION } from '../raft/configuration.ts';
import { type Core, DEFAULT_TIMING, type Timing } from '../raft/core.ts';
import type { Entry } from '../raft/log.ts';
import type {
  Append,
  Envelope,
  Heartbeat,
  HeartbeatAnswer,
  Message,
  StoredEntries,
} from '../raft/messages.ts';
import type { Beginning, State } from '../raft/state.ts';
import { OPS } from '../wire/ops.ts';
import { EMPTY_LOG, type Given, type LogStatus, type MemberStatus, type Status } from '../wire/status.ts';
import { Changes } from './changes.ts';
import { ClusterLevel } from './cluster-level.ts';
import { ClusterStatus } from './cluster-status.ts';
import { ClusterTime } from './cluster-time.ts';
import { Compaction, type CompactionLimits } from './compaction.ts';
import { Consistency } from './consistency.ts';
import type { Holds, ReplicaContext } from './context.ts';
import { fillingOf, isMemoryFull } from './full-memory.ts';
import { Health } from './health.ts';
import { IncomingSnapshot } from './incoming-snapshot.ts';
import { LeaderEntries } from './leader-entries.ts';
import { leaderOf, leaderTimeoutOf } from './leadership.ts';
import { LeadershipTransfers } from './leadership-transfers.ts';
import { type Admission, MembershipChanges } from './membership.ts';
import { Origin } from './origin.ts';
import { Reads } from './reads.ts';
import { RefusedLoginReports } from './refused-logins.ts';
import { RequestRouter } from './request-router.ts';
import { Watches } from './watches.ts';

/** Milliseconds between two checks for requests that have waited too long, and for other regular work. */
const SWEEP = 100;

/** The first stage with heartbeats. In earlier stages each node answers reads from its own store. */
const FIRST_STAGE_WITH_HEARTBEATS = 5;

/** A stage: its number, and how to make its core. */
export interface RaftStage {
  readonly number: number;
  /** The leader, in stages 4 and 5, where it never changes. */
  readonly leader?: string;
  readonly makeCore: (beginning: Beginning, timing: Timing, random: () => number) => Core;
}

/** The fields of `status` that depend only on the replica. */
type ReplicaStatus = { readonly rev: number } & LogStatus &
  Pick<Given<Status>, 'leader' | 'stalled' | 'keys' | 'bytes' | 'watches'>;

export interface ReplicaOptions extends Partial<Admission> {
  readonly id: string;
  readonly stage: RaftStage;
  readonly recovered: Recovered;
  /** The state from the snapshot that the node starts with. The replica changes it. */
  readonly store?: Store;
  readonly storage: Storage<Store>;
  readonly transport: Transport<NodeMessage>;
  readonly clock: Clock;
  /** Evenly distributed in [0, 1). */
  readonly random: () => number;
  readonly timing?: Timing | undefined;
  /** From stage 7: when the log is compacted. */
  readonly limits?: CompactionLimits | undefined;
  /** How many revisions the history keeps for watches. */
  readonly history?: HistoryBounds | undefined;
  readonly levelOf?: ReplicaContext['levelOf'];
  readonly isAbsent?: ReplicaContext['isAbsent'];
  readonly holds?: Holds;
  /** The memory limit; none by default. */
  readonly memory?: Memory | undefined;
  /** Called before this node stops because most voters have another state after the entry with this index. */
  readonly onOutvoted?: (index: number) => void;
  /** Called regularly. The nodes that this one connects to may have changed, for example. */
  readonly onSweep?: () => void;
  /** Called when there is another leader or term, and when the members have changed. */
  readonly onClusterChange?: () => void;
}

/** Bytes of entries that are read from the disk for one message. Each node gets one such message in a turn. */
const READ_BYTES = 1_048_576;

/**
 * A member of a cluster: the core, the store, and the requests of clients. It uses sockets, files and clocks only
 * through interfaces, so that a simulator can provide them.
 *
 * It works in turns. Each message goes to the core at once. When all input of the event loop has been handled, one
 * turn begins. It proposes the new changes, asks the core what is ready, and then sends, writes, applies and answers.
 * A vote or an acknowledgement leaves only when it is durable. Entries for followers leave while the leader writes
 * them to its own disk.
 */
export class Replica implements TransportListener<NodeMessage>, StorageListener {
  readonly core: Core;
  readonly store: Store;
  readonly requests: RequestRouter;
  readonly health: Health;
  readonly #state: State;
  readonly #storage: Storage<Store>;
  readonly #clock: Clock;
  readonly #memory: Memory;
  readonly #tick: number;
  readonly #forwarding: Forwarding;
  readonly #changes: Changes;
  readonly #reads: Reads;
  readonly #watches: Watches;
  readonly #time: ClusterTime;
  readonly #level: ClusterLevel;
  readonly #origin: Origin;
  readonly #cluster: ClusterStatus;
  readonly #transfers: LeadershipTransfers;
  readonly #membership: MembershipChanges;
  readonly #compaction: Compaction;
  readonly #incomingSnapshot: IncomingSnapshot;
  readonly #consistency: Consistency;
  readonly #refusedLogins: RefusedLoginReports;
  readonly #leaderEntries: LeaderEntries;
  readonly #transport: Transport<NodeMessage>;
  readonly #timers: readonly { stop(): void }[];
  readonly #onClusterChange: () => void;
  #isTurnDue = false;
  #isStopped = false;
  /** The committed entries from the core, and how many of them are applied. */
  #committed: readonly Entry[] = [];
  #done = 0;
  /** Votes and acknowledgements that wait until their batch is durable, oldest first. */
  readonly #held: { readonly mark: number; readonly messages: readonly Envelope[] }[] = [];
  /** The marks of the last batch that was passed to the storage, and of the last that is durable. */
  #written = 0;
  #durable = 0;
  /** The leader as of the last turn, and whether it was this node and accepted changes. */
  #last: { readonly term: number; readonly leader: string | null; readonly accepts: boolean } | undefined;

  constructor({
    id,
    stage,
    recovered,
    store = new Store(),
    storage,
    transport,
    clock,
    random,
    timing = DEFAULT_TIMING,
    limits = {},
    history = DEFAULT_HISTORY,
    memory = ENDLESS,
    levelOf = () => undefined,
    isAbsent,
    holds = NO_HOLDS,
    cluster = '',
    ask = notAsked,
    directoryIdOf = () => undefined,
    onOutvoted = () => {},
    onSweep = () => {},
    onClusterChange = () => {},
  }: ReplicaOptions) {
    this.#onClusterChange = onClusterChange;
    this.store = store;
    store.history.limit(history);
    this.#storage = storage;
    this.#transport = transport;
    storage.listener = this;
    this.#clock = clock;
    this.#memory = memory;
    this.#tick = timing.tick;
    const beginning: Beginning = { configuration: NO_CONFIGURATION, ...recovered, id };
    const core = stage.makeCore(beginning, timing, random);
    const { state } = core;
    this.core = core;
    this.#state = state;
    const firstNumber = Math.floor(random() * 2 ** 47);
    const leaderTimeout = leaderTimeoutOf(timing);
    const scheduleTurn = this.#scheduleTurn;
    const context: ReplicaContext = {
      core,
      state,
      store,
      storage,
      transport,
      clock,
      memory,
      leaderTimeout,
      hasHeartbeats: stage.number >= FIRST_STAGE_WITH_HEARTBEATS,
      levelOf,
      isAbsent,
      holds,
      scheduleTurn,
    };
    // Requests that other nodes have forwarded.
    const service: Service = {
      stage: stage.number,
      estimateReply: request => estimateReplyBytes(this.store, request),
      execute: (request, responder) => this.requests.route(request, responder),
    };
    this.#forwarding = new Forwarding(transport, service, clock, firstNumber, leaderTimeout / 2);
    this.#cluster = new ClusterStatus(context);
    this.health = new Health(context);
    this.#time = new ClusterTime(context);
    this.#level = new ClusterLevel(context);
    this.#changes = new Changes(context, this.#forwarding, this.#time, this.#level);
    this.#reads = new Reads(context, firstNumber);
    this.#watches = new Watches(context, this.#reads, this.#cluster);
    this.#transfers = new LeadershipTransfers(context);
    this.#origin = new Origin(context, random);
    this.#membership = new MembershipChanges(context, this.#origin, this.#cluster, {
      cluster,
      ask,
      directoryIdOf,
    });
    this.#compaction = new Compaction(context, limits, (loaded, index) => this.#restored(loaded, index));
    this.#incomingSnapshot = new IncomingSnapshot(context, this.#compaction);
    this.#consistency = new Consistency(context, onOutvoted);
    this.#refusedLogins = new RefusedLoginReports(context);
    this.#leaderEntries = new LeaderEntries(context, this.#time, this.#level, this.#refusedLogins);
    this.requests = new RequestRouter(context, {
      changes: this.#changes,
      reads: this.#reads,
      watches: this.#watches,
      transfers: this.#transfers,
      membership: this.#membership,
      compaction: this.#compaction,
      forwarding: this.#forwarding,
      level: this.#level,
    });
    this.#timers = [
      clock.every(timing.tick, () => this.#onTick()),
      clock.every(SWEEP, () => {
        this.#lookAtMemory(history);
        this.#sweep();
        onSweep();
      }),
    ];
    scheduleTurn();
  }

  // What arrives.

  onMessage(from: string, message: NodeMessage): void {
    if (message.type === 'forward' || message.type === 'forwarded') this.#forwarding.step(from, message);
    else if (!this.#isStopped && !(hasData(message) && this.#memory.isUsedUp)) {
      this.core.step(from, message);
      if (isHeartbeat(message) && message.at !== undefined) this.#consistency.onNote(from, message);
      if (message.type === 'heartbeat') this.health.onHeartbeat(message);
      if (message.type === 'heartbeat-answer' && message.refused !== undefined)
        this.#refusedLogins.receive(message.refused);
      this.#scheduleTurn();
    }
  }

  onLinkUp(to: string): void {
    this.core.linkUp(to);
    this.#scheduleTurn();
  }

  onLinkDown(to: string, wasUp: boolean): void {
    this.#forwarding.linkDown(to, wasUp);
  }

  onDurable(mark: number): void {
    if (this.#isStopped) return;
    this.core.stored(mark);
    this.#durable = mark;
    this.#sendDurable();
    // A leader may commit now. For all others, this changes nothing that a turn could send or apply.
    if (this.#state.role === 'leader') this.#scheduleTurn();
  }

  #onTick(): void {
    if (this.#isStopped) return;
    this.core.tick();
    this.#scheduleTurn();
  }

  // The turn.

  readonly #scheduleTurn = (): void => {
    if (this.#isTurnDue || this.#isStopped) return;
    this.#isTurnDue = true;
    this.#clock.soon(this.#turn);
  };

  readonly #turn = (): void => {
    this.#isTurnDue = false;
    if (this.#isStopped) return;
    this.#noticeLeader();
    this.#changes.propose();
    this.#reads.ask();
    const ready = this.core.ready();
    const { mark, vote, begins, entries, commit } = ready;
    this.#send(ready.messages);
    const isNews = vote !== undefined || begins !== undefined || commit !== undefined;
    if (isNews || entries.length > 0) this.#storage.write({ mark, vote, begins, entries, commit });
    this.#written = mark;
    if (ready.answers.length > 0) {
      this.#held.push({ mark, messages: ready.answers });
      this.#sendDurable();
    }
    if (ready.committed.length > 0) this.#committed = ready.committed;
    this.#apply();
    if (this.#time.isBehind) this.#leaderEntries.propose();
    for (const read of ready.reads) this.#reads.granted(read);
    for (const piece of ready.pieces) this.#incomingSnapshot.receive(piece);
    this.#reads.answerUpTo(this.#state.applied);
    this.#watches.turned();
    const changes = this.#cluster.changes();
    this.#incomingSnapshot.afterTurn();
    this.#compaction.afterTurn(ready.committed.length + ready.reads.length > 0);
    if (changes.length === 0) return;
    this.#watches.clusterChanged(changes);
    this.#onClusterChange();
  };

  /** Sends the votes and acknowledgements whose batches are durable. */
  #sendDurable(): void {
    while (this.#held[0] !== undefined && this.#held[0].mark <= this.#durable)
      this.#send(this.#held.shift()?.messages ?? []);
  }

  /** Sends messages to other nodes. Old entries and snapshots are no longer in memory, and are read from the disk here. */
  #send(envelopes: readonly Envelope[]): void {
    for (const { to, message } of envelopes) {
      if (message.type === 'append' && message.stored !== undefined) {
        this.#sendStored(to, message, message.stored);
      } else if (message.type === 'install') {
        for (const piece of this.#compaction.pieces(to, message)) {
          this.#transport.send(to, piece);
          this.#scheduleTurn(); // the core asks for more in the next turn
        }
      } else this.#transport.send(to, this.#annotated(to, message));
    }
  }

  #annotated(to: string, message: Message): Message {
    if (!isHeartbeat(message)) return message;
    const noted = this.#consistency.annotate(to, message);
    return noted.type === 'heartbeat-answer'
      ? this.#refusedLogins.annotate(noted)
      : this.health.annotate(to, noted);
  }

  /** Sends a batch of entries from the disk. The core asks for more in the next turn. */
  #sendStored(to: string, { stored: _, ...head }: Append, { from, to: last }: StoredEntries): void {
    const entries = this.#storage.read(from, last, READ_BYTES);
    const end = entries.at(-1);
    if (end === undefined) throw new Error(`broken invariant: entry ${from} is not on the disk`);
    const size = entries.reduce((sum, entry) => sum + entry.size, 0);
    this.#state.progress.get(to)?.read(end.index, size);
    this.#transport.send(to, { ...head, entries });
    this.#scheduleTurn();
  }

  /**
   * Applies what was committed before this node was started, all at once, so that nobody is answered before. Until then
   * the node has the users and rights of long ago, or none, and access control may be off.
   */
  replay(): void {
    const { commit } = this.#state;
    while (this.#state.applied < commit && !this.#isStopped) this.#turn();
  }

  /** Applies entries for a few milliseconds, and continues in the next turn, so that heartbeats are not delayed. */
  #apply(): void {
    const end = this.#clock.now() + TIME_SLICE;
    for (let isLate = false; this.#done < this.#committed.length; ) {
      const entry = this.#committed[this.#done] as Entry;
      if (!isLate && !this.#watches.keepUp()) return; // the watches schedule the next turn
      if (isLate || !this.#changes.apply(entry)) {
        this.#scheduleTurn();
        return;
      }
      this.#done += 1;
      this.#state.applied = entry.index;
      if (entry.index === this.#consistency.awaited) this.#consistency.look();
      this.#compaction.applied(entry);
      // After a no-op or a configuration, the next step of a change of the members may be due. A leader that was
      // removed must answer now, since it may be stopped at any moment.
      if (!isCommand(entry.command)) {
        this.#checkMembers();
        if (entry.command === null) {
          // The first changes of a new cluster should have a time, which needs its highest level.
          this.#leaderEntries.propose();
          this.#scheduleTurn(); // changes have waited for the no-op
        }
      }
      // Checked after every entry, since a short one can take long, for example if its session retains a large result.
      isLate = this.#clock.now() >= end;
    }
    this.#committed = [];
    this.#done = 0;
    if (this.#state.commit > this.#state.handed) this.#scheduleTurn(); // committed while this node was applying
  }

  #checkMembers(): void {
    this.#origin.check();
    this.#membership.check();
  }

  /** A snapshot from the leader replaces the store: everything up to its index is applied. */
  #restored(loaded: Store, index: number): void {
    this.store.become(loaded);
    this.#committed = [];
    this.#done = 0;
    this.#time.reset();
    this.#changes.restored(index);
    this.#consistency.restored();
  }

  /** Sends the waiting requests to a new leader. */
  #noticeLeader(): void {
    const { term, leader, role, transfer } = this.#state;
    const accepts = role === 'leader' && transfer === undefined;
    const last = this.#last;
    if (last?.term === term && last.leader === leader && last.accepts === accepts) return;
    this.#last = { term, leader, accepts };
    this.#reads.onLeaderChange();
    this.#changes.onLeaderChange();
  }

  #lookAtMemory(history: HistoryBounds): void {
    this.#memory.look(this.store);
    const { isFull } = this.#memory;
    if (isFull === this.#state.isFull) return;
    this.#state.isFull = isFull;
    // The history is shortened first, since removed keys would stay there.
    this.store.history.limit(isFull ? leastOf(history) : history);
  }

  /** Fails requests that have waited too long, and does other regular work. */
  #sweep(): void {
    this.#changes.sweep();
    this.#reads.sweep();
    this.#watches.sweep();
    this.#leaderEntries.propose();
    this.#level.sweep(this.#clock.now());
    this.#compaction.sweep();
    this.#transfers.sweep();
    this.#consistency.sweep();
    this.health.sample(this.#durable, this.#written);
    this.#forwarding.sweep(this.#state.leader);
    this.#checkMembers();
  }

  /** This node has refused a login. `user`: empty if no user has this name. */
  onRefusedLogin(user: string, address: string): void {
    this.#refusedLogins.add(user, 1, address);
  }

  /** Another member says that this node was removed. A leader ignores that, since it knows the members best. */
  onDismissed(): void {
    if (this.#state.role !== 'leader') this.core.membership.dismiss();
  }

  /** Begins to transfer leadership before this node stops. False when it does not lead, or no other node can. */
  resign(): boolean {
    return this.#transfers.resign();
  }

  /** Whether other nodes still wait for answers from this node. */
  get hasPendingAnswers(): boolean {
    return this.#forwarding.hasPendingAnswers;
  }

  // For `status` and `members`.

  get members(): readonly MemberStatus[] {
    return this.#cluster.members;
  }

  /** At the leader: says if members run an earlier version, and have to be upgraded. */
  get notice(): string | undefined {
    return this.#state.role === 'leader' ? this.#level.notice : undefined;
  }

  /** Set while an operator holds the level of the cluster. */
  get hold(): LevelHold | undefined {
    return this.#level.hold;
  }

  /** What can become a problem soon. */
  get vitals(): Vitals {
    const { id, configuration } = this.#state;
    const { backedUp, level } = this.store;
    const { used, most } = this.#memory;
    const others = Object.keys(configuration.nodes).filter(member => member !== id);
    return {
      connected: others.map(member => [member, this.#transport.isUp(member)]),
      heap: { used, most },
      isFull: this.#storage.isFull || this.fullOf !== undefined,
      backedUp: backedUp ?? (level < OPS['note-backup'].level ? undefined : 0),
    };
  }

  /** Whether this node lacks the memory for new entries. */
  get isFallingBehind(): boolean {
    return this.#memory.isUsedUp;
  }

  /** What takes most of the memory, while it is so full that changes which add data are refused. */
  get fullOf(): string | undefined {
    return isMemoryFull(this.#state) ? fillingOf(this.store, this.#memory) : undefined;
  }

  /** The number of watches of a client. */
  watchesOf(client: Client): number {
    return this.#watches.countOf(client);
  }

  /** The fields of `status` about the leader, the log and the store. */
  get status(): ReplicaStatus {
    const { term, commit, applied } = this.#state;
    const { silence } = this.core.heartbeats;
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
      silence: silence === undefined ? undefined : silence * this.#tick,
      hash,
      snapshot: latest ? { index: latest.index, term: latest.term, bytes: latest.bytes } : EMPTY_LOG.snapshot,
      keys,
      bytes,
      watches: this.#watches.count,
    };
  }

  /** Answers all open requests, done or not. */
  giveUp(): void {
    this.#changes.shutDown();
    this.#reads.shutDown();
    this.#compaction.shutDown();
    this.#forwarding.shutDown();
    this.#membership.shutDown();
  }

  /** Stops for good. */
  stop(): void {
    for (const timer of this.#timers) timer.stop();
    this.giveUp();
    this.#isStopped = true;
  }
}

/**
 * Whether a message has entries or a piece of a snapshot. A node without memory for them ignores such messages, as if
 * they were lost, and falls behind. Otherwise it would run out of memory, and again at each restart.
 */
function hasData(message: Message): boolean {
  return (message.type === 'append' && message.entries.length > 0) || message.type === 'install';
}

function isHeartbeat(message: Message): message is Heartbeat | HeartbeatAnswer {
  return message.type === 'heartbeat' || message.type === 'heartbeat-answer';
}

/** The limits of the history while the memory of the node is full. */
function leastOf(bounds: HistoryBounds): HistoryBounds {
  return { ...bounds, characters: bounds.characters / 16 };
}

/** Used where no level can be held. */
const NO_HOLDS: Holds = { latest: () => undefined, hold: () => false };

/** Used where nodes cannot be added. */
function notAsked(): never {
  throw new Error('nobody can be asked');
}
