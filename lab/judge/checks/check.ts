import type { Rng } from '../../../sim/core/rng.ts';
import type { Clients } from '../clients.ts';
import type { ClusterShape, ProgramCluster } from '../program-cluster.ts';
import type { RoleMonitor } from '../role-monitor.ts';

export interface CheckContext {
  readonly cluster: ProgramCluster;
  readonly clients: Clients;
  readonly monitor: RoleMonitor;
  readonly rng: Rng;
}

/**
 * A scenario that a correct program always passes. It may fail to set up the situation that it aims at, for example if
 * the leader changes unexpectedly. It must then pass, and may demand progress only of a connected majority.
 */
export interface Check {
  readonly name: string;
  readonly stage: number;
  /** The rule that it tests. */
  readonly title: string;
  /** The usual causes of a failure. */
  readonly hint: string;
  /** A cluster of its own, whose voters have applied a write. Checks without faults omit this, and share a cluster. */
  readonly shape?: ClusterShape;
  run(context: CheckContext): Promise<void>;
}
