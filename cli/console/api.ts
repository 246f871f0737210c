/**
 * The contract between the console's page and its server. Each method is `POST /api/NAME` with a JSON body. The server
 * masks sensitive values: it sends one only in reply to a request that names its key and has `reveal`.
 */
export interface ConsoleApi {
  session(request: object): Promise<Session>;
  health(request: object): Promise<Health>;
  entry(request: { key: string; reveal: boolean }): Promise<EntryView>;
  children(request: { prefix: string }): Promise<Children>;
  history(request: Target & { limit: number }): Promise<History>;
  historyDiff(request: { key: string; rev: number; reveal: boolean }): Promise<Diff>;
  /** Converts the bytes of a file to a value. */
  encodeFile(request: { base64: string }): Promise<{ value: string }>;
  /** Describes what `save` would do, without writing. */
  review(request: Edit & { reveal: boolean }): Promise<Review>;
  save(request: Edit & { keepLease: boolean; message: string }): Promise<{ rev: number }>;
  remove(request: { key: string; mod: number; message: string }): Promise<{ rev: number }>;
  planRollback(request: Target & { rev: number }): Promise<RollbackPreview>;
  rollbackDiff(request: { plan: string; key: string; reveal: boolean }): Promise<Diff>;
  applyRollback(request: { plan: string; message: string }): Promise<{ rev: number }>;
}

/** One key, or all keys that start with `path`. */
export interface Target {
  readonly path: string;
  readonly isPrefix: boolean;
}

/** A new value. `mod` is the mod revision that the edit is based on, or 0 for a new key. */
export interface Edit {
  readonly key: string;
  readonly value: string;
  readonly mod: number;
}

/** The body of a reply with an error status. If `definite` is false, a write may have been applied. */
export interface ApiFailure {
  readonly code: string;
  readonly message: string;
  readonly definite: boolean;
}

export interface Session {
  readonly user: string | null;
  /** The readable prefixes, in order. None contains another. */
  readonly readable: readonly string[];
  readonly writable: readonly string[];
  /** What the cluster's feature level allows. */
  readonly supportsMessages: boolean;
  readonly supportsRollback: boolean;
  readonly policies: readonly PolicyView[];
}

export interface PolicyView {
  readonly prefix: string;
  readonly keepVersions: number | undefined;
  readonly sensitive: readonly string[];
  readonly schema: string | undefined;
}

/** The parts of the output of `raftline status`. */
export interface Health {
  readonly state: 'healthy' | 'degraded' | 'unavailable';
  readonly heading: string;
  readonly columns: readonly string[];
  readonly rows: readonly { readonly cells: readonly string[]; readonly isReachable: boolean }[];
  readonly findings: readonly string[];
}

export interface EntryView {
  /** The revision of the store at which the key was read. */
  readonly rev: number;
  /** null if the key does not exist (`mod` is 0), or if it is sensitive and was not asked for. */
  readonly value: string | null;
  readonly isSensitive: boolean;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
  readonly lease: string | undefined;
}

export interface Children {
  readonly children: readonly Child[];
  readonly hasMore: boolean;
}

export interface Child extends Target {
  /** The start of the value; null for a prefix and for a sensitive value. */
  readonly preview: string | null;
  readonly isLeased: boolean;
}

export interface DiffLine {
  /** `gap` stands for unchanged lines that are left out. */
  readonly type: 'added' | 'removed' | 'context' | 'gap';
  readonly text: string;
}

/** Lists defer the diffs of large values, which the page requests one by one. */
export type Diff =
  | { readonly state: 'masked' | 'deferred' }
  | { readonly state: 'shown'; readonly lines: readonly DiffLine[]; readonly omittedLines: number };

export interface KeyChange {
  readonly key: string;
  readonly type: 'added' | 'changed' | 'removed';
  readonly diff: Diff;
}

export interface HistoryEntry extends KeyChange {
  readonly rev: number;
  readonly time: string | undefined;
  readonly user: string | undefined;
  readonly message: string | undefined;
}

export interface History {
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  readonly hasMore: boolean;
}

export interface Review {
  readonly diff: Diff;
  /** Set if the edit changes the type of the value, as in `from a number to text`. */
  readonly typeChange: string | undefined;
  /** Why the cluster would reject the write. */
  readonly rejections: readonly string[];
}

export interface RollbackPreview {
  readonly plan: string;
  readonly changes: readonly KeyChange[];
  /** The number of keys that are left alone because they have a lease. */
  readonly leasedKeys: number;
  /** Old values may violate a schema that was set later. */
  readonly rejections: readonly string[];
}

/**
 * A line of `GET /api/keys`, which has key names and no values. `keys` lists the readable keys in order, `listed` ends
 * that list, and `changes` follow. The stream ends with `error`, or when the keys must be listed again.
 */
export type KeyFeedEvent =
  | { readonly type: 'keys'; readonly keys: readonly string[] }
  | { readonly type: 'listed' }
  | { readonly type: 'changes'; readonly changes: readonly (readonly [key: string, exists: boolean])[] }
  | { readonly type: 'error'; readonly message: string };
