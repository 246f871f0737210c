import type { EtcdMethodName } from '../../../../server/api/etcd/server.ts';
import type { Retention } from '../../../../src/wire/op-traits.ts';
import { FIXTURE, type Shape, type Workload } from './workload.ts';

const { ballast, lease, user, password, role, candidate } = FIXTURE;
const FIRST_LEASE = 1_000_000_000;

/** The operation table has no rows for these methods, so each says here what it retains. */
export interface EtcdWorkload extends Workload {
  readonly retains: Retention;
}

const bytes = (text: string) => Buffer.from(text);
const rangeOf = (prefix: string) => ({ key: bytes(prefix), rangeEnd: bytes(`${prefix.slice(0, -1)}0`) });
const permissionOf = (n: number, shape: Shape) => rangeOf(`${shape.key(n)}/`);
/** The candidate is the first key that is written. */
const LEADER = { name: bytes('/election'), key: bytes(candidate), rev: 1, lease };

const NO_FIELDS: EtcdWorkload = { retains: 'nothing', request: () => ({}) };
const UNIMPLEMENTED: EtcdWorkload = { ...NO_FIELDS, alwaysFails: true };

/** A workload for each method of the etcd port. A new method does not compile until it has one. */
export const ETCD_WORKLOADS: Readonly<Record<EtcdMethodName, EtcdWorkload>> = {
  'etcdserverpb.KV/Range': {
    retains: 'nothing',
    request: (n, shape) =>
      shape.pick<object>({ key: bytes(shape.key(n)) }, { ...rangeOf(ballast), limit: 2_000 - n }),
  },
  'etcdserverpb.KV/Put': {
    retains: 'data',
    request: (n, shape) => ({
      key: bytes(shape.key(n)),
      value: Buffer.alloc(shape.pick(1, 1_500_000), 0x80 + (n % 0x80)),
      prevKv: true,
    }),
  },
  'etcdserverpb.KV/DeleteRange': {
    retains: 'nothing',
    before: (n, shape) => [{ op: 'set', key: `/deleted/${n}/key`, value: shape.value(n) }],
    request: n => ({ ...rangeOf(`/deleted/${n}/`), prevKv: true }),
  },
  'etcdserverpb.KV/Txn': {
    retains: 'data',
    request: (n, shape) => ({
      success: [
        ...shape.list(index => ({ requestPut: { key: bytes(shape.key(`${n}/${index}`)) } })).slice(-100),
        { requestRange: { ...rangeOf(ballast), limit: shape.pick(1, 500) } },
      ],
    }),
  },
  // Which revisions exist depends on the earlier workloads. The workload of `compact` covers one that succeeds.
  'etcdserverpb.KV/Compact': { retains: 'nothing', request: () => ({ revision: -1 }), alwaysFails: true },
  'etcdserverpb.Watch/Watch': {
    retains: 'metadata',
    request: (n, shape) => ({
      createRequest: { key: bytes(shape.key(`${n}/a`)), rangeEnd: bytes(shape.key(`${n}/z`)), prevKv: true },
    }),
  },

  'etcdserverpb.Lease/LeaseGrant': { retains: 'data', request: () => ({ TTL: 3_600 }) },
  'etcdserverpb.Lease/LeaseRevoke': {
    retains: 'nothing',
    before: n => [{ op: 'grant', ttl: 3_600, lease: FIRST_LEASE + n }],
    request: n => ({ ID: FIRST_LEASE + n }),
  },
  'etcdserverpb.Lease/LeaseKeepAlive': { retains: 'nothing', request: () => ({ ID: lease }) },
  'etcdserverpb.Lease/LeaseTimeToLive': {
    retains: 'nothing',
    request: (_, shape) => ({ ID: lease, keys: shape.pick(false, true) }),
  },
  'etcdserverpb.Lease/LeaseLeases': NO_FIELDS,

  'v3lockpb.Lock/Lock': { retains: 'data', request: (n, shape) => ({ name: bytes(shape.key(`lock/${n}`)) }) },
  'v3lockpb.Lock/Unlock': { retains: 'nothing', request: (n, shape) => ({ key: bytes(shape.key(n)) }) },
  'v3electionpb.Election/Campaign': {
    retains: 'data',
    request: (n, shape) => ({ name: bytes(shape.key(`election/${n}`)), lease, value: bytes(shape.value(n)) }),
  },
  'v3electionpb.Election/Proclaim': {
    retains: 'nothing',
    request: (n, shape) => ({ leader: LEADER, value: bytes(shape.value(n)) }),
  },
  'v3electionpb.Election/Leader': {
    retains: 'nothing',
    request: () => ({ name: LEADER.name }),
    isSlow: true,
  },
  'v3electionpb.Election/Observe': { retains: 'metadata', request: () => ({ name: LEADER.name }) },
  'v3electionpb.Election/Resign': {
    retains: 'nothing',
    request: (n, shape) => ({ leader: { ...LEADER, key: bytes(shape.key(n)) } }),
  },

  'etcdserverpb.Auth/AuthEnable': { ...NO_FIELDS, alwaysFails: true },
  'etcdserverpb.Auth/AuthDisable': NO_FIELDS,
  'etcdserverpb.Auth/AuthStatus': NO_FIELDS,
  'etcdserverpb.Auth/Authenticate': {
    retains: 'nothing',
    request: () => ({ name: user, password }),
    alwaysFails: true,
  },
  'etcdserverpb.Auth/UserAdd': {
    retains: 'metadata',
    request: (n, shape) => ({ name: shape.name(n), options: { noPassword: true } }),
    isSlow: true,
  },
  'etcdserverpb.Auth/UserGet': { retains: 'nothing', request: () => ({ name: user }) },
  'etcdserverpb.Auth/UserList': NO_FIELDS,
  'etcdserverpb.Auth/UserDelete': {
    retains: 'nothing',
    before: (n, shape) => [{ op: 'set-user', user: shape.name(n) }],
    request: (n, shape) => ({ name: shape.name(n) }),
    isSlow: true,
  },
  'etcdserverpb.Auth/UserChangePassword': {
    retains: 'nothing',
    request: () => ({ name: user, password }),
    isSlow: true,
  },
  'etcdserverpb.Auth/UserGrantRole': { retains: 'nothing', request: () => ({ user, role }), isSlow: true },
  'etcdserverpb.Auth/UserRevokeRole': {
    retains: 'nothing',
    before: (n, shape) => [{ op: 'set-user', user: shape.name(n), roles: [role] }],
    request: (n, shape) => ({ name: shape.name(n), role }),
    isSlow: true,
  },
  'etcdserverpb.Auth/RoleAdd': {
    retains: 'metadata',
    request: (n, shape) => ({ name: shape.name(n) }),
    isSlow: true,
  },
  'etcdserverpb.Auth/RoleGet': { retains: 'nothing', request: () => ({ role }) },
  'etcdserverpb.Auth/RoleList': NO_FIELDS,
  'etcdserverpb.Auth/RoleDelete': {
    retains: 'nothing',
    before: (n, shape) => [{ op: 'set-role', role: shape.name(n) }],
    request: (n, shape) => ({ role: shape.name(n) }),
    isSlow: true,
  },
  'etcdserverpb.Auth/RoleGrantPermission': {
    retains: 'metadata',
    request: (n, shape) => ({ name: role, perm: permissionOf(n, shape) }),
    isSlow: true,
  },
  'etcdserverpb.Auth/RoleRevokePermission': {
    retains: 'nothing',
    before: (n, shape) => [{ op: 'set-role', role: shape.name(n), read: [`${shape.key(n)}/`] }],
    request: (n, shape) => ({ role: shape.name(n), ...permissionOf(n, shape) }),
    isSlow: true,
  },

  'etcdserverpb.Cluster/MemberList': NO_FIELDS,
  'etcdserverpb.Cluster/MemberAdd': UNIMPLEMENTED,
  'etcdserverpb.Cluster/MemberRemove': UNIMPLEMENTED,
  'etcdserverpb.Cluster/MemberUpdate': UNIMPLEMENTED,
  'etcdserverpb.Cluster/MemberPromote': UNIMPLEMENTED,
  'etcdserverpb.Maintenance/Status': NO_FIELDS,
  'etcdserverpb.Maintenance/Alarm': NO_FIELDS,
  'etcdserverpb.Maintenance/Hash': NO_FIELDS,
  'etcdserverpb.Maintenance/Defragment': { ...NO_FIELDS, isSlow: true },
  'etcdserverpb.Maintenance/MoveLeader': { ...NO_FIELDS, alwaysFails: true },
  'etcdserverpb.Maintenance/Snapshot': UNIMPLEMENTED,
  'etcdserverpb.Maintenance/HashKV': UNIMPLEMENTED,
  'etcdserverpb.Maintenance/Downgrade': UNIMPLEMENTED,
  'grpc.health.v1.Health/Check': NO_FIELDS,
  'grpc.health.v1.Health/Watch': { retains: 'metadata', request: () => ({}) },
};
