import {
  accountName,
  accountNames,
  type CheckedFields,
  changesCursor,
  type FieldValue,
  flag,
  fromLevel,
  key,
  leaseId,
  leaseIds,
  leaseSeconds,
  literalTrue,
  nodeAddress,
  nodeAddresses,
  nodeId,
  nodeIds,
  nodeInstances,
  pageSize,
  password,
  passwordHash,
  positive,
  prefix,
  prefixes,
  readMode,
  revision,
  roleLimits,
  SESSION_FIELDS,
  seconds,
  time,
  writeMessage,
} from './fields.ts';
import { type KeyOp, keyOps, SINGLE_OPS, txnConditions } from './key-ops.ts';
import type { KeyOpRow, Op, OpKind } from './op-traits.ts';
import { POLICY_OPS } from './policy-ops.ts';
import type { RequestId } from './reply.ts';

/** Fields that any request may carry, beside `op` and `id`. `timeout` is in milliseconds. */
export const COMMON_FIELDS = { timeout: positive, forward: flag };

type AsRequests<Rows extends Record<string, KeyOpRow>> = {
  readonly [Name in keyof Rows]: Omit<Rows[Name], 'optional'> & {
    readonly optional: Rows[Name]['optional'] & Rows[Name]['standalone'];
  };
};

/** Gives operations on keys the fields that they have outside a transaction. */
function asRequests<Rows extends Record<string, KeyOpRow>>(rows: Rows): AsRequests<Rows> {
  const requests = Object.entries(rows).map(([name, row]) => [
    name,
    { ...row, optional: { ...row.optional, ...row.standalone } },
  ]);
  return Object.fromEntries(requests);
}

/**
 * The table of all line-protocol operations. `op-traits.ts` explains its columns, and `replies.ts` has the type of
 * each reply.
 */
export const OPS = {
  help: {
    kind: 'node',
    stage: 0,
    right: 'none',
    retains: 'nothing',
    about: 'help: lists the operations that this node supports, with an example of each',
    example: '{"op":"help"}',
    required: {},
    optional: {},
  },
  hello: {
    kind: 'node',
    stage: 0,
    right: 'none',
    retains: 'nothing',
    about: 'hello: returns the identity, version, limits and supported operations of this node',
    example: '{"op":"hello"}',
    required: {},
    optional: {},
  },
  ping: {
    kind: 'node',
    stage: 0,
    right: 'none',
    retains: 'nothing',
    about: 'ping: checks that the node responds',
    example: '{"op":"ping"}',
    required: {},
    optional: {},
  },
  status: {
    kind: 'node',
    stage: 0,
    right: 'login',
    retains: 'nothing',
    about: 'status: returns the role, term, leader, log indexes, members and statistics of this node',
    example: '{"op":"status"}',
    required: {},
    optional: {},
  },
  members: {
    kind: 'node',
    stage: 4,
    right: 'login',
    retains: 'nothing',
    about: 'members: lists the members of the cluster, according to this node',
    example: '{"op":"members"}',
    required: {},
    optional: {},
  },
  hash: {
    kind: 'node',
    stage: 4,
    // The hashes before and after a write would let a user verify a guess at a value.
    right: 'read',
    retains: 'nothing',
    about:
      'hash: returns a checksum of the state machine, which is equal on all nodes at the same applied index',
    example: '{"op":"hash"}',
    required: {},
    optional: {},
  },
  quit: {
    kind: 'node',
    stage: 0,
    right: 'none',
    retains: 'nothing',
    about: 'quit: closes the connection once all pending replies have been sent',
    example: '{"op":"quit"}',
    required: {},
    optional: {},
  },
  ...asRequests(SINGLE_OPS),
  txn: {
    kind: 'change',
    stage: 4,
    right: 'parts',
    isNamespaced: true,
    level: 1,
    retains: 'data',
    writesValue: true,
    needsTime: false,
    about:
      'txn then [if, else, message, large, dryRun]: atomically executes the operations in "then" if all conditions hold, and those in "else" otherwise; "large" raises the size limits, and "dryRun" returns the results without changing anything',
    example:
      '{"op":"txn","if":{"key":"/app/db","exists":true},"then":[{"op":"set","key":"/app/ready","value":"yes"}]}',
    required: { then: fromLevel(1, keyOps) },
    optional: {
      if: fromLevel(1, txnConditions),
      else: fromLevel(1, keyOps),
      message: writeMessage,
      large: fromLevel(8, flag),
      dryRun: fromLevel(9, flag),
      ...SESSION_FIELDS,
    },
  },
  watch: {
    kind: 'watch',
    stage: 4,
    right: 'read',
    retains: 'metadata',
    isNamespaced: true,
    about:
      'watch key or prefix [from, prev, who], or cluster: streams the changes to a key or prefix, or with "cluster" the changes of leader and membership; "who" adds the time and user of each change',
    example: '{"op":"watch","prefix":"/app/"}',
    required: {},
    optional: { key, prefix, from: revision, prev: flag, who: flag, cluster: literalTrue },
  },
  changes: {
    kind: 'read',
    stage: 4,
    right: 'read',
    retains: 'nothing',
    isNamespaced: true,
    about:
      'changes [key or prefix, since, from, limit, after, read]: lists past changes to keys, each with its time and user; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"changes","prefix":"/app/","since":"2026-12-22T18:00:00Z"}',
    required: {},
    optional: {
      key,
      prefix,
      since: time,
      from: revision,
      limit: pageSize,
      after: changesCursor,
      read: readMode,
    },
  },
  compact: {
    kind: 'change',
    stage: 4,
    right: 'all',
    isNamespaced: false,
    level: 5,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about: 'compact rev: discards the history up to a revision',
    example: '{"op":"compact","rev":1}',
    required: { rev: fromLevel(5, revision) },
    optional: SESSION_FIELDS,
  },
  unwatch: {
    kind: 'watch',
    stage: 4,
    right: 'none',
    retains: 'nothing',
    isNamespaced: false,
    about: 'unwatch watch: cancels a watch on this connection',
    example: '{"op":"unwatch","watch":1}',
    required: { watch: positive },
    optional: {},
  },
  progress: {
    kind: 'watch',
    stage: 4,
    right: 'none',
    retains: 'nothing',
    isNamespaced: false,
    about: 'progress: returns a revision up to which all watches on this connection have sent their events',
    example: '{"op":"progress"}',
    required: {},
    optional: {},
  },
  grant: {
    kind: 'change',
    stage: 6,
    right: 'login',
    isNamespaced: false,
    level: 1,
    retains: 'data',
    writesValue: false,
    needsTime: true,
    about:
      'grant ttl [lease]: creates a lease with a TTL in seconds and an optional id; attached keys are deleted when it expires',
    example: '{"op":"grant","ttl":10}',
    required: { ttl: fromLevel(1, leaseSeconds) },
    optional: { lease: fromLevel(5, leaseId), ...SESSION_FIELDS },
  },
  renew: {
    kind: 'change',
    stage: 6,
    right: 'login',
    isNamespaced: false,
    level: 1,
    retains: 'nothing',
    writesValue: false,
    needsTime: true,
    about: 'renew lease or leases: resets the TTL of one or more leases',
    example: '{"op":"renew","lease":1}',
    required: {},
    optional: { lease: fromLevel(1, leaseId), leases: fromLevel(5, leaseIds), ...SESSION_FIELDS },
  },
  revoke: {
    kind: 'change',
    stage: 6,
    right: 'login',
    isNamespaced: false,
    level: 1,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about: 'revoke lease: revokes a lease and deletes its keys',
    example: '{"op":"revoke","lease":1}',
    required: { lease: fromLevel(1, leaseId) },
    optional: SESSION_FIELDS,
  },
  leases: {
    kind: 'read',
    stage: 6,
    right: 'read',
    retains: 'nothing',
    isNamespaced: false,
    about:
      'leases [from, limit, lease, read]: lists the leases with their remaining TTL, or one lease with its keys; for the next page, pass the "next" of the reply as "from"',
    example: '{"op":"leases"}',
    required: {},
    optional: { from: leaseId, limit: pageSize, lease: leaseId, read: readMode },
  },
  session: {
    kind: 'change',
    stage: 6,
    right: 'login',
    isNamespaced: false,
    level: 1,
    // Clients need a session before they can remove keys from a full store.
    retains: 'metadata',
    writesValue: false,
    needsTime: true,
    about:
      'session [ttl]: opens a client session; a write with that "session" id and a sequence number ("seq") is applied exactly once, even if it is retried',
    example: '{"op":"session"}',
    required: {},
    optional: { ttl: fromLevel(1, seconds), ...SESSION_FIELDS },
  },
  auth: {
    kind: 'node',
    stage: 5,
    right: 'none',
    retains: 'nothing',
    about: 'auth user password: authenticates this connection as a user',
    example: '{"op":"auth","user":"app","password":"…"}',
    required: { user: accountName, password },
    optional: {},
  },
  whoami: {
    kind: 'node',
    stage: 5,
    right: 'none',
    retains: 'nothing',
    about: 'whoami: returns the authenticated user, their permissions, and whether access control is enabled',
    example: '{"op":"whoami"}',
    required: {},
    optional: {},
  },
  'set-user': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 3,
    // An operator must be able to change permissions while the store is full.
    retains: 'metadata',
    writesValue: false,
    needsTime: false,
    about:
      'set-user user [password, roles, all, seen]: creates or updates a user; omitted fields stay unchanged; with "seen", it fails if a user or role has changed since that revision',
    example: '{"op":"set-user","user":"app","password":"…","roles":["web"]}',
    required: { user: fromLevel(3, accountName) },
    optional: {
      // Never in the log: the node that gets the request replaces it with the hash.
      password: fromLevel(3, password),
      hash: fromLevel(3, passwordHash),
      roles: fromLevel(3, accountNames),
      all: fromLevel(3, flag),
      seen: fromLevel(6, revision),
      ...SESSION_FIELDS,
    },
  },
  'remove-user': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 3,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about: 'remove-user user: deletes a user, and invalidates their logins on every node',
    example: '{"op":"remove-user","user":"app"}',
    required: { user: fromLevel(3, accountName) },
    optional: SESSION_FIELDS,
  },
  'set-role': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 3,
    retains: 'metadata',
    writesValue: false,
    needsTime: false,
    about:
      'set-role role [read, write, cluster, backup, all, limits, seen]: creates or updates a role, with its permissions and per-user quotas; "read" and "write" are lists of key prefixes; with "seen", it fails if a user or role has changed since that revision',
    example: '{"op":"set-role","role":"web","read":["/app/"],"write":["/app/web/"]}',
    required: { role: fromLevel(3, accountName) },
    optional: {
      read: fromLevel(3, prefixes),
      write: fromLevel(3, prefixes),
      cluster: fromLevel(3, flag),
      backup: fromLevel(4, flag),
      all: fromLevel(3, flag),
      limits: fromLevel(4, roleLimits),
      seen: fromLevel(6, revision),
      ...SESSION_FIELDS,
    },
  },
  'remove-role': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 3,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about: 'remove-role role: deletes a role, and revokes it from all users',
    example: '{"op":"remove-role","role":"web"}',
    required: { role: fromLevel(3, accountName) },
    optional: SESSION_FIELDS,
  },
  access: {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 3,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about: 'access on: enables or disables access control; enabling it requires an administrator account',
    example: '{"op":"access","on":true}',
    required: { on: fromLevel(3, flag) },
    optional: SESSION_FIELDS,
  },
  users: {
    kind: 'read',
    stage: 5,
    right: 'all',
    retains: 'nothing',
    isNamespaced: false,
    about:
      'users [after, limit, read, usage]: lists the users and their roles, and with "usage" how much of their quotas they use; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"users"}',
    required: {},
    optional: { after: accountName, limit: pageSize, read: readMode, usage: flag },
  },
  roles: {
    kind: 'read',
    stage: 5,
    right: 'all',
    retains: 'nothing',
    isNamespaced: false,
    about:
      'roles [after, limit, read]: lists the roles with their permissions and quotas; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"roles"}',
    required: {},
    optional: { after: accountName, limit: pageSize, read: readMode },
  },
  ...POLICY_OPS,
  clients: {
    kind: 'node',
    stage: 5,
    right: 'cluster',
    retains: 'nothing',
    about:
      'clients [from, limit]: lists the client connections of this node, with their request rates and watch counts; for the next page, pass the "next" of the reply as "from"',
    example: '{"op":"clients"}',
    required: {},
    optional: { from: positive, limit: pageSize },
  },
  init: {
    kind: 'cluster',
    stage: 6,
    right: 'cluster',
    retains: 'nothing',
    about: 'init nodes [force]: bootstraps a cluster from uninitialised nodes; send it to one of them',
    example: '{"op":"init","nodes":{"n1":"127.0.0.1:7001","n2":"127.0.0.1:7002"}}',
    required: { nodes: nodeAddresses },
    optional: { force: flag, instances: nodeInstances },
  },
  'transfer-leader': {
    kind: 'cluster',
    stage: 6,
    right: 'cluster',
    retains: 'nothing',
    about:
      'transfer-leader [to]: transfers leadership to the given node, or by default to the most up-to-date voter',
    example: '{"op":"transfer-leader","to":"n2"}',
    required: {},
    optional: { to: nodeId },
  },
  'hold-level': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    retains: 'nothing',
    about:
      'hold-level on: pins the feature level during a rolling upgrade, so that nodes can still be downgraded; "on":false unpins it',
    example: '{"op":"hold-level","on":true}',
    required: { on: flag },
    optional: {},
  },
  backup: {
    kind: 'backup',
    stage: 7,
    right: 'backup',
    retains: 'nothing',
    about:
      'backup: streams a consistent backup in chunks, and then replies with its hash; a large store needs a longer timeout',
    example: '{"op":"backup","timeout":600000}',
    required: {},
    optional: {},
  },
  'note-backup': {
    kind: 'change',
    stage: 7,
    right: 'backup',
    isNamespaced: false,
    level: 4,
    retains: 'nothing',
    writesValue: false,
    needsTime: true,
    about: 'note-backup: records that a backup has completed, so that metrics can report its age',
    example: '{"op":"note-backup"}',
    required: {},
    optional: SESSION_FIELDS,
  },
  snapshot: {
    kind: 'cluster',
    stage: 7,
    right: 'cluster',
    retains: 'nothing',
    about:
      'snapshot: takes a snapshot on this node and compacts its log; returns the last index and term in the snapshot',
    example: '{"op":"snapshot"}',
    required: {},
    optional: {},
  },
  'add-learner': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    retains: 'nothing',
    about:
      'add-learner node: adds an uninitialised node as a learner (a non-voting member), or updates the address of a member',
    example: '{"op":"add-learner","node":{"id":"n4","address":"127.0.0.1:7004"}}',
    required: { node: nodeAddress },
    optional: {},
  },
  'change-membership': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    retains: 'nothing',
    about:
      'change-membership members [expect, force]: replaces the set of voters with the given members, and removes the other voters from the cluster; with "expect", it fails unless those are the current voters',
    example: '{"op":"change-membership","members":["n1","n2","n4"]}',
    required: { members: nodeIds },
    optional: { expect: nodeIds, force: flag },
  },
  'remove-node': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    retains: 'nothing',
    about: 'remove-node node [force]: removes a voter or learner from the cluster',
    example: '{"op":"remove-node","node":"n3"}',
    required: { node: nodeId },
    optional: { force: flag },
  },
} as const satisfies Record<string, Op>;

export type OpName = keyof typeof OPS;

/** Operation names from other stores. The CLI accepts them, and error messages suggest the raftline name. */
export const OP_ALIASES: ReadonlyMap<string, OpName> = new Map<string, OpName>([
  ['put', 'set'],
  ['rm', 'remove'],
  ['del', 'remove'],
  ['delete', 'remove'],
  ['ls', 'list'],
]);

/** Whether an operation has side effects, so that its outcome is unknown if the reply is lost. */
export function isMutating(op: OpName): boolean {
  const { kind } = OPS[op];
  return kind === 'change' || kind === 'cluster';
}

export function opsOfStage(stage: number): OpName[] {
  return (Object.keys(OPS) as OpName[]).filter(name => OPS[name].stage <= stage);
}

type CommonFields = { readonly [K in keyof typeof COMMON_FIELDS]?: FieldValue<(typeof COMMON_FIELDS)[K]> };

/** A checked request of one operation. */
export type RequestOf<Name extends OpName> = { readonly op: Name; readonly id?: RequestId } & CommonFields &
  CheckedFields<(typeof OPS)[Name]>;

/** A checked request. */
export type Request = { [Name in OpName]: RequestOf<Name> }[OpName];

/** A checked request of any operation whose row has these traits. */
export type RequestWith<Traits> = {
  [Name in OpName]: (typeof OPS)[Name] extends Traits ? RequestOf<Name> : never;
}[OpName];

export type ReadRequest = RequestWith<{ kind: 'read' }>;
export type WriteRequest = RequestWith<{ kind: 'change' }>;
/** The writes that exist before stage 4. */
export type KeyWrite = RequestWith<{ kind: 'change'; stage: 0 | 1 | 2 | 3 }>;
export type WatchRequest = RequestWith<{ kind: 'watch' }>;
export type ClusterRequest = RequestWith<{ kind: 'cluster' }>;
/** A request, or a step of a transaction, that stores a value. */
export type ValueWrite = Exclude<RequestWith<{ writesValue: true }>, { op: 'txn' }>;

export function isOfKind<Kind extends OpKind>(
  request: Request,
  kind: Kind,
): request is RequestWith<{ kind: Kind }> {
  return OPS[request.op].kind === kind;
}

export function isKeyWrite(request: Request): request is KeyWrite {
  const { kind, stage } = OPS[request.op];
  return kind === 'change' && stage < 4;
}

/** Whether a write may add data. A transaction does if any of its operations does. */
export function addsData(request: WriteRequest | KeyOp): boolean {
  if (request.op !== 'txn') return OPS[request.op].retains === 'data';
  return request.then.some(addsData) || (request.else ?? []).some(addsData);
}

/** False for a transaction, whose operations decide. */
export function writesValue(write: WriteRequest | KeyOp): write is ValueWrite {
  const row = OPS[write.op];
  return row.kind === 'change' && write.op !== 'txn' && row.writesValue;
}

/** The field of an operation that has text for the value that it stores, if there is one. */
export function valueFieldOf(op: OpName): string | undefined {
  const row = OPS[op];
  return 'valueField' in row ? (row.valueField ?? undefined) : undefined;
}

/** The names of the operations whose rows pass a test. */
export function opsWhere(test: (row: Op, name: OpName) => boolean): ReadonlySet<unknown> {
  return new Set((Object.keys(OPS) as OpName[]).filter(name => test(OPS[name], name)));
}

const COMPUTING_OPS = opsWhere(row => 'computesValue' in row && row.computesValue === true);

/** Whether an operation, or a command in the log, computes a new value from the stored one. */
export function computesValue(write: { readonly op: string }): write is RequestWith<{ computesValue: true }> {
  return COMPUTING_OPS.has(write.op);
}
