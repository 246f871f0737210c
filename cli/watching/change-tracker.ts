import type { CacheChange, Cached } from '../../client/client.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { monotonicNow, sleep } from '../program/clock.ts';
import type { Invocation } from '../program/command-spec.ts';

/*
 * Debounces key changes for the commands that watch keys. A large `move` or `import` takes several revisions, and
 * nothing marks the last one, so a command can wait for a quiet period. After a revision that looks like one batch of a
 * bulk write, the period is extended, to outlast a slow link or a leader election between two batches. Waiting merges
 * changes, and scripts may rely on a run for each, so `watch` and `render` wait only with `--settle`.
 */

/** The settle time of `waitForBulkWrites`. */
const BULK_WRITE_SETTLE_MS = 250;
/** How much longer the quiet period is after a batch. */
const BATCH_SETTLE_FACTOR = 20;
/** The maximum wait, in quiet periods, if the keys never stop changing. */
const MAX_SETTLE_PERIODS = 10;
/**
 * A revision with this many keys counts as a batch. It is the batch size of `move`, which needs two operations per key.
 */
const MIN_BATCH_KEYS = LIMITS.operations / 2;
/**
 * A revision with this many value characters also counts as a batch, since large values fill a batch with fewer keys.
 */
const MIN_BATCH_CHARACTERS = LIMITS.line / 4;

export const SETTLE_FLAG = {
  settle: {
    type: 'duration',
    about: `wait until the keys have not changed for this time, or ${BATCH_SETTLE_FACTOR} times as long after a bulk write`,
    min: 0,
  },
} as const;

/** Returns the time for which the keys must stay unchanged after the changes of one revision. */
export type SettlePolicy = (changes: readonly CacheChange[]) => number;

/** The policy that `--settle` selects. Without the flag, `fallback` applies, which by default never waits. */
export function settlePolicyOf(
  { flags: { settle } }: Pick<Invocation<typeof SETTLE_FLAG>, 'flags'>,
  fallback: SettlePolicy = () => 0,
): SettlePolicy {
  return settle === undefined ? fallback : changes => quietPeriodMs(changes, settle);
}

/**
 * Waits only after a revision that may be part of a bulk write: a large one, or any with a removal. A `move` of a wider
 * prefix takes several revisions, each of which may remove just a few of the watched keys.
 */
export function waitForBulkWrites(changes: readonly CacheChange[]): number {
  const mayBePartial = isBatch(changes) || changes.some(({ entry }) => entry === undefined);
  return mayBePartial ? quietPeriodMs(changes, BULK_WRITE_SETTLE_MS) : 0;
}

function quietPeriodMs(changes: readonly CacheChange[], settleMs: number): number {
  return settleMs * (isBatch(changes) ? BATCH_SETTLE_FACTOR : 1);
}

/** The changes that have not been acted on. Times are those of `monotonicNow`. */
interface PendingChanges {
  readonly firstAt: number;
  /** The longest quiet period that any pending change requires. */
  readonly periodMs: number;
  /** When the keys count as quiet, unless they change again. */
  readonly quietAt: number;
}

/** Records whether caches have changed, so that no change is missed while a command runs. */
export class ChangeTracker {
  readonly #settlePolicy: SettlePolicy;
  readonly #now: () => number;
  #pending: PendingChanges | undefined;
  #wake = () => {};

  constructor(settlePolicy: SettlePolicy, now: () => number = monotonicNow) {
    this.#settlePolicy = settlePolicy;
    this.#now = now;
  }

  track(cache: Pick<Cached, 'onChange' | 'ended'>): void {
    cache.onChange(changes => this.record(changes));
    void cache.ended.then(() => this.record());
  }

  /** Records the changes of one revision. */
  record(changes: readonly CacheChange[] = []): void {
    const now = this.#now();
    const periodMs = this.#settlePolicy(changes);
    this.#pending = {
      firstAt: this.#pending?.firstAt ?? now,
      periodMs: Math.max(this.#pending?.periodMs ?? 0, periodMs),
      quietAt: Math.max(this.#pending?.quietAt ?? 0, now + periodMs),
    };
    this.#wake();
  }

  /** The time until the recorded changes may be acted on; 0 if they have settled, or if there are none. */
  get remainingMs(): number {
    if (this.#pending === undefined) return 0;
    const { firstAt, periodMs, quietAt } = this.#pending;
    return Math.max(0, Math.min(quietAt, firstAt + MAX_SETTLE_PERIODS * periodMs) - this.#now());
  }

  get hasSettledChanges(): boolean {
    return this.#pending !== undefined && this.remainingMs === 0;
  }

  /** Clears the pending changes. Call this just before reading the caches. */
  markSeen(): void {
    this.#pending = undefined;
  }

  /**
   * Waits for a change since the last call or `markSeen`, then for `delayMs`, and then for the keys to settle. Resolves
   * early if the signal is aborted.
   */
  async waitForChange(signal: AbortSignal, delayMs = 0): Promise<void> {
    if (this.#pending === undefined && !signal.aborted) {
      await new Promise<void>(resolve => {
        this.#wake = resolve;
        signal.addEventListener('abort', this.#wake);
      });
      signal.removeEventListener('abort', this.#wake);
    }
    if (delayMs > 0) await sleep(delayMs, signal);
    while (this.remainingMs > 0 && !signal.aborted) await sleep(this.remainingMs, signal);
    this.markSeen();
  }
}

function isBatch(changes: readonly CacheChange[]): boolean {
  const characters = changes.reduce(
    (sum, { entry, before }) => sum + ((entry ?? before)?.value?.length ?? 0),
    0,
  );
  return changes.length >= MIN_BATCH_KEYS || characters >= MIN_BATCH_CHARACTERS;
}
