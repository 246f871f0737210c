import { ReportedFindings } from '../../config/engine/findings.ts';
import { findingsOfKey } from '../../config/engine/read.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { excerpt } from '../../src/wire/text.ts';
import { notifyListeners } from '../connection/notifications.ts';
import type { ClientContext } from '../context/context.ts';
import { keyFilterOf } from '../context/outlines.ts';
import { warnOfFindings } from '../context/report.ts';
import type { Entry } from '../results.ts';
import { endsForRestart } from './denials.ts';
import { type CacheOptions, type Staleness, View } from './view.ts';
import type { CacheChange } from './view-feed.ts';

/**
 * A cache is always consistent at one revision, and keeps working during an outage. It lags slightly behind the
 * cluster.
 */
export class Cached {
  readonly prefix: string;
  /** Resolves when the updates have ended, through `close` or a `failure`. */
  readonly ended: Promise<void>;
  /** Set while the loaded entries are not current. */
  declare readonly stale?: Staleness | undefined;
  readonly #view: View;
  readonly #ready: Promise<void>;
  readonly #entries: ReadonlyMap<string, Entry>;
  /** The outlines among the entries. Only a read of their own key shows them. */
  readonly #hiddenKeys = new Set<string>();
  readonly #listeners = new Set<(changes: readonly CacheChange[]) => void>();
  /** The entries that `get` has searched for ciphertext. */
  readonly #checkedEntries = new WeakSet<Entry>();
  readonly #reported = new ReportedFindings();
  #isReadyAwaited = false;

  /** `failsOnTimeout`: whether the timeout of the client limits the wait for `ready`. */
  constructor(context: ClientContext, prefix: string, failsOnTimeout = false, options: CacheOptions = {}) {
    const { cacheFile } = options;
    const isShown = keyFilterOf(context, prefix, options);
    const timesOut = () => failsOnTimeout && this.#isReadyAwaited;
    const view = new View(context, {
      subject: excerpt(prefix),
      cacheFile,
      timesOut,
      endsForRestart: endsForRestart(options),
    });
    view.onChange(changes => {
      view.checkpoint()();
      for (const { key, entry } of changes) {
        if (entry === undefined) this.#hiddenKeys.delete(key);
        else if (!isShown(key)) this.#hiddenKeys.add(key);
      }
      const shown = changes.filter(isShown);
      if (shown.length > 0) notifyListeners(this.#listeners, shown);
    });
    const { ready, entries } = view.follow([prefix]);
    this.prefix = prefix;
    this.ended = view.ended;
    this.#view = view;
    this.#ready = ready;
    this.#entries = entries[0] as ReadonlyMap<string, Entry>;
    // Defined here, because a class getter cannot be optional in the exported type.
    Object.defineProperty(this, 'stale', { get: () => view.stale });
  }

  /**
   * Resolves when all entries are loaded, from the cluster or the `cacheFile`. Rejects if a node refuses the watch, or
   * the cache is closed. Without a usable `cacheFile`, it also rejects when an explicit `timeout` of the client has passed
   * since `ready` was accessed. The cache has then ended, so create a new one.
   */
  get ready(): Promise<void> {
    this.#isReadyAwaited = true;
    return this.#ready;
  }

  /** Undefined if the key does not exist or is not loaded yet. */
  get(key: string): string | undefined {
    const entry = this.#entries.get(key);
    const value = entry?.value ?? undefined;
    if (entry === undefined || this.#checkedEntries.has(entry)) return value;
    this.#checkedEntries.add(entry);
    warnOfFindings(this.#reported.add(findingsOfKey(key, value)));
    return value;
  }

  /** Like `get`, with the revisions. */
  entry(key: string): Entry | undefined {
    return this.#entries.get(key);
  }

  /** All entries, in the order of keys. */
  entries(): readonly Entry[] {
    return sortByKey(this.#entries.values()).filter(({ key }) => !this.#hiddenKeys.has(key));
  }

  /** The number of keys. */
  get size(): number {
    return this.#entries.size - this.#hiddenKeys.size;
  }

  /** The latest revision that the cache contains. */
  get rev(): number {
    return this.#view.rev;
  }

  /** Whether the watch is connected and caught up. */
  get isCurrent(): boolean {
    return this.#view.isCurrent;
  }

  /** The error that ended the updates, or a current rejection of the login or permission. */
  get failure(): Error | undefined {
    return this.#view.failure ?? this.#view.denial;
  }

  /**
   * Calls the listener for the initial load, and for each revision that changes a key. Returns a function that removes
   * the listener.
   */
  onChange(listener: (changes: readonly CacheChange[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Stops the updates. The entries can still be read. */
  close(): void {
    this.#view.close();
  }
}

export function sortByKey(entries: Iterable<Entry>): Entry[] {
  return [...entries].sort((a, b) => byCodePoint(a.key, b.key));
}
