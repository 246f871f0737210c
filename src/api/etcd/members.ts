import type { Success } from '../../wire/reply.ts';
import type { MemberStatus, Status } from '../../wire/status.ts';
import type { Call, EtcdNode, Streaming, Unary } from './call.ts';
import { EtcdError, errorOf, unimplemented } from './errors.ts';
import { idOf } from './requests.ts';
import {
  ALARM,
  ALARM_ACTION,
  type AlarmRequest,
  type AlarmResponse,
  type Empty,
  type HashResponse,
  type HeaderOnly,
  type Member,
  type MemberListRequest,
  type MemberListResponse,
  type MoveLeaderRequest,
  type StatusResponse,
} from './schema.ts';

/** The version of etcd whose interface this is. Clients see by its first two numbers what they may ask for. */
export const ETCD_VERSION = '3.6.0';

/** A method that raftline does not have, and what to use in its place. */
const missing = (what: string, remedy: string) => async () => {
  throw unimplemented(what, remedy);
};

/** The service Cluster: who the members are, and where clients reach them. */
export function clusterOf(node: EtcdNode) {
  const MemberList: Unary<MemberListRequest, MemberListResponse> = async ({ linearizable }, call) => {
    const lag = linearizable ? await node.server.service.catchUp?.() : undefined;
    if (lag !== undefined) throw errorOf(lag);
    try {
      const { rev, members } = await node.send({ op: 'members' }, call);
      return { header: node.header(rev), members: (members as MemberStatus[]).map(memberOf) };
    } catch (error) {
      return { header: node.header(0), members: forStrangers(node, error) };
    }
  };
  const way = 'change the members with raftline';
  return {
    MemberList,
    MemberAdd: missing(
      'MemberAdd',
      `start the new node with raftline serve --join, or use raftline add-learner`,
    ),
    MemberRemove: missing('MemberRemove', `${way} remove-node`),
    MemberUpdate: missing('MemberUpdate', `${way} add-learner, which also changes the address of a member`),
    MemberPromote: missing('MemberPromote', `${way} change-membership`),
  };
}

function memberOf({ id, address, role, etcd }: MemberStatus): Member {
  return {
    ID: idOf(id),
    name: id,
    peerURLs: [`raftline://${address}`],
    clientURLs: etcd === undefined ? [] : [etcd],
    isLearner: role === 'learner',
  };
}

/**
 * The members for a client without a login, while access control is on: only where clients connect. Clients ask for that
 * before they log in. Throws the error if it has another reason.
 */
function forStrangers(node: EtcdNode, error: unknown): Member[] {
  const isStranger = error instanceof EtcdError && error.failure?.code === 'UNAUTHENTICATED';
  if (!isStranger || node.server.service.isGuarded !== true) throw error;
  return node.status.members.map(member => ({ ...memberOf(member), name: '', peerURLs: [] }));
}

/** The service Maintenance: what a client asks about one node. */
export function maintenanceOf(node: EtcdNode) {
  const statusFor = async (call: Call) =>
    (await node.send({ op: 'status' }, call)) as unknown as Status & Success;

  const Status: Unary<Empty, StatusResponse> = async (_request, call) => {
    const {
      rev,
      bytes = 0,
      leader,
      term,
      commit,
      applied,
      members,
      node: id,
      notice,
    } = await statusFor(call);
    const errors = [leader === null && 'etcdserver: no leader', notice].filter(Boolean) as string[];
    return {
      header: node.header(rev),
      version: ETCD_VERSION,
      dbSize: bytes,
      leader: leader === null ? 0 : idOf(leader.id),
      raftIndex: commit,
      raftTerm: term,
      raftAppliedIndex: applied,
      errors,
      dbSizeInUse: bytes,
      isLearner: members.find(member => member.id === id)?.role === 'learner',
      storageVersion: ETCD_VERSION,
    };
  };

  const Alarm: Unary<AlarmRequest, AlarmResponse> = async ({ action }, call) => {
    if (action !== ALARM_ACTION.GET)
      throw unimplemented(
        'alarms that clients set or end',
        'an alarm ends by itself when there is space again',
      );
    const { rev, node: id } = await statusFor(call);
    const isFull = node.server.service.vitals?.isFull === true;
    return {
      header: node.header(rev),
      alarms: isFull ? [{ memberID: idOf(id), alarm: ALARM.NOSPACE }] : [],
    };
  };

  /** The checksum that `status` shows, of which etcd's answer has room for 32 bits. */
  const Hash: Unary<Empty, HashResponse> = async (_request, call) => {
    const { rev, hash } = await node.send({ op: 'hash' }, call);
    return { header: node.header(rev), hash: Number.parseInt(String(hash).slice(0, 8), 16) };
  };

  /** raftline has nothing to defragment: its files are written anew with each snapshot. */
  const Defragment: Unary<Empty, HeaderOnly> = async (_request, call) => {
    const { rev } = await node.send({ op: 'status' }, call);
    return { header: node.header(rev) };
  };

  const MoveLeader: Unary<MoveLeaderRequest, HeaderOnly> = async ({ targetID }, call) => {
    const { role, members } = await statusFor(call);
    if (role !== 'leader') throw new EtcdError('FAILED_PRECONDITION', 'etcdserver: not leader');
    const target = members.find(({ id }) => idOf(id) === targetID);
    if (target === undefined) throw new EtcdError('FAILED_PRECONDITION', 'etcdserver: bad leader transferee');
    const { rev } = await node.send({ op: 'transfer-leader', to: target.id }, call);
    return { header: node.header(rev) };
  };

  const Snapshot: Streaming<Empty, never> = call =>
    call.end(unimplemented('Snapshot', 'make a backup with raftline backup FILE'));

  return {
    Status,
    Alarm,
    Hash,
    Defragment,
    MoveLeader,
    HashKV: missing(
      'HashKV',
      'compare the "hash" of raftline status --json at members with the same "applied"',
    ),
    Snapshot,
    Downgrade: missing('Downgrade', 'see raftline hold-level --help'),
  };
}
