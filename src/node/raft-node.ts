import { clusterOf, type Founding } from '../disk/data-directory.ts';
import type { OpenedJournal } from '../disk/journal-open.ts';
import { LEVEL } from '../state/command-levels.ts';
import type { HistoryBounds } from '../state/history.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { type MembershipView, targetMismatch } from '../peers/handshake.ts';
import { type Dial, Peers } from '../peers/peers.ts';
import type { Clock } from '../ports/clock.ts';
import { hasListeners, tell } from '../ports/events.ts';
import type { Memory } from '../ports/memory.ts';
import type { Recovered } from '../ports/storage.ts';
import type { Codec } from '../ports/transport.ts';
import { DEFAULT_TIMING, type Timing } from '../raft/core.ts';
import type { CompactionLimits } from '../replica/compaction.ts';
import { leaderTimeoutOf } from '../replica/leadership.ts';
import type { AskStatus } from '../replica/membership.ts';
import { type RaftStage, Replica } from '../replica/replica.ts';
import type { PeerConnection, PeerGate, PeerSession, Security } from '../net/security.ts';
import type { LineServer } from '../api/lines/server.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import { formatAddress, isAnyHost, isLoopback, type NodeAddress, parseAddress } from '../wire/address.ts';
import { refuse } from '../wire/errors.ts';
import { NEW_CLUSTER } from '../wire/limits.ts';
import { OPS, type RequestOf } from '../wire/ops.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { entryOf } from '../wire/text.ts';
import { ClientRequests, type ServedNode } from './client-requests.ts';
import { DirectoryNotes, shortageIn } from './directory-notes.ts';
import { EarlyRequests } from './early-requests.ts';
import { Events } from './events.ts';
import {
  checkInstances,
  checkOwnEntry,
  foundingOf,
  initialiseOthers,
  refuseLost,
  writeFirstEntry,
} from './initialisation.ts';
import { Newcomer } from './newcomer.ts';
import {
  type JoinedCluster,
  memberStatus,
  movedFrom,
  newcomerStatus,
  noticeOf,
  type Self,
} from './node-status.ts';
import type { MemberState, Opened } from './options.ts';
import { fencedNotice, type LocalCluster, SplitBrainGuard } from './split-brain-guard.ts';

export interface RaftNodeOptions {
  readonly id: string;
  readonly stage: RaftStage;
  readonly journal: OpenedJournal;
  /** Opens the connections to other nodes. */
  readonly dial: Dial;
  readonly codec: Codec<NodeMessage>;
  /** Asks a node that should be added for its status. */
  readonly ask: AskStatus;
  /** The certificates and the secret, which `init` needs to reach the other nodes. */
  readonly security?: Security;
  /** The HTTP proxy for connections to other nodes, which `init` uses too. */
  readonly peerProxy?: string | undefined;
  readonly clock: Clock;
  /** Evenly distributed in [0, 1). */
  readonly random: () => number;
  readonly timing?: Timing | undefined;
  /** From stage 7: when the log is compacted. */
  readonly limits?: CompactionLimits | undefined;
  /** From stage 4: how many revisions the history keeps for watches. */
  readonly history?: HistoryBounds | undefined;
  /** Whether to hold the level of the cluster, if the data directory is that of an earlier version. */
  readonly holdsLevel?: boolean | undefined;
  /** See `NodeOptions`. */
  readonly bootstrapDelayMs?: number | undefined;
  /** The server for clients. `status` shows its number of connections, for example. */
  readonly server: () => LineServer;
  /** The memory limit; none by default. */
  readonly memory?: Memory;
}

/** The view of a node that has no cluster yet. */
const NOT_A_MEMBER = {
  member: 0,
  latest: 0,
  settled: 0,
  isRemoved: false,
  contacts: {},
  instances: {},
  origin: undefined,
  remember: () => {},
  hold: undefined,
  rememberHold: () => {},
};

/** Whether the members can change in this stage. In earlier stages they stay as they were at the beginning. */
function hasChangingMembers({ number }: RaftStage): boolean {
  return number >= OPS['add-learner'].stage;
}

/**
 * A node without its sockets and files. It either waits for a cluster, or belongs to one. As a member, it has a
 * replica, and connections to the other members.
 */
export class RaftNode implements ServedNode, PeerGate {
  readonly id: string;
  readonly stage: number;
  readonly requests: ClientRequests;
  readonly #options: RaftNodeOptions;
  /** The address of this node. */
  #address: string;
  /** Where it listens for the clients of etcd, if it does. */
  #etcdAddress: string | undefined;
  #isInitialising = false;
  #joined: JoinedCluster | undefined;
  readonly #notes: DirectoryNotes;
  /** Set while this node has no cluster. */
  #newcomer: Newcomer | undefined;
  /** Set while the start of this node waits for its bootstrap. */
  #failStart: ((error: unknown) => void) | undefined;
  readonly #guard: SplitBrainGuard;
  /** Set once this node has stopped serving: a member of the cluster that it really belongs to. */
  #fencedBy: NodeAddress | undefined;
  /** The replica of a node that was just fenced. It runs until it has cancelled its watches and the fence is durable. */
  #fencedReplica: Replica | undefined;
  readonly #early: EarlyRequests;
  isShuttingDown = false;
  #onMemberState: (state: MemberState) => void = () => {};
  /** The state that the listener was last called with. */
  #lastMemberState: MemberState | undefined;
  #onSend: Peers<NodeMessage>['onSend'];
  readonly #events = new Events();

  constructor(options: RaftNodeOptions, address: string) {
    this.id = options.id;
    this.stage = options.stage.number;
    this.#options = options;
    this.#notes = new DirectoryNotes(options.id, options.journal);
    this.#address = address;
    this.#early = new EarlyRequests(options.clock, leaderTimeoutOf(options.timing ?? DEFAULT_TIMING));
    this.requests = new ClientRequests(this, this.#early, options.server, options.clock);
    this.#fencedBy = options.journal.fencedBy;
    this.#guard = new SplitBrainGuard({
      id: options.id,
      instance: options.journal.instance,
      ask: options.ask,
      clock: options.clock,
      local: () => this.#localCluster,
      fence: peer => this.#fence(peer),
    });
  }

  get replica(): Replica | undefined {
    return this.#joined?.replica;
  }

  /** Calls the listener with every message to another node. Without a listener, this stops. */
  onSend(listener: ((to: string, message: NodeMessage) => void) | undefined): void {
    this.#onSend = listener;
    if (this.#joined !== undefined) this.#joined.peers.onSend = listener;
  }

  /**
   * Continues from the data directory. If the directory is empty, begins a cluster with `nodes` as soon as that is safe.
   * Without `nodes`, waits for a cluster.
   */
  start({ address, etcdAddress }: Opened, nodes: readonly NodeAddress[] | undefined): void {
    this.#address = address;
    this.#etcdAddress = etcdAddress;
    const { journal } = this.#options;
    const { recovered, cluster, isLost } = journal;
    if (this.#fencedBy !== undefined) this.#logFence(this.#fencedBy);
    else if (recovered.entries.length > 0 || recovered.snapshot !== undefined) {
      this.#join(recovered, cluster);
      journal.recovered = { ...recovered, entries: [] };
      if (this.#options.holdsLevel === true) this.#holdFromStart();
      // A node that has voted has begun already, but its disk may not have the first entry.
    } else if (nodes !== undefined && recovered.vote.term > 0 && !isLost) this.begin(nodes);
    else this.#wait(nodes);
  }

  /** This node has no data: it waits until it may begin the cluster of `nodes`, or is taken into one. */
  #wait(nodes: readonly NodeAddress[] | undefined): void {
    const { id, stage, journal, ask, clock, timing = DEFAULT_TIMING, bootstrapDelayMs = 0 } = this.#options;
    const soleFounder = nodes?.length === 1;
    this.#newcomer = new Newcomer({
      id,
      instance: journal.instance,
      nodes,
      isLost: journal.isLost,
      comparesDirectories: hasChangingMembers(stage),
      // Requests must outlast the delay, and they wait only as long as for a leader.
      delayMs: hasChangingMembers(stage) ? Math.min(bootstrapDelayMs, leaderTimeoutOf(timing) / 2) : 0,
      ask,
      clock,
      begin: peers => this.#bootstrap(nodes ?? [], { peers, soleFounder }),
      noteLoss: () => this.#notes.hasRoomFor(() => journal.directory.setLost()),
      onChange: () => {
        if (!this.mayJoinSoon) this.#early.release();
        this.#reportMemberState();
        // The listener for the state is told of a loss.
        if (this.#newcomer?.isOverdue === true && !this.#newcomer.isLost) this.#tellEvents();
      },
    });
    this.#newcomer.start();
  }

  /** Whether this node is about to bootstrap a cluster alone, and only waits for its delay to pass. */
  get isBootstrapping(): boolean {
    return this.mayJoinSoon && this.#newcomer?.isAlone === true && !this.#isInitialising;
  }

  /** Resolves when a node that bootstraps alone has done so, or has learned that it must not. */
  async waitForBootstrap(): Promise<void> {
    if (!this.isBootstrapping) return;
    await new Promise<void>((resolve, reject) => {
      this.#failStart = reject;
      this.#early.wait({ deadline: Number.POSITIVE_INFINITY }, resolve);
    });
    this.#failStart = undefined;
  }

  /** Bootstraps the cluster of `--nodes`. If the disk is full, the newcomer tries again. */
  #bootstrap(nodes: readonly NodeAddress[], founding: Founding): void {
    try {
      this.#notes.hasRoomFor(() => this.begin(nodes, founding));
    } catch (error) {
      if (this.#failStart === undefined) throw error;
      this.#failStart(error);
    }
  }

  get #localCluster(): LocalCluster | undefined {
    if (this.#joined === undefined || this.isShuttingDown) return undefined;
    const { cluster, replica } = this.#joined;
    const { origin, voters } = replica.core.state.committedConfiguration;
    return {
      cluster,
      origin,
      isSuccessor: replica.store.rev >= NEW_CLUSTER,
      isUnconfirmed: this.#notes.isSoleFounder && voters.every(voter => voter === this.id),
    };
  }

  /** Stops serving at once. The files stay as they are, apart from the note in `node.json`. */
  #fence(peer: NodeAddress): void {
    if (this.#joined === undefined) return;
    const { replica, peers } = this.#joined;
    this.#joined = undefined;
    this.#fencedBy = peer;
    this.#fencedReplica = replica;
    peers.close();
    replica.core.membership.dismiss();
    replica.giveUp();
    this.#persistFence(peer);
    this.#logFence(peer);
    this.#reportMemberState();
  }

  /** False if the disk is full. */
  #persistFence(peer: NodeAddress): boolean {
    return this.#notes.hasRoomFor(() => this.#options.journal.directory.setFenced(peer));
  }

  #logFence(peer: NodeAddress): void {
    tell({ event: 'attention', level: 'error', message: fencedNotice(this.id, peer), node: this.id });
  }

  /** Stops waiting for a cluster, since this node shuts down. */
  stopWaiting(): void {
    this.isShuttingDown = true;
    this.#newcomer?.stop();
    this.#early.release();
  }

  /** Ends the replica, and the connections to other nodes. */
  stop(): void {
    this.#joined?.replica.stop();
    this.#joined?.peers.close();
    this.#fencedReplica?.stop();
  }

  /** Whether this node is about to become a member, so that requests should wait for that. */
  get mayJoinSoon(): boolean {
    if (this.#joined !== undefined || this.isShuttingDown) return false;
    return this.#isInitialising || this.#newcomer?.mayJoinSoon === true;
  }

  /** Begins a cluster with these nodes. Each of them does the same. */
  begin(nodes: readonly NodeAddress[], founding: Founding = {}): void {
    const { storage, recovered } = this.#options.journal;
    const cluster = clusterOf(nodes);
    this.#notes.join(cluster, this.#newcomer?.cluster, founding);
    this.#join(writeFirstEntry(storage, recovered.vote, nodes), cluster);
  }

  /** Calls the listener with the current state, and after each change. */
  onMemberState(listener: (state: MemberState) => void): void {
    this.#onMemberState = listener;
    this.#lastMemberState = undefined;
    this.#reportMemberState();
  }

  get #memberState(): MemberState {
    if (this.#fencedBy !== undefined) return 'fenced';
    const { replica } = this.#joined ?? {};
    if (replica === undefined) {
      if (this.#newcomer?.isLost !== true) return 'waiting';
      return this.#newcomer.mayRejoin ? 'released' : 'lost';
    }
    return replica.core.membership.isRemoved ? 'removed' : 'member';
  }

  #reportMemberState(): void {
    const state = this.#memberState;
    if (state === this.#lastMemberState) return;
    this.#lastMemberState = state;
    this.#onMemberState(state);
  }

  /** Answers the handshake of another node. If this node waits for a cluster, the handshake may make it a member. */
  accept(
    handshake: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): { outcome: Outcome; session?: PeerSession } {
    if (this.#fencedBy !== undefined) return { outcome: this.requests.notInitialised };
    try {
      if (this.#joined === undefined && !this.#isInitialising) this.#called(handshake);
      const reply = this.#joined?.peers.accept(handshake, connection);
      if (reply?.outcome.ok === false) this.#guard.inspect(handshake);
      return reply ?? { outcome: this.requests.notInitialised };
    } catch (error) {
      // The data-directory id of a new node is written to the disk, which may be full. The other node will try again.
      const shortage = shortageIn(error, this.#options.id);
      if (shortage === undefined) throw error;
      return { outcome: failed(shortage) };
    }
  }

  /**
   * A member of a cluster connects to this waiting node. If the member knows the data-directory id of this node, the
   * node was added to that cluster. So it becomes a member with an empty log, and gets the entries from the leader.
   * The same happens if this node had joined that cluster before, and has no entries yet.
   */
  #called(handshake: Readonly<Record<string, unknown>>): void {
    const { id, stage, journal } = this.#options;
    const { recovered, instance, cluster: known } = journal;
    const { cluster, from, to, expects, founder } = handshake;
    if (typeof cluster !== 'string' || typeof from !== 'string' || to !== id) return;
    const knows = expects ?? founder;
    if (cluster !== known || knows !== undefined)
      this.#newcomer?.called({ cluster, from, knows: typeof knows === 'string' ? knows : undefined });
    if (this.#joined !== undefined || !hasChangingMembers(stage)) return;
    if (expects !== instance && cluster !== known) return;
    const membershipView = { ...NOT_A_MEMBER, address: this.#address, instance };
    if (targetMismatch(handshake, { id, cluster, membershipView }) !== undefined) return;
    this.#notes.join(cluster, this.#newcomer?.cluster);
    this.#join(recovered, cluster);
  }

  /** Holds the level with which this node was started. A new cluster has nothing to go back to. */
  #holdFromStart(): void {
    const level = Math.max(this.#notes.level, this.replica?.store.level ?? 1);
    if (level < LEVEL) this.#notes.noteHold({ level, since: this.#options.clock.date() });
  }

  #membershipView({ core: { state, membership }, store, hold }: Replica): MembershipView {
    const { id, journal } = this.#options;
    const { instances = {} } = state.configuration;
    return {
      address: entryOf(state.configuration.nodes, id) ?? this.#address,
      member: membership.memberSince,
      latest: state.configurationIndex,
      settled: state.committedConfigurationIndex,
      isRemoved: membership.isRemoved,
      contacts: membership.contacts,
      instance: journal.instance,
      // For a node that was removed and added again, the id in the configuration counts.
      instances: { ...Object.fromEntries(this.#notes.directoryIds), ...instances },
      origin: state.committedConfiguration.origin,
      etcd: this.#etcdUrl(true),
      remember: (peer, directoryId) => this.#notes.remember(peer, directoryId),
      hold,
      rememberHold: known => {
        if (known.level >= store.level) this.#notes.noteHold(known);
      },
    };
  }

  #join(recovered: Recovered, known: string | null): void {
    const { id, stage, journal, dial, codec, clock } = this.#options;
    const replica = new Replica({
      ...this.#options,
      recovered,
      store: journal.state,
      storage: journal.storage,
      transport: {
        send: (to, message) => peers.send(to, message),
        isUp: to => peers.isUp(to),
      },
      directoryIdOf: peer => this.#notes.directoryIds.get(peer),
      levelOf: peer => peers.levelOf(peer),
      isAbsent: peer => this.#notes.isAbsent(peer),
      holds: {
        latest: () => this.#notes.hold,
        hold: level => this.#notes.hasRoomFor(() => this.#notes.noteHold({ level, since: clock.date() })),
      },
      onOutvoted: index => this.#notes.hasRoomFor(() => journal.directory.setOutvoted(index)),
      onSweep: () => {
        if (this.#fencedBy !== undefined) {
          if (this.#persistFence(this.#fencedBy)) replica.stop();
          return;
        }
        if (hasChangingMembers(stage)) follow();
        this.#notes.noteLevel(replica.store.level);
        this.#tellEvents();
      },
      onClusterChange: () => this.#tellEvents(),
      ...(known !== null && { cluster: known }),
    });
    const nodes = Object.entries(replica.core.state.configuration.nodes).map(([node, address]) => ({
      id: node,
      address,
    }));
    const cluster = known ?? clusterOf(nodes);
    const dynamic = {
      membershipView: () => this.#membershipView(replica),
      directoryIdOf: (peer: string) => entryOf(replica.core.state.configuration.instances ?? {}, peer),
      onDismissed: () => replica.onDismissed(),
    };
    const level = () => replica.store.level;
    const fixed = { founderOf: (peer: string) => this.#notes.directoryIds.get(peer) };
    const options = { id, cluster, dial, level, ...(hasChangingMembers(stage) ? dynamic : fixed) };
    const peers = new Peers(options, codec, replica);
    peers.onSend = this.#onSend;
    const follow = () => {
      const { isRemoved, contacts } = replica.core.membership;
      peers.follow(isRemoved ? {} : contacts, clock.now());
      if (isRemoved) this.#notes.noteRemoval();
      this.#reportMemberState();
    };
    this.#joined = { cluster, replica, peers };
    this.#newcomer?.stop();
    this.#newcomer = undefined;
    const moved = movedFrom(this.#self, replica);
    if (moved !== undefined) tell({ event: 'attention', level: 'warn', message: moved, node: id });
    follow();
    replica.replay();
    this.#early.release();
  }

  #tellEvents(): void {
    if (!hasListeners() || this.#fencedBy !== undefined) return;
    const { status } = this;
    // Notices about certificates come from the server.
    const notice = noticeOf(status.notice, this.#options.server().notice);
    const now = this.#options.clock.now();
    for (const event of this.#events.look({ ...status, notice }, now, this.#joined?.peers)) tell(event);
  }

  /** Begins a cluster for an operator, at this node and at the others of the list. */
  async initialise({ nodes, forward, force = false, instances }: RequestOf<'init'>): Promise<Outcome> {
    const { id } = this;
    const cluster = clusterOf(nodes);
    if (this.#fencedBy !== undefined) refuse('CLUSTER_MISMATCH', fencedNotice(id, this.#fencedBy));
    checkOwnEntry(nodes, { id, address: this.#address });
    if (this.#joined !== undefined && (forward !== false || this.#joined.cluster !== cluster)) {
      const advice = 'to begin another, give it another data directory, and keep this one';
      refuse('ALREADY_INITIALISED', `${id} belongs to cluster ${this.#joined.cluster} already; ${advice}`);
    }
    if (this.#isInitialising)
      refuse('CHANGE_IN_PROGRESS', `${id} is initialising a cluster already; wait for its answer`);
    const { journal, stage, security, peerProxy: proxy } = this.#options;
    const own = { [id]: journal.instance };
    const known = this.#notes.directoryIds;
    if (instances !== undefined && hasChangingMembers(stage))
      checkInstances(instances, new Map([...known, [id, journal.instance]]));
    const bootstrap = (all: typeof instances): void => {
      const founding = all === undefined ? {} : foundingOf(id, { nodes, force, instances: all }, known);
      // This node may be a member already: another founder has called it, or all nodes of `--nodes` have answered.
      if (this.#joined === undefined) this.begin(nodes, founding);
      else if (this.#joined.cluster === cluster) this.#notes.join(cluster, undefined, founding);
    };
    if (this.#joined !== undefined) bootstrap(instances);
    else {
      if (this.#newcomer?.isLost === true && !force) refuseLost(id);
      this.#isInitialising = true;
      try {
        const others = nodes.filter(node => node.id !== id);
        const wanted = { id: cluster, nodes, force, instances: own };
        bootstrap(
          forward === false ? instances : await initialiseOthers(others, wanted, { security, proxy }),
        );
      } finally {
        this.#isInitialising = false;
        if (!this.mayJoinSoon) this.#early.release();
      }
    }
    return { ok: true, rev: 0, cluster, members: nodes.map(node => ({ ...node, role: 'voter' })) };
  }

  get #self(): Self {
    const { id, stage } = this;
    const { instance } = this.#options.journal;
    return { id, stage, address: this.#address, instance, etcd: this.#etcdUrl() };
  }

  /**
   * Where the clients of etcd reach this node. If it listens on all addresses, that is the host that its cluster knows.
   * `isForOthers`: undefined if other machines cannot reach it, although they reach this node.
   */
  #etcdUrl(isForOthers = false): string | undefined {
    if (this.#etcdAddress === undefined) return undefined;
    const { tls } = this.#options.security ?? {};
    const { host, port } = parseAddress(this.#etcdAddress);
    const { nodes } = this.replica?.core.state.configuration ?? { nodes: {} };
    const known = parseAddress(entryOf(nodes, this.id) ?? this.#address);
    if (isForOthers && isLoopback(host) && !isLoopback(known.host)) return undefined;
    const scheme = tls === undefined || tls.isOptional ? 'http' : 'https';
    return `${scheme}://${formatAddress({ host: isAnyHost(host) ? known.host : host, port })}`;
  }

  get status(): NodeStatus {
    if (this.#fencedBy !== undefined) {
      const notice = fencedNotice(this.id, this.#fencedBy);
      return { ...newcomerStatus(this.#self, undefined), lost: true, notice };
    }
    if (this.#joined === undefined) return newcomerStatus(this.#self, this.#newcomer);
    const { journal, server } = this.#options;
    const status = memberStatus(this.#self, this.#joined, journal.storage.isFull, server());
    return { ...status, notice: noticeOf(status.notice, this.#guard.notice) };
  }
}
