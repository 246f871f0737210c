import type { NodeAddress } from './address.ts';
import type { Notice } from './notice.ts';

/** A node's role: `single` before stage 2, and `uninitialised` while it belongs to no cluster. */
export type Role = 'single' | 'uninitialised' | 'learner' | 'follower' | 'candidate' | 'leader';

/**
 * The ways in which a responsive node can stall. `disk`: its writes do not become durable. `apply`: it does not apply
 * committed entries. `replication`: its leader sees no progress from it. `commit`: its leader cannot complete writes.
 */
export const STALLS = ['disk', 'apply', 'replication', 'commit'] as const;
export type Stall = (typeof STALLS)[number];

/** A member of the cluster, as seen by the responding node. */
export interface MemberStatus extends NodeAddress {
  readonly role: 'voter' | 'learner';
  /** Only from the leader, once the member has responded to it: the member's match index. */
  readonly match?: number;
  /** Only from the leader, once the member has responded to it: the number of log entries that the member lacks. */
  readonly lag?: number;
  /** Only from the leader: whether it has heard from the member recently. */
  readonly active?: boolean;
  /** Only from the leader: set while the member responds, but stores none of the entries that it lacks. */
  readonly stuck?: boolean;
  /** Only from the leader, while the member is connected: the highest feature level that its version supports. */
  readonly level?: number;
  /** The URL of its etcd API, such as `http://10.0.0.1:2379`, if it has one and this node knows it. */
  readonly etcd?: string;
  /** Its `--leader-priority`, if that is above 0 and this node knows it. */
  readonly priority?: number;
}

// To add a field, declare it here. Then `server/api/lines/status.ts` and `server/node/node-status.ts` do not compile until
// they set it, and `npm run check` fails until `StatusReply` of `proto/raftline.proto` has it.
/** The state of a node. Indexes count log entries, and sizes are bytes. */
export interface Status {
  readonly node: string;
  readonly address: string;
  readonly version: string;
  /** null for a node that belongs to no cluster. */
  readonly cluster: string | null;
  /** From stage 4: the id of the node's data directory. */
  readonly instance?: string;
  /**
   * A random id that changes at each start. Unlike `instance`, it differs between a node and a second node that runs on
   * a copy of its data directory.
   */
  readonly incarnation?: string;
  /** From stage 4: distinguishes the cluster from others that were bootstrapped from the same node list. */
  readonly origin?: string;
  /** The origins of the clusters that this one was restored or recovered from, oldest first. Missing if there are none. */
  readonly ancestors?: readonly string[];
  /** The prefixes of the policies with `encrypt` that the user may see. Missing if there are none. */
  readonly encrypted?: readonly string[];
  /** From stage 4: the cluster's feature level. It rises once every member has been upgraded. */
  readonly level?: number;
  /**
   * Set while an operator holds the feature level to allow a rollback. `since` is in milliseconds since the epoch, and
   * `refused` lists the operations and fields that are rejected until the hold is released.
   */
  readonly hold?: { readonly since: number; readonly refused: readonly string[] };
  readonly stage: number;
  readonly role: Role;
  /** Set once the node knows that it was removed from its cluster. */
  readonly removed?: boolean;
  /** Set while the node has no cluster, because it has lost its data: it has no vote until it has joined again. */
  readonly lost?: boolean;
  /** The problems that need an operator, such as a full disk. Missing if there are none. */
  readonly notices?: readonly Notice[];
  /** The messages of `notices` on one line. */
  readonly notice?: string;
  /** Set while something has made no progress for several seconds. A notice has the details. */
  readonly stalled?: readonly Stall[];
  /**
   * Set while the node cannot confirm that it has the latest changes. A node starts to check that only when it has
   * watchers.
   */
  readonly behind?: boolean;
  readonly leader: NodeAddress | null;
  readonly term: number;
  readonly commit: number;
  readonly applied: number;
  readonly log: { readonly first: number; readonly last: number; readonly bytes: number };
  /** At a follower, from stage 5: milliseconds since it last heard the leader. */
  readonly silence?: number;
  /** From stage 4: a checksum of the state after the entry `applied`, the same at every node with the same `applied`. */
  readonly hash?: string;
  /** The latest snapshot; all 0 while there is none. */
  readonly snapshot: { readonly index: number; readonly term: number; readonly bytes: number };
  readonly keys: number;
  /** About how many bytes of memory the keys take, with their history, leases and sessions. */
  readonly bytes?: number;
  /**
   * From stage 4: the bytes in each account of the node's memory ledger, such as `keys`, `history` or `replies`. The
   * accounts may change between versions.
   */
  readonly memory?: Readonly<Record<string, number>>;
  /** Clients that are connected. */
  readonly connections: number;
  readonly watches: number;
  /** Seconds since the node was started. */
  readonly uptime: number;
  /** The cluster's members or, while this node waits to bootstrap, the founding nodes including itself. */
  readonly members: readonly MemberStatus[];
}

/** Makes optional fields mandatory, so that none is forgotten. They may be `undefined`, which omits them. */
export type AllFields<Fields> = { readonly [Name in keyof Required<Fields>]: Fields[Name] };

/** The fields of `status` that are about the log. */
export type LogStatus = Pick<
  AllFields<Status>,
  'term' | 'commit' | 'applied' | 'log' | 'silence' | 'hash' | 'snapshot'
>;

export const EMPTY_LOG: LogStatus = {
  term: 0,
  commit: 0,
  applied: 0,
  log: { first: 0, last: 0, bytes: 0 },
  silence: undefined,
  hash: undefined,
  snapshot: { index: 0, term: 0, bytes: 0 },
};

/** How many more voters the cluster can lose, given a leader's member list. Negative if it has no quorum. */
export function tolerableFailures(members: readonly MemberStatus[]): number {
  const voters = members.filter(({ role }) => role === 'voter');
  const activeVoters = voters.filter(({ active }) => active !== false).length;
  return activeVoters - (Math.floor(voters.length / 2) + 1);
}
