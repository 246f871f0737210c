/* Keeps the recorded order of an object while its members change. */
import { type Member, recordedOrderOf } from '../../document/outline.ts';

/**
 * Gives the members of one object the positions of `order`, by key. One that `order` lacks gets none, and so comes last.
 * The positions of `candidates` are reused if they agree with it, so that an unchanged outline is not written again.
 */
export function withOrder<Listed extends Member>(
  members: ReadonlyMap<string, Listed>,
  order: readonly string[],
  ...candidates: readonly (readonly Member[])[]
): Map<string, Listed> {
  const present = new Set([...members.values()].map(({ name }) => name));
  const names = order.filter(name => present.has(name));
  const agreeing = candidates
    .map(candidate => candidate.filter(({ name }) => present.has(name)))
    .find(candidate => JSON.stringify(recordedOrderOf(candidate)) === JSON.stringify(names));
  const positions = new Map(
    agreeing?.map(({ name, position }) => [name, position]) ?? names.map((name, index) => [name, index]),
  );
  return new Map(
    [...members].map(([key, listed]) => {
      const position = positions.get(listed.name);
      if (position === listed.position) return [key, listed];
      const { position: _, ...member } = listed;
      return [key, { ...member, ...(position !== undefined && { position }) } as Listed];
    }),
  );
}
