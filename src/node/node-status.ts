import { isIP } from 'node:net';
import type { LineServer } from '../api/lines/server.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import { getOwn } from '../collections/get-own.ts';
import { diskFullNotice } from '../disk/disk-errors.ts';
import type { Security } from '../net/security.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { removedNodeMessage } from '../peers/handshake.ts';
import type { Peers } from '../peers/peers.ts';
import { roleOf } from '../replica/leadership.ts';
import type { Replica } from '../replica/replica.ts';
import { featuresAboveLevel, MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
import { isWildcardHost, type NodeAddress, parseAddress } from '../wire/address.ts';
import { EMPTY_LOG } from '../wire/status.ts';
import type { Bootstrap } from './bootstrap.ts';

/** The parts of a node that exist once it belongs to a cluster. */
export interface JoinedCluster {
  readonly cluster: string;
  readonly replica: Replica;
  readonly peers: Peers<NodeMessage>;
}

/** What a node knows about itself without a cluster. */
export interface LocalNode extends NodeAddress {
  readonly stage: number;
  /** Its data-directory id. */
  readonly instance: string;
  /** The URL of its etcd API, if enabled. */
  readonly etcd?: string | undefined;
}

/** The fields of `status` while a node belongs to no cluster, in the order of the reply. */
export function bootstrapStatus(
  { id, address, instance, stage }: LocalNode,
  bootstrap: Bootstrap | undefined,
): NodeStatus {
  return {
    rev: 0,
    node: id,
    address,
    cluster: null,
    instance,
    origin: undefined,
    ancestors: undefined,
    level: MAX_FEATURE_LEVEL,
    hold: undefined,
    stage,
    role: 'uninitialised',
    removed: undefined,
    lost: bootstrap?.isLost === true ? true : undefined,
    notice: bootstrap?.notice,
    stalled: undefined,
    leader: null,
    ...EMPTY_LOG,
    keys: 0,
    bytes: 0,
    memory: undefined,
    watches: 0,
    members: bootstrap?.members ?? [],
  };
}

/** The fields of `status` of a member, in the order of the reply. */
export function memberStatus(
  self: LocalNode,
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
    ancestors: replica.store.ancestors.length > 0 ? replica.store.ancestors : undefined,
    level: replica.store.level,
    hold: replica.hold && { since: replica.hold.since, refused: featuresAboveLevel(replica.store.level) },
    stage,
    role: roleOf(replica.core),
    removed: isRemoved ? true : undefined,
    lost: undefined,
    notice: isRemoved
      ? removedNodeMessage(id)
      : joinNotices(
          peers.notice,
          replica.notice,
          leader === null && addressMismatchNotice(self, replica),
          replica.store.access.isOn &&
            !server.security.authenticatesPeers &&
            unauthenticatedPeersNotice(server.security, id),
          isDiskFull && diskFullNotice(id),
          replica.isFallingBehind
            ? memoryExhaustedNotice(id)
            : replica.fullMemoryCause && memoryFullNotice(id, replica.fullMemoryCause),
          replica.historyNotice,
          ...replica.health.notices,
        ),
    ...replica.status,
    members: replica.members.map(member => {
      const etcd = member.id === id ? self.etcd : peers.etcdUrlOf(member.id);
      const stuck = replica.health.isStuck(member.id);
      return { ...member, ...(stuck && { stuck }), ...(etcd !== undefined && { etcd }) };
    }),
  };
}

/**
 * The warning that the cluster knows this node at another address; undefined if it does not. With address
 * translation, the other address may be correct.
 */
export function addressMismatchNotice({ id, address }: NodeAddress, { core }: Replica): string | undefined {
  const advertised = getOwn(core.state.configuration.nodes, id);
  if (advertised === undefined || !isDifferentAddress(advertised, address)) return undefined;
  const hint = `if it has moved, run raftline add-learner --node ${id}=${address}`;
  return `${id} listens on ${address}, but its cluster knows it at ${advertised}: ${hint}`;
}

/** Whether two addresses certainly differ. A host name, or 0.0.0.0, may stand for any address. */
function isDifferentAddress(advertised: string, listening: string): boolean {
  const [advertisedAddress, listenAddress] = [parseAddress(advertised), parseAddress(listening)];
  if (advertisedAddress.port !== listenAddress.port) return true;
  return (
    !isWildcardHost(listenAddress.host) &&
    isIP(advertisedAddress.host) !== 0 &&
    isIP(listenAddress.host) !== 0 &&
    advertisedAddress.host !== listenAddress.host
  );
}

/** Warns that access control is ineffective while peers are not authenticated. */
function unauthenticatedPeersNotice({ isInsecure }: Security, node: string): string {
  const message = `access control is on, but anyone who can reach ${node} can impersonate a node, and gain all permissions`;
  return `${message}: start every node with the same --secret-file or with certificates${isInsecure ? ', and without --insecure' : ''}`;
}

/** Joins operator notices with "; "; undefined if there are none. `EventDetector` logs each part separately. */
export function joinNotices(...notices: readonly (string | false | undefined)[]): string | undefined {
  return notices.filter(Boolean).join('; ') || undefined;
}

function memoryExhaustedNotice(node: string): string {
  const message = `${node} is out of memory, so it applies no more entries, and falls behind the other nodes`;
  return `${message}: start it with more (NODE_OPTIONS=--max-old-space-size=MEGABYTES)`;
}

function memoryFullNotice(node: string, cause: string): string {
  return `${node} accepts only writes that remove keys, since its memory or that of other nodes is full, and ${cause}`;
}
