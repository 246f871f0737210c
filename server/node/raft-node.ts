import { getOwn } from '../../src/collections/get-own.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import {
  formatAddress,
  isLoopback,
  isWildcardHost,
  type NodeAddress,
  parseAddress,
} from '../../src/wire/address.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { MIN_SERVING_LEVEL } from '../../src/wire/feature-levels.ts';
import { NEW_CLUSTER_OFFSET } from '../../src/wire/limits.ts';
import { OPS, type RequestOf } from '../../src/wire/ops.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import { type DirectoryIdentity, deriveClusterId, type Founding } from '../disk/data-directory.ts';
import type { OpenedJournal } from '../disk/journal-open.ts';
import type { HandshakeResult, PeerAcceptor, PeerConnection, RawFields, Security } from '../net/security.ts';
import { generateTokenKey } from '../net/signed-tokens.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { type MembershipView, targetMismatch } from '../peers/handshake.ts';
import { PasswordSharing } from '../peers/password-sharing.ts';
import { type Dial, Peers } from '../peers/peers.ts';
import { emitEvent, hasListeners } from '../ports/events.ts';
import type { RecoveredState } from '../ports/storage.ts';
import type { Codec } from '../ports/transport.ts';
import { emptyNodeAdvice } from '../replica/cluster/empty-node-advice.ts';
import { electionTimeoutOf, leaderTimeoutOf } from '../replica/cluster/leadership.ts';
import type { StatusQuery } from '../replica/cluster/membership.ts';
import { type RaftStage, Replica, type ReplicaOptions } from '../replica/replica.ts';
import { MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
import { Bootstrap } from './bootstrap.ts';
import { ClientRequests, type ClientRequestsOptions, type ServedNode } from './client-requests.ts';
import { EarlyRequests } from './early-requests.ts';
import { EventDetector } from './events.ts';
import {
  checkInstances,
  checkOwnEntry,
  foundingOf,
  initialisePeers,
  rejectLostNode,
  writeFirstEntry,
} from './initialisation.ts';
import { NodeMetadata, resourceShortageOf } from './node-metadata.ts';
import {
  addressNotices,
  bootstrapStatus,
  deletionNotices,
  type JoinedCluster,
  type LocalNode,
  memberStatus,
} from './node-status.ts';
import type { ListenAddresses, MemberState } from './options.ts';
import { PeerReachability } from './peer-reachability.ts';
import { fencedNotice, type LocalCluster, SplitBrainGuard } from './split-brain-guard.ts';

export interface RaftNodeOptions
  extends ClientRequestsOptions,
    Pick<
      ReplicaOptions,
      'id' | 'stage' | 'random' | 'newTokenKey' | 'timing' | 'limits' | 'history' | 'ledger'
    > {
  readonly journal: OpenedJournal;
  /** Opens the connections to other nodes. */
  readonly dial: Dial;
  readonly codec: Codec<NodeMessage>;
  /** Requests the status of a node that is about to be added. */
  readonly queryStatus: StatusQuery;
  /** The certificates and the secret, which `init` needs to reach the other nodes. */
  readonly security?: Security;
  /** The HTTP proxy for connections to other nodes, which `init` uses too. */
  readonly peerProxy?: string | undefined;
  /** Aborts the queries of `init`. */
  readonly signal?: AbortSignal;
  /** Whether to pin the cluster's feature level if an earlier version wrote the data directory. */
  readonly holdsLevel?: boolean | undefined;
  /** See `NodeOptions`. */
  readonly bootstrapDelayMs?: number | undefined;
  readonly leaderPriority?: number | undefined;
}

/** Defaults for the `MembershipView` of a node that has no cluster yet. */
const NOT_A_MEMBER = {
  member: 0,
  latestConfigIndex: 0,
  committedConfigIndex: 0,
  isRemoved: false,
  contacts: {},
  instances: {},
  origin: undefined,
  storeInstance: () => {},
  hold: undefined,
  storeHold: () => {},
};

function supportsMembershipChanges({ number }: RaftStage): boolean {
  return number >= OPS['add-learner'].stage;
}

type Phase =
  | { readonly is: 'starting' }
  /** The node has no cluster. While it is `initialising`, it serves an `init` request. */
  | { readonly is: 'waiting' | 'initialising'; readonly bootstrap: Bootstrap }
  | ({ readonly is: 'member' } & JoinedCluster)
  /**
   * The node has stopped serving, because it belongs to the cluster of the member `by` (see `SplitBrainGuard`). Its
   * replica keeps running only until it has cancelled its watches and the fence is durable.
   */
  | { readonly is: 'fenced'; readonly by: NodeAddress; readonly replica?: Replica };

/** A node's lifecycle, independent of sockets and files. */
export class RaftNode implements ServedNode, PeerAcceptor {
  readonly id: string;
  readonly stage: number;
  readonly requests: ClientRequests;
  readonly #options: RaftNodeOptions;
  #address: string;
  #etcdAddress: string | undefined;
  #phase: Phase;
  readonly #metadata: NodeMetadata;
  /** Rejects `waitForBootstrap`. Set only while that call is pending. */
  #rejectBootstrapWait: ((error: unknown) => void) | undefined;
  readonly #splitBrainGuard: SplitBrainGuard;
  readonly #earlyRequests: EarlyRequests;
  isShuttingDown = false;
  #onMemberState: (state: MemberState) => void = () => {};
  /** The state that the listener was last called with. */
  #lastMemberState: MemberState | undefined;
  #onSend: Peers<NodeMessage>['onSend'];
  readonly #eventDetector = new EventDetector();

  constructor(options: RaftNodeOptions, address: string) {
    this.id = options.id;
    this.stage = options.stage.number;
    this.#options = options;
    this.#metadata = new NodeMetadata(options.id, options.journal.directory);
    this.#address = address;
    this.#earlyRequests = new EarlyRequests(options.clock, leaderTimeoutOf(options.timing ?? DEFAULT_TIMING));
    this.requests = new ClientRequests(this, this.#earlyRequests, options);
    const { fencedBy } = this.#stored;
    this.#phase = fencedBy === undefined ? { is: 'starting' } : { is: 'fenced', by: fencedBy };
    this.#splitBrainGuard = new SplitBrainGuard({
      id: options.id,
      instance: options.journal.instance,
      queryStatus: options.queryStatus,
      clock: options.clock,
      local: () => this.#localCluster,
      fence: peer => this.#fence(peer),
    });
  }

  get #stored(): DirectoryIdentity {
    return this.#options.journal.directory.identity;
  }

  get #joined(): JoinedCluster | undefined {
    return this.#phase.is === 'member' ? this.#phase : undefined;
  }

  get #bootstrap(): Bootstrap | undefined {
    return 'bootstrap' in this.#phase ? this.#phase.bootstrap : undefined;
  }

  get replica(): Replica | undefined {
    return this.#joined?.replica;
  }

  /** Calls the listener with every outgoing peer message. Pass undefined to stop. */
  onSend(listener: ((to: string, message: NodeMessage) => void) | undefined): void {
    this.#onSend = listener;
    if (this.#joined !== undefined) this.#joined.peers.onSend = listener;
  }

  /**
   * Resumes from the data directory. If that is empty, bootstraps a cluster of `nodes` as soon as it is safe.
   * Without `nodes`, waits for a cluster.
   */
  start({ address, etcdAddress }: ListenAddresses, nodes: readonly NodeAddress[] | undefined): void {
    this.#address = address;
    this.#etcdAddress = etcdAddress;
    const { journal } = this.#options;
    const { recovered, cluster } = journal;
    if (this.#phase.is === 'fenced') this.#logFence(this.#phase.by);
    else if (recovered.entries.length > 0 || recovered.snapshot !== undefined) {
      this.#joinCluster(recovered, cluster);
      // The replica owns the entries now. A reference here would keep them in memory after compaction.
      journal.recovered = { ...recovered, entries: [] };
      if (this.#options.holdsLevel === true) this.#holdLevelAtStartup();
    } else if (nodes !== undefined && recovered.vote.term > 0 && !this.#stored.lost) {
      // A stored term shows that this node has bootstrapped, and crashed before the first entry reached its disk.
      this.startCluster(nodes);
    } else this.#startBootstrap(nodes);
  }

  /** Waits until this empty node may bootstrap the cluster of `nodes`, or is added to another. */
  #startBootstrap(nodes: readonly NodeAddress[] | undefined): void {
    const { id, stage, journal, queryStatus, clock } = this.#options;
    const { timing = DEFAULT_TIMING, bootstrapDelayMs = 0 } = this.#options;
    const soleFounder = nodes?.length === 1;
    const bootstrap = new Bootstrap({
      id,
      instance: journal.instance,
      nodes,
      isLost: this.#stored.lost === true,
      comparesDirectories: supportsMembershipChanges(stage),
      // The delay must be shorter than the leader timeout, which limits how long early requests wait.
      delayMs: supportsMembershipChanges(stage) ? Math.min(bootstrapDelayMs, leaderTimeoutOf(timing) / 2) : 0,
      queryStatus,
      clock,
      startCluster: peers => this.#tryStartCluster(nodes ?? [], { peers, soleFounder }),
      saveDataLoss: () => this.#metadata.tryUpdate({ lost: true }),
      onChange: () => {
        if (!this.mayJoinSoon) this.#earlyRequests.release();
        this.#reportMemberState();
        // Log why this node still waits. A data loss is left out, since the `onMemberState` listener reports it.
        if (this.#bootstrap?.isOverdue === true && !this.#bootstrap.isLost) this.#emitEvents();
      },
    });
    this.#phase = { is: 'waiting', bootstrap };
    bootstrap.start();
  }

  /** Whether this node is about to bootstrap a cluster alone, and only waits for its delay to pass. */
  get isBootstrapping(): boolean {
    return this.#phase.is === 'waiting' && this.#phase.bootstrap.isAlone && this.mayJoinSoon;
  }

  /** Resolves when a node that bootstraps alone has done so, or has learned that it must not. */
  async waitForBootstrap(): Promise<void> {
    if (!this.isBootstrapping) return;
    await new Promise<void>((resolve, reject) => {
      this.#rejectBootstrapWait = reject;
      this.#earlyRequests.wait(Number.POSITIVE_INFINITY, resolve);
    });
    this.#rejectBootstrapWait = undefined;
  }

  /** Bootstraps the cluster of `--nodes`. If the disk is full, `Bootstrap` tries again. */
  #tryStartCluster(nodes: readonly NodeAddress[], founding: Founding): void {
    try {
      this.#metadata.tryWrite(() => this.startCluster(nodes, founding));
    } catch (error) {
      if (this.#rejectBootstrapWait === undefined) throw error;
      this.#rejectBootstrapWait(error);
    }
  }

  get #localCluster(): LocalCluster | undefined {
    if (this.#joined === undefined || this.isShuttingDown) return undefined;
    const { cluster, replica } = this.#joined;
    const { origin, voters } = replica.core.state.committedConfiguration;
    return {
      cluster,
      origin,
      isSuccessor: replica.store.rev >= NEW_CLUSTER_OFFSET,
      isUnconfirmed: this.#stored.soleFounder === true && voters.every(voter => voter === this.id),
    };
  }

  /** Stops serving immediately. The files stay as they are, apart from a marker in `node.json`. */
  #fence(peer: NodeAddress): void {
    if (this.#joined === undefined) return;
    const { replica, peers } = this.#joined;
    this.#phase = { is: 'fenced', by: peer, replica };
    peers.close();
    replica.core.membership.markRemoved();
    replica.abortPendingRequests();
    this.#metadata.tryUpdate({ fencedBy: peer }); // each sweep repeats this until it succeeds
    this.#logFence(peer);
    this.#reportMemberState();
  }

  #logFence(peer: NodeAddress): void {
    const { code, message } = fencedNotice(this.id, peer);
    emitEvent({ event: 'attention', level: 'error', message, node: this.id, code });
  }

  /** Stops waiting for a cluster, because this node is shutting down. */
  stopWaiting(): void {
    this.isShuttingDown = true;
    this.#bootstrap?.stop();
    this.#earlyRequests.release();
  }

  stop(): void {
    if ('replica' in this.#phase) this.#phase.replica.stop();
    this.#joined?.peers.close();
    this.requests.stop();
  }

  /** Whether this node is about to become a member, so that requests should wait for that. */
  get mayJoinSoon(): boolean {
    const phase = this.#phase;
    if (this.isShuttingDown) return false;
    return phase.is === 'initialising' || (phase.is === 'waiting' && phase.bootstrap.mayJoinSoon);
  }

  /** Bootstraps a cluster of these nodes. Every founding node does the same. */
  startCluster(nodes: readonly NodeAddress[], founding: Founding = {}): void {
    const { storage, recovered, directory } = this.#options.journal;
    const cluster = deriveClusterId(nodes);
    directory.joinCluster(cluster, { ...founding, list: this.#bootstrap?.cluster });
    this.#joinCluster(writeFirstEntry(storage, recovered.vote, nodes), cluster);
  }

  /** Calls the listener with the current state, and after each change. */
  onMemberState(listener: (state: MemberState) => void): void {
    this.#onMemberState = listener;
    this.#lastMemberState = undefined;
    this.#reportMemberState();
  }

  get #memberState(): MemberState {
    const phase = this.#phase;
    if (phase.is === 'fenced') return 'fenced';
    if (phase.is === 'member') return phase.replica.core.membership.isRemoved ? 'removed' : 'member';
    if (phase.is === 'starting' || !phase.bootstrap.isLost) return 'waiting';
    return phase.bootstrap.mayRejoin ? 'released' : 'lost';
  }

  #reportMemberState(): void {
    const state = this.#memberState;
    if (state === this.#lastMemberState) return;
    this.#lastMemberState = state;
    this.#onMemberState(state);
  }

  /** Handles a peer's handshake, which may make a waiting node a member. */
  accept(handshake: RawFields, connection: PeerConnection): HandshakeResult {
    try {
      if (this.#phase.is === 'waiting') this.#onBootstrapHandshake(handshake, this.#phase.bootstrap);
      const reply = this.#joined?.peers.accept(handshake, connection);
      if (reply?.outcome.ok === false) this.#splitBrainGuard.inspect(handshake);
      return reply ?? { outcome: this.requests.notInitialised };
    } catch (error) {
      // Storing a new peer's data-directory id fails if the disk is full. The peer will retry.
      const shortage = resourceShortageOf(error, this.#options.id);
      if (shortage === undefined) throw error;
      return { outcome: failed(shortage) };
    }
  }

  identifyTo({ cluster }: RawFields): RawFields | undefined {
    if (this.#joined === undefined || cluster !== this.#joined.cluster) return undefined;
    const { origin } = this.#joined.replica.core.state.committedConfiguration;
    return { node: this.id, stage: this.stage, cluster, instance: this.#options.journal.instance, origin };
  }

  /**
   * Handles a member's handshake while this node has no cluster. If the member expects this node's data-directory id,
   * the node was added to that cluster: it joins with an empty log, and gets the entries from the leader. It also joins
   * if its data directory already names that cluster but has no entries yet.
   */
  #onBootstrapHandshake(handshake: RawFields, bootstrap: Bootstrap): void {
    const { id, stage, journal } = this.#options;
    const { recovered, instance, cluster: storedCluster } = journal;
    const { cluster, from, to, expects, founder } = handshake;
    if (typeof cluster !== 'string' || typeof from !== 'string' || to !== id) return;
    // Both fields hold the data-directory id that the caller has stored for this node. Stages before 8 send `founder`.
    const expectedInstance = expects ?? founder;
    if (cluster !== storedCluster || expectedInstance !== undefined)
      bootstrap.onHandshake({
        cluster,
        from,
        expectedInstance: typeof expectedInstance === 'string' ? expectedInstance : undefined,
      });
    if (this.#joined !== undefined || !supportsMembershipChanges(stage)) return;
    if (expects !== instance && cluster !== storedCluster) return;
    const membershipView = { ...NOT_A_MEMBER, address: this.#address, instance };
    if (targetMismatch(handshake, { id, cluster, membershipView }) !== undefined) return;
    journal.directory.joinCluster(cluster, { list: bootstrap.cluster });
    this.#joinCluster(recovered, cluster);
  }

  /** Pins the stored feature level, unless it is already the highest, which leaves nothing to roll back to. */
  #holdLevelAtStartup(): void {
    const level = Math.max(MIN_SERVING_LEVEL, this.#stored.level ?? 0, this.replica?.store.level ?? 0);
    if (level < MAX_FEATURE_LEVEL) this.#metadata.saveHold({ level, since: this.#options.clock.date() });
  }

  #membershipView({ core: { state, membership }, store, report: { hold } }: Replica): MembershipView {
    const { id, journal } = this.#options;
    const { instances = {} } = state.configuration;
    return {
      address: getOwn(state.configuration.nodes, id) ?? this.#address,
      member: membership.memberSince,
      latestConfigIndex: state.configurationIndex,
      committedConfigIndex: state.committedConfigurationIndex,
      isRemoved: membership.isRemoved,
      contacts: membership.peerAddresses,
      instance: journal.instance,
      // The id in the configuration takes precedence, since a node may have been removed and re-added.
      instances: { ...this.#stored.peers, ...instances },
      origin: state.committedConfiguration.origin,
      etcd: this.#etcdUrl(true),
      storeInstance: (peer, directoryId) => this.#metadata.saveDirectoryId(peer, directoryId),
      hold,
      storeHold: peerHold => {
        if (peerHold.level >= store.level) this.#metadata.saveHold(peerHold);
      },
    };
  }

  #joinCluster(recovered: RecoveredState, storedCluster: string | null): void {
    const { id, stage, journal, dial, codec, clock, leaderPriority: priority = 0 } = this.#options;
    const replica = new Replica({
      newTokenKey: generateTokenKey,
      ...this.#options,
      recovered,
      store: journal.state,
      storage: journal.storage,
      transport: {
        send: (to, message) => peers.send(to, message),
        isUp: to => peers.isUp(to),
      },
      directoryIdOf: peer => this.#metadata.directoryIds.get(peer),
      levelOf: peer => peers.featureLevelOf(peer),
      priorityOf: node => (node === id ? priority : peers.priorityOf(node)),
      isAbsent: peer => this.#metadata.isAbsent(peer),
      isDirectoryDeleted: () => journal.deletionDetector?.isDeleted === true,
      holds: {
        latest: () => this.#stored.hold,
        hold: level => this.#metadata.tryWrite(() => this.#metadata.saveHold({ level, since: clock.date() })),
      },
      onOutvoted: index => this.#metadata.tryUpdate({ outvoted: index }),
      onSweep: () => {
        if (this.#phase.is === 'fenced') {
          if (this.#metadata.tryUpdate({ fencedBy: this.#phase.by })) replica.stop();
          return;
        }
        if (supportsMembershipChanges(stage)) syncPeers();
        journal.deletionDetector?.sweep(clock.now());
        this.#metadata.saveFeatureLevel(replica.store.level);
        this.#emitEvents();
      },
      onClusterChange: () => this.#emitEvents(),
      ...(storedCluster !== null && { cluster: storedCluster }),
    });
    const nodes = Object.entries(replica.core.state.configuration.nodes).map(([node, address]) => ({
      id: node,
      address,
    }));
    const cluster = storedCluster ?? deriveClusterId(nodes);
    const dynamicMembership = {
      membershipView: () => this.#membershipView(replica),
      directoryIdOf: (peer: string) => getOwn(replica.core.state.configuration.instances ?? {}, peer),
      onRemoved: () => replica.onReportedRemoved(),
    };
    const level = () => replica.store.level;
    const fixedMembership = { founderOf: (peer: string) => this.#metadata.directoryIds.get(peer) };
    const membership = supportsMembershipChanges(stage) ? dynamicMembership : fixedMembership;
    const account = replica.ledger.accounts.peers;
    const links = { dial, clock, account, electionTimeoutMs: electionTimeoutOf(this.#options.timing) };
    const { verifiedPasswords } = this.requests;
    const passwords = new PasswordSharing(verifiedPasswords, this.#options.security?.secret);
    const reachability: PeerReachability = new PeerReachability(id, clock, () => peers);
    const listener = reachability.observe<NodeMessage>(replica);
    const peers = new Peers(
      { id, cluster, level, priority, passwords, ...links, ...membership },
      codec,
      listener,
    );
    verifiedPasswords.onVerified = entry => peers.sharePassword(entry);
    peers.onSend = this.#onSend;
    const syncPeers = () => {
      const { isRemoved, peerAddresses } = replica.core.membership;
      peers.setContacts(isRemoved ? {} : peerAddresses, clock.now());
      if (isRemoved) this.#metadata.saveRemoval();
      this.#reportMemberState();
    };
    this.#bootstrap?.stop();
    this.#phase = { is: 'member', cluster, replica, peers, reachability };
    for (const { code, message } of addressNotices(this.#self, replica))
      emitEvent({ event: 'attention', level: 'warn', message, node: id, code });
    syncPeers();
    replica.applyRecoveredEntries();
    this.#earlyRequests.release();
  }

  #emitEvents(): void {
    if (!hasListeners() || this.#phase.is === 'fenced') return;
    const { status } = this;
    const notices = [...status.notices, ...this.#options.server().notices];
    const now = this.#options.clock.now();
    for (const event of this.#eventDetector.detect({ ...status, notices }, now, this.#joined?.reachability))
      emitEvent(event);
  }

  /** Handles `init`: bootstraps a cluster on this node and the others in the list. */
  async initialise({ nodes, forward, force = false, instances }: RequestOf<'init'>): Promise<Outcome> {
    const { id } = this;
    const cluster = deriveClusterId(nodes);
    const phase = this.#phase;
    if (phase.is === 'fenced') rejectRequest('CLUSTER_MISMATCH', fencedNotice(id, phase.by).message);
    checkOwnEntry(nodes, { id, address: this.#address });
    if (phase.is === 'member' && (forward !== false || phase.cluster !== cluster)) {
      const message = `${id} already belongs to cluster ${phase.cluster}`;
      const hint = `to create another, ${emptyNodeAdvice(this.status)}`;
      rejectRequest('ALREADY_INITIALISED', `${message}; ${hint}`);
    }
    if (phase.is === 'starting' || phase.is === 'initialising')
      rejectRequest('CHANGE_IN_PROGRESS', `${id} is still ${phase.is}; wait for that to finish`);
    const { journal, stage, platform, security, peerProxy: proxy, signal } = this.#options;
    const ownInstance = { [id]: journal.instance };
    const directoryIds = this.#metadata.directoryIds;
    if (instances !== undefined && supportsMembershipChanges(stage))
      checkInstances(instances, new Map([...directoryIds, [id, journal.instance]]));
    const bootstrap = (allInstances: typeof instances): void => {
      const founding =
        allInstances && foundingOf(id, { nodes, force, instances: allInstances }, directoryIds);
      // This node may have joined already, through another founder's handshake or by bootstrapping from `--nodes`.
      if (this.#joined === undefined) this.startCluster(nodes, founding);
      else if (this.#joined.cluster === cluster) journal.directory.joinCluster(cluster, founding);
    };
    if (phase.is === 'member') bootstrap(instances);
    else {
      if (phase.bootstrap.isLost && !force) rejectLostNode(id);
      this.#phase = { is: 'initialising', bootstrap: phase.bootstrap };
      try {
        const peerNodes = nodes.filter(node => node.id !== id);
        const newCluster = { id: cluster, nodes, force, instances: ownInstance };
        bootstrap(
          forward === false
            ? instances
            : await initialisePeers(peerNodes, newCluster, { platform, security, proxy, signal }),
        );
      } finally {
        if (this.#phase.is === 'initialising') this.#phase = phase;
        if (!this.mayJoinSoon) this.#earlyRequests.release();
      }
    }
    return { ok: true, rev: 0, cluster, members: nodes.map(node => ({ ...node, role: 'voter' })) };
  }

  get #self(): LocalNode {
    const { id, stage } = this;
    const { instance } = this.#options.journal;
    return { id, stage, address: this.#address, instance, etcd: this.#etcdUrl() };
  }

  /**
   * The URL of this node's etcd API. A wildcard host is replaced by the advertised one. With `isForPeers`, returns
   * undefined if the API listens only on loopback although the node is reachable from other machines.
   */
  #etcdUrl(isForPeers = false): string | undefined {
    if (this.#etcdAddress === undefined) return undefined;
    const { tls } = this.#options.security ?? {};
    const { host, port } = parseAddress(this.#etcdAddress);
    const { nodes } = this.replica?.core.state.configuration ?? { nodes: {} };
    const advertised = parseAddress(getOwn(nodes, this.id) ?? this.#address);
    if (isForPeers && isLoopback(host) && !isLoopback(advertised.host)) return undefined;
    const scheme = tls === undefined || tls.isOptional ? 'http' : 'https';
    return `${scheme}://${formatAddress({ host: isWildcardHost(host) ? advertised.host : host, port })}`;
  }

  get status(): NodeStatus {
    const phase = this.#phase;
    if (phase.is === 'fenced')
      return {
        ...bootstrapStatus(this.#self, undefined),
        lost: true,
        notices: [fencedNotice(this.id, phase.by)],
      };
    if (phase.is !== 'member') return bootstrapStatus(this.#self, this.#bootstrap);
    const { journal, server } = this.#options;
    const status = memberStatus(this.#self, phase, journal.storage.isFull, server().security);
    const causes = status.removed ? [] : deletionNotices(this.id, journal);
    return { ...status, notices: [...causes, ...status.notices, ...this.#splitBrainGuard.notices] };
  }
}
