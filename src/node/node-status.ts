import { isIP } from 'node:net';
import { diskFullNotice } from '../disk/disk-errors.ts';
import { LEVEL, newSince } from '../state/command-levels.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { removalOf } from '../peers/handshake.ts';
import type { Peers } from '../peers/peers.ts';
import { roleOf } from '../replica/leadership.ts';
import type { Replica } from '../replica/replica.ts';
import type { LineServer } from '../api/lines/server.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import { isAnyHost, type NodeAddress, parseAddress } from '../wire/address.ts';
import { EMPTY_LOG } from '../wire/status.ts';
import { entryOf } from '../wire/text.ts';
import type { Newcomer } from './newcomer.ts';

/** The parts of a node that exist once it belongs to a cluster. */
export interface JoinedCluster {
  readonly cluster: string;
  readonly replica: Replica;
  readonly peers: Peers<NodeMessage>;
}

/** What a node knows about itself without a cluster. */
export interface Self extends NodeAddress {
  readonly stage: number;
  /** Its data-directory id. */
  readonly instance: string;
  /** Where it answers the clients of etcd, if it does. */
  readonly etcd?: string | undefined;
}

/** The fields of `status` while a node belongs to no cluster, in the order of the reply. */
export function newcomerStatus(
  { id, address, instance, stage }: Self,
  newcomer: Newcomer | undefined,
): NodeStatus {
  return {
    rev: 0,
    node: id,
    address,
    cluster: null,
    instance,
    origin: undefined,
    level: LEVEL,
    hold: undefined,
    stage,
    role: 'uninitialised',
    removed: undefined,
    lost: newcomer?.isLost === true ? true : undefined,
    notice: newcomer?.notice,
    stalled: undefined,
    leader: null,
    ...EMPTY_LOG,
    keys: 0,
    bytes: 0,
    watches: 0,
    members: newcomer?.members ?? [],
  };
}

/** The fields of `status` of a member, in the order of the reply. */
export function memberStatus(
  self: Self,
  { cluster, replica, peers }: JoinedCluster,
  isDiskFull: boolean,
  server: LineServer,
): NodeStatus {
  const { id, address, instance, stage } = self;
  const { leader, committedConfiguration } = replica.core.state;
  const { isRemoved } = replica.core.membership;
  return {
    node: id,
    address,
    cluster,
    instance,
    origin: committedConfiguration.origin,
    level: replica.store.level,
    hold: replica.hold && { since: replica.hold.since, refused: newSince(replica.store.level) },
    stage,
    role: roleOf(replica.core),
    removed: isRemoved ? true : undefined,
    lost: undefined,
    notice: isRemoved
      ? removalOf(id)
      : noticeOf(
          peers.notice,
          replica.notice,
          leader === null && movedFrom(self, replica),
          replica.store.access.isOn && !server.security.provesNodes && unprovenNodes(id),
          isDiskFull && diskFullNotice(id),
          replica.isFallingBehind ? usedUpMemoryOf(id) : replica.fullOf && fullMemoryOf(id, replica.fullOf),
          ...replica.health.notices,
        ),
    ...replica.status,
    members: replica.members.map(member => {
      const etcd = member.id === id ? self.etcd : peers.etcdOf(member.id);
      const stuck = replica.health.isStuck(member.id);
      return { ...member, ...(stuck && { stuck }), ...(etcd !== undefined && { etcd }) };
    }),
  };
}

/**
 * The warning that the cluster knows this node at another address; undefined if it does not. With address
 * translation, the other address may be correct.
 */
export function movedFrom({ id, address }: NodeAddress, { core }: Replica): string | undefined {
  const known = entryOf(core.state.configuration.nodes, id);
  if (known === undefined || !isElsewhere(known, address)) return undefined;
  const remedy = `if it has moved, run raftline add-learner --node ${id}=${address}`;
  return `${id} listens on ${address}, but its cluster knows it at ${known}: ${remedy}`;
}

/** Whether two addresses certainly differ. A host name, or 0.0.0.0, may stand for any address. */
function isElsewhere(known: string, listening: string): boolean {
  const [there, here] = [parseAddress(known), parseAddress(listening)];
  if (there.port !== here.port) return true;
  return !isAnyHost(here.host) && isIP(there.host) !== 0 && isIP(here.host) !== 0 && there.host !== here.host;
}

/** The warning that access control does not protect a cluster whose nodes need no proof. */
function unprovenNodes(node: string): string {
  const words = `access control is on, but anyone who can reach ${node} can pretend to be a node, and has all rights`;
  return `${words}: start every node with the same --secret-file or with certificates, and without --insecure`;
}

/** Joins the notices for the operator; undefined if there are none. A notice itself has no semicolon. */
export function noticeOf(...notices: readonly (string | false | undefined)[]): string | undefined {
  return notices.filter(Boolean).join('; ') || undefined;
}

function usedUpMemoryOf(node: string): string {
  const words = `the memory of ${node} is used up, so it applies no more changes, and falls behind the other nodes`;
  return `${words}: start it with more (NODE_OPTIONS=--max-old-space-size=MEGABYTES)`;
}

function fullMemoryOf(node: string, filling: string): string {
  return `${node} accepts only changes that remove keys, since its memory or that of other nodes is full, and ${filling}`;
}
