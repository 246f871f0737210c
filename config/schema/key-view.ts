/* What validation needs to know of a store. */

export interface StoredValue {
  readonly value: string;
  readonly lease?: unknown;
}

/** The keys of a store at one revision. */
export interface KeyView {
  get(key: string): StoredValue | undefined;
  entriesWithPrefix(prefix: string): Iterable<readonly [key: string, StoredValue]>;
}

/** What a write does to the keys. */
export interface KeyChange {
  readonly before: KeyView;
  readonly after: KeyView;
  /** The keys that the write sets or removes. */
  readonly keys: readonly string[];
}
