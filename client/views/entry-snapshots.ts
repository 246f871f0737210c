/*
 * A view with a cache file saves each revision, but the file is written once a second at most. So a snapshot does not
 * copy the entries. It is an earlier copy with the changes since then, which are applied only if the snapshot is read.
 */
import type { Entry } from '../results.ts';

/** A change counts as one entry, and as another for this many characters of its value, which it keeps in memory. */
const CHARS_PER_ENTRY = 100;

type Change = readonly [key: string, entry: Entry | undefined];

export class EntrySnapshots {
  readonly #entries: ReadonlyMap<string, Entry>;
  /** It is dropped once its changes outweigh its entries. That bounds their memory, and pays for the next copy. */
  #base: { readonly entries: readonly Entry[]; readonly changes: Change[]; weight: number } | undefined;

  /** Each change of `entries` must be passed to `record`. */
  constructor(entries: ReadonlyMap<string, Entry>) {
    this.#entries = entries;
  }

  record(key: string, entry: Entry | undefined): void {
    if (this.#base === undefined) return;
    this.#base.changes.push([key, entry]);
    this.#base.weight += 1 + (entry?.value?.length ?? 0) / CHARS_PER_ENTRY;
    if (this.#base.weight > this.#base.entries.length) this.#base = undefined;
  }

  /** Returns a function that gives the entries as they are at this call. */
  take(): () => readonly Entry[] {
    this.#base ??= { entries: [...this.#entries.values()], changes: [], weight: 0 };
    const { entries, changes } = this.#base;
    const { length } = changes;
    let result = length === 0 ? entries : undefined;
    return () => (result ??= entriesAfter(entries, changes.slice(0, length)));
  }
}

function entriesAfter(entries: readonly Entry[], changes: readonly Change[]): Entry[] {
  const changed = new Map(changes);
  const unchanged = entries.filter(({ key }) => !changed.has(key));
  return [...unchanged, ...changed.values()].filter(entry => entry !== undefined);
}
