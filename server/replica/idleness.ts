import type { ReplicaContext } from './context.ts';

/** A replica is idle after this many sweeps without work. */
const SWEEPS_UNTIL_IDLE = 20;
/** An idle replica does all of its periodic work only in every nth sweep. */
const IDLE_SWEEP_RATIO = 10;

type Context = Pick<ReplicaContext, 'core' | 'state' | 'memory'>;

/**
 * Decides when a replica is idle: it has handled only ticks, heartbeats and read indexes for a while, and is healthy. An
 * idle replica handles these at the same times as otherwise, and visits its other components only once a second. That
 * keeps an unused cluster from using the CPU. Any other event wakes it.
 */
export class Idleness {
  readonly #context: Context;
  readonly #isWaiting: () => boolean;
  #sweepsWithoutWork = 0;

  /** `isWaiting`: whether the replica waits for something that the core does not show, such as a request's reply. */
  constructor(context: Context, isWaiting: () => boolean) {
    this.#context = context;
    this.#isWaiting = isWaiting;
  }

  get isIdle(): boolean {
    return this.#sweepsWithoutWork >= SWEEPS_UNTIL_IDLE;
  }

  wake(): void {
    this.#sweepsWithoutWork = 0;
  }

  /** Called at each sweep interval. Returns whether all periodic work is due. */
  countSweep(): boolean {
    this.#sweepsWithoutWork = this.#hasWork ? 0 : this.#sweepsWithoutWork + 1;
    return !this.isIdle || this.#sweepsWithoutWork % IDLE_SWEEP_RATIO === 0;
  }

  get #hasWork(): boolean {
    const { core, state, memory } = this.#context;
    const { leader, log, lastApplied, progress, transfer } = state;
    if (leader === null || transfer !== undefined || lastApplied < log.last.index) return true;
    for (const { matchIndex, isReachable } of progress.values())
      if (matchIndex < lastApplied || !isReachable) return true;
    return this.#isWaiting() || memory.isFull || core.membership.isRemoved;
  }
}
