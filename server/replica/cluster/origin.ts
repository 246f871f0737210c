import { configurationOf } from '../../../src/raft/configuration.ts';
import type { ReplicaContext } from '../context.ts';

/**
 * A cluster's origin is a random id that distinguishes it from other clusters with the same founding members.
 *
 * The cluster id is derived from the initial node list, so a cluster recreated from the same list has the same id,
 * and a node of the old cluster could join it with an unrelated log. To prevent that, the first leader writes a
 * random origin into the configuration, and nodes with different origins reject each other. A client that sees a new
 * origin knows that its leases, session and revisions are invalid.
 */
export class ClusterOrigin {
  readonly #context: Pick<ReplicaContext, 'core' | 'scheduleReadyCycle'>;
  readonly #random: () => number;

  /** `random`: uniformly distributed in [0, 1). */
  constructor(context: Pick<ReplicaContext, 'core' | 'scheduleReadyCycle'>, random: () => number) {
    this.#context = context;
    this.#random = random;
  }

  get committed(): string | undefined {
    return this.#context.core.state.committedConfiguration.origin;
  }

  /** Whether the origin is in the log of this leader, but not committed yet. */
  get isPending(): boolean {
    const { state, membership } = this.#context.core;
    return (
      membership.changeBlocker === 'change' &&
      state.configuration.origin !== undefined &&
      this.committed === undefined
    );
  }

  /** Leader only: proposes an origin if the configuration has none. Called periodically. */
  proposeIfMissing(): void {
    const { core, scheduleReadyCycle } = this.#context;
    const { membership } = core;
    const { configuration, role, commitIndex, termStartIndex, transfer } = core.state;
    if (configuration.origin !== undefined || role !== 'leader' || commitIndex < termStartIndex) return;
    if (membership.changeBlocker !== undefined || transfer !== undefined) return;
    // In a stored log, a leader of 0.1.0 may have dropped the origin. Reuse the previous one, since other nodes know it.
    const origin = this.#latestOrigin ?? this.#randomHex + this.#randomHex;
    membership.proposeChange(configurationOf({ ...configuration, origin }), false);
    scheduleReadyCycle();
  }

  get #latestOrigin(): string | undefined {
    const { configurations } = this.#context.core.state;
    return configurations.findLast(({ configuration }) => configuration.origin !== undefined)?.configuration
      .origin;
  }

  /** Eight random hex digits. */
  get #randomHex(): string {
    return Math.floor(this.#random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0');
  }
}
