/*
 * The plan of an import. It computes its diff id and its transaction as the client library's plans do, but reads only
 * the keys that it writes: the source may not fit in memory, and other keys of the prefix may be busy or unreadable.
 */
import type { Client, Entry, TxnOp, WriteOptions } from '../../client/client.ts';
import { hasCode, ignoring } from '../../client/errors.ts';
import { diffIdOf, type Replacement } from '../../client/recipes/diff-id.ts';
import {
  dryRun,
  fitsOneRevision,
  MAX_WRITES_PER_REVISION,
  transactionOf,
  writeOf,
} from '../../client/recipes/one-revision.ts';
import { type Condition, KEY_OPS } from '../../src/wire/key-ops.ts';
import { LARGE_LIMITS, LIMITS } from '../../src/wire/limits.ts';
import { batchesOf } from '../keys/batches.ts';
import { contextOf, hasFeatureLevel } from '../program/library.ts';

export interface ImportedKey {
  readonly key: string;
  readonly value: string;
  /** For a value that was merged with the stored one: the mod revision of that, or 0. The write is conditional on it. */
  readonly mergedWith?: number;
}

type ImportedChange = Replacement & Pick<ImportedKey, 'mergedWith'>;

/** What an import has done so far. */
export interface ImportCounts {
  imported: number;
  unchanged: number;
  removed: number;
}

export interface ImportGoal {
  readonly keys: AsyncIterable<ImportedKey>;
  readonly removals: readonly Replacement[];
  /** Whether each write is conditional on its key being unchanged since it was read. Otherwise the last writer wins. */
  readonly isGuarded: boolean;
  /** The plan updates these, and then calls `onProgress`. */
  readonly counts: ImportCounts;
  onProgress(): void;
  /** Whether a stored ciphertext stands for a value. */
  readonly isStored?: ((key: string, stored: string, value: string) => Promise<boolean>) | undefined;
}

export class ImportPlan {
  readonly #client: Client;
  readonly #goal: ImportGoal;
  /** The first changes. Reading stops when they no longer fit in one revision. */
  readonly #head: Replacement[] = [];
  readonly #unread: AsyncGenerator<Replacement>;
  #isOneRevision = false;

  static async read(client: Client, goal: ImportGoal): Promise<ImportPlan> {
    const plan = new ImportPlan(client, goal);
    plan.#isOneRevision = (await plan.#readHead()) && (await plan.#fits());
    return plan;
  }

  private constructor(client: Client, goal: ImportGoal) {
    this.#client = client;
    this.#goal = goal;
    this.#unread = this.#readChanges();
  }

  get isOneRevision(): boolean {
    return this.#isOneRevision;
  }

  /** Unless the plan is one revision, this can be iterated only once. */
  async *changes(removals = this.#goal.removals): AsyncGenerator<Replacement> {
    yield* this.#head;
    yield* this.#unread;
    yield* removals;
  }

  /** Only a plan of one revision has an id. */
  diffId(): Promise<string> {
    return diffIdOf(contextOf(this.#client), this.#wholeChange, {});
  }

  /** Rejects if a quota or a permission would stop the change. Only a plan of one revision can be checked. */
  async check(): Promise<void> {
    if (!this.#isOneRevision) return;

    // `apply` writes a change that is too large for the node in batches.
    await dryRun(contextOf(this.#client), this.#wholeChange, {}).catch(ignoring('TOO_LARGE'));
  }

  async apply(options: WriteOptions): Promise<void> {
    try {
      if (this.#isOneRevision) return await this.#commit(this.#wholeChange, options);
    } catch (error) {
      // A node also limits the work of a transaction, which the client cannot predict. Fall back to batches then.
      if (this.#goal.isGuarded || !hasCode(error, 'TOO_LARGE')) throw error;
    }
    const removals = [...this.#goal.removals];
    for await (const batch of batchesOf(this.changes([]), change => [writeOf(change)])) {
      try {
        await this.#commit(batch, options);
      } catch (error) {
        if (!hasCode(error, 'LIMIT_REACHED') || removals.length === 0) throw error;
        // Removals normally come last, but a user who has reached the quota needs to free space now. Quotas are checked
        // per transaction, so pair each new key with the removal of a stale key in the same transaction.
        const pairs = batch.map(change => [...removals.splice(-1), change]);
        for await (const group of batchesOf(pairs, pair => pair.map(change => writeOf(change))))
          await this.#commit(group.flat(), options);
      }
    }
    for await (const batch of batchesOf(removals, change => [writeOf(change)]))
      await this.#commit(batch, options);
  }

  get #wholeChange(): Replacement[] {
    return [...this.#head, ...this.#goal.removals];
  }

  #writesOf(changes: readonly ImportedChange[]): TxnOp[] {
    return changes.map(change => {
      const mod = change.mergedWith ?? (this.#goal.isGuarded ? (change.before?.mod ?? 0) : undefined);
      return writeOf(change, mod === undefined ? undefined : conditionOn(mod));
    });
  }

  /** Resolves with whether it has read all changes. */
  async #readHead(): Promise<boolean> {
    for (let chars = 0; chars <= LARGE_LIMITS.line && this.#head.length <= MAX_WRITES_PER_REVISION; ) {
      const { done, value: change } = await this.#unread.next();
      if (done) return true;
      this.#head.push(change);
      chars += change.key.length + (change.after?.value?.length ?? 0);
    }
    return false;
  }

  async #fits(): Promise<boolean> {
    const writes = this.#writesOf(this.#wholeChange);
    if (!fitsOneRevision(contextOf(this.#client), writes)) return false;
    return writes.length <= LIMITS.operations || (await hasFeatureLevel(this.#client, KEY_OPS.txn.level));
  }

  async *#readChanges(): AsyncGenerator<ImportedChange> {
    const { keys, counts, onProgress, isStored } = this.#goal;
    for await (const batch of batchesOf(keys, ({ key, value }) => [{ op: 'set', key, value }])) {
      const entries = await readEntries(
        this.#client,
        batch.map(({ key }) => key),
      );
      for (const [index, { key, value, ...merge }] of batch.entries()) {
        const before = entries[index];
        const isSame =
          before?.value === value || (before && isStored && (await isStored(key, before.value ?? '', value)));
        // A key with a lease must be rewritten even if its value matches, or it would expire.
        if (isSame && before?.lease === undefined) counts.unchanged += 1;
        else yield { key, before, after: { value }, ...merge };
      }
      onProgress();
    }
  }

  /** Stages before 4 have no transactions, so there the keys are written one by one. */
  async #commit(changes: readonly Replacement[], options: WriteOptions): Promise<void> {
    const { isGuarded, counts, onProgress } = this.#goal;
    const writes = this.#writesOf(changes);
    try {
      if (writes.length > 0) await this.#client.txn(transactionOf(writes), options);
    } catch (error) {
      if (isGuarded || !hasCode(error, 'WRONG_STAGE')) throw error;
      for (const { op, ...fields } of writes) await this.#client.request(op, { ...fields, ...options });
    }
    for (const { after } of changes) counts[after === undefined ? 'removed' : 'imported'] += 1;
    onProgress();
  }
}

function conditionOn(mod: number): Condition {
  return mod === 0 ? { absent: true } : { mod };
}

/** The removals of the keys with a prefix that the source lacks. Keys with a lease are left alone. */
export async function findRemovals(
  client: Client,
  prefix: string,
  sourceKeys: ReadonlySet<string>,
  needsValues: boolean,
): Promise<Replacement[]> {
  const removals: Replacement[] = [];
  for await (const entry of client.list(prefix, { values: true }))
    if (entry.lease === undefined && !sourceKeys.has(entry.key))
      removals.push({ key: entry.key, before: needsValues ? entry : undefined, after: undefined });
  return removals;
}

/** Reads keys concurrently. Reads that fail because of the rate quota are retried sequentially. */
export async function readEntries(client: Client, keys: readonly string[]): Promise<(Entry | undefined)[]> {
  const results = await Promise.allSettled(keys.map(key => client.get(key)));
  const entries: (Entry | undefined)[] = [];
  for (const [index, result] of results.entries()) {
    if (result.status === 'rejected' && !hasCode(result.reason, 'LIMIT_REACHED')) throw result.reason;
    const entry = result.status === 'fulfilled' ? result.value : await client.get(keys[index] ?? '');
    entries.push(entry.value === null ? undefined : entry);
  }
  return entries;
}
