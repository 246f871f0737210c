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
 * Stops the clients, and waits for a condition that needs a quiet cluster. The time limit counts from the last write of
 * their backlog: on slow disks, a pipeline of writes may take long although the cluster commits all the time.
 */
export function settleAfterBacklog(world: World, isSettled: () => boolean, timeoutMs: number): boolean {
  world.stopClients();
  while (!isSettled()) {
    const { orderedWrites } = world;
    if (!world.runUntil(() => isSettled() || world.orderedWrites > orderedWrites, timeoutMs)) return false;
  }
  return true;
}
