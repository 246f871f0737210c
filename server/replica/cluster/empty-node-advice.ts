/**
 * How to free a node with this status from its cluster. `serve --temporary` starts with an empty directory, and makes
 * the node a cluster of its own at once, so an empty directory alone would not help there.
 */
export function emptyNodeAdvice(status: object): string {
  const isAlone = 'members' in status && Array.isArray(status.members) && status.members.length === 1;
  return isAlone
    ? 'start it with --data and a new directory, without --temporary or --nodes: those make a single node a cluster of its own; if it has a directory, keep its current one'
    : 'start it with an empty data directory, and keep its current one';
}
