import type { Random } from '../../shared/random.ts';
import type { World } from '../world.ts';

/** The node that a fault affects: its id, or `leader` for the node that leads when the fault begins. */
export type Target = string;
export const LEADER: Target = 'leader';

/** What is decided at random about a fault. */
export interface Plan {
  readonly on?: readonly Target[];
  /** The node that leads when the fault begins is left out of `on`. */
  readonly sparesLeader?: boolean;
  readonly links?: readonly Way[];
  /** When the fault begins, this node and the leader change places in `links`. So the fault affects the leader. */
  readonly swapLeaderWith?: string;
  /** Milliseconds, or the seed for what is decided when the fault begins. */
  readonly amount?: number;
}

/** A link, in one direction. */
export type Way = readonly [from: string, to: string];

/** Ends a fault. Resolves when the affected nodes and links work again. */
export type Heal = () => Promise<void> | void;

export interface Fault {
  /** What happens, in a few words. */
  readonly about: string;
  readonly draw: (dice: Random, ids: readonly string[]) => Plan;
  /** Begins the fault. Returns nothing if that is impossible, for example because the node is down already. */
  readonly begin: (world: World, plan: Plan) => Promise<Heal | undefined> | Heal | undefined;
  /** A majority of the nodes still works during this fault, so service must be back before the fault ends. */
  readonly leavesMajority?: boolean;
  /**
   * What `status` and the log must say about this fault. A fault that has it happens alone, and lasts until that was
   * checked.
   */
  readonly cause?: RegExp;
  /** The first stage, and the lowest number of nodes, that this fault needs. */
  readonly stage?: number;
  readonly nodes?: number;
}

/** The leader, half of the time, or any node. */
export function someone(dice: Random, ids: readonly string[]): Plan {
  return { on: [dice.chance(0.5) ? LEADER : dice.pick(ids)] };
}

export function theLeader(): Plan {
  return { on: [LEADER] };
}

export function everyone(_dice: Random, ids: readonly string[]): Plan {
  return { on: ids };
}

export const seedOf = (dice: Random) => dice.below(2 ** 32);

/** The links between all nodes, in both directions. */
export function waysBetween(ids: readonly string[]): Way[] {
  return ids.flatMap(from => ids.filter(to => to !== from).map((to): Way => [from, to]));
}

/** A random choice of at least one. */
export function some<T>(dice: Random, all: readonly T[], share: number): T[] {
  const chosen = all.filter(() => dice.chance(share));
  return chosen.length > 0 ? chosen : [dice.pick(all)];
}
