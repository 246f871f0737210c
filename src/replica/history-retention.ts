import type { HistoryBounds } from '../state/history.ts';
import type { ReplicaContext } from './context.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock' | 'memory'>;

/** An extended history takes at most this fraction of the heap. */
const MAX_HISTORY_RATIO = 0.25;
/** It shrinks to keep the heap below this fraction, well before memory counts as full and writes are rejected. */
const MAX_HEAP_RATIO = 0.45;
/** The memory of a revision beyond the characters that the history counts for it. */
const UNCOUNTED_BYTES_PER_REVISION = 200;
/** While memory is full, the history shrinks by this factor, since it keeps deleted keys in memory. */
const FULL_MEMORY_DIVISOR = 16;

/**
 * Fits the history to this node's memory. With `extendedTime`, spare memory holds more than the configured bounds.
 * Snapshots and backups omit that part, so it costs no disk space and does not slow a restart or a follower's catch-up.
 */
export class HistoryRetention {
  readonly #context: Context;
  readonly #bounds: HistoryBounds;
  /** Compactions before the first `adjust` do not count, since the history could not use spare memory yet. */
  #earlyCompactions = Number.POSITIVE_INFINITY;
  /** Until this time, the history may reach back less than `extendedTime`. */
  #shortUntil = Number.NEGATIVE_INFINITY;

  constructor(context: Context, bounds: HistoryBounds) {
    this.#context = context;
    this.#bounds = bounds;
  }

  /** Called after each sample of the memory. */
  adjust(): void {
    const { store, clock, memory } = this.#context;
    const { history } = store;
    const { characters, extendedTime } = this.#bounds;
    const baseCharacters = memory.isFull ? characters / FULL_MEMORY_DIVISOR : characters;
    if (extendedTime === undefined) {
      if (history.bounds.characters !== baseCharacters)
        history.setBounds({ ...this.#bounds, characters: baseCharacters });
      return;
    }
    history.setBounds({
      ...this.#bounds,
      characters: baseCharacters,
      extendedCharacters: this.#spareCharacters(),
    });
    if (history.earlyCompactions > this.#earlyCompactions) this.#shortUntil = clock.now() + extendedTime;
    this.#earlyCompactions = history.earlyCompactions;
  }

  #spareCharacters(): number {
    const { store, memory } = this.#context;
    const { characters, lastRev, compacted } = store.history;
    const uncountedBytes = (lastRev - compacted) * UNCOUNTED_BYTES_PER_REVISION;
    const otherBytes = memory.usedBytes - characters;
    return Math.min(
      memory.maxBytes * MAX_HISTORY_RATIO - uncountedBytes,
      memory.maxBytes * MAX_HEAP_RATIO - otherBytes,
    );
  }

  /** Set while the history is shorter than `extendedTime` for lack of memory. */
  get notice(): string | undefined {
    const { state, clock } = this.#context;
    if (clock.now() >= this.#shortUntil) return undefined;
    const seconds = (this.#bounds.extendedTime ?? 0) / 1_000;
    const problem = `${state.id} lacks the memory for ${seconds} seconds of history, so paged lists and resumed watches may fail as compacted`;
    return `${problem}: start it with more (NODE_OPTIONS=--max-old-space-size=MEGABYTES), or with a shorter --history-time`;
  }
}
