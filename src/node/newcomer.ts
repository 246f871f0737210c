import { clusterOf } from '../disk/data-directory.ts';
import { lostData, soleFounderHint } from '../peers/handshake.ts';
import type { Clock, Timer } from '../ports/clock.ts';
import type { AskStatus } from '../replica/membership.ts';
import type { NodeAddress } from '../wire/address.ts';
import type { Outcome } from '../wire/reply.ts';
import type { MemberStatus, Status } from '../wire/status.ts';

/** Milliseconds that the other nodes have to answer. */
const TIMEOUT = 1_500;
/** Milliseconds between two rounds of questions. The pause doubles after each round, up to the longest. */
const FIRST_PAUSE = 25;
const LONGEST_PAUSE = 1_000;
/** Milliseconds after which it is worth a line in the log that this node still waits. Others may be starting, too. */
const GRACE = 3_000;

/** What the last answer of another node in `--nodes` showed. */
type Sight =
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

export interface NewcomerOptions {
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
  readonly ask: AskStatus;
  readonly clock: Clock;
  /** Begins the cluster of `--nodes`. `peers`: the data-directory ids of the other nodes, as far as they are known. */
  readonly begin: (peers: Readonly<Record<string, string>>) => void;
  /** This node has lost its data: writes that to the disk. False if the disk is full. */
  readonly noteLoss: () => boolean;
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
export class Newcomer {
  readonly #options: NewcomerOptions;
  readonly #others: readonly NodeAddress[];
  /** The id of the cluster that begins with `--nodes`. */
  readonly #cluster: string | undefined;
  readonly #sights = new Map<string, Sight>();
  /** Members that have called this node, and have never met it before. */
  readonly #unmet = new Set<string>();
  /** Nodes that had data when they answered. If one of them is empty later, it has lost that data. */
  readonly #hadData = new Set<string>();
  #isLost: boolean;
  #isLossNoted: boolean;
  #pause = FIRST_PAUSE;
  #timer: Timer | undefined;
  #isStopped = false;
  #isReleased = false;
  readonly #since: number;

  constructor(options: NewcomerOptions) {
    const { id, nodes, isLost } = options;
    this.#options = options;
    this.#others = nodes?.filter(node => node.id !== id) ?? [];
    this.#cluster = nodes && clusterOf(nodes);
    this.#isLost = isLost;
    this.#isLossNoted = isLost;
    this.#since = options.clock.now();
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether this node has waited for so long that the operator should know. */
  get isOverdue(): boolean {
    return this.#options.clock.now() - this.#since >= GRACE;
  }

  /**
   * Whether this node may become a member at any moment. Clients then wait for it; otherwise they go on to another node.
   * While a cluster works without this node, they wait only for a short time.
   */
  get mayJoinSoon(): boolean {
    if (this.#isLost || this.#cluster === undefined) return false;
    return this.#others.every(({ id }) => {
      const sight = this.#sights.get(id);
      if (sight?.is === 'member') return !(this.isOverdue && sight.hasLeader) && this.#isListedBy(id);
      return sight === undefined || sight.is === 'ready' || sight.is === 'away';
    });
  }

  /** Whether `--nodes` lists only this node. */
  get isAlone(): boolean {
    return this.#cluster !== undefined && this.#others.length === 0;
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
    if (this.#cluster !== undefined) this.#look();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.stop();
  }

  #look(): void {
    let open = this.#others.length;
    if (open === 0) this.#decide();
    for (const node of this.#others) {
      this.#options.ask(node, TIMEOUT, status => {
        if (this.#isStopped) return;
        const sight = this.#sightOf(node, status);
        this.#sights.set(node.id, sight);
        if (sight.is === 'member' && sight.hasData) this.#hadData.add(node.id);
        open -= 1;
        if (open === 0) this.#decide();
      });
    }
  }

  /** All other nodes have been asked. */
  #decide(): void {
    const { clock, delayMs } = this.#options;
    const remainingMs = this.#since + delayMs - clock.now();
    if (this.#mayBegin && remainingMs <= 0) this.#begin();
    if (this.#isStopped) return;
    this.#options.onChange();
    const pause = remainingMs > 0 ? Math.min(this.#pause, Math.ceil(remainingMs)) : this.#pause;
    this.#timer = clock.after(pause, () => this.#look());
    this.#pause = Math.min(2 * this.#pause, LONGEST_PAUSE);
  }

  #begin(): void {
    const peers = [...this.#sights].flatMap(([id, sight]) =>
      sight.is === 'ready' ? [[id, sight.instance] as const] : [],
    );
    this.#options.begin(Object.fromEntries(peers));
  }

  #sightOf({ id, address }: NodeAddress, status: Outcome): Sight {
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
      const why = `the node at ${address} is ${node}, not ${id}: start all nodes with the same, correct list`;
      return { is: 'rejected', why };
    }
    if (role !== 'uninitialised') {
      return {
        is: 'member',
        cluster: String(cluster),
        hasData: hasDataIn(status),
        hasLeader: leader !== null,
        members: members.map(member => member.id),
      };
    }
    if (lost === true || this.#hadData.has(id)) return { is: 'lost' };
    if (members.length > 0 && clusterOf(members) === this.#cluster && typeof instance === 'string')
      return { is: 'ready', instance };
    const why = members.length === 0 ? 'was started without --nodes' : 'was started with other --nodes';
    return { is: 'idle', why: `${id} ${why}` };
  }

  get #mayBegin(): boolean {
    const { nodes = [], comparesDirectories } = this.#options;
    if (this.#isLost) return false;
    // Without data-directory ids, nobody can tell whether this node is new. But a majority with data is enough.
    const isWitness = (id: string) =>
      comparesDirectories ? this.#unmet.has(id) : this.#memberAt(id)?.cluster === this.#cluster;
    if (this.#others.filter(({ id }) => isWitness(id)).length * 2 > nodes.length) return true;
    return this.#others.every(({ id }) => {
      // A member that has never met another node can have committed nothing.
      const isAlone = this.#unmet.has(id) && this.#memberAt(id)?.hasData === false;
      return this.#sights.get(id)?.is === 'ready' || isAlone;
    });
  }

  /** Whether another node has this one in its cluster, as far as it tells. */
  #isListedBy(other: string): boolean {
    return this.#memberAt(other)?.members?.includes(this.#options.id) !== false;
  }

  #memberAt(id: string) {
    const sight = this.#sights.get(id);
    return sight?.is === 'member' ? sight : undefined;
  }

  /**
   * A member of a cluster has called this node. `knows`: the data-directory id with which it knows this node, if it has
   * met it.
   */
  called({ cluster, from, knows }: { cluster: string; from: string; knows: string | undefined }): void {
    const { instance, comparesDirectories } = this.#options;
    const isFounder = this.#others.some(({ id }) => id === from);
    const isOtherCluster = isFounder && knows === undefined && cluster !== this.#cluster;
    if (comparesDirectories && (isOtherCluster || (knows !== undefined && knows !== instance))) this.#lose();
    if (this.#isLost || !isFounder || cluster !== this.#cluster) return;
    if (comparesDirectories && knows === undefined) this.#unmet.add(from);
    if (knows === instance || this.#mayBegin) this.#begin();
  }

  #lose(): void {
    const wasLost = this.#isLost;
    this.#isLost = true;
    if (!this.#isLossNoted) this.#isLossNoted = this.#options.noteLoss();
    if (!wasLost) this.#options.onChange();
  }

  /**
   * This node had lost its data, and its cluster has removed it since. So it may join again as a new member: votes that
   * it has forgotten no longer count.
   */
  get mayRejoin(): boolean {
    // The cluster lists this node again as soon as it has asked to join, and a moment before it is called.
    this.#isReleased ||= this.#isLost && this.#isMissing;
    return this.#isReleased;
  }

  /** Whether the other nodes follow a leader, and none of them has this node as a member. */
  get #isMissing(): boolean {
    const members = this.#others.flatMap(({ id }) => this.#memberAt(id) ?? []);
    const led = members.filter(({ hasLeader, members: all }) => hasLeader && all !== undefined);
    return led.length > 0 && led.every(({ members: all = [] }) => !all.includes(this.#options.id));
  }

  /** What this node waits for, and why, as text for an operator; undefined for a node that waits to be told. */
  get notice(): string | undefined {
    const { id } = this.#options;
    if (this.#isLost) return this.isAlone ? `${lostData(id)}; ${soleFounderHint(id)}` : lostData(id);
    return [...this.#obstacles()].join('; ') || undefined;
  }

  /** Why this node does not begin the cluster of its `--nodes`, and what to do. */
  *#obstacles(): Generator<string> {
    const { id, nodes = [] } = this.#options;
    const whose = (is: Sight['is']) => this.#others.filter(other => this.#sights.get(other.id)?.is === is);
    const away = whose('away').map(other => other.id);
    const lost = whose('lost').map(other => other.id);
    const members = whose('member').map(other => other.id);
    const isMember = members.some(other => this.#isListedBy(other));
    if (away.length > 0) {
      const [them, their] = away.length === 1 ? ['it', 'its'] : ['them', 'their'];
      const words = `${id} has no data, and waits for ${away.join(', ')}, since a new cluster could outvote ${their} data`;
      yield `${words}: start ${them}, or begin without ${them} as raftline init --help says`;
    }
    for (const sight of this.#sights.values()) {
      if (sight.is === 'rejected') yield sight.why;
      if (sight.is === 'idle') yield `${id} waits, since ${sight.why}: start both with the same list`;
    }
    if (members.length > 0 && !isMember) {
      const address = nodes.find(node => node.id === id)?.address;
      const words = `${id} is not a member of the cluster of ${members.join(', ')}`;
      yield `${words}: add it with raftline add-learner --node ${id}=${address}`;
    } else if (members.length > 0)
      yield `${id} has no data, and waits until ${members.join(', ')} can reach it`;
    else if (lost.length > 0) {
      const words = `${id} has no data, and begins no cluster, since ${lost.join(', ')} lost that of an earlier one`;
      yield `${words}: start the node that still has it; if there is none, begin anew as raftline init --help says`;
    }
  }
}

/** Whether a member has changes of clients. After a restart, it may not know yet which of its entries are committed. */
export function hasDataIn({ rev, log, commit }: Readonly<Record<string, unknown>>): boolean {
  return rev !== 0 || Number((log as Status['log'] | undefined)?.last) > Number(commit);
}
