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
import { type KeyOp, keyOps, operationsOf, SINGLE_OPS, txnConditions } from './key-ops.ts';
import type { KeyOpRow, Op, OpKind } from './op-traits.ts';
import { POLICY_OPS } from './policy-ops.ts';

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
    about: 'help: the operations of this node, each with an example line',
    example: '{"op":"help"}',
    required: {},
    optional: {},
  },
  hello: {
    kind: 'node',
    stage: 0,
    right: 'none',
    about: 'hello: who this node is, its limits and the names of its operations',
    example: '{"op":"hello"}',
    required: {},
    optional: {},
  },
  ping: {
    kind: 'node',
    stage: 0,
    right: 'none',
    about: 'ping: answers pong',
    example: '{"op":"ping"}',
    required: {},
    optional: {},
  },
  status: {
    kind: 'node',
    stage: 0,
    right: 'login',
    about: 'status: role, term, leader, log, members and counters of this node',
    example: '{"op":"status"}',
    required: {},
    optional: {},
  },
  members: {
    kind: 'node',
    stage: 4,
    right: 'login',
    about: 'members: the nodes of the cluster, as the node asked knows them',
    example: '{"op":"members"}',
    required: {},
    optional: {},
  },
  hash: {
    kind: 'node',
    stage: 4,
    // The hashes before and after a write would let a user verify a guess at a value.
    right: 'read',
    about: 'hash: a checksum of the whole state; equal on all nodes that have applied the same entries',
    example: '{"op":"hash"}',
    required: {},
    optional: {},
  },
  quit: {
    kind: 'node',
    stage: 0,
    right: 'none',
    about: 'quit: closes this connection after the last reply',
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
    addsData: true,
    writesValue: true,
    needsTime: false,
    about:
      'txn then [if, else, message, large]: several operations in one step: those of then if all conditions hold, otherwise those of else',
    example:
      '{"op":"txn","if":{"key":"/app/db","exists":true},"then":[{"op":"set","key":"/app/ready","value":"yes"}]}',
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    required: { then: fromLevel(1, keyOps) },
    optional: {
      if: fromLevel(1, txnConditions),
      else: fromLevel(1, keyOps),
      message: writeMessage,
      large: fromLevel(8, flag),
      ...SESSION_FIELDS,
    },
  },
  watch: {
    kind: 'watch',
    stage: 4,
    right: 'read',
    isNamespaced: true,
    about:
      'watch key or prefix [from, prev, who], or cluster: pushes each change of these keys, or of the leader and the members',
    example: '{"op":"watch","prefix":"/app/","from":1}',
    required: {},
    optional: { key, prefix, from: revision, prev: flag, who: flag, cluster: literalTrue },
  },
  changes: {
    kind: 'read',
    stage: 4,
    right: 'read',
    isNamespaced: true,
    about:
      'changes [key or prefix, since, from, limit, after, read]: what has happened to keys, when, and who did it, page by page (after = next)',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about: 'compact rev: forgets what has happened up to a revision, before the limits of the history say so',
    example: '{"op":"compact","rev":1}',
    required: { rev: fromLevel(5, revision) },
    optional: SESSION_FIELDS,
  },
  unwatch: {
    kind: 'watch',
    stage: 4,
    right: 'none',
    isNamespaced: false,
    about: 'unwatch watch: ends a watch of this connection',
    example: '{"op":"unwatch","watch":1}',
    required: { watch: positive },
    optional: {},
  },
  progress: {
    kind: 'watch',
    stage: 4,
    right: 'none',
    isNamespaced: false,
    about:
      'progress: answers when all watches of this connection have sent every change up to the rev of the reply',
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
    addsData: true,
    writesValue: false,
    needsTime: true,
    about:
      'grant ttl [lease]: makes a lease for ttl seconds, with this number or the next one; keys that are set with it are removed when it ends',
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
    addsData: false,
    writesValue: false,
    needsTime: true,
    about: 'renew lease or leases: restarts the time of a lease, or of several',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about: 'revoke lease: ends a lease now, and removes its keys',
    example: '{"op":"revoke","lease":1}',
    required: { lease: fromLevel(1, leaseId) },
    optional: SESSION_FIELDS,
  },
  leases: {
    kind: 'read',
    stage: 6,
    right: 'read',
    isNamespaced: false,
    about:
      'leases [from, limit, lease, read]: the leases and the seconds that each has left, page by page (from = next); or one lease with its keys',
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
    // A session does use memory, but clients need one before they can remove keys from a full store.
    addsData: false,
    writesValue: false,
    needsTime: true,
    about:
      'session [ttl]: opens a session; a change with its session and seq is applied once, however often it is sent',
    example: '{"op":"session"}',
    required: {},
    optional: { ttl: fromLevel(1, seconds), ...SESSION_FIELDS },
  },
  auth: {
    kind: 'node',
    stage: 5,
    right: 'none',
    about: 'auth user password: logs in; this connection acts for the user from then on',
    example: '{"op":"auth","user":"app","password":"…"}',
    required: { user: accountName, password },
    optional: {},
  },
  whoami: {
    kind: 'node',
    stage: 5,
    right: 'none',
    about: 'whoami: the user of this connection, the rights, and whether access control is on',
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
    // This uses a little memory, but an operator must be able to change permissions while the store is full.
    addsData: false,
    writesValue: false,
    needsTime: false,
    about:
      'set-user user [password, roles, all, seen]: makes or changes a user; omitted fields stay unchanged; with seen, only if no user or role has changed after that revision',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about: 'remove-user user: removes a user, and ends the logins of that user on every node',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about:
      'set-role role [read, write, cluster, backup, all, limits, seen]: sets the rights of a role: to keys by prefix, to nodes and members, to backups, or all; and what each of its users may hold and do at most; seen as in set-user',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about: 'remove-role role: removes a role, and takes it from its users',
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
    addsData: false,
    writesValue: false,
    needsTime: false,
    about: 'access on: turns access control on or off; this needs a user with all rights',
    example: '{"op":"access","on":true}',
    required: { on: fromLevel(3, flag) },
    optional: SESSION_FIELDS,
  },
  users: {
    kind: 'read',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    about:
      'users [after, limit, read, usage]: the users and their roles, page by page (after = next); with usage also what each holds',
    example: '{"op":"users"}',
    required: {},
    optional: { after: accountName, limit: pageSize, read: readMode, usage: flag },
  },
  roles: {
    kind: 'read',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    about: 'roles [after, limit, read]: the roles and what they allow, page by page (after = next)',
    example: '{"op":"roles"}',
    required: {},
    optional: { after: accountName, limit: pageSize, read: readMode },
  },
  ...POLICY_OPS,
  clients: {
    kind: 'node',
    stage: 5,
    right: 'cluster',
    about:
      'clients [from, limit]: who is connected to this node, with the requests a second and the watches, page by page (from = next)',
    example: '{"op":"clients"}',
    required: {},
    optional: { from: positive, limit: pageSize },
  },
  init: {
    kind: 'cluster',
    stage: 6,
    right: 'cluster',
    about: 'init nodes [force]: makes a cluster of waiting nodes; send it to one of them',
    example: '{"op":"init","nodes":{"n1":"127.0.0.1:7001","n2":"127.0.0.1:7002"}}',
    required: { nodes: nodeAddresses },
    optional: { force: flag, instances: nodeInstances },
  },
  'transfer-leader': {
    kind: 'cluster',
    stage: 6,
    right: 'cluster',
    about: 'transfer-leader [to]: transfers leadership to a node, or to the one with the longest log',
    example: '{"op":"transfer-leader","to":"n2"}',
    required: {},
    optional: { to: nodeId },
  },
  'hold-level': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    about:
      'hold-level on: with true, the level stays as it is during an upgrade, so that every node can go back; false releases it',
    example: '{"op":"hold-level","on":true}',
    required: { on: flag },
    optional: {},
  },
  backup: {
    kind: 'backup',
    stage: 7,
    right: 'backup',
    about:
      'backup: pushes the whole store in chunks, then answers with its hash; a large store needs a longer timeout',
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
    addsData: false,
    writesValue: false,
    needsTime: true,
    about: 'note-backup: tells the cluster that a backup was stored completely, so that metrics show its age',
    example: '{"op":"note-backup"}',
    required: {},
    optional: SESSION_FIELDS,
  },
  snapshot: {
    kind: 'cluster',
    stage: 7,
    right: 'cluster',
    about:
      'snapshot: this node makes a snapshot and compacts its log; answers the last entry in the snapshot',
    example: '{"op":"snapshot"}',
    required: {},
    optional: {},
  },
  'add-learner': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    about:
      'add-learner node: adds a waiting node, which gets all data and does not vote; or changes the address of a member',
    example: '{"op":"add-learner","node":{"id":"n4","address":"127.0.0.1:7004"}}',
    required: { node: nodeAddress },
    optional: {},
  },
  'change-membership': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    about:
      'change-membership members [expect, force]: makes these members the voters; other voters are removed',
    example: '{"op":"change-membership","members":["n1","n2","n4"]}',
    required: { members: nodeIds },
    optional: { expect: nodeIds, force: flag },
  },
  'remove-node': {
    kind: 'cluster',
    stage: 8,
    right: 'cluster',
    about: 'remove-node node [force]: removes one member, voter or learner',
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

/** A client-chosen id that is echoed in the reply. */
export type RequestId = string | number;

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
export function addsData(request: WriteRequest): boolean {
  if (request.op !== 'txn') return OPS[request.op].addsData;
  return operationsOf(request).some(op => hasTrait(op, 'addsData'));
}

export function writesValue(op: WriteRequest | KeyOp): op is ValueWrite {
  return hasTrait(op, 'writesValue');
}

/** False for a transaction, whose operations decide. */
function hasTrait({ op }: WriteRequest | KeyOp, trait: 'addsData' | 'writesValue'): boolean {
  const row = OPS[op];
  return row.kind === 'change' && op !== 'txn' && row[trait];
}
