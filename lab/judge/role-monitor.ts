import { Deadline } from './deadline.ts';
import { diagnoseNoLeader, diagnoseTwoLeaders } from './diagnosis.ts';
import { LIVENESS_TIMEOUT_MS, type ProgramCluster } from './program-cluster.ts';
import { describeState } from './recording.ts';
import { excerpt, Violation } from './violation.ts';

const POLL_INTERVAL_MS = 100;
const STATUS_TIMEOUT_MS = 1_000;
/** A node may report a term while it is still writing it to disk, but not for this long. */
const TERM_WRITE_TIMEOUT_MS = 3_000;

const STATUS_HINT =
  'Every node answers {"op":"status"} with a line such as {"ok":true,"role":"leader","term":1}.';

const ROLE_HINT = 'The roles are spelt "leader", "follower" and "candidate", in lower case.';
/** How languages print the constant of an enum: `Leader`, `LEADER`, `StateLeader`, `Role.LEADER`. */
const LEADER_SPELLING = /^(\w*(state|role))?[\W_]*leader\W*$/i;

export interface NodeStatus {
  readonly id: string;
  readonly role: string;
  readonly term: number;
}

interface ReportedTerm {
  readonly incarnation: number;
  readonly term: number;
  readonly durableBy: Deadline;
}

/**
 * Observes the nodes through `status`. With elections, every reply is checked against all earlier ones. So the judge
 * finds the leader here, and not with `Cluster.findLeader`, which trusts the replies.
 */
export class RoleMonitor {
  readonly #cluster: ProgramCluster;
  readonly #hasElections: boolean;
  readonly #leadersByTerm = new Map<number, string>();
  /** The highest term that each node has reported since it was last started. */
  readonly #latestTerms = new Map<string, ReportedTerm>();
  /** The term that each node must have on disk, and so must not fall below after a restart. */
  readonly #durableTerms = new Map<string, number>();
  /** Why a node's last `status` failed. */
  readonly #problems = new Map<string, string | undefined>();
  #lastLeaderTerm = 0;

  constructor(cluster: ProgramCluster, hasElections: boolean) {
    this.#cluster = cluster;
    this.#hasElections = hasElections;
  }

  /** The highest term that has had a leader. */
  get lastLeaderTerm(): number {
    return this.#lastLeaderTerm;
  }

  /** Polls every node until the check ends. */
  startPolling(): void {
    const pollForever = async (id: string) => {
      for (;;) await Promise.all([this.status(id), this.#cluster.sleep(POLL_INTERVAL_MS)]);
    };
    for (const id of this.#cluster.ids) void this.#cluster.background(pollForever(id));
  }

  /** Undefined if the node is down or does not answer. */
  async status(id: string): Promise<NodeStatus | undefined> {
    const node = this.#cluster.node(id);
    if (!node.isUp) return undefined;
    const { incarnation } = node;
    // Concurrent replies may overtake each other, so compare only with what was known before the request.
    const latest = this.#latestTerms.get(id);
    const isSameProcess = latest?.incarnation === incarnation;
    const minTerm = isSameProcess ? latest.term : (this.#durableTerms.get(id) ?? 0);
    const { ok, problem, line = '', fields } = await node.request({ op: 'status' }, STATUS_TIMEOUT_MS);
    if (!node.isUp || node.incarnation !== incarnation) return undefined;
    this.#problems.set(id, problem);
    if (!ok) return undefined;
    const { role, term } = fields;
    if (typeof role !== 'string' || (this.#hasElections && !Number.isSafeInteger(term))) {
      const missing = typeof role === 'string' ? 'an integer "term"' : 'a string "role"';
      const message = `${id} replied to status with ${excerpt(line)}, which lacks ${missing}`;
      throw new Violation('protocol', message, { hint: STATUS_HINT });
    }
    // A single node needs no leader, and the other roles only help the judge to choose its faults.
    if (role !== 'leader' && LEADER_SPELLING.test(role) && this.#cluster.ids.length > 1) {
      const message = `${id} reports the role ${excerpt(JSON.stringify(role))}, which must be spelt "leader"`;
      throw new Violation('protocol', message, { hint: ROLE_HINT });
    }
    const status = { id, role: excerpt(role), term: typeof term === 'number' ? term : 0 };
    this.#cluster.recording.setState(id, status.role, this.#hasElections ? status.term : undefined);
    if (role === 'leader') this.#lastLeaderTerm = Math.max(this.#lastLeaderTerm, status.term);
    if (!this.#hasElections) return status;
    if (status.term < minTerm) {
      const message = `${id} reported term ${minTerm}, and ${isSameProcess ? 'later' : 'after a restart'} term ${term}`;
      const hint = isSameProcess
        ? 'Adopt the term of a message only if it is later than currentTerm (§5.1).'
        : 'Write currentTerm to disk whenever it changes, also when a follower adopts it from a message, and before replying. Read it back at startup (Figure 2).';
      throw new Violation('terms', message, { hint });
    }
    if (!isSameProcess || status.term > latest.term)
      this.#latestTerms.set(id, {
        incarnation,
        term: status.term,
        durableBy: new Deadline(TERM_WRITE_TIMEOUT_MS),
      });
    else if (latest.durableBy.remainingMs === 0) this.expectDurable(id, status.term);
    if (role === 'leader') this.#onLeader(status);
    return status;
  }

  #onLeader({ id, term }: NodeStatus): void {
    const other = this.#leadersByTerm.get(term) ?? id;
    if (other !== id) {
      const diagnosis = diagnoseTwoLeaders(this.#cluster.recording, [other, id], term);
      throw new Violation('electionSafety', `${other} and ${id} were both leader in term ${term}`, {
        diagnosis,
      });
    }
    this.#leadersByTerm.set(term, id);
    this.expectDurable(id, term);
  }

  /** Notes that a node has led, voted or acknowledged entries in a term, so that a restart must not take it back. */
  expectDurable(id: string, term: number): void {
    this.#durableTerms.set(id, Math.max(term, this.#durableTerms.get(id) ?? 0));
  }

  /** Waits for the status of each of these nodes, which must be up, and resolves with their highest term. */
  async highestTerm(...ids: string[]): Promise<number> {
    const statuses = await Promise.all(ids.map(id => this.#cluster.waitFor(() => this.status(id))));
    const terms = statuses.flatMap(status => status?.term ?? []);
    if (terms.length === ids.length) return Math.max(...terms);
    throw new Violation('protocol', this.describeNodes(ids), { hint: STATUS_HINT });
  }

  /** Of these nodes, the one that claims to lead the latest term. */
  async findLeader(ids: readonly string[]): Promise<NodeStatus | undefined> {
    const statuses = await Promise.all(ids.map(id => this.status(id)));
    const leaders = statuses.flatMap(status => (status?.role === 'leader' ? [status] : []));
    return leaders.sort((a, b) => b.term - a.term)[0];
  }

  /** Waits for a leader among nodes that are able to have one. */
  async waitForLeader(ids: readonly string[], intervalMs?: number): Promise<NodeStatus> {
    const leader = await this.#cluster.waitFor(() => this.findLeader(ids), LIVENESS_TIMEOUT_MS, intervalMs);
    if (leader === undefined) throw this.noLeaderViolation(ids);
    return leader;
  }

  describeNodes(ids: readonly string[]): string {
    const states = ids.map(id => {
      const problem = this.#problems.get(id);
      const state = this.#cluster.recording.stateOf(id) ?? { role: 'down' };
      return problem === undefined
        ? `${id} is ${describeState(state)}`
        : `status failed at ${id} (${problem})`;
    });
    return states.join('; ');
  }

  noLeaderViolation(ids: readonly string[]): Violation {
    const message = `none of ${ids.join(', ')} became leader within ${LIVENESS_TIMEOUT_MS / 1_000} s: ${this.describeNodes(ids)}`;
    const lacksStatus = ids.every(id => this.#problems.get(id) !== undefined);
    if (lacksStatus) return new Violation('availability', message, { hint: STATUS_HINT });
    const diagnosis = diagnoseNoLeader(this.#cluster.recording, ids, this.#hasElections);
    return new Violation('availability', message, { diagnosis });
  }
}
