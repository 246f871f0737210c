import type { Position } from './log.ts';

/*
 * The errors of a node that finds out that a disk has forgotten something: an entry that it had acknowledged, or a vote. Raft
 * relies on disks that never forget, so it cannot go on from there. The node stops, keeps its data, and says what to do.
 */

/**
 * The leader has another entry at an index that this node has committed. Raft excludes that as long as no disk forgets. So
 * old data was restored on other nodes, and they have lost entries that they had acknowledged, or votes.
 */
export class CommittedEntryConflictError extends Error {
  constructor(id: string, leader: string, { index, term }: Position, commitIndex: number) {
    super(
      `${id} stops, and keeps its data: it has committed up to entry ${commitIndex}, and the leader, ${leader}, has another entry ${index}, of term ${term}. ` +
        'Either old data was restored on other nodes, or a copy of a node runs beside them. Committed changes may be left only on this node. ' +
        `Stop every node, and keep a copy of each data directory; compare them with raftline log --data DIR; make the right one a cluster of its own with raftline recover, and let the others join it with new directories, and keep the old ones. To go on without what only ${id} has, keep its directory, remove the node, and let it join again with a new one`,
    );
    this.name = 'Contradiction';
  }
}

/**
 * Another node leads the same term. A term has one leader if each node votes once in it, so a node has voted twice. Both
 * leaders may have committed entries that the other does not have.
 */
export class TwoLeadersError extends Error {
  constructor(id: string, otherLeader: string, term: number) {
    super(
      `${id} stops, and keeps its data: it leads term ${term}, and so does ${otherLeader}. Probably a node was started on an old copy of ` +
        `its data directory, and has voted twice. Start ${id} again: then the nodes compare their states, and one that differs ` +
        'from most others stops for good',
    );
    this.name = 'TwoLeaders';
  }
}

/** Why a node must not continue with data that most other nodes contradict. The text follows the name of the node. */
export function outvotedMessage(index: number): string {
  return (
    `has another state after entry ${index} than most voters, although their logs look equal. Probably a node was started on an old ` +
    'copy of its data directory, and has voted twice in a term. So a change that was acknowledged may now be on this node alone. ' +
    'Keep this directory, and compare it with the others (raftline log --data DIR). To go on without such changes, remove this ' +
    'node with raftline remove-node, and let it join again with another, empty directory'
  );
}

/** After the same entries, this node has another state than the other nodes. See `replica/consistency.ts`. */
export class StateDivergedError extends Error {
  /** `isOutvoted`: a majority of the voters has the other state. */
  constructor(id: string, index: number, isOutvoted: boolean) {
    super(
      isOutvoted
        ? `${id} stops, and keeps its data: it ${outvotedMessage(index)}`
        : `${id} stops, and keeps its data: after entry ${index} nodes have different states, although their logs look equal, and no ` +
            'state has a majority. Probably a node was started on an old copy of its data directory. Start every node: then the one ' +
            'that differs from most others stops. If there is no majority even then, compare the nodes with raftline log --data DIR, ' +
            'and make the right one a cluster of its own with raftline recover',
    );
    this.name = 'Diverged';
  }
}

/**
 * The advice for a node that must not go on with its data. It names what the reader can check: other nodes that have a leader
 * without this node also have everything that was acknowledged. Otherwise this node may have the last copy.
 */
export const REJOIN_HINT =
  'If raftline status shows a leader at the other nodes, they have everything: keep this directory, remove this node with ' +
  'raftline remove-node, and let it join again with another, empty directory';

/**
 * The log of this node ends before entries that it has acknowledged. Whole records are gone from its end, which no checksum
 * can show. The node must stop: those entries may have been committed because this node had them.
 */
export class LostEntriesError extends Error {
  constructor(id: string, acknowledgedIndex: number, lastIndex: number) {
    super(
      `${id} stops, since it has lost the end of its log: it had acknowledged entry ${acknowledgedIndex}, and has none beyond ${lastIndex}. ` +
        `Perhaps an old copy of its directory was put back. ${REJOIN_HINT}`,
    );
    this.name = 'LostEntries';
  }
}
