import { quorumOf } from '../../src/raft/configuration.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { World } from '../world/world.ts';
import { Violation } from './violation.ts';

/**
 * Checks that the smallest majority can replace a leader. It needs all of its nodes, however slow they are. Call this
 * when the cluster has converged, and has no faults.
 */
export function checkFailover(world: World, timeoutMs: number): void {
  const { leader, members, rng } = world;
  if (leader === undefined) return;
  const quorum = quorumOf(world.invariants.configuration);
  const stop = (node: SimNode) => (rng.chance(0.5) ? world.kill(node) : world.losePower(node));
  const isDispensable = (node: SimNode) =>
    quorum.hasMajority(id => members.some(other => other.id === id && other !== node && other.isRunning));

  const { lastIndex } = world.ledger;
  const isLeaderNeeded = !isDispensable(leader);
  stop(leader);
  if (isLeaderNeeded) world.start(leader);
  for (const node of rng.shuffled(members)) if (isDispensable(node)) stop(node);
  if (!world.runUntil(() => world.ledger.lastIndex > lastIndex, timeoutMs))
    world.fail(new Violation('a majority elects a leader and commits', world.description));
}

/**
 * Stops the clients, and waits for a condition that needs a quiet cluster. The time limit counts from the last step of
 * their backlog, which slow disks and tiny thresholds can stretch beyond any fixed limit.
 */
export function settleAfterBacklog(world: World, isSettled: () => boolean, timeoutMs: number): boolean {
  world.stopClients();
  while (!isSettled()) {
    const hasAdvanced = watchBacklog(world);
    if (!world.runUntil(() => isSettled() || hasAdvanced(), timeoutMs)) return false;
  }
  return true;
}

/**
 * Returns a function that tells whether the backlog has advanced since now. It has three parts:
 * - Pending writes. A tiny window passes one in each round.
 * - Leases. While they are about to expire, the leader logs the time every second.
 * - Entries that wait for a member's disk. Each tiny segment takes two fsyncs. A member that waits for the leader does not count.
 */
function watchBacklog(world: World): () => boolean {
  const leaseCount = () => world.ledger.model.leases.size;
  const [writes, leases] = [world.acknowledgedWrites, leaseCount()];
  const disks = world.members.flatMap(({ raft }) =>
    raft ? { state: raft.state, stored: raft.state.durableIndex } : [],
  );
  return () =>
    world.acknowledgedWrites > writes ||
    leaseCount() !== leases ||
    disks.some(
      ({ state, stored }) => stored < state.durableIndex && state.durableIndex < state.log.last.index,
    );
}
