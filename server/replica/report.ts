import type { Notice } from '../../src/wire/notice.ts';
import {
  type AllFields,
  EMPTY_LOG,
  type LogStatus,
  type MemberStatus,
  type Status,
} from '../../src/wire/status.ts';
import type { Client, HealthMetrics } from '../ports/requests.ts';
import type { LevelHold } from '../state/command-levels.ts';
import { leaderOf } from './cluster/leadership.ts';
import type { Components } from './components.ts';
import type { ReplicaContext } from './context.ts';
import { describeMemoryUse, isMemoryFull } from './memory/full-memory.ts';

/** The fields of `status` that depend only on the replica. */
type ReplicaStatus = { readonly rev: number } & LogStatus &
  Pick<AllFields<Status>, 'leader' | 'stalled' | 'behind' | 'keys' | 'bytes' | 'memory' | 'watches'>;

/** What a replica tells operators about itself, for `status`, the metrics and the log. It changes nothing. */
export class ReplicaReport {
  readonly #context: ReplicaContext;
  readonly #components: Components;
  readonly #tickMs: number;

  constructor(context: ReplicaContext, components: Components, tickMs: number) {
    this.#context = context;
    this.#components = components;
    this.#tickMs = tickMs;
  }

  /** The fields of `status` about the leader, the log and the store. */
  get status(): ReplicaStatus {
    const { core, state, store, storage, memory } = this.#context;
    const { health, loader, watches } = this.#components;
    const { term, commitIndex: commit, lastApplied: applied } = state;
    const { ticksSinceLeader } = core.heartbeats;
    const { latest } = storage.snapshots;
    const { rev, hash, size: keys, bytes } = store;
    return {
      rev,
      stalled: health.stalls,
      behind: this.isBehind || undefined,
      leader: leaderOf(state),
      term,
      commit,
      applied,
      log: storage.extent,
      silence: ticksSinceLeader === undefined ? undefined : ticksSinceLeader * this.#tickMs,
      hash: loader.isLoading ? undefined : hash,
      snapshot: latest ? { index: latest.index, term: latest.term, bytes: latest.bytes } : EMPTY_LOG.snapshot,
      keys,
      bytes,
      memory: memory.usage,
      watches: watches.count,
    };
  }

  get isBehind(): boolean {
    return this.#components.watches.freshness.isBehind;
  }

  get members(): readonly MemberStatus[] {
    return this.#components.clusterStatus.members;
  }

  get notices(): readonly Notice[] {
    const { featureLevel, storeMemory, health, watches } = this.#components;
    return [...featureLevel.notices, ...storeMemory.notices, ...health.notices, ...watches.freshness.notices];
  }

  /** Set while an operator holds the cluster's feature level. */
  get hold(): LevelHold | undefined {
    return this.#components.featureLevel.hold;
  }

  get healthMetrics(): HealthMetrics {
    const { state, store, storage, transport, memory, ledger } = this.#context;
    const { lastBackupAt } = store;
    const peers = Object.keys(state.configuration.nodes).filter(member => member !== state.id);
    return {
      connected: peers.map(member => [member, transport.isUp(member)]),
      heap: { used: memory.usedBytes, free: memory.freeBytes, limit: ledger.heap.capacityBytes },
      isFull: storage.isFull || this.fullMemoryCause !== undefined,
      backedUp: lastBackupAt ?? 0,
    };
  }

  /** Whether this node is dropping new entries or a snapshot for lack of memory. */
  get isFallingBehind(): boolean {
    return this.#context.memory.isExhausted || this.#components.incomingSnapshot.isTooLarge;
  }

  /** The largest consumer of memory, while writes are being rejected for lack of it. */
  get fullMemoryCause(): string | undefined {
    const { state, memory } = this.#context;
    return isMemoryFull(state) ? describeMemoryUse(memory.usage) : undefined;
  }

  watchCountOf(client: Client): number {
    return this.#components.watches.countOf(client);
  }
}
