import type { Progress } from '../../../src/raft/progress.ts';

/** How many times a snapshot transfer may restart and still count as progress. */
const MAX_SNAPSHOT_RESTARTS = 2;

/**
 * Samples the latency of a queue of numbered items, such as writes awaiting an fsync. The timer follows the newest item
 * until that item completes, and then picks the newest again. A slow queue thus also counts as stalled.
 */
export class LatencyTimer {
  readonly #timeoutMs: number;
  #awaitedItem = 0;
  #lastDone = 0;
  #waitedMs = 0;
  #latencyMs = 0;
  #isStalled = false;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** True once an item exceeds the timeout, until the queue is empty or an item completes in time. */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** How long the last timed item took, or the current one has waited if that is longer. */
  get latencyMs(): number {
    return Math.max(this.#latencyMs, this.#waitedMs);
  }

  /** The item that has exceeded the timeout and is not done yet, if there is one. */
  get overdue(): number | undefined {
    return this.#waitedMs >= this.#timeoutMs ? this.#awaitedItem : undefined;
  }

  sample(elapsedMs: number, lastDone: number, lastQueued: number): void {
    if (lastDone < this.#awaitedItem) {
      this.#waitedMs += elapsedMs;
      this.#isStalled ||= this.overdue !== undefined;
      return;
    }
    this.#isStalled = this.overdue !== undefined && lastDone < lastQueued;
    if (lastDone > this.#lastDone) this.#latencyMs = this.#waitedMs;
    this.#lastDone = lastDone;
    this.#awaitedItem = lastQueued;
    this.#waitedMs = 0;
  }
}

/** Leader only: measures how long a member has been silent, and how long it has lagged without making progress. */
export class MemberTimer {
  readonly #timeoutMs: number;
  #silentMs = 0;
  #stuckMs = 0;
  #matchIndex = 0;
  /** The member's snapshot offset at the last sample, and its maximum since `matchIndex` last advanced. */
  #snapshotOffset = 0;
  #maxSnapshotOffset = 0;
  #snapshotRestarts = 0;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** The member has not responded since the last check of the quorum but one. */
  get isUnheard(): boolean {
    return this.#silentMs > 0;
  }

  get isSilent(): boolean {
    return this.#silentMs >= this.#timeoutMs;
  }

  /** The member responds to heartbeats, but does not catch up. */
  get isStuck(): boolean {
    return this.#stuckMs >= this.#timeoutMs;
  }

  /** The member has reported progress that its indexes do not show. */
  onProgress(): void {
    this.#stuckMs = 0;
  }

  sample(elapsedMs: number, progress: Progress, lastIndex: number): void {
    this.#silentMs = progress.isReachable ? 0 : this.#silentMs + elapsedMs;
    if (this.#hasAdvanced(progress) || progress.matchIndex >= lastIndex || this.isSilent) this.#stuckMs = 0;
    // A short silence pauses the timer without resetting it: an undeliverable message may keep breaking the connection.
    else if (progress.isReachable) this.#stuckMs += elapsedMs;
  }

  #hasAdvanced({ matchIndex, mode, pendingSnapshot }: Progress): boolean {
    const previousOffset = this.#snapshotOffset;
    const offset = mode === 'snapshot' ? (pendingSnapshot?.offset ?? 0) : previousOffset;
    this.#snapshotOffset = offset;
    if (matchIndex > this.#matchIndex) {
      this.#matchIndex = matchIndex;
      this.#snapshotOffset = 0;
      this.#maxSnapshotOffset = 0;
      this.#snapshotRestarts = 0;
      return true;
    }
    if (offset < previousOffset) this.#snapshotRestarts += 1;
    const baseline =
      this.#snapshotRestarts > MAX_SNAPSHOT_RESTARTS ? this.#maxSnapshotOffset : previousOffset;
    this.#maxSnapshotOffset = Math.max(this.#maxSnapshotOffset, offset);
    return offset > baseline;
  }
}
