import type { Position } from './log.ts';

/*
 * Raft assumes that stable storage never loses a vote or an acknowledged entry. These errors are thrown when a node
 * finds evidence that it has, typically because a data directory was restored from an old copy. The node stops
 * without touching its data, and the message tells the operator how to recover.
 */

/**
 * The leader has a different entry at an index that this node has committed, which violates Leader Completeness
 * (§5.4). Other nodes must have lost acknowledged entries or votes.
 */
export class CommittedEntryConflictError extends Error {
  constructor(id: string, leader: string, { index, term }: Position, commitIndex: number) {
    super(
      `${id} is stopping with its data intact: it has committed up to entry ${commitIndex}, but the leader, ${leader}, has a conflicting entry ${index} of term ${term}. ` +
        'Either other nodes were restored from old data, or a clone of a node is running. Some committed writes may exist only on this node. ' +
        'Stop every node, back up each data directory, and compare them with raftline log --data DIR. Then run raftline recover on the correct one, and rejoin the others with new directories. ' +
        `To continue without the writes that only ${id} has, keep its directory, remove the node, and rejoin it with a new directory`,
    );
    this.name = 'CommittedEntryConflictError';
  }
}

/**
 * Another node leads the same term, which violates Election Safety (§5.2): some node has voted twice. Each leader may
 * have committed entries that the other lacks.
 */
export class TwoLeadersError extends Error {
  constructor(id: string, otherLeader: string, term: number) {
    super(
      `${id} is stopping with its data intact: it and ${otherLeader} are both leaders of term ${term}. A node was probably started from an old copy of ` +
        `its data directory and voted twice. Restart ${id}: the nodes then compare their states, and any node that differs ` +
        'from the majority stops permanently',
    );
    this.name = 'TwoLeadersError';
  }
}

/** Explains why a node that diverged from the majority must not continue. The caller prepends the node's name. */
export function outvotedMessage(index: number): string {
  return (
    `has diverged from the majority of voters at entry ${index}, although their logs appear to match. A node was probably started from an old ` +
    'copy of its data directory and voted twice in one term, so some acknowledged writes may exist only on this node. ' +
    'Keep this directory, and compare it with the others (raftline log --data DIR). To continue without those writes, remove this ' +
    'node with raftline remove-node, and rejoin it with a new, empty directory'
  );
}

/** After applying the same entries, this node's state differs from that of its peers. See `server/replica/cluster/consistency.ts`. */
export class StateDivergedError extends Error {
  /** `isOutvoted`: a majority of the voters agrees on a different state. */
  constructor(id: string, index: number, isOutvoted: boolean) {
    super(
      isOutvoted
        ? `${id} is stopping with its data intact: it ${outvotedMessage(index)}`
        : `${id} is stopping with its data intact: node states have diverged at entry ${index}, although the logs appear to match, and no ` +
            'state has a majority. A node was probably started from an old copy of its data directory. Start every node, so that the one ' +
            'that differs from the majority stops. If there is still no majority, compare the nodes with raftline log --data DIR, ' +
            'and run raftline recover on the correct one',
    );
    this.name = 'StateDivergedError';
  }
}

/**
 * The hint for a node whose data is unusable. If the other nodes have a leader without it, they hold every
 * acknowledged write; otherwise this node may hold the last copy. So the operator has to check first.
 */
export const REJOIN_HINT =
  'If raftline status shows a leader at the other nodes, they have all committed writes: keep this directory, remove this node with ' +
  'raftline remove-node, and rejoin it with a new, empty directory';

/**
 * The log ends before entries that this node has acknowledged. Whole records are missing, which checksums cannot
 * detect. The node must stop, because those entries may have been committed on its acknowledgement.
 */
export class LostEntriesError extends Error {
  constructor(id: string, acknowledgedIndex: number, lastIndex: number) {
    super(
      `${id} is stopping because it has lost the end of its log: it acknowledged entry ${acknowledgedIndex}, but its log ends at ${lastIndex}. ` +
        `Its data directory may have been restored from an old copy. ${REJOIN_HINT}`,
    );
    this.name = 'LostEntriesError';
  }
}
