import { DEFAULT_THRESHOLDS, type Thresholds } from '../../src/tuning/thresholds.ts';
import { Rng } from '../core/rng.ts';

/** How a process is interrupted. The scheduler asks after each step of long work whether its time slice has ended. */
export interface Preemption {
  readonly probability: number;
  /** The mean time that such a slice has taken, in which messages arrive and timers become due. */
  readonly meanSliceUs: number;
}

export interface Tuning {
  readonly thresholds: Partial<Thresholds>;
  readonly preemption: Preemption | undefined;
}

/**
 * Chooses the thresholds of a run, and where its time slices end. Tiny values make a small cluster do what a large one
 * does: evict entries, split batches and interrupt commands. A fifth of the runs keep all defaults.
 */
export function chooseTuning(rng: Rng): Tuning {
  const changedShare = rng.pick([0, 0.5, 0.8, 1, 1]);
  const salt = rng.below(2 ** 30);
  const changed = Object.entries(DEFAULT_THRESHOLDS).flatMap(([name, limit]) => {
    // Each has a stream of its own, so that a new threshold leaves the others of a seed as they are.
    const own = new Rng([...name].reduce((hash, letter) => (hash * 31 + letter.charCodeAt(0)) | 0, salt));
    // Beyond the tiny values, each order of magnitude up to the default is equally likely.
    const value = own.chance(0.5) ? Math.min(limit, own.between(1, 3)) : Math.ceil(limit ** own.next());
    return own.chance(changedShare) ? [[name, value]] : [];
  });
  const preemption = { probability: rng.pick([0.02, 0.3, 1]), meanSliceUs: rng.pick([100, 2_000, 5_000]) };
  return { thresholds: Object.fromEntries(changed), preemption: rng.chance(0.75) ? preemption : undefined };
}
