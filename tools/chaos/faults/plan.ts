/** The node that a fault affects: its id, or `leader` for the node that leads when the fault begins. */
export type Target = string;
export const LEADER: Target = 'leader';

/** The random parameters of a fault. */
export interface FaultPlan {
  readonly on?: readonly Target[];
  /** The node that leads when the fault begins is left out of `on`. */
  readonly sparesLeader?: boolean;
  readonly links?: readonly DirectedLink[];
  /** When the fault starts, this node and the leader are swapped in `links`, so that the fault hits the leader. */
  readonly swapLeaderWith?: string;
  /** A duration in milliseconds, or a seed for the random choices made when the fault starts. */
  readonly amount?: number;
}

export type DirectedLink = readonly [from: string, to: string];
