import type { Timing } from '../../../src/raft/core.ts';
import type { RequestVote } from '../../../src/raft/messages.ts';
import type { ReplicaContext } from '../context.ts';

/** A member is out of reach if it has answered none of this many probes in a row. */
const MAX_MISSED_PROBES = 3;

/** A node of any version rejects a PreVote for term 0, and changes nothing. */
const PROBE: RequestVote = {
  type: 'request-vote',
  term: 0,
  pre: true,
  transfer: false,
  lastIndex: 0,
  lastTerm: 0,
};

type Context = Pick<ReplicaContext, 'state' | 'transport' | 'priorityOf'>;

/**
 * Tells which members a follower could serve if it became the leader.
 *
 * Followers send each other nothing, so a connection between two of them stays open although a firewall drops its
 * packets. A follower whose priority is above its leader's therefore probes the others once per election timeout.
 */
export class MemberReach {
  readonly #context: Context;
  readonly #electionTicks: number;
  /** Undefined unless this node is probing. It has the tick at which each member last answered. */
  #answeredAt: Map<string, number> | undefined;
  #ticks = 0;

  constructor(context: Context, { electionTicks }: Timing) {
    this.#context = context;
    this.#electionTicks = electionTicks;
  }

  /** The other members, apart from the leader. */
  get #followers(): readonly string[] {
    const { peers, leader } = this.#context.state;
    return peers.filter(id => id !== leader);
  }

  get unreached(): readonly string[] {
    return this.#followers.filter(id => !this.#context.transport.isUp(id) || this.#isSilent(id));
  }

  #isSilent(id: string): boolean {
    if (this.#answeredAt === undefined) return false;
    const answeredAt = this.#answeredAt.get(id) ?? Number.NEGATIVE_INFINITY;
    return this.#ticks - answeredAt > MAX_MISSED_PROBES * this.#electionTicks;
  }

  tick(): void {
    const { state, transport, priorityOf } = this.#context;
    if (
      state.leader === null ||
      priorityOf(state.id) <= priorityOf(state.leader) ||
      !state.quorum.has(state.id)
    ) {
      this.#answeredAt = undefined;
      this.#ticks = 0;
      return;
    }
    this.#answeredAt ??= new Map();
    if (this.#ticks % this.#electionTicks === 0) for (const id of this.#followers) transport.send(id, PROBE);
    this.#ticks += 1;
  }

  /** Any vote shows that messages pass in both directions. */
  onVote(from: string): void {
    this.#answeredAt?.set(from, this.#ticks);
  }
}
