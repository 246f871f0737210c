/*
 * A committed entry must be applied, whatever it costs. So before the leader logs a write, the write passes a list of
 * gates, each of which guards one concern. `Writes` has the list of each lane, and the larger gates have their own files.
 */
import type { Proposal } from '../../../src/raft/log.ts';
import type { Failure } from '../../../src/wire/errors.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import type { Command } from '../../state/command-levels.ts';
import type { ClusterFeatureLevel } from '../cluster/cluster-level.ts';
import { directoryDeleted, holdsLastCopy } from '../cluster/last-copy.ts';
import type { PendingRequest } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { Renewals } from '../leases/renewals.ts';
import { checkMemory, isMemoryFull } from '../memory/full-memory.ts';
import type { PendingWrite } from './pending-write.ts';

export type Verdict =
  /** The write goes on to the next gate. `fields` are added to its command. */
  | { readonly type: 'pass'; readonly fields?: object | undefined }
  /** The write stays queued until a later Ready cycle, and so do the later writes of its pipeline and session. */
  | { readonly type: 'defer' }
  /** The write and all later ones stay queued. */
  | { readonly type: 'wait' }
  | { readonly type: 'reject'; readonly failure: Failure }
  /** The outcome is known, and the write must not enter the log. */
  | { readonly type: 'reply'; readonly outcome: Outcome }
  /** The gate replies itself, and the write needs no log entry. */
  | { readonly type: 'answered' };

export const PASS: Verdict = { type: 'pass' };
export const DEFER: Verdict = { type: 'defer' };
export const WAIT: Verdict = { type: 'wait' };
const ANSWERED: Verdict = { type: 'answered' };

/** The entries that one Ready cycle proposes, so far. */
export interface Batch {
  readonly clusterTime: number;
  readonly proposals: readonly Proposal[];
  /** The index that the next write of this batch gets. */
  readonly nextIndex: number;
  /** The size of the writes that are logged or in this batch, and not yet applied. */
  readonly unappliedBytes: number;
}

export interface Gate {
  startBatch?(batch: Batch): void;
  /** A write that is deferred or has to wait is checked again in a later cycle, by all gates of its lane. */
  check(write: PendingWrite, batch: Batch): Verdict;
  /** Called when a write of this gate's lane has passed all gates, and is added to the batch. */
  onProposed?(write: PendingWrite, command: Command, index: number): void;
  /** Called for every entry that this node applies. */
  onApplied?(index: number): void;
  /** Called once this node no longer leads. It may next load a snapshot, for which no copy of the store may remain. */
  onSteppedDown?(): void;
}

/** The first verdict that stops a write. If all gates pass it, the verdict has the fields of them all. */
export function checkAll(gates: readonly Gate[], write: PendingWrite, batch: Batch): Verdict {
  let fields: object | undefined;
  for (const gate of gates) {
    const verdict = gate.check(write, batch);
    if (verdict === PASS) continue;
    if (verdict.type !== 'pass') return verdict;
    if (verdict.fields !== undefined) fields = { ...fields, ...verdict.fields };
  }
  return fields === undefined ? PASS : { type: 'pass', fields };
}

/** Rejects a write that some member's version could not apply. */
export class FeatureLevelGate implements Gate {
  readonly #level: ClusterFeatureLevel;

  constructor(level: ClusterFeatureLevel) {
    this.#level = level;
  }

  check({ request }: PendingWrite): Verdict {
    return this.#level.allows(request)
      ? PASS
      : { type: 'reject', failure: this.#level.rejectionFor(request) };
  }
}

/** Rejects a write that no disk would keep. Renewals bypass it, so that locks and registrations stay. */
export class LastCopyGate implements Gate {
  readonly #context: ReplicaContext;

  constructor(context: ReplicaContext) {
    this.#context = context;
  }

  check(): Verdict {
    if (!holdsLastCopy(this.#context)) return PASS;
    return { type: 'reject', failure: directoryDeleted(this.#context.state.id) };
  }
}

/** Rejects a write that the nodes lack the memory for, and postpones one for which that is not known yet. */
export class MemoryGate implements Gate {
  readonly #context: ReplicaContext;
  #isFull = false;
  #freeBytes = 0;

  constructor(context: ReplicaContext) {
    this.#context = context;
  }

  startBatch(): void {
    this.#isFull = isMemoryFull(this.#context.state);
    this.#freeBytes = this.#context.memory.freeBytes;
  }

  check({ request }: PendingWrite, { unappliedBytes }: Batch): Verdict {
    const problem = checkMemory(request, this.#context, this.#isFull, unappliedBytes, this.#freeBytes);
    if (problem === undefined) return PASS;
    return problem === 'wait' ? WAIT : { type: 'reject', failure: problem };
  }
}

/** Answers a lease renewal from memory if an earlier entry covers it. Otherwise its own entry may cover later ones. */
export class RenewalGate implements Gate {
  readonly #renewals: Renewals;

  constructor(renewals: Renewals) {
    this.#renewals = renewals;
  }

  check(
    { request, responder }: PendingRequest<RequestOf<'renew'>>,
    { nextIndex, clusterTime }: Batch,
  ): Verdict {
    if (this.#renewals.renewInMemory(request, responder, nextIndex, clusterTime)) return ANSWERED;
    return { type: 'pass', fields: this.#renewals.aheadField(request, responder, nextIndex, clusterTime) };
  }
}
