/*
 * A node that stops on purpose hands over its leadership, and then its clients, a few at a time. Each client costs its
 * next node a TLS handshake, a login and the reads for its watches. If all moved at once, they would queue there for
 * seconds while CPU is short, and their leases would expire.
 */
import type { ClientConnection } from '../net/client-connection.ts';
import type { Frontend } from '../net/frontend.ts';
import { type Clock, sleep } from '../ports/clock.ts';
import type { Timing } from '../raft/core.ts';
import { electionTimeoutOf } from '../replica/cluster/leadership.ts';
import type { StatusQuery } from '../replica/cluster/membership.ts';
import type { Replica } from '../replica/replica.ts';
import { THRESHOLDS } from '../tuning/thresholds.ts';
import type { NodeAddress } from '../wire/address.ts';
import { CLIENT_RELEASE_TIMEOUT_MS } from '../wire/limits.ts';
import type { Outcome } from '../wire/reply.ts';

/** How long a shutdown waits for pending requests. */
export const DRAIN_TIMEOUT_MS = 1_500;

/** A leader that is shutting down waits for a successor at most for the longer of these two times. */
const MIN_TRANSFER_WAIT_MS = 1_500;
const TRANSFER_WAIT_ELECTION_TIMEOUTS = 3;
const POLL_INTERVAL_MS = 10;

/** A node with a quarter of a core needs about 30 ms to admit a client with TLS. */
const RELEASE_INTERVAL_MS = 50;
/** The pause between two checks of the other nodes. It doubles, since each check costs them a connection too. */
const FIRST_PEER_CHECK_INTERVAL_MS = 250;
/** Not all released clients need to arrive at other nodes, since an idle one may reconnect only for its next request. */
const MIN_ARRIVED_SHARE = 1 / 3;

export interface StoppingNode {
  readonly replica: Replica;
  readonly server: Frontend;
  readonly queryStatus: StatusQuery;
  readonly hasElections: boolean;
  readonly timing: Timing | undefined;
}

/** The node keeps serving meanwhile. Afterwards, `Frontend.close` releases the clients that are left. */
export async function handOver(node: StoppingNode): Promise<void> {
  const { replica, server, hasElections, timing } = node;
  const { clock } = server;
  const startedAt = clock.now();
  const transferWaitMs = TRANSFER_WAIT_ELECTION_TIMEOUTS * electionTimeoutOf(timing);
  if (hasElections) await resign(replica, clock, startedAt + Math.max(MIN_TRANSFER_WAIT_MS, transferWaitMs));
  await drainForwardedRequests(replica, clock, clock.now() + DRAIN_TIMEOUT_MS);
  const { state, membership } = replica.core;
  const isFixedLeader = state.role === 'leader' && !hasElections;
  if (isFixedLeader || membership.isRemoved || surplusClientsOf(server).length === 0) return;
  const releaseDeadline = startedAt + CLIENT_RELEASE_TIMEOUT_MS;
  if (clock.now() >= releaseDeadline) return;
  server.stopListening();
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
  for (let hasPendingReplies = true; hasPendingReplies && clock.now() < deadline; ) {
    hasPendingReplies = replica.hasPendingReplies;
    // One more wait after the last reply, which may not have been flushed yet.
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** The clients that are not released yet, without the few that can go together at the end. */
function surplusClientsOf({ clients }: Frontend): ClientConnection[] {
  return clients.filter(({ isShuttingDown }) => !isShuttingDown).slice(THRESHOLDS.clientsReleasedAtOnce);
}

/** Releases one client per interval, or as many as the deadline requires, until few are left. */
async function releaseClients(node: StoppingNode, deadline: number): Promise<void> {
  const { server } = node;
  const { clock } = server;
  const pacing = new AbortController();
  // If the clients have nowhere to go, waiting would only prolong their outage.
  void waitWhileClientsMove(node, pacing.signal).then(() => pacing.abort());
  while (!pacing.signal.aborted) {
    const clients = surplusClientsOf(server);
    const intervalsLeft = Math.floor((deadline - clock.now()) / RELEASE_INTERVAL_MS);
    if (clients.length === 0 || intervalsLeft < 1) break;
    for (const client of clients.slice(0, Math.max(1, Math.round(clients.length / intervalsLeft))))
      client.shutDown();
    await sleep(clock, RELEASE_INTERVAL_MS, pacing.signal);
  }
  pacing.abort();
}

/** Waits while the other nodes can serve, and the released clients arrive there. */
async function waitWhileClientsMove(node: StoppingNode, signal: AbortSignal): Promise<void> {
  const { server } = node;
  const first = await checkOthers(node);
  if (!first.hasMajority) return;
  const clients = surplusClientsOf(server);
  for (let intervalMs = FIRST_PEER_CHECK_INTERVAL_MS; ; intervalMs *= 2) {
    // Chosen before the pause, so that these clients have time to reconnect.
    const released = clients.filter(({ isShuttingDown }) => isShuttingDown);
    await sleep(server.clock, intervalMs, signal);
    if (signal.aborted) return;
    // A busy client may not have noticed its release yet.
    const departed = released.filter(({ socket }) => socket.destroyed).length;
    const { hasMajority, connections } = await checkOthers(node);
    if (!hasMajority) return;
    if (connections === undefined || first.connections === undefined) continue;
    const arrived = Math.max(0, connections - first.connections);
    if (arrived < Math.round(departed * MIN_ARRIVED_SHARE)) return;
  }
}

/** The other nodes that accept new connections. */
interface OtherNodes {
  readonly hasMajority: boolean;
  /** Includes the clients that still wait for their handshake or login. Undefined if a node denies its status. */
  readonly connections: number | undefined;
}

/** Opens new connections. The links cannot tell, because a node that is stopping too keeps them until it exits. */
async function checkOthers({ replica, queryStatus }: StoppingNode): Promise<OtherNodes> {
  const { id: ownId, quorum, configuration } = replica.core.state;
  const connectionsByNode = new Map<string, unknown>();
  const check = async (peer: NodeAddress) => {
    // A slow node may be busy admitting the released clients, so its silence must not send it all the others.
    const status = await new Promise<Outcome>(resolve =>
      queryStatus(peer, CLIENT_RELEASE_TIMEOUT_MS, resolve),
    );
    if (status.ok) connectionsByNode.set(peer.id, status.connections);
    else if (status.error.code === 'UNAUTHENTICATED') connectionsByNode.set(peer.id, undefined);
  };
  const others = Object.entries(configuration.nodes).filter(([id]) => id !== ownId);
  await Promise.all(others.map(([id, address]) => check({ id, address })));
  const counts = [...connectionsByNode.values()];
  const isKnown = counts.every(count => typeof count === 'number');
  return {
    hasMajority: quorum.hasMajority(id => connectionsByNode.has(id)),
    connections: isKnown ? counts.reduce((sum, count) => sum + count, 0) : undefined,
  };
}
