import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { type Pipeline, type Responder, UNKNOWN_PIPELINE } from '../../ports/requests.ts';
import { copyToSendAhead, type WriteInLane } from './lanes.ts';

/** `done`: the write was logged or rejected. `defer`: it stays queued. `wait`: it and all later writes stay queued. */
export type Proposed = 'done' | 'defer' | 'wait';

interface QueuedWrite {
  readonly pending: WriteInLane;
  readonly size: number;
}

/**
 * The writes that the leader has accepted, but not yet logged. They wait here while they are validated, and while the
 * uncommitted entries fill the flow-control window. An urgent write cannot overtake entries in the log, so the window
 * is limited to about what the cluster can commit in `targetMs`.
 *
 * The writes of an urgent lane skip the queue.
 */
export class ProposalQueue {
  readonly #targetMs: number;
  readonly #maxWindowBytes: number;
  #writes: QueuedWrite[] = [];
  /** How many writes at the front of the queue were already left there by the last `drain`. */
  #waitingCount = 0;
  #queuedBytes = 0;
  #uncommittedBytes = 0;
  /** The bytes of writes that committed within `targetMs`. The sum decays, so it covers about the last `targetMs`. */
  #recentBytes = 0;
  /** The time of the last sweep, which is precise enough to time a commit. */
  sweptAt = 0;

  constructor(targetMs: number, maxWindowBytes: number) {
    this.#targetMs = targetMs;
    this.#maxWindowBytes = maxWindowBytes;
  }

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  get uncommittedBytes(): number {
    return this.#uncommittedBytes;
  }

  /** The size of all writes that are queued or uncommitted. */
  get bytes(): number {
    return this.#queuedBytes + this.#uncommittedBytes;
  }

  add(pending: WriteInLane, size: number): void {
    this.#writes.push({ pending, size });
    this.#queuedBytes += size;
  }

  takeAll(): WriteInLane[] {
    const writes = this.#writes.map(({ pending }) => pending);
    this.#retain([]);
    return writes;
  }

  /**
   * Passes writes to `propose` until the window is full or one must wait. Urgent writes further back are passed
   * anyway. A deferred write blocks only later writes of the same pipeline or session.
   */
  drain(propose: (pending: WriteInLane) => Proposed): void {
    const windowBytes = Math.min(THRESHOLDS.minProposalWindowBytes + this.#recentBytes, this.#maxWindowBytes);
    const deferred: QueuedWrite[] = [];
    let held: HeldSequences | undefined;
    let count = 0;
    for (const write of this.#writes) {
      if (this.#uncommittedBytes >= windowBytes) break;
      const { pending } = write;
      const proposed = held?.has(pending) ? 'defer' : propose(pending);
      if (proposed === 'wait') break;
      if (proposed === 'done') this.#queuedBytes -= write.size;
      else {
        deferred.push(write);
        held ??= new HeldSequences();
        held.add(pending);
        if (pending.lane.isUrgent && count >= this.#waitingCount) propose(copyToSendAhead(pending));
      }
      count += 1;
    }
    const arrivals = this.#writes.splice(Math.max(count, this.#waitingCount));
    this.#writes.splice(0, count);
    if (deferred.length > 0) this.#writes = deferred.concat(this.#writes);
    for (const write of arrivals) {
      if (write.pending.lane.isUrgent && this.#sendAhead(write.pending, propose))
        this.#queuedBytes -= write.size;
      else this.#writes.push(write);
    }
    this.#waitingCount = this.#writes.length;
  }

  /** Proposes an urgent write before those that wait, or else a copy of it. Returns whether the write itself is done. */
  #sendAhead(pending: WriteInLane, propose: (pending: WriteInLane) => Proposed): boolean {
    if (this.#mayOvertake(pending.responder) && propose(pending) === 'done') return true;
    propose(copyToSendAhead(pending));
    return false;
  }

  #mayOvertake(responder: Responder): boolean {
    if (responder.origin.is === 'peer') return !responder.origin.isOrdered;
    const pipeline = pipelineOf(responder);
    return (
      !pipeline ||
      this.#writes.findLast(({ pending }) => pipelineOf(pending.responder) === pipeline) === undefined
    );
  }

  onLogged(size: number): void {
    this.#uncommittedBytes += size;
  }

  /** Called when a logged write is applied or abandoned, with `sweptAt` as it was when the write was logged. */
  onSettled(size: number, loggedAt: number): void {
    this.#uncommittedBytes -= size;
    if (this.sweptAt - loggedAt < this.#targetMs) this.#recentBytes += size;
  }

  /** Drops the writes whose clients have timed out. */
  sweep(now: number): void {
    this.#recentBytes *= Math.exp((this.sweptAt - now) / this.#targetMs);
    this.sweptAt = now;
    const isLive = ({ pending }: QueuedWrite): boolean => pending.responder.deadline > now;
    this.#retain(
      this.#writes.filter(isLive),
      this.#writes.slice(0, this.#waitingCount).filter(isLive).length,
    );
  }

  #retain(writes: QueuedWrite[], waitingCount = 0): void {
    this.#writes = writes;
    this.#waitingCount = waitingCount;
    this.#queuedBytes = writes.reduce((sum, { size }) => sum + size, 0);
  }
}

/**
 * The pipelines and sessions that have a deferred write. Their later writes must wait too: a pipeline is ordered, and a
 * session rejects a write that too many later ones have overtaken.
 */
class HeldSequences {
  readonly #pipelines = new Set<Pipeline | number | undefined>();
  readonly #sessions = new Set<number | undefined>();
  #hasForwardedPipeline = false;

  add({ request: { session }, responder }: WriteInLane): void {
    const pipeline = pipelineOf(responder);
    if (pipeline) this.#pipelines.add(pipeline);
    this.#hasForwardedPipeline ||= isForwarded(pipeline);
    if (session !== undefined) this.#sessions.add(session);
  }

  has({ request, responder }: WriteInLane): boolean {
    return this.#hasPipeline(pipelineOf(responder)) || this.#sessions.has(request.session);
  }

  /** An unknown pipeline matches every forwarded one. */
  #hasPipeline(pipeline: Pipeline | number | undefined): boolean {
    if (pipeline === UNKNOWN_PIPELINE) return this.#hasForwardedPipeline;
    return this.#pipelines.has(pipeline) || (isForwarded(pipeline) && this.#pipelines.has(UNKNOWN_PIPELINE));
  }
}

function isForwarded(pipeline: Pipeline | number | undefined): boolean {
  return typeof pipeline === 'number' && pipeline !== 0;
}

function pipelineOf({ origin }: Responder): Pipeline | number | undefined {
  return origin.is === 'node' ? undefined : origin.pipeline;
}
