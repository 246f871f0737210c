import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { NEW_CLUSTER_OFFSET } from '../../src/wire/limits.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import type { MemberStatus, Status } from '../../src/wire/status.ts';
import { deriveClusterId } from '../disk/data-directory.ts';
import { lostDataMessage } from '../peers/handshake.ts';
import type { StatusQuery } from '../replica/cluster/membership.ts';
import { addLearnerCommand } from './address-advice.ts';
import { unresolvedNotice } from './peer-reachability.ts';

const STATUS_TIMEOUT_MS = 1_500;
/** The interval between polls of the other nodes doubles from the minimum to the maximum. */
const MIN_POLL_INTERVAL_MS = 25;
const MAX_POLL_INTERVAL_MS = 1_000;
/** How long to wait silently before logging that this node is still waiting. Its peers may be starting too. */
const STARTUP_GRACE_MS = 3_000;

/** What the last status response of another node in `--nodes` showed. */
type PeerObservation =
  /** The peer does not respond. It has a notice if its name does not resolve. */
  | { readonly is: 'away'; readonly notice?: Notice }
  /** The peer responds, but has the wrong id, or one of the two nodes rejects the other. */
  | { readonly is: 'rejected'; readonly reason: string }
  /** The peer is empty too, and would bootstrap the same cluster. */
  | { readonly is: 'ready'; readonly instance: string }
  /** The peer is empty, and will not bootstrap this cluster. */
  | { readonly is: 'idle'; readonly reason: string }
  /** The peer has lost its data, so another node may still hold a copy. */
  | { readonly is: 'lost' }
  | {
      readonly is: 'member';
      /** Undefined if the peer requires authentication for `status`. */
      readonly cluster: string | undefined;
      readonly hasData: boolean;
      readonly hasLeader: boolean;
      readonly members: readonly string[] | undefined;
      /** Whether `recover` or `restore` created its cluster. */
      readonly isSuccessor?: boolean;
    };

export interface BootstrapOptions {
  readonly id: string;
  /** The data-directory id of this node. */
  readonly instance: string;
  /** The `--nodes` list, which includes this node. Undefined for a node that waits for `init` or to be added. */
  readonly nodes: readonly NodeAddress[] | undefined;
  /** Whether an earlier run found that this node has lost its data, and recorded that with `saveDataLoss`. */
  readonly isLost: boolean;
  /** Whether members verify each other's data-directory ids, which they do from stage 8. */
  readonly comparesDirectories: boolean;
  /** How long to listen for members that are not in `nodes` before bootstrapping. */
  readonly delayMs: number;
  readonly queryStatus: StatusQuery;
  readonly clock: Clock;
  /** Starts the cluster of `--nodes`. `peers`: the data-directory ids of the other nodes, as far as they are known. */
  readonly startCluster: (peers: Readonly<Record<string, string>>) => void;
  /** Records durably that this node has lost its data. Returns false if the disk is full. */
  readonly saveDataLoss: () => boolean;
  /** Called when `notices` may have changed. */
  readonly onChange: () => void;
}

/**
 * Decides when a node without data may bootstrap the cluster of its `--nodes`.
 *
 * An empty data directory means either that the cluster is new or that this node has lost its data. Several nodes
 * that have lost theirs could form a majority and outvote the last copy. So an empty node polls the others before it
 * votes, and bootstraps only in these cases:
 *
 * - Every other node reports that it has no data either.
 * - A member knows this node's current data-directory id. Founders store each other's ids when they bootstrap, so this
 *   node is a founder of the same cluster.
 * - A majority of the nodes are members that have never met this node, so this node cannot outvote existing data.
 *
 * If a member knows this node by another data-directory id, or the cluster has continued without it, this node has lost
 * its data, and must not vote until a cluster has added it again.
 *
 * Members that joined later are not in `--nodes`, so this node cannot poll them. Instead it waits `delayMs` for them to
 * connect. If they connect later than that, `SplitBrainGuard` handles the conflict.
 */
export class Bootstrap {
  readonly #options: BootstrapOptions;
  readonly #peers: readonly NodeAddress[];
  /** The id of the cluster that starts with `--nodes`; undefined without `--nodes`. */
  readonly cluster: string | undefined;
  readonly #observations = new Map<string, PeerObservation>();
  /** Members that have dialled this node and had never met it before. */
  readonly #firstContactMembers = new Set<string>();
  /** Nodes that had data when they responded. If one of them is empty later, it has lost that data. */
  readonly #peersThatHadData = new Set<string>();
  #isLost: boolean;
  #isLossSaved: boolean;
  #pollIntervalMs = MIN_POLL_INTERVAL_MS;
  #timer: Timer | undefined;
  #isStopped = false;
  #mayRejoin = false;
  readonly #startedAt: number;

  constructor(options: BootstrapOptions) {
    const { id, nodes, isLost } = options;
    this.#options = options;
    this.#peers = nodes?.filter(node => node.id !== id) ?? [];
    this.cluster = nodes && deriveClusterId(nodes);
    this.#isLost = isLost;
    this.#isLossSaved = isLost;
    this.#startedAt = options.clock.now();
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether this node has waited long enough to log why it is waiting. */
  get isOverdue(): boolean {
    return this.#options.clock.now() - this.#startedAt >= STARTUP_GRACE_MS;
  }

  /**
   * Whether this node may become a member at any moment. If so, requests wait; otherwise clients fail over to another
   * node. If the cluster already has a leader without this node, requests wait only during the startup grace period.
   */
  get mayJoinSoon(): boolean {
    if (this.#isLost || this.cluster === undefined) return false;
    return this.#peers.every(({ id }) => {
      const observation = this.#observations.get(id);
      if (observation?.is === 'member')
        return !(this.isOverdue && observation.hasLeader) && this.#isListedBy(id);
      return observation === undefined || observation.is === 'ready' || observation.is === 'away';
    });
  }

  /** Whether `--nodes` lists only this node. */
  get isAlone(): boolean {
    return this.cluster !== undefined && this.#peers.length === 0;
  }

  /** The nodes in `--nodes`, as members of the cluster that they would start. */
  get members(): readonly MemberStatus[] {
    return (this.#options.nodes ?? []).map(node => ({ ...node, role: 'voter' }));
  }

  /** Polls the other nodes in `--nodes` until this node is a member of a cluster. */
  start(): void {
    if (this.cluster !== undefined) this.#pollPeers();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.stop();
  }

  #pollPeers(): void {
    let pendingCount = this.#peers.length;
    if (pendingCount === 0) this.#onPollDone();
    for (const node of this.#peers) {
      this.#options.queryStatus(node, STATUS_TIMEOUT_MS, status => {
        if (this.#isStopped) return;
        const observation = this.#classifyPeer(node, status);
        this.#observations.set(node.id, observation);
        if (observation.is === 'member' && observation.hasData) this.#peersThatHadData.add(node.id);
        if (this.#hasContinuedWithoutThisNode(observation)) this.#markDataLost();
        pendingCount -= 1;
        if (pendingCount === 0) this.#onPollDone();
      });
    }
  }

  #onPollDone(): void {
    const { clock, delayMs } = this.#options;
    const remainingMs = this.#startedAt + delayMs - clock.now();
    if (this.#canStartCluster && remainingMs <= 0) this.#startCluster();
    if (this.#isStopped) return;
    this.#options.onChange();
    const pollDelayMs =
      remainingMs > 0 ? Math.min(this.#pollIntervalMs, Math.ceil(remainingMs)) : this.#pollIntervalMs;
    this.#timer = clock.after(pollDelayMs, () => this.#pollPeers());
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
      const { code, message, rejected, unresolved } = status.error;
      // Only a node that has users, and therefore data, requires authentication.
      if (code === 'UNAUTHENTICATED')
        return { is: 'member', cluster: undefined, hasData: true, hasLeader: false, members: undefined };
      if (rejected === true) return { is: 'rejected', reason: message };
      if (typeof unresolved !== 'string') return { is: 'away' };
      return { is: 'away', notice: unresolvedNotice(this.#options.id, { id, address, reason: unresolved }) };
    }
    const { node, role, cluster, instance, lost, leader } = status;
    const members = Array.isArray(status.members) ? (status.members as readonly NodeAddress[]) : [];
    if (node !== id) {
      const reason = `the node at ${address} is ${node}, not ${id}: start all nodes with the same, correct list`;
      return { is: 'rejected', reason };
    }
    if (role !== 'uninitialised') {
      return {
        is: 'member',
        cluster: String(cluster),
        hasData: hasClientData(status),
        hasLeader: leader !== null,
        members: members.map(member => member.id),
        isSuccessor: status.rev >= NEW_CLUSTER_OFFSET,
      };
    }
    if (lost === true || this.#peersThatHadData.has(id)) return { is: 'lost' };
    if (members.length > 0 && deriveClusterId(members) === this.cluster && typeof instance === 'string')
      return { is: 'ready', instance };
    const reason =
      members.length === 0 ? 'was started without --nodes' : 'was started with a different --nodes list';
    return { is: 'idle', reason: `${id} ${reason}` };
  }

  /** Whether the cluster of `--nodes` has removed this node, or was replaced by one without it. */
  #hasContinuedWithoutThisNode(peer: PeerObservation): boolean {
    if (peer.is !== 'member' || !peer.hasLeader || !this.#options.comparesDirectories) return false;
    // A peer that has only just been added lists no members yet.
    const isAbsent = Boolean(peer.members?.length) && !peer.members?.includes(this.#options.id);
    return isAbsent && (peer.cluster === this.cluster || peer.isSuccessor === true);
  }

  get #canStartCluster(): boolean {
    const { nodes = [], comparesDirectories } = this.#options;
    if (this.#isLost) return false;
    // A witness is a member that has never met this node. Without data-directory ids, any member counts as one.
    const isWitness = (id: string) =>
      comparesDirectories
        ? this.#firstContactMembers.has(id)
        : this.#memberObservationOf(id)?.cluster === this.cluster;
    if (this.#peers.filter(({ id }) => isWitness(id)).length * 2 > nodes.length) return true;
    return this.#peers.every(({ id }) => {
      // A member without client data has nothing that this node could overwrite. If it has never met this node, it also
      // holds no vote that this node may have forgotten.
      const isEmptyMember =
        this.#firstContactMembers.has(id) && this.#memberObservationOf(id)?.hasData === false;
      return this.#observations.get(id)?.is === 'ready' || isEmptyMember;
    });
  }

  /** Whether a peer lists this node as a member. Also true if the peer's member list is unknown. */
  #isListedBy(peer: string): boolean {
    return this.#memberObservationOf(peer)?.members?.includes(this.#options.id) !== false;
  }

  #memberObservationOf(id: string) {
    const observation = this.#observations.get(id);
    return observation?.is === 'member' ? observation : undefined;
  }

  /**
   * Handles the handshake of a cluster member. `expectedInstance` is the data-directory id that it has stored for this
   * node, if any.
   */
  onHandshake(handshake: { cluster: string; from: string; expectedInstance: string | undefined }): void {
    const { cluster, from, expectedInstance } = handshake;
    const { instance, comparesDirectories } = this.#options;
    const isFounder = this.#peers.some(({ id }) => id === from);
    const isOtherCluster = isFounder && expectedInstance === undefined && cluster !== this.cluster;
    const isOtherInstance = expectedInstance !== undefined && expectedInstance !== instance;
    if (comparesDirectories && (isOtherCluster || isOtherInstance)) this.#markDataLost();
    if (this.#isLost || !isFounder || cluster !== this.cluster) return;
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
   * Whether this node lost its data and has since been removed from its cluster. It may then join as a new member,
   * since the votes that it lost no longer count.
   */
  get mayRejoin(): boolean {
    // Latch the result: once this node asks to rejoin, the cluster lists it again, shortly before connecting to it.
    this.#mayRejoin ||= this.#isLost && this.#isAbsentFromCluster;
    return this.#mayRejoin;
  }

  /** Whether the other nodes follow a leader, and none of them has this node as a member. */
  get #isAbsentFromCluster(): boolean {
    const memberLists = this.#peers.flatMap(({ id }) => {
      const { hasLeader, members } = this.#memberObservationOf(id) ?? {};
      return hasLeader && members !== undefined ? [members] : [];
    });
    return memberLists.length > 0 && memberLists.every(ids => !ids.includes(this.#options.id));
  }

  /** What this node is waiting for, and what to do. Empty if it just waits for `init` or to be added. */
  get notices(): readonly Notice[] {
    const { id, nodes = [] } = this.#options;
    if (this.#isLost) return [notice('lost-data', lostDataMessage(id, this.isAlone))];
    const members = this.#peersThatAre('member');
    const notices = [...this.#observations.values()].flatMap(observation => {
      if (observation.is === 'rejected') return notice('peer-rejected', observation.reason);
      if (observation.is === 'away') return observation.notice ?? [];
      if (observation.is !== 'idle') return [];
      return notice(
        'awaiting-bootstrap',
        `${id} waits, since ${observation.reason}: start both with the same list`,
      );
    });
    const self = nodes.find(node => node.id === id);
    if (self !== undefined && members.length > 0 && !members.some(peer => this.#isListedBy(peer))) {
      const problem = `${id} is not a member of the cluster of ${members.join(', ')}`;
      const hint = `add it with ${addLearnerCommand(self)}`;
      return [notice('not-a-member', `${problem}: ${hint}`), ...notices];
    }
    const reason = this.#waitReason;
    if (reason === undefined) return notices;
    return [notice('awaiting-bootstrap', `${id} has no data, and ${reason}`), ...notices];
  }

  /** Why this node is waiting. It suggests bootstrapping only if no cluster exists or is known to have existed. */
  get #waitReason(): string | undefined {
    const members = this.#peersThatAre('member');
    if (members.length > 0) return `waits until ${members.join(', ')} can reach it`;
    const lost = this.#peersThatAre('lost');
    if (lost.length > 0) {
      const unknown = this.#peersThatAre('away', 'rejected');
      const hint =
        unknown.length > 0
          ? `bring back ${unknown.join(', ')}, which may have the only copy`
          : 'start the node that still has it, or create a new cluster if no node does';
      return `will not bootstrap a cluster, since ${lost.join(', ')} lost the data of an earlier one: ${hint} (see "Lost disks" in docs/guides/backup-and-restore.md)`;
    }
    const unreachable = this.#peersThatAre('away');
    if (unreachable.length === 0) return undefined;
    const [pronoun, their] = unreachable.length === 1 ? ['it', 'its'] : ['them', 'their'];
    const hint = `start ${pronoun}, or bootstrap without ${pronoun} (see raftline init --help)`;
    return `waits for ${unreachable.join(', ')}, since a new cluster could overwrite ${their} data: ${hint}`;
  }

  #peersThatAre(...kinds: readonly (PeerObservation['is'] | undefined)[]): string[] {
    return this.#peers.map(({ id }) => id).filter(id => kinds.includes(this.#observations.get(id)?.is));
  }
}

/**
 * Whether the member with this status may hold client writes. Entries beyond its commit index count too, because after a
 * restart it may not know yet that they are committed.
 */
export function hasClientData({ rev, log, commit }: Readonly<Record<string, unknown>>): boolean {
  return rev !== 0 || Number((log as Status['log'] | undefined)?.last) > Number(commit);
}
