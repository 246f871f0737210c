import type { Reply } from '../shared/line-client.ts';
import { pause } from './caller.ts';
import type { World } from './world.ts';

/** Milliseconds that one request may take, and between two requests. */
const TIMEOUT = 2_000;
const BETWEEN = 100;

/** Changes the members of a cluster. It repeats each change until it succeeds, because faults may prevent it for a time. */
export class Members {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** Makes these nodes the voters. Returns false if `isOver` says so first. */
  async vote(voters: readonly string[], isOver: () => boolean): Promise<boolean> {
    while (!isOver()) {
      const members = await this.#known();
      const missing = voters.filter(id => !members.includes(id));
      for (const id of missing) await this.#add(id);
      const answer = await this.#ask({ op: 'change-membership', members: voters });
      if (answer?.ok) return true;
      await pause(BETWEEN);
    }
    return false;
  }

  /** Makes these nodes the voters, and all others learners. */
  async settle(voters: readonly string[], patience: number): Promise<boolean> {
    const end = performance.now() + patience;
    const isOver = () => performance.now() > end;
    if (!(await this.vote(voters, isOver))) return false;
    while (!isOver()) {
      const members = await this.#known();
      const missing = this.#world.ids.filter(id => !members.includes(id));
      if (missing.length === 0) return true;
      for (const id of missing) await this.#add(id);
    }
    return false;
  }

  /** Removes a node. Returns false if it is not certain that the node is removed. */
  async remove(id: string): Promise<boolean> {
    const answer = await this.#ask({ op: 'remove-node', node: id });
    return answer?.ok === true;
  }

  async #add(id: string): Promise<void> {
    const { address } = this.#world.node(id);
    const answer = await this.#ask({ op: 'add-learner', node: { id, address } });
    // The node is still a member, but has lost its data. It can only come back as a new node.
    if (answer?.error?.code === 'CLUSTER_MISMATCH') await this.remove(id);
  }

  /** The ids of the members, from the leader; empty without a leader. */
  async #known(): Promise<string[]> {
    const answer = await this.#ask({ op: 'members' });
    return (answer?.members ?? []).map((member: { id: string }) => member.id);
  }

  /** Sends a request to the leader, if there is one. */
  async #ask(request: {
    readonly op: string;
    readonly [field: string]: unknown;
  }): Promise<Reply | undefined> {
    const leader = await this.#world.look();
    if (leader === undefined) {
      await pause(BETWEEN);
      return undefined;
    }
    return this.#world.ask(leader, { ...request, timeout: TIMEOUT });
  }
}
