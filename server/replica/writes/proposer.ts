import type { Position, Proposal } from '../../../src/raft/log.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import { MIN_SERVING_LEVEL } from '../../../src/wire/feature-levels.ts';
import { LARGE_LIMITS } from '../../../src/wire/limits.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { diskFull } from '../../disk/disk-errors.ts';
import { valueBytes } from '../../memory/sizes.ts';
import type { Responder } from '../../ports/requests.ts';
import { noQuorum } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import type { Renewals } from '../leases/renewals.ts';
import { commandOf } from './command.ts';
import { type Batch, checkAll, type Gate } from './gates.ts';
import type { Lane, WriteInLane } from './lanes.ts';
import { type LoggedWrite, LoggedWrites } from './logged-writes.ts';
import { ProposalQueue, type Proposed } from './proposal-queue.ts';

/** The largest write, with room for what the leader adds. */
const MAX_ENTRY_BYTES = LARGE_LIMITS.entry + 32_768;

type Context = Pick<
  ReplicaContext,
  'store' | 'core' | 'state' | 'storage' | 'ledger' | 'leaderTimeout' | 'scheduleReadyCycle'
>;

/** A batch that is being assembled, and the writes that it has left out. */
interface OpenBatch extends Batch {
  readonly proposals: Proposal[];
  nextIndex: number;
  unappliedBytes: number;
  readonly accepted: LoggedWrite[];
  readonly replies: [Responder, Outcome][];
}

/** The leader's side of a write: queues it, passes it through the gates of its lane, and appends it to the log. */
export class Proposer {
  readonly logged: LoggedWrites;
  readonly #context: Context;
  readonly #time: ClusterTime;
  readonly #renewals: Pick<Renewals, 'onProposed'>;
  /** The gates of all lanes. */
  readonly #gates: readonly Gate[];
  /** Every node calls these for every entry, so the gates without `onApplied` are left out. */
  readonly #applyingGates: readonly Gate[];
  readonly #queue: ProposalQueue;
  readonly #maxUncommittedBytes: number;

  constructor(
    context: Context,
    time: ClusterTime,
    renewals: Pick<Renewals, 'onProposed'>,
    lanes: readonly Lane[],
  ) {
    this.#context = context;
    this.#time = time;
    this.#renewals = renewals;
    this.#gates = [...new Set(lanes.flatMap(({ gates }) => gates))];
    this.#applyingGates = this.#gates.filter(gate => gate.onApplied !== undefined);
    this.#maxUncommittedBytes = context.ledger.accounts.log.maxBytes;
    this.#queue = new ProposalQueue(context.leaderTimeout / 4, this.#maxUncommittedBytes);
    this.logged = new LoggedWrites(context, ({ size, loggedAt }) => {
      this.#queue.onSettled(size, loggedAt);
      if (!this.#queue.isEmpty) context.scheduleReadyCycle(); // the window has room again
    });
  }

  get hasQueuedWrites(): boolean {
    return !this.#queue.isEmpty;
  }

  get pendingBytes(): number {
    return this.#queue.bytes;
  }

  takeQueuedWrites(): WriteInLane[] {
    return this.#queue.takeAll();
  }

  /** Queues a write for the next Ready cycle, or rejects it. */
  accept(write: WriteInLane): void {
    const size = valueBytes(write.request);
    const rejection = this.#checkAdmission(write, size);
    if (rejection === undefined) {
      this.#queue.add(write, size);
      this.#context.scheduleReadyCycle();
    } else write.responder.reply(failed(rejection));
  }

  /** Why this leader cannot even queue a write; undefined if it can. */
  #checkAdmission({ lane }: WriteInLane, size: number): Failure | undefined {
    const { storage, state } = this.#context;
    if (storage.isFull) return diskFull("the leader's disk");
    if (!state.hasQuorum) return noQuorum();
    const { bytes } = this.#queue;
    // One write always fits.
    if (bytes === 0 || bytes + size <= this.#maxUncommittedBytes * lane.maxQueueRatio) return undefined;
    return failure('BUSY', 'the leader has too many uncommitted writes; retry in a moment');
  }

  /** Appends the queued writes that pass all gates to the log, as one batch. */
  propose(): void {
    // Until its no-op is applied, a new leader may have a stale cluster time, feature level and user table.
    if (this.#queue.isEmpty || !this.#time.canPropose) return;
    const { core, state, store } = this.#context;
    if (store.level < MIN_SERVING_LEVEL || store.isUnstarted) return; // the leader's first entry changes that
    const batch: OpenBatch = {
      clusterTime: this.#time.now(),
      proposals: [],
      nextIndex: state.log.last.index + 1,
      unappliedBytes: this.#queue.uncommittedBytes,
      accepted: [],
      replies: [],
    };
    for (const gate of this.#gates) gate.startBatch?.(batch);
    this.#queue.drain(write => this.#passGates(write, batch));
    // The encoded entries already contain their indexes, so append them before replying: a reply could trigger another
    // append. Gates keep the list until the next batch, so it must not keep the entries in memory.
    if (batch.proposals.length > 0) core.propose(batch.proposals.splice(0));
    for (const write of batch.accepted) this.logged.add(write);
    for (const [responder, outcome] of batch.replies) responder.reply(outcome);
  }

  #passGates(write: WriteInLane, batch: OpenBatch): Proposed {
    const verdict = checkAll(write.lane.gates, write, batch);
    switch (verdict.type) {
      case 'pass':
        this.#add(write, batch, verdict.fields);
        return 'done';
      case 'reject':
        batch.replies.push([write.responder, failed(verdict.failure)]);
        return 'done';
      case 'reply':
        batch.replies.push([write.responder, verdict.outcome]);
        return 'done';
      case 'answered':
        return 'done';
      default:
        return verdict.type;
    }
  }

  /** Encodes a write as the next entry of the batch. Only then is its final size known, which may still reject it. */
  #add(write: WriteInLane, batch: OpenBatch, addedFields: object | undefined): void {
    const { store, state, storage } = this.#context;
    const { clusterTime, nextIndex: index, proposals } = batch;
    const { request, responder, until, lane } = write;
    const { term } = state;
    const command = commandOf(write, store, clusterTime);
    const timeOfDay = proposals.length === 0 ? this.#time.timeOfDay(clusterTime) : undefined;
    if (addedFields !== undefined || timeOfDay !== undefined) Object.assign(command, addedFields, timeOfDay);
    const proposal = storage.encode(index, term, command);
    const { size } = proposal;
    if (size > MAX_ENTRY_BYTES) {
      batch.replies.push([responder, failed(entryTooLarge(request))]);
      return;
    }
    if (timeOfDay !== undefined) this.#time.onLogged(timeOfDay);
    for (const gate of lane.gates) gate.onProposed?.(write, command, index);
    this.#renewals.onProposed(command, index);
    this.#queue.onLogged(size);
    proposals.push(proposal);
    batch.nextIndex += 1;
    batch.unappliedBytes += size;
    batch.accepted.push({ index, term, responder, until, size, loggedAt: this.#queue.sweptAt });
  }

  onSteppedDown(): void {
    for (const gate of this.#gates) gate.onSteppedDown?.();
  }

  onApplied(entry: Position, outcome: Outcome | undefined): void {
    for (const gate of this.#applyingGates) gate.onApplied?.(entry.index);
    this.logged.onApplied(entry, outcome);
  }

  sweep(now: number): void {
    this.#queue.sweep(now);
    this.logged.sweep(now);
  }
}

function entryTooLarge({ op }: WriteRequest): Failure {
  const limit = LARGE_LIMITS.entry;
  const message = `${op} would exceed ${limit} bytes as a log entry, with its schema violations and its author; split it into several requests`;
  return failure('TOO_LARGE', message, { limit });
}
