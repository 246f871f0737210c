import type { Client, Condition, EventsUpdate } from '../../../client/client.ts';
import { transactionOf } from '../../../client/config/commit.ts';
import { batchesOf } from '../../../client/keys/batches.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { currentDate } from '../../program/clock.ts';
import { type MirrorPosition, positionKeyOf } from './mirror-position.ts';
import type { MirrorWrite, PrefixMapping } from './prefix-mapping.ts';

/** One nested transaction is reserved for the checkpoint. */
const MAX_WRITES_PER_TRANSACTION = (LIMITS.operations - 1) * LIMITS.operations;
/**
 * The checkpoint is also saved after this many unrelated revisions, so that it is still within the source's history when
 * the mirror restarts.
 */
const CHECKPOINT_INTERVAL_REVISIONS = 1_000;

/** A transient failure: the mirror restarts from its last checkpoint. */
export class TransientMirrorError extends Error {}

export interface MirrorProgress {
  rev: number;
  written: number;
  removed: number;
}

type Offset = Pick<MirrorPosition, 'rev' | 'part' | 'comparing'>;

/** Writes that must be committed together, and the checkpoint that they reach. */
interface AtomicWrites {
  readonly writes: readonly MirrorWrite[];
  readonly offset: Offset;
}

interface WriterOptions {
  readonly target: Client;
  readonly mapping: PrefixMapping;
  readonly source: Pick<MirrorPosition, 'cluster' | 'origin' | 'ancestors'>;
  /** The mod revision of the checkpoint key; 0 if there is none. */
  readonly positionMod: number;
  /** Updated after each transaction. */
  readonly progress: MirrorProgress;
}

/**
 * Writes to the target. Each transaction also updates the checkpoint with a compare-and-swap, so every change is
 * applied exactly once despite crashes and retries.
 */
export class MirrorWriter {
  readonly #options: WriterOptions;
  #positionMod: number;

  constructor(options: WriterOptions) {
    this.#options = options;
    this.#positionMod = options.positionMod;
  }

  /**
   * Replicates revisions, several in one transaction if they fit. Only a revision that is too large for a transaction of
   * its own is split. `start` is the checkpoint from which the mirror resumed, possibly within such a revision.
   */
  async writeRevisions(updates: readonly EventsUpdate[], start: Offset | undefined): Promise<void> {
    for await (const batch of batchesOf(
      this.#splitIntoAtomicWrites(updates, start),
      ({ writes }) => writes,
      MAX_WRITES_PER_TRANSACTION,
    )) {
      const writes = batch.flatMap(({ writes }) => writes);
      const { offset } = batch.at(-1) as AtomicWrites;
      if (writes.length > 0 || offset.rev >= this.#options.progress.rev + CHECKPOINT_INTERVAL_REVISIONS)
        await this.#commit(writes, offset);
    }
  }

  async *#splitIntoAtomicWrites(
    updates: readonly EventsUpdate[],
    start: Offset | undefined,
  ): AsyncGenerator<AtomicWrites> {
    for (const { rev, events } of updates) {
      const appliedEvents = start?.rev === rev - 1 ? (start.part ?? 0) : 0;
      const eventWrites = events.flatMap((event, index) => {
        const write = index < appliedEvents ? undefined : this.#options.mapping.writeFor(event);
        return write === undefined ? [] : [{ write, part: index + 1 }];
      });
      if (eventWrites.length === 0) yield { writes: [], offset: { rev } };
      for await (const chunk of batchesOf(eventWrites, ({ write }) => [write], MAX_WRITES_PER_TRANSACTION)) {
        const last = chunk.at(-1) as (typeof eventWrites)[number];
        const offset = last === eventWrites.at(-1) ? { rev } : { rev: rev - 1, part: last.part };
        yield { writes: chunk.map(({ write }) => write), offset };
      }
    }
  }

  /** Writes the differences between the copy and the source at revision `rev`. */
  async writeDifferences(writes: readonly MirrorWrite[], rev: number): Promise<void> {
    if (writes.length === 0) await this.#commit([], { rev });
    for await (const batch of batchesOf(writes, write => [write], MAX_WRITES_PER_TRANSACTION))
      await this.#commit(batch, batch.at(-1) === writes.at(-1) ? { rev } : { rev, comparing: true });
  }

  async #commit(writes: readonly MirrorWrite[], offset: Offset): Promise<void> {
    const { target, mapping, source, progress } = this.#options;
    const key = positionKeyOf(mapping);
    const { from, to } = mapping;
    const position: MirrorPosition = { from, to, ...source, ...offset, at: currentDate().toISOString() };
    const txn = transactionOf([...writes, { op: 'set', key, value: JSON.stringify(position) }]);
    const guard: Condition = { key, mod: this.#positionMod };
    const reply = await target.txn({ ...txn, if: guard });
    if (!reply.succeeded) throw new TransientMirrorError('another mirror has written to the copy');
    this.#positionMod = reply.rev;
    progress.rev = offset.rev;
    progress.written += writes.filter(({ op }) => op === 'set').length;
    progress.removed += countRemoved(reply.results);
  }
}

function countRemoved(results: readonly Readonly<Record<string, unknown>>[]): number {
  return results.reduce(
    (count, { removed = 0, results: nested }) =>
      count + (Array.isArray(nested) ? countRemoved(nested) : Number(removed)),
    0,
  );
}
