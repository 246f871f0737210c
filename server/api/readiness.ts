import type { Outcome } from '../../src/wire/reply.ts';
import { type Stall, type Status, tolerableFailures } from '../../src/wire/status.ts';
import type { Frontend } from '../net/frontend.ts';
import type { RaftService } from '../net/raft-service.ts';
import { ownResponder, type Service } from '../ports/requests.ts';

/** Health checks need no login, so they get these short reasons instead of the `notice` of the node. */
const STALL_REASONS: Readonly<Record<Stall, (node: string) => string>> = {
  disk: node => `the disk of ${node} is stalled or full`,
  apply: node => `${node} does not apply committed entries`,
  replication: node => `replication to ${node} makes no progress`,
  commit: () => 'the cluster cannot commit writes',
};

/** The stalls that no other node can cause. */
const OWN_STALLS: readonly Stall[] = ['disk', 'apply'];

/** The current status of this node. The request carries a node identity, so that it needs no login. */
export function localStatus(service: Service): Status {
  let status: Outcome | undefined;
  const reply = (outcome: Outcome) => {
    status = outcome;
  };
  const origin = { is: 'client', identity: { node: '' } } as const;
  service.execute(
    { op: 'status' },
    { ...ownResponder({ deadline: Number.POSITIVE_INFINITY, reply }), origin },
  );
  return status as unknown as Status;
}

type Server = Pick<Frontend, 'service' | 'isStopping'>;

/**
 * A node is ready if it can serve a linearizable read, and is not stopping. The health checks of all protocols share this
 * definition. The cause may lie with other nodes, so being unready is no reason to restart this node.
 */
export class Readiness {
  readonly #server: Server;
  readonly #service: RaftService;
  /** Concurrent checks share one read, since anybody may send them. */
  #read: Promise<unknown> | undefined;

  constructor(server: Server) {
    this.#server = server;
    this.#service = server.service;
  }

  /** Resolves with why this node should not receive traffic, or with undefined if it is ready. */
  async check(): Promise<string | undefined> {
    const status = localStatus(this.#service);
    const problem = this.#server.isStopping ? `${status.node} is shutting down` : problemIn(status);
    if (problem !== undefined) return problem;
    // The status cannot show a lag: a follower's commit index is never ahead of its own log.
    this.#read ??= this.#service.catchUp().finally(() => {
      this.#read = undefined;
    });
    if ((await this.#read) === undefined) return undefined;
    return problemIn(localStatus(this.#service)) ?? `${status.node} has not caught up with its cluster`;
  }
}

/** Why a node is not ready, as far as it knows without asking the leader. */
export function problemIn(status: Status): string | undefined {
  const { node, role, leader, members, stalled = [] } = status;
  if (role === 'single') return undefined;
  const membershipProblem = membershipProblemIn(status);
  if (membershipProblem !== undefined) return membershipProblem;
  if (leader === null) return `${node} knows no leader`;
  if (role === 'leader' && tolerableFailures(members) < 0)
    return `${node} is the leader, but cannot reach a majority`;
  return describeStalls(node, stalled);
}

/** What is wrong with the node itself, whatever the state of the other nodes. */
export function ownProblemIn(status: Status): string | undefined {
  const { node, stalled = [] } = status;
  const ownStalls = stalled.filter(stall => OWN_STALLS.includes(stall));
  return membershipProblemIn(status) ?? describeStalls(node, ownStalls);
}

function membershipProblemIn({ node, role, removed, notice }: Status): string | undefined {
  if (removed === true) return `${node} was removed from its cluster`;
  return role === 'uninitialised' ? (notice ?? `${node} waits for a cluster`) : undefined;
}

function describeStalls(node: string, stalls: readonly Stall[]): string | undefined {
  return stalls.map(stall => STALL_REASONS[stall](node)).join('; ') || undefined;
}
