/** The limits that every node has. `hello` reports them. All are inclusive. */
export const LIMITS = {
  /** Bytes of a line before its newline. */
  line: 1_048_576,
  /** Bytes of UTF-8 in a key or a prefix. */
  key: 1_024,
  /** Bytes of UTF-8 in a value. It also has to fit on a line, escapes included. */
  value: 1_000_000,
  /** Levels of arrays and objects in a line. */
  nesting: 16,
  /** Integers are between minus this number and this number. */
  integer: Number.MAX_SAFE_INTEGER,
  /** Bytes of UTF-8 in a request's `id` when it is a string. */
  id: 128,
  /** Conditions in one `if`. */
  conditions: 128,
  /**
   * Operations in each of `then` and `else`. `import` and other verbs fill their transactions up to this number. So if it
   * grows, they fail at nodes of earlier versions, unless they ask for the limit of the node (`hello`).
   */
  operations: 128,
  /** Seconds that a lease or a session may live without being renewed or used: a year. */
  ttl: 31_536_000,
  /** Characters in the name of a user or a role. */
  name: 64,
  /** Bytes of UTF-8 in a password. */
  password: 1_024,
  /** Keys in one page of `list`. `listDefault` is used when the request has no `limit`. */
  list: 10_000,
  listDefault: 1_000,
} as const;

/** Milliseconds that a request may take if nobody has said how long. A busy node needs long to hash a password. */
export const DEFAULT_REQUEST_TIMEOUT_MS = 5_000;
const PASSWORD_TIMEOUT_MS = 60_000;

/** Milliseconds that a request may take if it has no `timeout`. */
export function defaultTimeoutMs(op: string): number {
  return op === 'auth' || op === 'set-user' ? PASSWORD_TIMEOUT_MS : DEFAULT_REQUEST_TIMEOUT_MS;
}

/** Milliseconds that a timer of Node.js can wait at most. A longer one would fire at once. */
export const MAX_TIMER_MS = 2_147_483_647;

/**
 * A new cluster that begins with the state of an earlier one (`restore`, `recover`) adds this to its revisions, leases
 * and sessions. So it never gives a number that the earlier cluster gave after that state. The last twelve digits stay
 * readable, and 2^53 has room for 9,000 such steps.
 */
export const NEW_CLUSTER_OFFSET = 1_000_000_000_000;

/** Whether a revision stands for the empty store before the first change, perhaps of an earlier cluster. */
export function isInitialRevision(rev: number): boolean {
  return rev % NEW_CLUSTER_OFFSET === 0;
}
