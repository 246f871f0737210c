import { setTimeout as pause } from 'node:timers/promises';
import type { Reply } from '../shared/line-client.ts';
import type { LineRequest } from './node-connection.ts';

interface Cluster {
  readonly ids: readonly string[];
  node(id: string): { readonly address: string };
  findLeader(): Promise<string | undefined>;
  request(id: string, request: LineRequest): Promise<Reply | undefined>;
}

const REQUEST_TIMEOUT_MS = 2_000;
const RETRY_INTERVAL_MS = 100;

/** Drives membership changes, and retries each until it succeeds, because faults may delay it. */
export class MembershipDriver {
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Makes these nodes the voters. Returns false if `shouldStop` returns true first. */
  async setVoters(voters: readonly string[], shouldStop: () => boolean): Promise<boolean> {
    while (!shouldStop()) {
      const members = await this.#fetchMemberIds();
      const missing = voters.filter(id => !members.includes(id));
      for (const id of missing) await this.#addLearner(id);
      const reply = await this.#requestAtLeader({ op: 'change-membership', members: voters });
      if (reply?.ok) return true;
      await pause(RETRY_INTERVAL_MS);
    }
    return false;
  }

  /** Makes these nodes the voters, and all others learners. */
  async settle(voters: readonly string[], timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    const shouldStop = () => performance.now() > deadline;
    if (!(await this.setVoters(voters, shouldStop))) return false;
    while (!shouldStop()) {
      const members = await this.#fetchMemberIds();
      const missing = this.#cluster.ids.filter(id => !members.includes(id));
      if (missing.length === 0) return true;
      for (const id of missing) await this.#addLearner(id);
    }
    return false;
  }

  /** Removes a node. Returns false if it is not certain that the node is removed. */
  async remove(id: string): Promise<boolean> {
    const reply = await this.#requestAtLeader({ op: 'remove-node', node: id });
    return reply?.ok === true;
  }

  async #addLearner(id: string): Promise<void> {
    const { address } = this.#cluster.node(id);
    const reply = await this.#requestAtLeader({ op: 'add-learner', node: { id, address } });
    // The node is still a member, but has lost its data. It can only come back as a new node.
    if (reply?.error?.code === 'CLUSTER_MISMATCH') await this.remove(id);
  }

  /** The ids of the members, from the leader; empty without a leader. */
  async #fetchMemberIds(): Promise<string[]> {
    const reply = await this.#requestAtLeader({ op: 'members' });
    return (reply?.members ?? []).map((member: { id: string }) => member.id);
  }

  async #requestAtLeader(request: LineRequest): Promise<Reply | undefined> {
    const leader = await this.#cluster.findLeader();
    if (leader === undefined) {
      await pause(RETRY_INTERVAL_MS);
      return undefined;
    }
    return this.#cluster.request(leader, { ...request, timeout: REQUEST_TIMEOUT_MS });
  }
}
