import { byCodePoint } from '../../src/wire/key-order.ts';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import type { Entry, ResetUpdate, WatchEvent } from '../results.ts';
import { type ClientContext, notifyListeners, warn } from './context.ts';
import { watch } from './watch.ts';

/** A change of one key in a cache. */
export interface CacheChange {
  readonly key: string;
  /** The new entry; undefined if the key was removed. */
  readonly entry: Entry | undefined;
  /** The previous entry; undefined if the key did not exist. */
  readonly before: Entry | undefined;
  /** The revision of the cache after this change. */
  readonly rev: number;
}

/**
 * An in-memory copy of all keys with a prefix, kept current by a watch. Reads are synchronous, and keep working during
 * an outage. The cache lags slightly behind the cluster; for a linearizable read, use `client.get`.
 */
export class Cached {
  readonly prefix: string;
  /** Resolves when the cache is no longer kept up to date: it was closed, or `failure` says why. */
  readonly ended: Promise<void>;
  readonly #ready: Promise<void>;
  readonly #entries = new Map<string, Entry>();
  readonly #listeners = new Set<(changes: readonly CacheChange[]) => void>();
  readonly #stopController = new AbortController();
  #rev = 0;
  #isCurrent = false;
  #isReadyAwaited = false;
  #failure: Error | undefined;

  /** `failsOnTimeout`: whether the timeout of the client limits the wait for `ready`. */
  constructor(context: ClientContext, prefix: string, failsOnTimeout = false) {
    this.prefix = prefix;
    const unregister = context.endOnClose(async () => this.close());
    let resolveEnded = () => {};
    this.ended = new Promise(resolve => {
      resolveEnded = resolve;
    });
    this.#ready = new Promise((resolve, reject) => {
      this.#followUpdates(context, resolve, () => failsOnTimeout && this.#isReadyAwaited)
        .catch(error => {
          const isClosed = this.#stopController.signal.aborted;
          if (!isClosed) this.#fail(error, context);
          reject(isClosed ? localError('SHUTTING_DOWN', 'this cache is closed', { op: 'watch' }) : error);
        })
        .finally(() => {
          unregister();
          resolveEnded();
        });
    });
    // The application need not await `ready`, since `failure` also reports the error.
    this.#ready.catch(() => {});
  }

  /**
   * Resolves when all entries are loaded. Rejects if a node rejects the watch, or the cache is closed first. If the
   * client has an explicit `timeout`, it also rejects when no node responds in that time, which ends the cache. A cache
   * whose `ready` is never accessed keeps retrying, because nobody would handle that error.
   */
  get ready(): Promise<void> {
    this.#isReadyAwaited = true;
    return this.#ready;
  }

  #fail(error: Error, { failFast }: ClientContext): void {
    this.#failure = error;
    // Warn, because nobody may be awaiting `ready`, and stale values look like current ones.
    if (!failFast) warn(`${excerpt(this.prefix)} is not kept up to date in memory: ${error.message}`);
  }

  async #followUpdates(
    context: ClientContext,
    resolveReady: () => void,
    failsOnTimeout: () => boolean,
  ): Promise<void> {
    const { signal } = this.#stopController;
    const onCurrent = (isCurrent: boolean) => {
      this.#isCurrent = isCurrent;
    };
    const hooks = { onCurrent, timesOut: failsOnTimeout };
    for await (const update of watch(context, { prefix: this.prefix }, { initial: true, signal }, hooks)) {
      const changes =
        update.type === 'reset'
          ? this.#applyReset(update)
          : update.events.flatMap(event => this.#applyEvent(event, update.rev) ?? []);
      this.#rev = update.rev;
      if (update.type === 'reset') this.#isCurrent = true;
      resolveReady();
      if (changes.length > 0) notifyListeners(this.#listeners, changes);
    }
  }

  /** The value of a key; undefined if it does not exist or is not loaded yet. */
  get(key: string): string | undefined {
    return this.#entries.get(key)?.value ?? undefined;
  }

  /** A key with its value and revisions; undefined if it does not exist or is not loaded yet. */
  entry(key: string): Entry | undefined {
    return this.#entries.get(key);
  }

  /** All entries, in the order of keys. */
  entries(): readonly Entry[] {
    return [...this.#entries.values()].sort((a, b) => byCodePoint(a.key, b.key));
  }

  /** The number of keys. */
  get size(): number {
    return this.#entries.size;
  }

  /** The latest revision that the cache contains. */
  get rev(): number {
    return this.#rev;
  }

  /**
   * Whether the watch is connected and caught up. False before the initial load, while no node is reachable, and after
   * `close`; the entries may then be stale.
   */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /** The permanent error that ended the updates, such as DENIED, if any. */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /**
   * Calls the listener after each revision that changed something, with all its changes. The initial load counts as a
   * change too. Returns a function that removes the listener.
   */
  onChange(listener: (changes: readonly CacheChange[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Stops the updates. The entries can still be read. */
  close(): void {
    this.#isCurrent = false;
    this.#stopController.abort();
  }

  #applyReset({ rev, entries }: ResetUpdate): CacheChange[] {
    const changes: CacheChange[] = [];
    const removed = new Map(this.#entries);
    for (const entry of entries) {
      const before = removed.get(entry.key);
      removed.delete(entry.key);
      // Revisions alone are not enough: a replaced cluster may have different values at the same revisions.
      const isSame = before?.mod === entry.mod && before.create === entry.create;
      if (!isSame || before.value !== entry.value || before.lease !== entry.lease) {
        this.#entries.set(entry.key, entry);
        changes.push({ key: entry.key, entry, before, rev });
      }
    }
    for (const [key, before] of removed) {
      this.#entries.delete(key);
      changes.push({ key, entry: undefined, before, rev });
    }
    return changes;
  }

  /** Applies an event. Returns undefined if it removes an uncached key, such as one created in the same revision. */
  #applyEvent(event: WatchEvent, rev: number): CacheChange | undefined {
    const { key } = event;
    const before = this.#entries.get(key);
    if (event.type === 'remove') {
      if (!this.#entries.delete(key)) return undefined;
      return { key, entry: undefined, before, rev };
    }
    const { value, mod, version, lease } = event;
    const create = event.create ?? (version === 1 ? mod : (before?.create ?? 0));
    const entry: Entry = { key, value, create, mod, version, ...(lease !== undefined && { lease }) };
    this.#entries.set(key, entry);
    return { key, entry, before, rev };
  }
}
