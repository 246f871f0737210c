/** The limits that every node has. `hello` reports them. All are inclusive. */
export const LIMITS = {
  /** Bytes of a line before its newline. */
  line: 1_048_576,
  /** Bytes of UTF-8 in a key or a prefix. */
  key: 1_024,
  /** Bytes of UTF-8 in a value. It also has to fit on a line, escapes included. */
  value: 1_000_000,
  /** The maximum nesting depth of arrays and objects in a line. */
  nesting: 16,
  /** The maximum absolute value of an integer. */
  integer: Number.MAX_SAFE_INTEGER,
  /** Bytes of UTF-8 in a request's `id` when it is a string. */
  id: 128,
  /** Conditions in one `if`. */
  conditions: 128,
  /**
   * Operations in each of `then` and `else`. `import` and other commands fill their transactions up to this limit, so
   * raising it would break them against older nodes unless they read the node's limit from `hello`.
   */
  operations: 128,
  /** The maximum TTL of a key or a session in seconds, and of a lease at every feature level: a year. */
  ttl: 31_536_000,
  /** Characters in the name of a user or a role. */
  name: 64,
  /** Bytes of UTF-8 in a password. */
  password: 1_024,
  /** Keys in one page of `list`. `listDefault` is used when the request has no `limit`. */
  list: 10_000,
  listDefault: 1_000,
} as const;

/** The limits of a `set` or `txn` with `"large": true`. They admit every write that etcd accepts by default. */
export const LARGE_LIMITS = {
  line: 4_194_304,
  /** Bytes of a value, also as JSON: 1.5 MiB as a data URL. */
  value: 2_097_216,
  /** Two levels for each of 129 transactions, and three for the innermost operation and its conditions. */
  nesting: 261,
  /** Bytes of a log entry. JSON can escape the 1.5 MiB of an etcd transaction to six times that size. */
  entry: 10_485_760,
} as const;

/** A line may exceed `LIMITS.line` only if its `"large": true` is within this many bytes of its start. */
export const LARGE_MARKER_BYTES = 256;

/** The nesting limit for protobuf messages: a transaction of `LARGE_LIMITS.nesting` levels, and its envelope. */
export const MAX_MESSAGE_DEPTH = 300;

/** The maximum TTL of a `grant`, as in etcd. A TTL above `LIMITS.ttl` needs `FEATURE_LEVEL.etcdLeaseRanges`. */
export const MAX_LEASE_TTL_SECONDS = 9_000_000_000;

export const DEFAULT_REQUEST_TIMEOUT_MS = 5_000;
const PASSWORD_TIMEOUT_MS = 60_000;

/** The timeout of a request without `timeout`. Hashing a password can take long on a busy node. */
export function defaultTimeoutMs(op: string): number {
  return op === 'auth' || op === 'set-user' ? PASSWORD_TIMEOUT_MS : DEFAULT_REQUEST_TIMEOUT_MS;
}

/** The longest delay that `setTimeout` supports. A longer one would fire immediately. */
export const MAX_TIMER_MS = 2_147_483_647;

/**
 * `restore` and `recover` add this to revisions, lease ids and session ids, so that the new cluster never reuses a
 * number that the old one issued after the restored state. As a power of ten it leaves the last twelve digits
 * unchanged, and 2^53 allows 9,000 such jumps.
 */
export const NEW_CLUSTER_OFFSET = 1_000_000_000_000;

/** Whether a revision is that of an empty store, possibly inherited from an earlier cluster. */
export function isInitialRevision(rev: number): boolean {
  return rev % NEW_CLUSTER_OFFSET === 0;
}
