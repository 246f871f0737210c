import type { MemberStatus } from '../../../src/wire/status.ts';
import { catchUp, type EtcdNode, type UnaryMethod } from './call.ts';
import { failureCodeOf, unimplementedMethod } from './errors.ts';
import { numericIdOf } from './requests.ts';
import type { Int64, WithHeader } from './schema.ts';

export interface Member {
  readonly ID: Int64;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

/** etcd's Cluster service. It only lists the members; raftline's own commands change them. */
export function createClusterService(node: EtcdNode) {
  const MemberList: UnaryMethod<{ linearizable: boolean }, WithHeader<{ members: Member[] }>> = async (
    { linearizable },
    call,
  ) => {
    if (linearizable) await catchUp(node);
    try {
      const { rev, members } = await node.send({ op: 'members' }, call);
      return { header: node.header(rev), members: members.map(toEtcdMember) };
    } catch (error) {
      return { header: node.header(0), members: membersForAnonymous(node, error) };
    }
  };
  const memberHintPrefix = 'change the members with raftline';
  return {
    MemberList,
    MemberAdd: unimplementedMethod(
      'MemberAdd',
      `start the new node with raftline serve --join, or use raftline add-learner`,
    ),
    MemberRemove: unimplementedMethod('MemberRemove', `${memberHintPrefix} remove-node`),
    MemberUpdate: unimplementedMethod(
      'MemberUpdate',
      `${memberHintPrefix} add-learner, which also changes the address of a member`,
    ),
    MemberPromote: unimplementedMethod('MemberPromote', `${memberHintPrefix} change-membership`),
  };
}

function toEtcdMember({ id, address, role, etcd }: MemberStatus): Member {
  return {
    ID: numericIdOf(id),
    name: id,
    peerURLs: [`raftline://${address}`],
    clientURLs: etcd === undefined ? [] : [etcd],
    isLearner: role === 'learner',
  };
}

/**
 * Clients fetch the member list before they log in, so an anonymous client gets the client URLs but no names or peer
 * URLs. Any error other than a missing login is rethrown.
 */
function membersForAnonymous(node: EtcdNode, error: unknown): Member[] {
  if (failureCodeOf(error) !== 'UNAUTHENTICATED' || !node.server.service.isAccessControlOn) throw error;
  return node.status.members.map(member => ({ ...toEtcdMember(member), name: '', peerURLs: [] }));
}
