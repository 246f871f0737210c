import type { StatusReply } from '../../client/results.ts';
import { OPS } from '../../src/wire/ops.ts';
import { tolerableFailures } from '../../src/wire/status.ts';
import { formatCount } from '../program/output.ts';
import { hasLostData, type MemberProbe, mismatchOf, noticesOf, statusOf } from './member-probes.ts';

const LAG_WARNING_ENTRIES = 1_000;
/** Shorter than the wait for a member, so that such a heartbeat was sent while the leader did not answer this machine. */
const RECENT_HEARTBEAT_MS = 750;
const NO_TOLERANCE_NOTE = ': the cluster cannot tolerate another failure';
export const SINGLE_NODE_FINDING =
  'This is a single node with one copy of the data: no other node can take over when it fails.';

/** The health of a cluster as seen from this machine, given the status of one node (the seed) and of its members. */
export class ClusterHealth {
  /** The responding leader with the highest term. An earlier leader may not know yet that it was replaced. */
  readonly leader: StatusReply | undefined;
  readonly #seed: StatusReply;
  readonly #probes: readonly MemberProbe[];
  /** The members that responded and have the expected identity. */
  readonly #responding: readonly StatusReply[];
  /**
   * The id of the leader. If this client cannot read the leader's status, the id is taken from the seed, which is
   * reliable because a leader without a majority steps down.
   */
  readonly #leaderId: string | undefined;
  readonly #voters: { readonly total: number; readonly reachable: number; readonly needed: number };
  /** Whether a linearizable read has just succeeded, if one was tried. That outranks what the nodes have noticed. */
  readonly #hasQuorum: boolean | undefined;

  constructor(seed: StatusReply, probes: readonly MemberProbe[], hasQuorum?: boolean) {
    this.#hasQuorum = hasQuorum;
    this.#seed = seed;
    this.#probes = probes;
    const expected = probes.filter(probe => mismatchOf(seed, probe) === undefined);
    this.#responding = expected.flatMap(probe => statusOf(probe) ?? []);
    this.leader = this.#responding.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term)[0];
    const isDenied = this.#idsThatAre('denied').some(id => id === seed.leader?.id);
    this.#leaderId = this.leader?.node ?? (isDenied || this.#seedHearsLeader ? seed.leader?.id : undefined);
    const total = probes.filter(isVoter).length;
    const reachable = expected.filter(probe => isVoter(probe) && probe.is !== 'unreachable').length;
    this.#voters = { total, reachable, needed: majorityOf(total) };
  }

  /** `degraded`: writes commit, but there is a problem. */
  get state(): 'healthy' | 'degraded' | 'unavailable' {
    if (!this.#isAvailable) return 'unavailable';
    return this.#seed.role === 'single' || this.#problems.length === 0 ? 'healthy' : 'degraded';
  }

  /** A sentence for each problem and its effect, or a sentence stating that the cluster is healthy. */
  get findings(): string[] {
    if (this.#seed.role === 'single') return [SINGLE_NODE_FINDING];
    const problems = this.#problems;
    const sentences =
      problems.length > 0
        ? [...problems, ...this.#levelHold(), ...this.#denials()]
        : [...this.#healthySummary()];
    return sentences.map(sentence => `${sentence}.`);
  }

  /**
   * Whether a leader is in contact with a majority and can commit. Also false if a member's address belongs to a second
   * cluster with data, which the operator must resolve.
   */
  get #isAvailable(): boolean {
    const { leader } = this;
    const { role } = this.#seed;
    if (role === 'single') return true;
    if (role === 'uninitialised' || this.#conflictingNodes.length > 0) return false;
    if (isCommitStalled(leader ?? this.#seed)) return false;
    const isMajorityReachable = this.#voters.reachable >= this.#voters.needed;
    if (leader === undefined)
      return this.#seedHearsLeader || (this.#leaderId !== undefined && isMajorityReachable);
    const canCommit = tolerableFailures(leader.members) >= this.#stuckVoters(leader).length;
    return canCommit && (isMajorityReachable || this.#reachesMajority(leader));
  }

  #reachesMajority(leader: StatusReply): boolean {
    return this.#hasQuorum ?? hasHeardMajority(leader);
  }

  /** Whether the leader gives this machine no status, but still sends heartbeats, and so has a majority. */
  get #seedHearsLeader(): boolean {
    const { stage, leader, silence = Number.POSITIVE_INFINITY } = this.#seed;
    // The fixed leader of earlier stages never steps down.
    if (this.leader !== undefined || stage < OPS['transfer-leader'].stage) return false;
    const isHeard = this.#hasQuorum ?? silence < RECENT_HEARTBEAT_MS;
    return this.#idsThatAre('unreachable').some(id => id === leader?.id) && isHeard;
  }

  get #problems(): string[] {
    const { leader } = this;
    const seed = this.#seed;
    if (seed.role === 'uninitialised') return [...this.#uninitialisedProblems()];
    if (seed.removed === true) return ownProblems(seed, 'was removed from its cluster');
    return [
      ...this.#memberProblems(),
      ...this.#splitBrain(),
      ...this.#notices(),
      ...this.#quorumProblems(),
      ...(leader === undefined ? [] : this.#leaderProblems(leader)),
      ...(this.#leaderId === undefined && !this.#mayHaveUnseenMajority
        ? ['There is no leader among the reachable members: writes are blocked until one is elected']
        : []),
      ...this.#divergences(),
    ];
  }

  *#healthySummary(): Generator<string> {
    const count = this.#probes.length;
    // Scripts match this line.
    yield `All is well: ${count === 1 ? 'the only member answers' : `all ${count} members answer`}, and ${this.#leaderId} leads`;
    yield* this.#levelHold();
    yield* this.#denials();
    const { total } = this.#voters;
    if (total <= 2)
      yield `With ${total === 1 ? 'one voter' : 'two voters'}, a single failure stops writes. A cluster of three voters tolerates one failure`;
  }

  *#denials(): Generator<string> {
    const denial = this.#probes.find(probe => probe.is === 'denied');
    // `#uninitialisedProblems` already names these members.
    if (denial !== undefined && this.#seed.role !== 'uninitialised')
      yield `The status of ${this.#idsThatAre('denied').join(', ')} cannot be read from this machine: ${denial.reason}`;
  }

  /** Reports a held feature level and the operations that it blocks. */
  *#levelHold(): Generator<string> {
    const { level, hold } = this.#responding.find(status => status.hold !== undefined) ?? {};
    if (hold === undefined) return;
    const since = new Date(hold.since).toISOString().replace('T', ' ').slice(0, 16);
    const disabledNote = hold.refused.length === 0 ? '' : `. Disabled until then: ${hold.refused.join(', ')}`;
    yield `The feature level has been held at ${level} since ${since} UTC, so the upgrade can be rolled back. Release it with raftline hold-level off${disabledNote}`;
  }

  /** Explains what an uninitialised seed is waiting for, and which members have data. */
  *#uninitialisedProblems(): Generator<string> {
    yield* ownProblems(this.#seed, 'belongs to no cluster yet: send it init, or start it with --nodes');
    const members = this.#probes.flatMap(probe => {
      const { id, address } = probe.member;
      const hint = `see raftline status --address ${address}`;
      if (probe.is === 'denied') return `${id} is a member of a cluster: ${hint}`;
      return probe.is === 'responding' && probe.status.cluster !== null
        ? `${describeData(probe.status)}: ${hint}`
        : [];
    });
    yield* members;
    const unreachable = this.#idsThatAre('unreachable');
    if (this.#seed.lost === true && members.length === 0 && unreachable.length > 0)
      yield `Start ${unreachable.join(', ')}, which may have the only copy of the data, and must not be emptied`;
  }

  *#memberProblems(): Generator<string> {
    for (const probe of this.#probes) {
      const { id, address } = probe.member;
      const { node, cluster } = statusOf(probe) ?? {};
      const mismatch = mismatchOf(this.#seed, probe);
      if (probe.is === 'unreachable') yield `${id} does not answer: ${probe.reason}`;
      else if (mismatch === 'another node')
        yield `${address} is configured for ${id}, but ${node} responds there`;
      else if (mismatch === 'another cluster')
        yield `${id} belongs to another cluster (${cluster}), so its vote does not count`;
      else if (mismatch === 'removed') yield `${id} reports that it was removed from the cluster`;
      else if (noticesOf(probe).length > 0) continue;
      else if (mismatch === 'no cluster') yield `${id} belongs to no cluster yet`;
      else if (mismatch === 'no data') yield `${id} has not received the data of this cluster yet`;
    }
  }

  /** The nodes at members' addresses that hold data of another cluster. */
  get #conflictingNodes(): StatusReply[] {
    return this.#probes
      .filter(probe => mismatchOf(this.#seed, probe) === 'another cluster')
      .flatMap(probe => statusOf(probe) ?? [])
      .filter(hasData);
  }

  /** Only the operator can decide which of two clusters to keep. */
  *#splitBrain(): Generator<string> {
    const others = this.#conflictingNodes;
    if (others.length === 0) return;
    const summary = [this.#seed, ...others].map(describeData).join('. ');
    yield `There are two clusters, and each may have data that the other lacks. ${summary}. Keep every data directory, and choose one cluster (see raftline recover --help)`;
  }

  /** The notices of all members, without duplicates. */
  #notices(): Set<string> {
    const notices = this.#probes.flatMap(probe => {
      const mismatch = mismatchOf(this.#seed, probe);
      return mismatch === undefined || mismatch === 'no cluster' || mismatch === 'no data'
        ? noticesOf(probe)
        : [];
    });
    // A `lost-data` notice advises removing the node, which needs a leader. `#recoveryAdvice` replaces it.
    const relevant = this.#needsRecovery ? notices.filter(({ code }) => code !== 'lost-data') : notices;
    return new Set(relevant.map(({ message }) => message));
  }

  get #lostVoters(): string[] {
    return this.#probes.filter(probe => isVoter(probe) && hasLostData(probe)).map(({ member }) => member.id);
  }

  /** Whether so many voters have lost their data that the others cannot elect a leader. */
  get #needsRecovery(): boolean {
    return this.leader === undefined && this.#voters.total - this.#lostVoters.length < this.#voters.needed;
  }

  get #recoveryAdvice(): string {
    const { node } = this.#seed;
    const lost = this.#lostVoters;
    const [have, rejoin] = lost.length === 1 ? ['has lost its', 'rejoins'] : ['have lost their', 'rejoin'];
    const unreachable = this.#idsThatAre('unreachable');
    return [
      `${lost.join(', ')} ${have} data, so no leader can be elected`,
      `${node} still has the data: do not empty its directory`,
      ...(unreachable.length === 0
        ? []
        : [`First start ${unreachable.join(', ')}, which may have newer data`]),
      `To continue with the data of ${node}, stop it, run raftline recover --data DIR --survivor on its directory, and start it again`,
      `${lost.join(', ')} then ${rejoin}`,
    ].join('. ');
  }

  get #unresolvedVoters(): string[] {
    return this.#probes
      .filter(probe => isVoter(probe) && probe.is === 'unreachable' && probe.isUnresolved)
      .map(({ member }) => member.id);
  }

  /** A voter whose name does not resolve was never asked. Open connections between nodes outlast a DNS outage. */
  get #mayHaveUnseenMajority(): boolean {
    const { reachable, needed } = this.#voters;
    return reachable < needed && reachable + this.#unresolvedVoters.length >= needed;
  }

  #quorumProblems(): string[] {
    const { leader } = this;
    const { total, reachable, needed } = this.#voters;
    if (this.#needsRecovery) return [this.#recoveryAdvice];
    if (reachable === total) return [];
    const count = `${reachable} of ${formatCount(total, 'voter')} ${reachable === 1 ? 'answers' : 'answer'}`;
    const isStalled = leader !== undefined && isCommitStalled(leader);
    if (reachable >= needed) return [reachable === needed && !isStalled ? count + NO_TOLERANCE_NOTE : count];
    if (this.#seedHearsLeader)
      return [
        `Only ${count} from this machine, but ${this.#seed.node} still hears from the leader ${this.#leaderId}, so a majority is running`,
      ];
    if (leader === undefined || !this.#reachesMajority(leader))
      return [
        this.#mayHaveUnseenMajority
          ? `Only ${count}, but this machine cannot resolve ${this.#unresolvedVoters.join(', ')}, so the cluster may still commit writes. Check DNS and whether those nodes run, or ask one of them with raftline status --address IP:PORT`
          : `Only ${count}, and ${needed} are needed: writes and linearizable reads are blocked. If the others are permanently lost, see raftline recover --help`,
      ];
    const note = isStalled
      ? ''
      : `, but the leader ${leader.node} reaches a majority, so writes still commit`;
    return [`Only ${count} from this machine${note}`];
  }

  /** The responding members that do not follow the leader, are partitioned from it, are stuck, or lag behind. */
  *#leaderProblems(leader: StatusReply): Generator<string> {
    for (const { node, leader: known } of this.#responding) {
      if (known?.id === leader.node) continue;
      const view = known === null ? 'has no leader' : `considers ${known.id} the leader`;
      yield `${node} ${view}, but ${leader.node} is the leader of term ${leader.term}`;
    }
    const responding = leader.members.filter(({ id }) => this.#responding.some(({ node }) => node === id));
    const tolerance = tolerableFailures(leader.members);
    const silent = responding.filter(({ active }) => active === false).map(({ id }) => id);
    if (silent.length > 0) {
      const problem = `The leader ${leader.node} gets no response from ${silent.join(', ')}, which this machine can reach`;
      if (tolerance < 0) yield `${problem}: without a majority, writes and linearizable reads are blocked`;
      else yield tolerance === 0 ? problem + NO_TOLERANCE_NOTE : problem;
    }
    const stuck = this.#stuckVoters(leader);
    // The notice of a leader that cannot commit already names the stuck voters.
    if (stuck.length > 0 && stuck.length >= tolerance && !isCommitStalled(leader)) {
      const effect = stuck.length === tolerance ? NO_TOLERANCE_NOTE : ': the cluster cannot commit writes';
      yield `${stuck.join(', ')} ${stuck.length === 1 ? 'does' : 'do'} not count towards the majority${effect}`;
    }
    for (const { id, lag = 0 } of responding)
      if (lag > LAG_WARNING_ENTRIES)
        yield `${id} is ${formatCount(lag, 'entry', 'entries')} behind the leader`;
  }

  /**
   * The voters that respond to the leader but persist no entries. A voter may report its stalled disk before the leader
   * has noticed it.
   */
  #stuckVoters({ members }: StatusReply): string[] {
    const hasStalledDisk = (id: string) =>
      this.#responding.some(({ node, stalled }) => node === id && stalled?.includes('disk'));
    return members
      .filter(
        ({ id, role, active, stuck }) =>
          role === 'voter' && active !== false && (stuck || hasStalledDisk(id)),
      )
      .map(({ id }) => id);
  }

  /**
   * Reports members whose state hashes differ at the same applied index, which must never happen. Members at different
   * indexes cannot be compared.
   */
  *#divergences(): Generator<string> {
    const hashesByAppliedIndex = new Map<number, Map<string, string[]>>();
    for (const { node, applied, hash } of this.#responding) {
      if (hash === undefined) continue;
      const nodesByHash = hashesByAppliedIndex.get(applied) ?? new Map<string, string[]>();
      hashesByAppliedIndex.set(applied, nodesByHash.set(hash, [...(nodesByHash.get(hash) ?? []), node]));
    }
    for (const [applied, nodesByHash] of hashesByAppliedIndex) {
      const [largestGroup = [], ...others] = [...nodesByHash.values()].sort((a, b) => b.length - a.length);
      for (const ids of others)
        yield `The state of ${ids.join(', ')} has diverged from that of ${largestGroup.join(', ')} at or before entry ${applied}: copy each data directory first, then compare them with raftline log --data DIR`;
    }
  }

  #idsThatAre(kind: MemberProbe['is']): string[] {
    return this.#probes.filter(probe => probe.is === kind).map(({ member }) => member.id);
  }
}

/** The messages of a node's notices or, if it has none, its name followed by `fallback`. */
function ownProblems(status: StatusReply, fallback: string): string[] {
  const messages = (status.notices ?? []).map(({ message }) => message);
  return messages.length > 0 ? messages : [`${status.node} ${fallback}`];
}

function describeData({ node, cluster, origin, rev, keys }: StatusReply): string {
  const originNote = origin === undefined ? '' : `, origin ${origin}`;
  return `${node} has revision ${rev} and ${formatCount(keys, 'key')} of cluster ${cluster}${originNote}`;
}

/** Also checks the log, because a restarted node may not know yet which of its entries are committed. */
function hasData({ rev, log, commit }: StatusReply): boolean {
  return rev > 0 || log.last > commit;
}

/** Whether the leader has recently heard from a majority. That outranks what this machine can reach. */
function hasHeardMajority({ node, members }: StatusReply): boolean {
  const voters = members.filter(({ role }) => role === 'voter');
  return (
    voters.filter(({ id, active }) => id === node || active === true).length >= majorityOf(voters.length)
  );
}

function isCommitStalled({ stalled }: StatusReply): boolean {
  return stalled?.includes('commit') === true;
}

function isVoter({ member }: MemberProbe): boolean {
  return member.role === 'voter';
}

function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}
