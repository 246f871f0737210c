import type { Clock } from '../../src/ports/clock.ts';
import type { Core } from '../../src/raft/core.ts';
import type { State } from '../../src/raft/state.ts';
import type { Headroom } from '../memory/headroom.ts';
import type { Ledger } from '../memory/ledger.ts';
import type { NodeMessage } from '../peers/codec.ts';
import type { Storage } from '../ports/storage.ts';
import type { Transport } from '../ports/transport.ts';
import type { LevelHold } from '../state/command-levels.ts';
import type { Store } from '../state/store.ts';
import type { Scheduler } from './scheduler.ts';

/** How often timeouts are checked and other periodic work runs. */
export const SWEEP_INTERVAL_MS = 100;

/** Persists an operator's `hold-level`, which keeps the feature level from rising (see `ClusterFeatureLevel`). */
export interface LevelHoldStore {
  /** The latest hold, which may have been released since. */
  latest(): LevelHold | undefined;
  /** Returns false if the disk is full. */
  hold(level: number): boolean;
}

/**
 * The dependencies that a replica's components share. Each constructor picks only the members that it needs, so that a
 * test can omit the rest.
 */
export interface ReplicaContext {
  readonly core: Core;
  readonly state: State;
  readonly store: Store;
  readonly storage: Storage<Store>;
  readonly transport: Transport<NodeMessage>;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly memory: Headroom;
  readonly ledger: Ledger;
  /** Milliseconds that a request waits for a leader, or for a revision that this node has not applied yet. */
  readonly leaderTimeout: number;
  /** Whether reads can use ReadIndex, which needs heartbeats. Before stage 5 each node serves them locally. */
  readonly hasHeartbeats: boolean;
  /** The highest feature level that a peer supports; undefined while it is not connected. */
  readonly levelOf: (node: string) => number | undefined;
  /** The leader priority of this node or a peer; 0 if it is not known. */
  readonly priorityOf: (node: string) => number;
  /** Whether a node is a founding member that was unreachable during `init --force`, and has not connected since. */
  readonly isAbsent?: ((node: string) => boolean) | undefined;
  /** Whether the data directory was deleted or replaced, which writes to its open files do not reveal. */
  readonly isDirectoryDeleted?: (() => boolean) | undefined;
  readonly holds: LevelHoldStore;
  /** A `routine` cycle leaves an idle replica idle. */
  readonly scheduleReadyCycle: (kind?: 'routine') => void;
}
