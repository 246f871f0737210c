import { LIMITS } from '../../../../src/wire/limits.ts';
import type { OpName } from '../../../../src/wire/ops.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { FIXTURE, type Shape, schemaOf, txn, type Workload } from './workload.ts';

const { tinyKeys, ballast, lease, user, password, role } = FIXTURE;
const HASH = cheapHash(password);
/** A maximal schema takes a tenth of a second to load. */
const SCHEMA_COUNT = 8;
const FIRST_LEASE = 1_000;
const UNKNOWN_NODE = 'n9';

const NO_FIELDS: Workload = { request: () => ({}) };
const PAGE: Workload = { request: (_, shape) => ({ limit: shape.pick(1, LIMITS.list) }) };

/** Conditions that hold. */
function conditionsOf(n: number, shape: Shape): object[] {
  return shape.list(index => ({ key: shape.key(`absent/${n}/${index}`), absent: true }));
}

/** A workload for each row of the operation table. A new operation does not compile until it has one. */
export const OPERATION_WORKLOADS: Readonly<Record<OpName, Workload>> = {
  help: NO_FIELDS,
  hello: NO_FIELDS,
  ping: NO_FIELDS,
  status: NO_FIELDS,
  members: NO_FIELDS,
  hash: NO_FIELDS,
  quit: NO_FIELDS,
  whoami: NO_FIELDS,
  clients: PAGE,

  get: { request: (n, shape) => ({ key: shape.key(n) }) },
  set: { request: (n, shape) => ({ key: shape.key(n), value: shape.value(n), prev: true }) },
  add: { request: (n, shape) => ({ key: shape.key(`sum/${n}`), by: 1, ttl: 3_600 }) },
  remove: {
    request: (n, shape) => ({ key: shape.key(n), prev: true, if: conditionsOf(n, shape) }),
  },
  list: {
    request: (n, shape) =>
      shape.pick<object>({ prefix: shape.key(n) }, { prefix: ballast, values: true, limit: LIMITS.list - n }),
  },
  range: {
    request: (n, shape) =>
      shape.pick<object>({ key: shape.key(n) }, { key: '/', to: '0', by: 'mod', desc: true }),
  },
  txn: {
    request: (n, shape) =>
      txn([
        // Without data, only what a session retains of the results can fill the memory.
        ...(n % 64 === 0 || shape.size === 'small'
          ? shape.list(index => ({ op: 'set', key: shape.key(`${n}/${index}`), value: '' })).slice(-100)
          : [{ op: 'remove', key: shape.key(n) }]),
        { op: 'list', prefix: tinyKeys, limit: shape.pick(1, LIMITS.list), values: n % 2 === 1 },
      ]),
  },

  watch: { request: (n, shape) => ({ prefix: shape.key(n), prev: true, who: true }) },
  unwatch: {
    request: n => ({ watch: n + 1 }),
    alwaysFails: true,
  },
  progress: NO_FIELDS,
  changes: { request: (_, shape) => ({ prefix: ballast, limit: shape.pick(1, LIMITS.list) }), isSlow: true },
  compact: { request: () => ({ rev: 1 }) },

  grant: { request: () => ({ ttl: 3_600 }) },
  renew: { request: (_, shape) => ({ leases: shape.list(() => lease) }) },
  revoke: {
    before: n => [{ op: 'grant', ttl: 3_600, lease: FIRST_LEASE + n }],
    request: n => ({ lease: FIRST_LEASE + n }),
  },
  leases: { request: (_, shape) => shape.pick({}, { lease }) },
  session: NO_FIELDS,

  auth: { request: () => ({ user, password }), isSlow: true },
  'set-user': { request: (n, shape) => ({ user: shape.name(n), hash: HASH, roles: shape.list(() => role) }) },
  'remove-user': {
    before: (n, shape) => [{ op: 'set-user', user: shape.name(n) }],
    request: (n, shape) => ({ user: shape.name(n) }),
  },
  'set-role': {
    request: (n, shape) => ({
      role: shape.name(n),
      read: shape.list(index => shape.key(`read/${n}/${index}`)),
      write: shape.list(index => shape.key(`write/${n}/${index}`)),
    }),
  },
  'remove-role': {
    before: (n, shape) => [{ op: 'set-role', role: shape.name(n) }],
    request: (n, shape) => ({ role: shape.name(n) }),
  },
  access: { request: () => ({ on: false }) },
  users: PAGE,
  roles: PAGE,

  'set-policy': {
    request: (n, shape) => ({
      prefix: `/policy/${n}/`,
      sensitive: shape.list(index => shape.key(`${n}/${index}`)),
      schema: schemaOf(shape),
    }),
  },
  'remove-policy': {
    before: (n, shape) => [{ op: 'set-policy', prefix: shape.key(n), keepVersions: 1 }],
    request: (n, shape) => ({ prefix: shape.key(n) }),
    isSlow: true,
  },
  purge: { request: (n, shape) => ({ prefix: shape.key(n) }) },
  policies: PAGE,
  validate: {
    setUp: shape =>
      Array.from({ length: SCHEMA_COUNT }, (_, n) => ({
        op: 'set-policy',
        prefix: `/schema/${shape.size}/${n}/`,
        schema: schemaOf(shape),
      })),
    request: (n, { size }) => ({ key: `/schema/${size}/${n % SCHEMA_COUNT}/p${n}`, value: '1' }),
  },

  backup: { request: () => ({}), isSlow: true },
  'note-backup': NO_FIELDS,
  snapshot: { request: () => ({}), isSlow: true },
  'hold-level': { request: () => ({ on: false }) },
  init: { request: () => ({ nodes: { [UNKNOWN_NODE]: '127.0.0.1:1' } }), alwaysFails: true },
  'transfer-leader': { request: () => ({ to: UNKNOWN_NODE }), alwaysFails: true },
  'add-learner': { request: () => ({ node: { id: 'n1', address: '' } }), alwaysFails: true },
  'change-membership': { request: () => ({ members: ['n1'] }) },
  'remove-node': { request: () => ({ node: 'n1' }), alwaysFails: true },
};
