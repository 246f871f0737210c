import type { Rng } from '../../sim/core/rng.ts';

/** A longer run of identical operations on one file is tested only at both ends and at a random sample between. */
const MAX_EXHAUSTIVE_RUN = 8;

/** A random sample of these points, in order. */
export function samplePoints(
  allPoints: readonly number[],
  rng: Rng,
  maxPoints = Number.POSITIVE_INFINITY,
): number[] {
  return rng
    .shuffled(allPoints)
    .slice(0, maxPoints)
    .sort((a, b) => a - b);
}

/** Selects crash points, as 1-based positions in `operations`. Long runs of identical operations are sampled. */
export function selectCrashPoints(operations: readonly string[], rng: Rng): number[] {
  const runs: number[][] = [];
  for (const [index, operation] of operations.entries()) {
    const run = runs.at(-1);
    if (run !== undefined && operation === operations[index - 1]) run.push(index + 1);
    else runs.push([index + 1]);
  }
  const isNearEitherEnd = (index: number, { length }: number[]) =>
    index < MAX_EXHAUSTIVE_RUN / 4 || index >= length - MAX_EXHAUSTIVE_RUN / 4;
  return runs.flatMap(run =>
    run.length <= MAX_EXHAUSTIVE_RUN
      ? run
      : run.filter(
          (_, index) => isNearEitherEnd(index, run) || rng.chance(MAX_EXHAUSTIVE_RUN / 2 / run.length),
        ),
  );
}
