import { MAX_PREFERENCE_WAIT_MS } from '../../server/replica/cluster/leader-preference.ts';
import { quorumOf } from '../../src/raft/configuration.ts';
import { MAX_GAP_MS } from '../checks/availability.ts';
import { timeLimitMs } from '../checks/time-limit.ts';
import { Violation } from '../checks/violation.ts';
import { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';
import { ServiceProbes } from './service-probes.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

const PRIORITY_SEED_SHARE = 0.25;
const IDS = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7'];
/** Gives these choices a random stream of their own, so that they leave the other choices of a seed as they are. */
const STREAM_OFFSET = 2 ** 46;
/** Long enough for a node to be chosen again after its first setback. */
const RELAPSE_PHASE_MS = 35_000;
/** Long enough for a handover, and for the gap in service that it would cause. */
const BROKEN_LINK_PHASE_MS = 20_000;

export type Priorities = Readonly<Record<string, number>>;

/** The `--leader-priority` of each node. Undefined for most seeds. */
export function choosePriorities(seed: number): Priorities | undefined {
  const rng = new Rng(seed + STREAM_OFFSET);
  if (!rng.chance(PRIORITY_SEED_SHARE)) return undefined;
  return Object.fromEntries(IDS.map(id => [id, rng.pick([0, 0, 1, 50, 100])]));
}

/** Call this when the cluster has converged, and has no faults. */
export function checkPreferredLeader(world: World, priorities: Priorities): void {
  const quorum = quorumOf(world.invariants.configuration);
  const voters = world.members.filter(({ id }) => quorum.has(id));
  const highest = Math.max(...voters.map(({ id }) => priorities[id] ?? 0));
  const isPreferred = (node: SimNode | undefined) =>
    node !== undefined && (priorities[node.id] ?? 0) === highest;
  // Twice the longest wait, since clocks may be slow.
  if (!world.runUntil(() => isPreferred(world.leader), timeLimitMs(2 * MAX_PREFERENCE_WAIT_MS)))
    world.fail(new Violation('the preferred voter leads once all is repaired', world.description));
  const [preferred, ...equals] = voters.filter(isPreferred);
  const others = voters.filter(node => node !== preferred);
  const isDispensable = quorum.hasMajority(id => others.some(node => node.id === id));
  if (preferred === undefined || equals.length > 0 || !isDispensable) return;
  if (world.rng.chance(0.5)) checkBrokenLink(world, preferred, others);
  breakWheneverChosen(world, preferred, others);
  new ServiceProbes(world, others, MAX_GAP_MS).runFor(RELAPSE_PHASE_MS);
}

/** The link between the preferred node and a follower breaks, while a third node leads. That follower must go on serving. */
function checkBrokenLink(world: World, preferred: SimNode, others: readonly SimNode[]): void {
  const { rng } = world;
  const [leader, follower] = rng.shuffled(others);
  if (leader === undefined || follower === undefined) return;
  const paths = [world.path(preferred.id, follower.id), world.path(follower.id, preferred.id)];
  const broken = rng.shuffled(paths).slice(rng.below(paths.length));
  world.request(leader, { op: 'transfer-leader', to: leader.id }, () => {});
  if (!world.runUntil(() => world.leader === leader, MAX_GAP_MS)) return;
  world.report(`${broken.length} of the paths between ${preferred.id} and ${follower.id} are cut`);
  for (const path of broken) path.cut(rng.chance(0.5));
  new ServiceProbes(world, [follower], MAX_GAP_MS).runFor(BROKEN_LINK_PHASE_MS);
  for (const path of broken) path.heal();
}

/** The node crashes or is cut off during each handover or soon after it, and looks healthy in between. */
function breakWheneverChosen(world: World, node: SimNode, others: readonly SimNode[]): void {
  const { rng, timeline } = world;
  const paths = others.flatMap(({ id }) => [world.path(id, node.id), world.path(node.id, id)]);
  const strike = (): void => {
    if (rng.chance(0.5)) world.losePower(node);
    else for (const path of paths) path.cut(true);
    timeline.after(rng.between(100, 3_000) * MS, () => {
      for (const path of paths) path.heal();
      world.start(node);
    });
  };
  world.filter = (_from, to, { type }) => {
    if (type === 'timeout-now' && to === node.id)
      timeline.after(rng.exponential(rng.pick([2, 500])) * MS, strike);
    return true;
  };
  strike();
}
