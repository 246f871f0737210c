import { getOwn } from '../../../src/collections/get-own.ts';
import { type Core, DEFAULT_TIMING, type Timing } from '../../../src/raft/core.ts';
import type { Position } from '../../../src/raft/log.ts';
import type { State } from '../../../src/raft/state.ts';
import type { NodeAddress } from '../../../src/wire/address.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import type { Role } from '../../../src/wire/status.ts';
import { removedNodeMessage } from '../../peers/handshake.ts';
import type { Responder } from '../../ports/requests.ts';

/** A request waits for a leader for this long or `LEADER_WAIT_ELECTION_TIMEOUTS`, whichever is longer. */
const MIN_LEADER_WAIT_MS = 2_000;
const LEADER_WAIT_ELECTION_TIMEOUTS = 4;
/** A waiting request fails this long before its deadline, so that the client learns the reason. */
const DEADLINE_MARGIN_MS = 200;

/** A request that is waiting for a leader, for earlier requests, or for its entry to be applied. */
export interface PendingRequest<Payload> {
  readonly request: Payload;
  readonly responder: Responder;
  /** The time at which the request stops waiting for a leader. */
  readonly until: number;
}

/** Milliseconds that a request waits for a leader. Elections take longer when nodes are far apart. */
export function leaderTimeoutOf(timing: Timing): number {
  return Math.max(MIN_LEADER_WAIT_MS, LEADER_WAIT_ELECTION_TIMEOUTS * electionTimeoutOf(timing));
}

/** The minimum election timeout, in milliseconds. */
export function electionTimeoutOf({ tick, electionTicks }: Timing = DEFAULT_TIMING): number {
  return tick * electionTicks;
}

export function leaderWaitDeadline(deadline: number, now: number, leaderTimeout: number): number {
  return Math.min(now + leaderTimeout, deadline - DEADLINE_MARGIN_MS);
}

export function noLeader({ state: { id, hasQuorum }, membership }: Core): Failure {
  if (membership.isRemoved)
    return failure('NOT_LEADER', removedNodeMessage(id), { leader: null, removed: true });
  if (!hasQuorum) return noQuorum();
  const message = 'no leader is known: a majority of the nodes is down or unreachable; try again';
  return failure('NO_LEADER', message);
}

export function noQuorum(): Failure {
  return failure('NO_QUORUM', 'the leader cannot reach a majority of the nodes; restart or reconnect them');
}

/** Whether a request has waited long enough for a leader. A removed node will never know one. */
export function isLeaderWaitOver({ state, membership }: Core, until: number, now: number): boolean {
  return state.leader === null && (membership.isRemoved || now > until);
}

/** A position that is never in flight. */
export const NO_ENTRY: Position = { term: 0, index: 0 };

/** Whether an entry that this node proposed is yet to be applied. Once the term has changed, it may never be. */
export function isInFlight(state: State, { term, index }: Position): boolean {
  return index > state.lastApplied && term === state.term;
}

/** The role of this node, as `status` names it. */
export function roleOf({ state: { role }, membership }: Core): Role {
  if (role === 'follower' && !membership.mayCampaign) return 'learner';
  return role === 'pre-candidate' ? 'candidate' : role;
}

export function leaderOf({ leader: id, configuration }: State): NodeAddress | null {
  return id === null ? null : { id, address: getOwn(configuration.nodes, id) ?? '' };
}

/** The error for a request that only the leader can handle and that must not be forwarded. */
export function notLeader(leader: NodeAddress | null): Failure {
  const message =
    leader === null
      ? 'no leader is known; try again'
      : `the leader is ${leader.id} at ${leader.address}; send the request there, or omit "forward": false`;
  return failure('NOT_LEADER', message, { leader });
}

/** The error for a request that had not started when the node shut down. */
export function shuttingDown(): Failure {
  return failure('SHUTTING_DOWN', 'this node is shutting down; try another node');
}
