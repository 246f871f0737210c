import type { Rng } from '../../../sim/core/rng.ts';
import type { World } from '../world.ts';
import { type DirectedLink, type FaultPlan, LEADER } from './plan.ts';

/** Ends a fault. Resolves when the affected nodes and links work again. */
export type Heal = () => Promise<void> | void;

export interface Fault {
  readonly description: string;
  readonly draw: (rng: Rng, ids: readonly string[]) => FaultPlan;
  /** Injects the fault. Returns nothing if that is impossible, for example because the node is already down. */
  readonly begin: (world: World, plan: FaultPlan) => Promise<Heal | undefined> | Heal | undefined;
  /** A majority of the nodes still works during this fault, so service must be back before the fault ends. */
  readonly leavesMajority?: boolean;
  /**
   * The pattern that `status` and the log must match during this fault. A fault with a `cause` runs alone, and lasts until
   * the reports have been checked.
   */
  readonly cause?: RegExp;
  /** The minimum stage and cluster size for this fault. */
  readonly stage?: number;
  readonly nodes?: number;
}

/** A fault that affects the single node named in its plan. It is skipped if that node is down, or reserved by another fault. */
export function onOneNode(
  inject: (world: World, id: string, plan: FaultPlan) => ReturnType<Fault['begin']>,
): Fault['begin'] {
  return (world, plan) => {
    const [id] = world.reserve(plan.on ?? []);
    return id === undefined ? undefined : inject(world, id, plan);
  };
}

/** Runs a fault in the background. The returned heal function signals it to stop, and waits until it has stopped. */
export function inBackground(run: (isHealed: () => boolean) => Promise<void>): Heal {
  let isHealed = false;
  const running = run(() => isHealed);
  return () => {
    isHealed = true;
    return running;
  };
}

/** Picks the leader half of the time, and otherwise a random node. */
export function pickOneNode(rng: Rng, ids: readonly string[]): FaultPlan {
  return { on: [rng.chance(0.5) ? LEADER : rng.pick(ids)] };
}

export function pickAllNodes(_rng: Rng, ids: readonly string[]): FaultPlan {
  return { on: ids };
}

export const randomSeed = (rng: Rng) => rng.below(2 ** 32);

/** The links between all nodes, in both directions. */
export function linksBetween(ids: readonly string[]): DirectedLink[] {
  return ids.flatMap(from => ids.filter(to => to !== from).map((to): DirectedLink => [from, to]));
}

/** A random non-empty subset. */
export function randomSubset<T>(rng: Rng, items: readonly T[], probability: number): T[] {
  const chosen = items.filter(() => rng.chance(probability));
  return chosen.length > 0 ? chosen : [rng.pick(items)];
}
