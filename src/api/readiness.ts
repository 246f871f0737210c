import { ownResponder, type Service } from '../ports/requests.ts';
import { MAX_APPLY_BACKLOG } from '../wire/limits.ts';
import type { Outcome } from '../wire/reply.ts';
import { type Stall, type Status, tolerableFailures } from '../wire/status.ts';

/** Health checks need no login, so they get these short reasons instead of the `notice` of the node. */
const STALL_REASONS: Readonly<Record<Stall, (node: string) => string>> = {
  disk: node => `the disk of ${node} is stalled or full`,
  apply: node => `${node} does not apply committed entries`,
  replication: node => `replication to ${node} makes no progress`,
  commit: () => 'the cluster cannot commit writes',
};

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

/**
 * Why a node should not receive traffic; undefined if it is ready. The health checks of all protocols share this
 * definition. The cause may lie with other nodes, so being unready is no reason to restart this node.
 */
export function unreadyReason(status: Status): string | undefined {
  const { node, role, removed, leader, members, commit, applied, notice, stalled } = status;
  if (role === 'single') return undefined;
  if (removed === true) return `${node} was removed from its cluster`;
  if (role === 'uninitialised') return notice ?? `${node} waits for a cluster`;
  if (leader === null) return `${node} knows no leader`;
  if (role === 'leader' && tolerableFailures(members) < 0)
    return `${node} is the leader, but cannot reach a majority`;
  if (stalled !== undefined) return stalled.map(stall => STALL_REASONS[stall](node)).join('; ');
  if (commit - applied > MAX_APPLY_BACKLOG) return `${node} has ${commit - applied} entries to apply`;
  return undefined;
}
