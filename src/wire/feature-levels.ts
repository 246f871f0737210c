/**
 * Every cluster serves at this feature level or above. Only the state machine knows the lower ones, since it replays the
 * logs and loads the snapshots that were stored at them.
 */
export const MIN_SERVING_LEVEL = 10;

/**
 * The feature level from which each behaviour of a cluster applies. The cluster's level is the highest one that every
 * member supports, so old and new nodes apply the same log in the same way during a rolling upgrade.
 *
 * A change to replicated state (what a command does, what a client session retains, how the state is hashed) needs an
 * entry here, one above the level of the last release. Released entries never change. The operations and fields of
 * requests state their own levels in the operation table (`ops.ts`, `key-ops.ts`).
 */
export const FEATURE_LEVEL = {
  /** The log can raise the cluster's level. */
  upgrades: 2,
  /** Commands carry the login of their user. */
  logins: 3,
  /** The log and snapshots carry the time of day, certificate names and failed logins. */
  auditLog: 4,
  /** One `time` command expires a bounded number of leases and keys. */
  batchedExpiry: 4,
  /** Each key belongs to the user who wrote it last, and counts against that user's quota. */
  keyOwners: 4,
  /** A lease id above 2^53 is a string. */
  stringLeaseIds: 5,
  /** Long values use a faster hash function. */
  fastHash: 6,
  /** Client sessions retain the code and details of an error, but not its message. */
  errorCodes: 7,
  /** The work of a transaction is bounded (see `server/state/work.ts`). */
  boundedTransactions: 7,
  /** The large results that all client sessions retain together are bounded. */
  boundedSessionResults: 7,
  /** The history in a snapshot refers to values that the snapshot already has, instead of repeating them. */
  historyReferences: 7,
  /** A lease granted by a `set` or an `add` is deleted with its last key, and is exempt from the lease quota. */
  implicitLeases: 7,
  /** Using a lease needs write permission for its keys. For a lease without an owner, that permission suffices. */
  leasePermissions: 8,
  /** A lease may have a negative id, and a TTL of more than a year. */
  etcdLeaseRanges: 8,
  /** The log carries a key that signs auth tokens. */
  signedTokens: 8,
  /** A write with `large` can store values that earlier versions cannot replicate. */
  largeValues: 8,
  /** The result of an etcd client's write may exceed the line limit. A `ticket` field marks its log entry. */
  largeResults: 8,
  /** Keys can have bytes that are not UTF-8 (see `binary-key.ts`). */
  binaryKeys: 8,
  /** Prefixes can have policies. */
  policies: 8,
  /** A new schema is any JSON Schema, and its rules that span keys are enforced (see `config/schema/legacy-schema.ts`). */
  standardSchemas: 9,
  /** `keepVersions` skips a key that has had a lease in every version (see `server/state/kept-versions.ts`). */
  unkeptLeasedKeys: 9,
  /** One logged renewal of a lease can cover later ones (see `server/replica/leases/renewals.ts`). */
  unloggedRenewals: 9,
  /** The closing of such a lease has no effect if the lease has changed since the leader decided on it. */
  conditionalClosing: 10,
  /** The log entry of a write that violates a schema lacks its secrets (see `server/replica/writes/withheld-values.ts`). */
  withheldValues: 10,
} as const;
