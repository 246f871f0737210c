import { LIVENESS_TIMEOUT_MS, type ProgramCluster } from './program-cluster.ts';
import { describeState } from './recording.ts';
import { excerpt, Violation } from './violation.ts';

const POLL_INTERVAL_MS = 100;
const STATUS_TIMEOUT_MS = 1_000;

const STATUS_HINT =
  'Every node answers {"op":"status"} with a line such as {"ok":true,"role":"leader","term":1}.';

export interface NodeStatus {
  readonly id: string;
  readonly role: string;
  readonly term: number;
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
  readonly #latestTerms = new Map<string, { readonly incarnation: number; readonly term: number }>();
  /** The last term in which each node led. A follower may report a term before it is durable, but a leader cannot. */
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
    const status = { id, role: excerpt(role), term: typeof term === 'number' ? term : 0 };
    this.#cluster.recording.setState(id, status.role, this.#hasElections ? status.term : undefined);
    if (role === 'leader') this.#lastLeaderTerm = Math.max(this.#lastLeaderTerm, status.term);
    if (!this.#hasElections) return status;
    if (status.term < minTerm) {
      const message = `${id} reported term ${minTerm}, and ${isSameProcess ? 'later' : 'after a restart'} term ${term}`;
      const hint =
        'Only ever raise currentTerm, and write it to disk before sending any message of that term.';
      throw new Violation('terms', message, { hint });
    }
    this.#latestTerms.set(id, { incarnation, term: status.term });
    if (role === 'leader') this.#onLeader(status);
    return status;
  }

  #onLeader({ id, term }: NodeStatus): void {
    const other = this.#leadersByTerm.get(term) ?? id;
    if (other !== id) {
      const hint =
        'A node votes once per term, and writes votedFor to disk before it replies. A candidate counts each voter once, and only votes of its current term. A leader that adopts a later term becomes a follower.';
      throw new Violation('electionSafety', `${other} and ${id} were both leader in term ${term}`, { hint });
    }
    this.#leadersByTerm.set(term, id);
    this.#durableTerms.set(id, Math.max(term, this.#durableTerms.get(id) ?? 0));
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

  noLeaderViolation(ids: readonly string[]): Violation {
    const states = ids.map(id => {
      const problem = this.#problems.get(id);
      const state = this.#cluster.recording.stateOf(id) ?? { role: 'down' };
      return problem === undefined
        ? `${id} is ${describeState(state)}`
        : `status failed at ${id} (${problem})`;
    });
    const message = `none of ${ids.join(', ')} became leader within ${LIVENESS_TIMEOUT_MS / 1_000} s: ${states.join('; ')}`;
    const lacksStatus = ids.every(id => this.#problems.get(id) !== undefined);
    return new Violation('availability', message, lacksStatus ? { hint: STATUS_HINT } : {});
  }
}
