import type { Timing } from '../../src/raft/core.ts';
import type { Address, NodeAddress } from '../../src/wire/address.ts';
import type { openJournal } from '../disk/journal-open.ts';
import type { Frontend, ServerOptions } from '../net/frontend.ts';
import type { CompactionLimits } from '../replica/snapshots/compaction.ts';
import type { NodeView } from '../replica/view.ts';
import type { HistoryBounds } from '../state/history.ts';

/** The transports between nodes. Clients can always use the line protocol. */
export const TRANSPORTS = ['lines', 'grpc'] as const;
export type TransportName = (typeof TRANSPORTS)[number];

/** The options of a node, for all stages. */
export interface NodeOptions extends ServerOptions {
  readonly id: string;
  readonly listen: Address;
  /** All nodes of the cluster, including this one. Must be the same at each node. Omitted for a single node. */
  readonly nodes?: readonly NodeAddress[];
  /** The transport to other nodes; `lines` by default. */
  readonly transport?: TransportName;
  /** A separate address for gRPC clients. */
  readonly grpcListen?: Address;
  /** An address for HTTP, which serves health, metrics, and keys (read-only). */
  readonly http?: Address;
  /** An address for the etcd API. */
  readonly etcd?: Address;
  /** An HTTP proxy for the connections to other nodes, as `http://ID@host:port`; none by default. */
  readonly peerProxy?: string;
  /** The data directory, from stage 4. */
  readonly data?: string;
  /** From stage 5. By default heartbeats come every 100 ms, and elections start after 500 to 1,000 ms. */
  readonly timing?: Timing;
  /** From stage 6: a leader hands over to a voter with a higher priority (see `LeaderPreference`). 0 by default. */
  readonly leaderPriority?: number | undefined;
  /** From stage 7: when the log is compacted. */
  readonly limits?: CompactionLimits;
  /** From stage 4: the size in bytes at which a log segment is rotated. */
  readonly segmentBytes?: number;
  /** From stage 4: how many revisions the history keeps for watches. */
  readonly history?: HistoryBounds;
  /** From stage 8: pins the feature level (see `ClusterFeatureLevel`) if the data is from an earlier version. */
  readonly holdsLevel?: boolean;
  /** How long an unused auth token stays valid: five minutes by default, and forever if 0. */
  readonly tokenTtlMs?: number;
  /**
   * From stage 8: how long an empty node waits before it bootstraps the cluster of `nodes`. The delay gives members
   * outside that list time to connect and reveal that the node has lost its data. 0 by default.
   */
  readonly bootstrapDelayMs?: number;
  /** From stage 4: replaces the real file system and the directory lock, in a simulation. */
  readonly openJournal?: typeof openJournal;
}

export interface ListenAddresses {
  readonly address: string;
  /** The separate address for gRPC clients, if there is one. */
  readonly grpcAddress?: string;
  readonly httpAddress?: string;
  readonly etcdAddress?: string;
}

/**
 * Whether a node belongs to a cluster.
 *
 * - `waiting`: it has not joined one yet.
 * - `lost`: it was a member, but has lost its data directory.
 * - `released`: it was `lost`, and the cluster has since removed it, so it may join again as a new member.
 * - `removed`: it was removed from its cluster.
 * - `fenced`: it lost its data directory, became part of a second cluster, and has stopped serving clients.
 */
export type MemberState = 'waiting' | 'lost' | 'released' | 'member' | 'removed' | 'fenced';

/** Lets code in the same process observe a node and slow down its timers. It costs nothing while unused. */
export interface NodeInspector {
  /** The current state of the node; undefined while it has no cluster. */
  view(): NodeView | undefined;
  /** Calls the listener with every outgoing peer message. Pass undefined to stop. */
  onSend(listener: ((to: string, message: { readonly type: string }) => void) | undefined): void;
  /** Sets the speed of the node's timers: 1 is real time, and 0.1 is ten times slower. */
  setPace(pace: number): void;
}

export interface RunningNode extends ListenAddresses {
  /** From stage 6: calls the listener with the current state, and after each change. */
  onMemberState?(listener: (state: MemberState) => void): void;
  /** From stage 2 on. */
  readonly inspector?: NodeInspector;
  /** The node's ports and connections. Only the stages with a log expose them. */
  readonly frontend?: Frontend;
  /** Drains the pending requests, and closes all connections and files. */
  close(): Promise<void>;
}
