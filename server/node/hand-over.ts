/*
 * A node that stops on purpose hands over its leadership, and then its clients, a few at a time. Each client costs its
 * next node a TLS handshake, a login and the reads for its watches. If all moved at once, they would queue there for
 * seconds while CPU is short, and their leases would expire.
 *
 * The node cannot know which clients have another address. So it reports that it is not ready, but keeps its ports open,
 * and serves whoever returns until it closes.
 */

import { type Clock, sleep } from '../../src/ports/clock.ts';
import type { Timing } from '../../src/raft/core.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { CLIENT_RELEASE_TIMEOUT_MS } from '../../src/wire/limits.ts';
import type { Frontend } from '../net/frontend.ts';
import { electionTimeoutOf } from '../replica/cluster/leadership.ts';
import type { Replica } from '../replica/replica.ts';

/** How long a shutdown waits for pending requests. */
export const DRAIN_TIMEOUT_MS = 1_500;

/** A leader that is shutting down waits for a successor at most for the longer of these two times. */
const MIN_TRANSFER_WAIT_MS = 1_500;
const TRANSFER_WAIT_ELECTION_TIMEOUTS = 3;
const POLL_INTERVAL_MS = 10;

/** A node with a quarter of a core needs about 30 ms to admit a client with TLS. */
const RELEASE_INTERVAL_MS = 50;

export interface StoppingNode {
  readonly replica: Replica;
  readonly server: Frontend;
  readonly hasElections: boolean;
  readonly timing: Timing | undefined;
}

/** The node keeps serving meanwhile. Afterwards, `Frontend.close` releases the clients that are left. */
export async function handOver(node: StoppingNode): Promise<void> {
  const { replica, server, hasElections, timing } = node;
  const { clock } = server;
  const startedAt = clock.now();
  server.isStopping = true;
  replica.declineLeadership();
  const transferWaitMs = TRANSFER_WAIT_ELECTION_TIMEOUTS * electionTimeoutOf(timing);
  if (hasElections) await resign(replica, clock, startedAt + Math.max(MIN_TRANSFER_WAIT_MS, transferWaitMs));
  await drainForwardedRequests(replica, clock, clock.now() + DRAIN_TIMEOUT_MS);
  const { state, membership } = replica.core;
  const isFixedLeader = state.role === 'leader' && !hasElections;
  if (isFixedLeader || membership.isRemoved || server.clients.length <= THRESHOLDS.clientsReleasedAtOnce)
    return;
  const releaseDeadline = startedAt + CLIENT_RELEASE_TIMEOUT_MS;
  if (clock.now() >= releaseDeadline) return;
  await releaseClients(node, releaseDeadline);
  // The node may have been elected meanwhile.
  const deadline = clock.now() + MIN_TRANSFER_WAIT_MS;
  await resign(replica, clock, deadline);
  await drainForwardedRequests(replica, clock, deadline);
}

/** A leader transfers leadership before it stops, so that the other nodes need not wait for an election timeout. */
async function resign(replica: Replica, clock: Clock, deadline: number): Promise<void> {
  if (!replica.resign()) return;
  const { state } = replica.core;
  while (clock.now() < deadline) {
    if (state.role !== 'leader' && state.leader !== null) return;
    // If the successor has not taken over within an election timeout, another node may be faster.
    if (state.role === 'leader' && state.transfer === undefined && !replica.resign()) return;
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** Waits for the replies to forwarded requests, which would be lost if the connections were closed first. */
async function drainForwardedRequests(replica: Replica, clock: Clock, deadline: number): Promise<void> {
  for (let hasPendingReplies = true; hasPendingReplies && clock.now() < deadline;) {
    hasPendingReplies = replica.hasPendingReplies;
    // One more wait after the last reply, which may not have been flushed yet.
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** Releases one client per interval, or as many as the deadline requires, until few are left. Each is released once. */
async function releaseClients({ replica, server }: StoppingNode, deadline: number): Promise<void> {
  const { clock } = server;
  let clients = server.clients;
  for (;;) {
    clients = clients.filter(({ isShuttingDown, socket }) => !isShuttingDown && !socket.destroyed);
    const surplus = clients.slice(THRESHOLDS.clientsReleasedAtOnce);
    const intervalsLeft = Math.floor((deadline - clock.now()) / RELEASE_INTERVAL_MS);
    if (surplus.length === 0 || intervalsLeft < 1 || !replica.isDispensable) return;
    for (const client of surplus.slice(0, Math.max(1, Math.round(surplus.length / intervalsLeft))))
      client.shutDown();
    await sleep(clock, RELEASE_INTERVAL_MS);
  }
}
