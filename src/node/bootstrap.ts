import { deriveClusterId } from '../disk/data-directory.ts';
import { lostDataMessage, soleFounderHint } from '../peers/handshake.ts';
import type { Clock, Timer } from '../ports/clock.ts';
import type { StatusQuery } from '../replica/membership.ts';
import type { NodeAddress } from '../wire/address.ts';
import type { Outcome } from '../wire/reply.ts';
import type { MemberStatus, Status } from '../wire/status.ts';

/** Milliseconds that the other nodes have to answer. */
const STATUS_TIMEOUT_MS = 1_500;
/** Milliseconds between two rounds of questions. The pause doubles after each round, up to the longest. */
const MIN_POLL_INTERVAL_MS = 25;
const MAX_POLL_INTERVAL_MS = 1_000;
/** Milliseconds after which it is worth a line in the log that this node still waits. Others may be starting, too. */
const STARTUP_GRACE_MS = 3_000;

/** What the last answer of another node in `--nodes` showed. */
type PeerObservation =
  /** It does not answer. */
  | { readonly is: 'away' }
  /** It answers, but is not the right node, or one of the two nodes does not accept the other. */
  | { readonly is: 'rejected'; readonly why: string }
  /** It has no data either, and would begin the same cluster. */
  | { readonly is: 'ready'; readonly instance: string }
  /** It has no data, and will not begin this cluster. */
  | { readonly is: 'idle'; readonly why: string }
  /** It has lost its data. So another node may still have a copy. */
  | { readonly is: 'lost' }
  | {
      readonly is: 'member';
      /** Undefined if it tells this only to its users. */
      readonly cluster: string | undefined;
      readonly hasData: boolean;
      readonly hasLeader: boolean;
      readonly members: readonly string[] | undefined;
    };

export interface BootstrapOptions {
  readonly id: string;
  /** The data-directory id of this node. */
  readonly instance: string;
  /** The list in `--nodes`, in which this node is. Undefined for a node that waits for `init` or to be added. */
  readonly nodes: readonly NodeAddress[] | undefined;
  /** The data directory says that this node has lost its data. */
  readonly isLost: boolean;
  /** Whether members compare data-directory ids, which they do once members can change. */
  readonly comparesDirectories: boolean;
  /** How long to listen for members that are not in `nodes` before bootstrapping. */
  readonly delayMs: number;
  readonly ask: StatusQuery;
  readonly clock: Clock;
  /** Begins the cluster of `--nodes`. `peers`: the data-directory ids of the other nodes, as far as they are known. */
  readonly startCluster: (peers: Readonly<Record<string, string>>) => void;
  /** This node has lost its data: writes that to the disk. False if the disk is full. */
  readonly saveDataLoss: () => boolean;
  /** `notice` may have changed. */
  readonly onChange: () => void;
}

/**
 * A node without data and without a cluster. It decides when the node may begin the cluster of its `--nodes`.
 *
 * An empty data directory can mean two things: the cluster is new, or this node has lost its data. Several nodes that
 * have lost theirs would be a majority without data, and would outvote the last copy. So an empty node asks the others
 * before it votes. It begins the cluster in these cases:
 *
 * - Every other node answers that it has no data either.
 * - A member knows the data directory of this node. Each node that begins a cluster stores the data-directory ids of the
 *   others, so this node was empty with them a moment ago.
 * - A majority of the nodes are members that have never met this node. Then it can outvote nobody.
 *
 * If a member knows this node with another data directory, this node has lost its data. It has no vote until a cluster
 * has added it again.
 *
 * Members that joined later are not in `--nodes`, so this node cannot ask them. It waits for `delayMs` instead, during
 * which they dial it. If they come later than that, `SplitBrainGuard` takes over.
 */
export class Bootstrap {
  readonly #options: BootstrapOptions;
  readonly #peers: readonly NodeAddress[];
  /** The id of the cluster that begins with `--nodes`. */
  readonly #cluster: string | undefined;
  readonly #observations = new Map<string, PeerObservation>();
  /** Members that have called this node, and have never met it before. */
  readonly #firstContactMembers = new Set<string>();
  /** Nodes that had data when they answered. If one of them is empty later, it has lost that data. */
  readonly #hadData = new Set<string>();
  #isLost: boolean;
  #isLossSaved: boolean;
  #pollIntervalMs = MIN_POLL_INTERVAL_MS;
  #timer: Timer | undefined;
  #isStopped = false;
  #isReleased = false;
  readonly #startedAt: number;

  constructor(options: BootstrapOptions) {
    const { id, nodes, isLost } = options;
    this.#options = options;
    this.#peers = nodes?.filter(node => node.id !== id) ?? [];
    this.#cluster = nodes && deriveClusterId(nodes);
    this.#isLost = isLost;
    this.#isLossSaved = isLost;
    this.#startedAt = options.clock.now();
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether this node has waited for so long that the operator should know. */
  get isOverdue(): boolean {
    return this.#options.clock.now() - this.#startedAt >= STARTUP_GRACE_MS;
  }

  /**
   * Whether this node may become a member at any moment. Clients then wait for it; otherwise they go on to another node.
   * While a cluster works without this node, they wait only for a short time.
   */
  get mayJoinSoon(): boolean {
    if (this.#isLost || this.#cluster === undefined) return false;
    return this.#peers.every(({ id }) => {
      const observation = this.#observations.get(id);
      if (observation?.is === 'member')
        return !(this.isOverdue && observation.hasLeader) && this.#isListedBy(id);
      return observation === undefined || observation.is === 'ready' || observation.is === 'away';
    });
  }

  /** Whether `--nodes` lists only this node. */
  get isAlone(): boolean {
    return this.#cluster !== undefined && this.#peers.length === 0;
  }

  /** The id of the cluster that begins with `--nodes`; undefined without `--nodes`. */
  get cluster(): string | undefined {
    return this.#cluster;
  }

  /** The nodes in `--nodes`, as members of the cluster that they would begin. */
  get members(): readonly MemberStatus[] {
    return (this.#options.nodes ?? []).map(node => ({ ...node, role: 'voter' }));
  }

  /** Asks the other nodes in `--nodes`, until this node is a member of a cluster. */
  start(): void {
    if (this.#cluster !== undefined) this.#pollPeers();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.stop();
  }

  #pollPeers(): void {
    let pendingCount = this.#peers.length;
    if (pendingCount === 0) this.#onPollDone();
    for (const node of this.#peers) {
      this.#options.ask(node, STATUS_TIMEOUT_MS, status => {
        if (this.#isStopped) return;
        const observation = this.#classifyPeer(node, status);
        this.#observations.set(node.id, observation);
        if (observation.is === 'member' && observation.hasData) this.#hadData.add(node.id);
        pendingCount -= 1;
        if (pendingCount === 0) this.#onPollDone();
      });
    }
  }

  /** All other nodes have been asked. */
  #onPollDone(): void {
    const { clock, delayMs } = this.#options;
    const remainingMs = this.#startedAt + delayMs - clock.now();
    if (this.#canStartCluster && remainingMs <= 0) this.#startCluster();
    if (this.#isStopped) return;
    this.#options.onChange();
    const pause =
      remainingMs > 0 ? Math.min(this.#pollIntervalMs, Math.ceil(remainingMs)) : this.#pollIntervalMs;
    this.#timer = clock.after(pause, () => this.#pollPeers());
    this.#pollIntervalMs = Math.min(2 * this.#pollIntervalMs, MAX_POLL_INTERVAL_MS);
  }

  #startCluster(): void {
    const peers = [...this.#observations].flatMap(([id, observation]) =>
      observation.is === 'ready' ? [[id, observation.instance] as const] : [],
    );
    this.#options.startCluster(Object.fromEntries(peers));
  }

  #classifyPeer({ id, address }: NodeAddress, status: Outcome): PeerObservation {
    if (!status.ok) {
      const { code, message, rejected } = status.error;
      // Only a node that has users, and so data, asks who wants to know.
      if (code === 'UNAUTHENTICATED')
        return { is: 'member', cluster: undefined, hasData: true, hasLeader: false, members: undefined };
      return rejected === true ? { is: 'rejected', why: message } : { is: 'away' };
    }
    const { node, role, cluster, instance, lost, leader } = status;
    const members = Array.isArray(status.members) ? (status.members as readonly NodeAddress[]) : [];
    if (node !== id) {
      const reason = `the node at ${address} is ${node}, not ${id}: start all nodes with the same, correct list`;
      return { is: 'rejected', why: reason };
    }
    if (role !== 'uninitialised') {
      return {
        is: 'member',
        cluster: String(cluster),
        hasData: hasClientData(status),
        hasLeader: leader !== null,
        members: members.map(member => member.id),
      };
    }
    if (lost === true || this.#hadData.has(id)) return { is: 'lost' };
    if (members.length > 0 && deriveClusterId(members) === this.#cluster && typeof instance === 'string')
      return { is: 'ready', instance };
    const reason = members.length === 0 ? 'was started without --nodes' : 'was started with other --nodes';
    return { is: 'idle', why: `${id} ${reason}` };
  }

  get #canStartCluster(): boolean {
    const { nodes = [], comparesDirectories } = this.#options;
    if (this.#isLost) return false;
    // Without data-directory ids, nobody can tell whether this node is new. But a majority with data is enough.
    const isWitness = (id: string) =>
      comparesDirectories ? this.#firstContactMembers.has(id) : this.#memberAt(id)?.cluster === this.#cluster;
    if (this.#peers.filter(({ id }) => isWitness(id)).length * 2 > nodes.length) return true;
    return this.#peers.every(({ id }) => {
      // A member that has never met another node can have committed nothing.
      const isEmptyMember = this.#firstContactMembers.has(id) && this.#memberAt(id)?.hasData === false;
      return this.#observations.get(id)?.is === 'ready' || isEmptyMember;
    });
  }

  /** Whether another node has this one in its cluster, as far as it tells. */
  #isListedBy(peer: string): boolean {
    return this.#memberAt(peer)?.members?.includes(this.#options.id) !== false;
  }

  #memberAt(id: string) {
    const observation = this.#observations.get(id);
    return observation?.is === 'member' ? observation : undefined;
  }

  /**
   * A member of a cluster has called this node. `knows`: the data-directory id with which it knows this node, if it has
   * met it.
   */
  onHandshake({
    cluster,
    from,
    knows: expectedInstance,
  }: {
    cluster: string;
    from: string;
    knows: string | undefined;
  }): void {
    const { instance, comparesDirectories } = this.#options;
    const isFounder = this.#peers.some(({ id }) => id === from);
    const isOtherCluster = isFounder && expectedInstance === undefined && cluster !== this.#cluster;
    if (
      comparesDirectories &&
      (isOtherCluster || (expectedInstance !== undefined && expectedInstance !== instance))
    )
      this.#markDataLost();
    if (this.#isLost || !isFounder || cluster !== this.#cluster) return;
    if (comparesDirectories && expectedInstance === undefined) this.#firstContactMembers.add(from);
    if (expectedInstance === instance || this.#canStartCluster) this.#startCluster();
  }

  #markDataLost(): void {
    const wasLost = this.#isLost;
    this.#isLost = true;
    if (!this.#isLossSaved) this.#isLossSaved = this.#options.saveDataLoss();
    if (!wasLost) this.#options.onChange();
  }

  /**
   * This node had lost its data, and its cluster has removed it since. So it may join again as a new member: votes that
   * it has forgotten no longer count.
   */
  get mayRejoin(): boolean {
    // The cluster lists this node again as soon as it has asked to join, and a moment before it is called.
    this.#isReleased ||= this.#isLost && this.#isAbsentFromCluster;
    return this.#isReleased;
  }

  /** Whether the other nodes follow a leader, and none of them has this node as a member. */
  get #isAbsentFromCluster(): boolean {
    const members = this.#peers.flatMap(({ id }) => this.#memberAt(id) ?? []);
    const withLeader = members.filter(
      ({ hasLeader, members: memberIds }) => hasLeader && memberIds !== undefined,
    );
    return (
      withLeader.length > 0 &&
      withLeader.every(({ members: memberIds = [] }) => !memberIds.includes(this.#options.id))
    );
  }

  /** What this node waits for, and why, as text for an operator; undefined for a node that waits to be told. */
  get notice(): string | undefined {
    const { id } = this.#options;
    if (this.#isLost)
      return this.isAlone ? `${lostDataMessage(id)}; ${soleFounderHint(id)}` : lostDataMessage(id);
    return [...this.#waitReasons()].join('; ') || undefined;
  }

  /** Why this node does not begin the cluster of its `--nodes`, and what to do. */
  *#waitReasons(): Generator<string> {
    const { id, nodes = [] } = this.#options;
    const peersInState = (kind: PeerObservation['is']) =>
      this.#peers.filter(peer => this.#observations.get(peer.id)?.is === kind);
    const unreachable = peersInState('away').map(peer => peer.id);
    const lost = peersInState('lost').map(peer => peer.id);
    const members = peersInState('member').map(peer => peer.id);
    const isMember = members.some(peer => this.#isListedBy(peer));
    if (unreachable.length > 0) {
      const [them, their] = unreachable.length === 1 ? ['it', 'its'] : ['them', 'their'];
      const message = `${id} has no data, and waits for ${unreachable.join(', ')}, since a new cluster could outvote ${their} data`;
      yield `${message}: start ${them}, or begin without ${them} as raftline init --help says`;
    }
    for (const observation of this.#observations.values()) {
      if (observation.is === 'rejected') yield observation.why;
      if (observation.is === 'idle')
        yield `${id} waits, since ${observation.why}: start both with the same list`;
    }
    if (members.length > 0 && !isMember) {
      const address = nodes.find(node => node.id === id)?.address;
      const message = `${id} is not a member of the cluster of ${members.join(', ')}`;
      yield `${message}: add it with raftline add-learner --node ${id}=${address}`;
    } else if (members.length > 0)
      yield `${id} has no data, and waits until ${members.join(', ')} can reach it`;
    else if (lost.length > 0) {
      const message = `${id} has no data, and begins no cluster, since ${lost.join(', ')} lost that of an earlier one`;
      yield `${message}: start the node that still has it; if there is none, begin anew as raftline init --help says`;
    }
  }
}

/** Whether a member has changes of clients. After a restart, it may not know yet which of its entries are committed. */
export function hasClientData({ rev, log, commit }: Readonly<Record<string, unknown>>): boolean {
  return rev !== 0 || Number((log as Status['log'] | undefined)?.last) > Number(commit);
}
