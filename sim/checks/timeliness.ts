/* The promise of "Timeliness" in docs/design/guarantees.md, and how an observer's delay is measured. */

export const HONESTY = 'a view that lacks an old change is not current';
export const TIMELINESS = 'every change reaches every application';
export const ETCD_TIMELINESS = 'an etcd watch that requires a leader has each change, or ends';
export const STABILITY = 'no watcher leaves a node that is as good as the others';
export const MAX_DELAY_MS = 5_000;
export const MAX_ETCD_DELAY_MS = 10_000;

/** Consecutive changes of something that applications follow. They are numbered from 1. */
export class Changes {
  readonly now: () => number;
  readonly #commitTimes: number[] = [];

  constructor(now: () => number) {
    this.now = now;
  }

  /** Call this at any sign that a change is committed. The first is usually within a millisecond of the commit. */
  recordCommit(change: number): void {
    while (this.#commitTimes.length < change) this.#commitTimes.push(this.now());
  }

  /** Undefined if it is not known to be committed. */
  commitTimeOf(change: number): number | undefined {
    return this.#commitTimes[change - 1];
  }
}

/** Measures how long one observer takes to see each change. */
export class DelayMeter {
  /** Without the changes that were committed before the observer started. */
  readonly delaysMs: number[] = [];
  readonly #changes: Changes;
  readonly #startedAt: number;
  #seen = 0;

  constructor(changes: Changes) {
    this.#changes = changes;
    this.#startedAt = changes.now();
  }

  /** The observer has this change, and so all earlier ones. */
  recordSeen(change: number): void {
    this.#changes.recordCommit(change);
    for (; this.#seen < change; this.#seen += 1) {
      const committedAt = this.#changes.commitTimeOf(this.#seen + 1) ?? 0;
      if (committedAt > this.#startedAt) this.delaysMs.push(this.lagMs ?? 0);
    }
  }

  /** For how long the observer has lacked a committed change. Undefined if it has all. */
  get lagMs(): number | undefined {
    const committedAt = this.#changes.commitTimeOf(this.#seen + 1);
    if (committedAt === undefined) return undefined;
    return Math.round(this.#changes.now() - Math.max(committedAt, this.#startedAt));
  }
}
