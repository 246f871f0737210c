import type { EncodedMessage } from '../../memory/admission.ts';
import type { EtcdService } from './call.ts';
import { type Method, methodsOf } from './codec.ts';

export interface Endpoint extends Method {
  readonly lists: EncodedMessage['lists'];
  readonly run: EtcdService[string];
}

/** The JSON gateway's paths below `/v3/`. Some methods have two. */
const JSON_PATHS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'etcdserverpb.KV': {
    'kv/range': 'Range',
    'kv/put': 'Put',
    'kv/deleterange': 'DeleteRange',
    'kv/txn': 'Txn',
    'kv/compaction': 'Compact',
  },
  'etcdserverpb.Watch': { watch: 'Watch' },
  'etcdserverpb.Lease': {
    'lease/grant': 'LeaseGrant',
    'lease/revoke': 'LeaseRevoke',
    'lease/keepalive': 'LeaseKeepAlive',
    'lease/timetolive': 'LeaseTimeToLive',
    'lease/leases': 'LeaseLeases',
    'kv/lease/revoke': 'LeaseRevoke',
    'kv/lease/timetolive': 'LeaseTimeToLive',
    'kv/lease/leases': 'LeaseLeases',
  },
  'etcdserverpb.Cluster': {
    'cluster/member/list': 'MemberList',
    'cluster/member/add': 'MemberAdd',
    'cluster/member/remove': 'MemberRemove',
    'cluster/member/update': 'MemberUpdate',
    'cluster/member/promote': 'MemberPromote',
  },
  'etcdserverpb.Maintenance': {
    'maintenance/status': 'Status',
    'maintenance/alarm': 'Alarm',
    'maintenance/hash': 'Hash',
    'maintenance/hashkv': 'HashKV',
    'maintenance/defragment': 'Defragment',
    'maintenance/snapshot': 'Snapshot',
    'maintenance/transfer-leadership': 'MoveLeader',
    'maintenance/downgrade': 'Downgrade',
  },
  'etcdserverpb.Auth': {
    'auth/enable': 'AuthEnable',
    'auth/disable': 'AuthDisable',
    'auth/status': 'AuthStatus',
    'auth/authenticate': 'Authenticate',
    'auth/user/add': 'UserAdd',
    'auth/user/get': 'UserGet',
    'auth/user/list': 'UserList',
    'auth/user/delete': 'UserDelete',
    'auth/user/changepw': 'UserChangePassword',
    'auth/user/grant': 'UserGrantRole',
    'auth/user/revoke': 'UserRevokeRole',
    'auth/role/add': 'RoleAdd',
    'auth/role/get': 'RoleGet',
    'auth/role/list': 'RoleList',
    'auth/role/delete': 'RoleDelete',
    'auth/role/grant': 'RoleGrantPermission',
    'auth/role/revoke': 'RoleRevokePermission',
  },
  'v3lockpb.Lock': { 'lock/lock': 'Lock', 'lock/unlock': 'Unlock' },
  'v3electionpb.Election': {
    'election/campaign': 'Campaign',
    'election/proclaim': 'Proclaim',
    'election/leader': 'Leader',
    'election/observe': 'Observe',
    'election/resign': 'Resign',
  },
};

/**
 * Maps both gRPC paths (`/etcdserverpb.KV/Range`) and JSON paths (`/v3/kv/range`) to endpoints. `services` is keyed
 * by fully qualified name.
 */
export function buildEndpoints(
  services: Readonly<Record<string, EtcdService>>,
): ReadonlyMap<string, Endpoint> {
  const endpoints = new Map<string, Endpoint>();
  for (const [service, handlers] of Object.entries(services)) {
    const methods = methodsOf(service);
    for (const [name, run] of Object.entries(handlers)) {
      const method = methods.get(name);
      if (method === undefined) throw new Error(`proto/etcd has no method ${service}/${name}`);
      endpoints.set(method.path, { ...method, lists: name === 'Txn' ? 'operations' : undefined, run });
    }
    for (const [path, name] of Object.entries(JSON_PATHS[service] ?? {})) {
      const endpoint = endpoints.get(`/${service}/${name}`);
      if (endpoint !== undefined) endpoints.set(`/v3/${path}`, endpoint);
    }
  }
  return endpoints;
}
