/** The limits that the small servers share with production. limits.ts continues this list, and exports these too. */

// ## Requests
// All limits are inclusive.

/** `hello` reports these. */
export const LIMITS = {
  /** Bytes of a line before its newline. */
  line: 1_048_576,
  /** Bytes of UTF-8 in a key or a prefix. */
  key: 1_024,
  /** Bytes of UTF-8 in a value, which must also fit on a line with its escapes. */
  value: 1_000_000,
  /** Levels of arrays and objects in a line. */
  nesting: 16,
  /** The absolute value of an integer. */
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
  /** Seconds in the TTL of a key or a session: a year. */
  ttl: 31_536_000,
  /** Characters in the name of a user or a role. */
  name: 64,
  /** Bytes of UTF-8 in a password. */
  password: 1_024,
  /** Items in one page of `list` or `changes`. */
  list: 10_000,
  /** Items in a page if the request has no `limit`. */
  listDefault: 1_000,
} as const;

/** Keys under a prefix that `list` can order by age. It has to scan all of them. */
export const MAX_KEYS_LISTED_BY_AGE = 65_536;
