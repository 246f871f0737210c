import type { Call, EtcdNode, StreamingMethod, UnaryMethod } from './call.ts';
import { EtcdError, unimplemented, unimplementedMethod } from './errors.ts';
import { numericIdOf } from './requests.ts';
import type { Empty, Int64, WithHeader } from './schema.ts';

/** The etcd version whose API is implemented. Clients detect features by its major and minor number. */
export const ETCD_VERSION = '3.6.0';

const ALARM_ACTION_GET = 0;
const ALARM_NOSPACE = 1;

export interface StatusFields {
  readonly version: string;
  readonly dbSize: number;
  readonly leader: Int64;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
  readonly storageVersion: string;
}

type MaintenanceService = {
  Status: UnaryMethod<Empty, WithHeader<StatusFields>>;
  Alarm: UnaryMethod<
    { action: number },
    WithHeader<{ alarms: readonly { memberID: Int64; alarm: number }[] }>
  >;
  Hash: UnaryMethod<Empty, WithHeader<{ hash: number }>>;
  Defragment: UnaryMethod<Empty, WithHeader>;
  MoveLeader: UnaryMethod<{ targetID: Int64 }, WithHeader>;
  Snapshot: StreamingMethod<Empty, never>;
  HashKV: UnaryMethod<Empty, never>;
  Downgrade: UnaryMethod<Empty, never>;
};

/** etcd's Maintenance service: status, alarms, hashes, defragmentation and leadership transfer. */
export function createMaintenanceService(node: EtcdNode): MaintenanceService {
  const fetchStatus = (call: Call) => node.send({ op: 'status' }, call);

  return {
    Status: async (_request, call) => {
      const status = await fetchStatus(call);
      const { rev, bytes = 0, leader, term, commit, applied, members, notice } = status;
      const errors = [leader === null && 'etcdserver: no leader', notice].filter(Boolean) as string[];
      // `etcdctl endpoint status` divides by the size.
      const dbSize = Math.max(1, bytes);
      return {
        header: node.header(rev),
        version: ETCD_VERSION,
        dbSize,
        leader: leader === null ? 0 : numericIdOf(leader.id),
        raftIndex: commit,
        raftTerm: term,
        raftAppliedIndex: applied,
        errors,
        dbSizeInUse: dbSize,
        isLearner: members.find(({ id }) => id === status.node)?.role === 'learner',
        storageVersion: ETCD_VERSION,
      };
    },

    Alarm: async ({ action }, call) => {
      if (action !== ALARM_ACTION_GET) {
        const hint = 'the NOSPACE alarm clears automatically once space is freed';
        throw unimplemented('activating or deactivating alarms', hint);
      }
      const { rev, node: id } = await fetchStatus(call);
      const isFull = node.server.service.healthMetrics?.isFull === true;
      const alarms = isFull ? [{ memberID: numericIdOf(id), alarm: ALARM_NOSPACE }] : [];
      return { header: node.header(rev), alarms };
    },

    /** The first 32 bits of the state hash, which is all that etcd's response can hold. */
    Hash: async (_request, call) => {
      const { rev, hash } = await node.send({ op: 'hash' }, call);
      return { header: node.header(rev), hash: Number.parseInt(hash.slice(0, 8), 16) };
    },

    /** A no-op: raftline rewrites its files with each snapshot. */
    Defragment: async (_request, call) => {
      const { rev } = await fetchStatus(call);
      return { header: node.header(rev) };
    },

    MoveLeader: async ({ targetID }, call) => {
      const { role, members } = await fetchStatus(call);
      if (role !== 'leader') throw new EtcdError('FAILED_PRECONDITION', 'etcdserver: not leader');
      const target = members.find(({ id }) => numericIdOf(id) === targetID);
      if (target === undefined)
        throw new EtcdError('FAILED_PRECONDITION', 'etcdserver: bad leader transferee');
      const { rev } = await node.send({ op: 'transfer-leader', to: target.id }, call);
      return { header: node.header(rev) };
    },

    Snapshot: call => call.end(unimplemented('Snapshot', 'make a backup with raftline backup FILE')),

    HashKV: unimplementedMethod(
      'HashKV',
      'compare the "hash" of raftline status --json at members with the same "applied"',
    ),
    Downgrade: unimplementedMethod('Downgrade', 'see raftline hold-level --help'),
  };
}
