import type { Rng } from '../../../sim/core/rng.ts';
import type { Clients } from '../clients.ts';
import type { Symptom } from '../diagnosis.ts';
import type { ClusterShape, ProgramCluster } from '../program-cluster.ts';
import type { RoleMonitor } from '../role-monitor.ts';

export interface CheckContext {
  readonly cluster: ProgramCluster;
  readonly clients: Clients;
  readonly monitor: RoleMonitor;
  readonly rng: Rng;
  /** The stage that is judged, which may be later than that of the check. */
  readonly stage: number;
  readonly soakMs: number | undefined;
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
  /** The usual causes of the failure that it aims at. */
  readonly hint: string;
  /** The symptoms for which `hint` says more than their general advice. */
  readonly explains?: readonly Symptom[];
  /** Set if it sends only `ping` and `status`, so that a program can pass it with elections alone. */
  readonly needsNoLog?: true;
  /** Set if it runs only on request. */
  readonly isOptional?: true;
  /**
   * Gives the check a cluster of its own. Checks without faults omit this, and share one. Unless the check `needsNoLog`,
   * all voters have applied a write before it starts.
   */
  readonly shape?: ClusterShape;
  run(context: CheckContext): Promise<void>;
}
