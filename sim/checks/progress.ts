import { isCommand } from '../../server/state/command-levels.ts';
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
 * Whether every member has applied every committed entry, and no other is on its way. Entries that only log the time do
 * not count: the leader adds one each second while a lease is about to expire, so a slow disk always has one to store.
 */
export function isSettled({ leader, members, ledger: { lastIndex } }: World): boolean {
  const log = leader?.raft?.state.log;
  if (log === undefined || !members.every(({ raft }) => raft?.state.lastApplied === lastIndex)) return false;
  const uncommitted = log.last.index > lastIndex ? log.range(lastIndex + 1, log.last.index) : [];
  return (
    uncommitted.every(({ command }) => isCommand(command) && command.op === 'time') &&
    members.every(({ raft }) => raft?.state.log.last.term === log.last.term)
  );
}
