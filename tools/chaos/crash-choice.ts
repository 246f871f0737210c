import type { Random } from '../shared/random.ts';

/** A run of identical operations on one file is tested exhaustively up to this length, and beyond it at both ends and a sample. */
const MAX_EXHAUSTIVE_RUN = 8;

/** A random sample of these points, in order. */
export function samplePoints(
  allPoints: readonly number[],
  rng: Random,
  maxPoints = Number.POSITIVE_INFINITY,
): number[] {
  const remaining = [...allPoints];
  const points: number[] = [];
  while (points.length < maxPoints && remaining.length > 0)
    points.push(...remaining.splice(rng.below(remaining.length), 1));
  return points.sort((a, b) => a - b);
}

/** The numbers of the operations at which a crash is worth trying. */
export function selectCrashPoints(operations: readonly string[], rng: Random): number[] {
  const runs: number[][] = [];
  for (const [index, operation] of operations.entries()) {
    const run = runs.at(-1);
    if (run !== undefined && operation === operations[index - 1]) run.push(index + 1);
    else runs.push([index + 1]);
  }
  const isEnd = (index: number, { length }: number[]) =>
    index < MAX_EXHAUSTIVE_RUN / 4 || index >= length - MAX_EXHAUSTIVE_RUN / 4;
  return runs.flatMap(run =>
    run.length <= MAX_EXHAUSTIVE_RUN
      ? run
      : run.filter((_, index) => isEnd(index, run) || rng.chance(MAX_EXHAUSTIVE_RUN / 2 / run.length)),
  );
}
