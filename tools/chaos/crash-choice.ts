import type { Random } from '../shared/random.ts';

/** Up to this many equal operations in a row on one file, each is tried. Of more, only the ends and some between. */
const ROW = 8;

/** At most `most` of these points, chosen at random, in order. */
export function drawn(all: readonly number[], dice: Random, most = Number.POSITIVE_INFINITY): number[] {
  const left = [...all];
  const points: number[] = [];
  while (points.length < most && left.length > 0) points.push(...left.splice(dice.below(left.length), 1));
  return points.sort((a, b) => a - b);
}

/** The numbers of the operations at which a crash is worth trying. */
export function worthTrying(operations: readonly string[], dice: Random): number[] {
  const rows: number[][] = [];
  for (const [at, operation] of operations.entries()) {
    const row = rows.at(-1);
    if (row !== undefined && operation === operations[at - 1]) row.push(at + 1);
    else rows.push([at + 1]);
  }
  const isEnd = (at: number, { length }: number[]) => at < ROW / 4 || at >= length - ROW / 4;
  return rows.flatMap(row =>
    row.length <= ROW ? row : row.filter((_, at) => isEnd(at, row) || dice.chance(ROW / 2 / row.length)),
  );
}
