/**
 * The main fixed limits and timings of a node. The constants of one mechanism, such as the shares of the heap or lease
 * renewals, stay with its code, as do those of the client and the CLI. The defaults of flags are in the help of `serve`.
 *
 * `npm run docs` generates docs/reference/limits.md from request-limits.ts and this file. A `// ##` comment starts a
 * section, and the first sentence of a doc comment describes the value. Further sentences are for maintainers.
 * The page leaves out a value that is tagged as internal, because no user has to plan for it.
 */

// biome-ignore lint/performance/noBarrelFile: production has one module for all limits
export { LIMITS, MAX_KEYS_LISTED_BY_AGE } from './request-limits.ts';

/**
 * The `message` of a write. It is repeated with each change of its revision, and must fit on a line beside the largest
 * key and value.
 */
export const MAX_WRITE_MESSAGE_BYTES = 1_024;
/** The TTL of a `grant`, as in etcd. */
export const MAX_LEASE_TTL_SECONDS = 9_000_000_000;
/** Leases in one `renew`. Larger batches would delay other requests. */
export const MAX_LEASES_PER_RENEW = 1_000;
/** Keys that a `range` can sort by anything but the key. */
export const MAX_SORTED_KEYS = 65_536;
/** Keys in all ranges of a transaction and its conditions. Later writes wait while each node scans them. */
export const MAX_RANGE_KEYS = 1_048_576;
/** Keys that the `range` operations of a transaction may scan, including keys that it creates. */
export const MAX_SCANNED_KEYS = 2 ** 21;
/** The timeout of a request without `timeout`. */
export const DEFAULT_REQUEST_TIMEOUT_MS = 5_000;
/** The default timeout of `auth` and `set-user`. Hashing a password can take long on a busy node. */
export const PASSWORD_TIMEOUT_MS = 60_000;

export function defaultTimeoutMs(op: string): number {
  return op === 'auth' || op === 'set-user' ? PASSWORD_TIMEOUT_MS : DEFAULT_REQUEST_TIMEOUT_MS;
}

// ## Large requests
// These apply to a `set` or `txn` with `"large": true`, and admit every write that etcd accepts by default.

export const LARGE_LIMITS = {
  /** Bytes of a line. */
  line: 4_194_304,
  /** Bytes of a value, also as JSON: 1.5 MiB as a data URL. */
  value: 2_097_216,
  /** Levels of arrays and objects. Each of 129 transactions takes two, and the innermost operation three. */
  nesting: 261,
  /** Bytes of a log entry. JSON can escape the 1.5 MiB of an etcd transaction to six times that size. @internal */
  entry: 10_485_760,
} as const;

/** How far into an oversized line its `"large": true` may appear. */
export const LARGE_MARKER_BYTES = 256;
/** Levels of a protobuf message. It allows for `LARGE_LIMITS.nesting` and the envelope. @internal */
export const MAX_MESSAGE_DEPTH = 300;

// ## The cluster
// These are not configurable, because nodes with different limits would apply the same log entry differently.

/** Leases, including those of keys with a TTL. */
export const MAX_LEASES = 1_000_000;
/** Users. */
export const MAX_USERS = 10_000;
/** Roles. */
export const MAX_ROLES = 1_000;
/** Policies. */
export const MAX_POLICIES = 1_000;
/** Versions that a policy can keep of each key. Each write copies the key's list of versions, so it must stay short. */
export const MAX_KEPT_VERSIONS = 1_000;
/** Public keys for which a policy encrypts. Each adds to the size of every encrypted value. */
export const MAX_RECIPIENTS = 32;
/** The `encrypt` or `pinned` list of a policy, as JSON. The policy must fit on a line. */
export const MAX_GLOB_LIST_BYTES = 16_384;
/** The size of a schema, without its white space, titles, descriptions and comments. */
export const MAX_SCHEMA_BYTES = 262_144;
/** The whole text of a schema, as a JSON string. Its policy must fit on a line. */
export const MAX_SCHEMA_TEXT_BYTES = 786_432;
/** Characters of a pattern in a schema. */
export const MAX_PATTERN_LENGTH = 8_192;
/** Segments of a property name with slashes in a schema. */
export const MAX_NAME_SEGMENTS = 32;
/** Permission changes in the audit log, and also failed logins. Neither kind can evict the other. */
export const MAX_ACCESS_RECORDS = 1_000;
/** Client sessions. */
export const MAX_SESSIONS = 100_000;
/** How long an unused session lasts, unless it has a `ttl`. */
export const DEFAULT_SESSION_TTL_SECONDS = 3_600;
/** Results that a session retains for retries. */
export const MAX_RESULTS_PER_SESSION = 1_024;
/** Characters of one session's retained results, above which the oldest are evicted. */
export const MAX_CHARACTERS_PER_SESSION = 8_388_608;
/**
 * Characters of large results in all sessions, above which those of the least recently used sessions are evicted.
 * Results share their strings with the store, so the memory limit does not bound them, but a snapshot serialises each
 * one in full.
 * @internal
 */
export const MAX_EVICTABLE_CHARACTERS = 2 ** 29;

// ## Connections
// The open file limit (`ulimit -n`) and [memory](../design/memory.md) may lower the number of connections.

/** Client connections of a node, on all its ports together. */
export const MAX_CLIENT_CONNECTIONS = 16_384;
/** Pending requests of a connection or stream before the node stops reading. */
export const MAX_PENDING_REQUESTS = 1_024;
/** The size of a JSON lines connection's pending requests before the node stops reading. */
export const MAX_PENDING_BYTES = 2_097_152;
/** How long a client may take to send the rest of a request. */
export const PARTIAL_REQUEST_TIMEOUT_MS = 30_000;
/** Output that a client has not read, at which the node applies backpressure to its connection or call. @internal */
export const MAX_UNREAD_BYTES = 1_048_576;
/** How much of its pending output a client must read so as not to count as stalled. @internal */
export const MIN_PROGRESS_BYTES = 65_536;
/** Time without reading after which a client may be disconnected to free memory for other clients. */
export const CLIENT_STALLED_AFTER_MS = 3_000;
/** How long a client may stop reading within a large message, or on a closing connection, before it is aborted. */
export const STALLED_CLIENT_TIMEOUT_MS = 30_000;
/** Silence after which an HTTP/2 connection is pinged. */
export const KEEP_ALIVE_INTERVAL_MS = 60_000;
/** How long an HTTP/2 client has to answer a keep-alive ping. */
export const KEEP_ALIVE_TIMEOUT_MS = 20_000;
/** Concurrent calls on a connection of the native gRPC API. Clients queue further calls. */
export const MAX_GRPC_CALLS_PER_CONNECTION = 256;
/**
 * Long `range` reads that may wait at a node. Each may pin a copy of the store. The limit exceeds what one line
 * connection can queue.
 */
export const MAX_QUEUED_READS = 2_048;
/** How long a shutdown may take to release all clients. */
export const CLIENT_RELEASE_TIMEOUT_MS = 5_000;
/** How long a shutdown waits for the pending requests of clients. */
export const SHUTDOWN_TIMEOUT_MS = 3_000;

// ## Watches

/** Watches on one connection. */
export const MAX_WATCHES_PER_CONNECTION = 10_000;
/** Idle time after which a watch gets a progress notification. */
export const WATCH_PROGRESS_INTERVAL_MS = 10_000;
/** Events that may wait for a stalled client before its watch is cancelled. */
export const MAX_WATCH_BACKLOG_BYTES = 8_388_608;
/** Keys in the range of an etcd watch, above which it cannot resume from a compacted revision. */
export const MAX_PROVEN_WATCH_KEYS = 10_000;
/**
 * Characters of one revision as JSON, above which a watch is cancelled. This protects the memory of the node and its
 * clients.
 */
export const MAX_NOTIFICATION_CHARACTERS = 67_108_864;
/** The default `timeout` of an HTTP request with `wait`. */
export const DEFAULT_HTTP_WAIT_MS = 60_000;
/** The maximum `timeout` of an HTTP request with `wait`. */
export const MAX_HTTP_WAIT_MS = 600_000;

// ## The etcd API

/**
 * The size of a write. This is etcd's default `--max-request-bytes`, less the smallest envelope in which it proposes a
 * request.
 */
export const MAX_ETCD_WRITE_BYTES = 1_572_864 - 17;
/** Operations in a Txn, including nested ones. etcd limits only each individual list. */
export const MAX_ETCD_TXN_OPERATIONS = 1_024;
/** Characters of a reply, which is enough for 100 MiB of binary values. `charactersOfEntry` counts them. */
export const MAX_LARGE_RESULT_CHARACTERS = 150_994_944;
/** The shortest TTL of a lease, as in etcd. On a busy machine, its clients would renew a one-second lease too late. */
export const MIN_ETCD_TTL_SECONDS = 2;
/** How long a node with `--etcd` retains its history in memory. Kubernetes compacts etcd at this interval. */
export const ETCD_HISTORY_TIME_MS = 300_000;
/** How long a node can be leaderless or `behind` before it ends streams that require a leader. */
export const ETCD_NO_LEADER_TIMEOUT_MS = 3_000;

// ## Health and warnings

/**
 * The share of the heap, used by the state and the runtime, at which memory counts as full. The rest is for requests,
 * snapshots and garbage.
 */
export const FULL_MEMORY_RATIO = 0.65;
/**
 * How long work is pending before a node reports a stall, or four election timeouts if that is longer. Writes with the
 * default timeout are failing by then.
 */
export const NODE_STALLED_AFTER_MS = 5_000;
/**
 * Time without a linearizable read after which a node with watchers is `behind`, or six election timeouts if that is
 * longer. It counts from the start of the last read that succeeded.
 */
export const NODE_BEHIND_AFTER_MS = 3_000;
/** Time without a leader after which a node logs a warning. A normal election is shorter. @internal */
export const NO_LEADER_WARNING_MS = 5_000;
/** Silence of a member after which the leader logs a warning. A restart is shorter. @internal */
export const SILENT_MEMBER_WARNING_MS = 5_000;
/** How often nodes compare the hashes of their states. @internal */
export const HASH_CHECK_INTERVAL_MS = 1_000;
/** How long before a certificate expires `status` warns. */
export const CERTIFICATE_WARNING_DAYS = 14;
/** How often a node checks its certificate and secret files for changes. @internal */
export const CREDENTIAL_POLL_INTERVAL_MS = 1_000;
/** Failed logins of one user from one address after which a node logs a warning. @internal */
export const FAILED_LOGINS_BEFORE_WARNING = 20;

// ## Between nodes

/** The timeout for connecting to another node, including the handshake. @internal */
export const PEER_CONNECT_TIMEOUT_MS = 2_000;
/**
 * How long sent messages may go unacknowledged before the connection is replaced. A healthy peer that is receiving
 * messages sends a receipt at least every second.
 * @internal
 */
export const PEER_RECEIPT_TIMEOUT_MS = 4_000;
/** Time without a chunk after which a follower discards an incomplete snapshot. @internal */
export const SNAPSHOT_TIMEOUT_MS = 60_000;
/**
 * How long an empty node with `--nodes` waits for members to contact it before it bootstraps. A member redials a closed
 * port within 225 ms, and then needs the handshake.
 * @internal
 */
export const BOOTSTRAP_DELAY_MS = 400;

// ## Numbers

/** The longest delay of a timer. `setTimeout` would fire immediately after a longer one. @internal */
export const MAX_TIMER_MS = 2_147_483_647;
/**
 * The unit in which a restore or recovery raises revisions, lease ids and session ids. As a power of ten it leaves the last
 * twelve digits of the history unchanged, and 2^53 allows 9,000 such steps.
 * @internal
 */
export const NEW_CLUSTER_OFFSET = 1_000_000_000_000;

/** Whether a revision is that of an empty store, possibly inherited from an earlier cluster. */
export function isInitialRevision(rev: number): boolean {
  return rev % NEW_CLUSTER_OFFSET === 0;
}
