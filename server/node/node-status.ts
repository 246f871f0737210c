import { isIP } from 'node:net';
import { getOwn } from '../../src/collections/get-own.ts';
import { isLoopback, isWildcardHost, type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import { EMPTY_LOG } from '../../src/wire/status.ts';
import type { NodeStatus } from '../api/lines/status.ts';
import type { OpenedJournal } from '../disk/journal-open.ts';
import type { Security } from '../net/security.ts';
import type { NodeMessage } from '../peers/codec.ts';
import { removedNodeMessage } from '../peers/handshake.ts';
import type { Peers } from '../peers/peers.ts';
import { roleOf } from '../replica/cluster/leadership.ts';
import { MORE_MEMORY_HINT } from '../replica/memory/full-memory.ts';
import type { Replica } from '../replica/replica.ts';
import { featuresAboveLevel, MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
import { addLearnerCommand } from './address-advice.ts';
import type { Bootstrap } from './bootstrap.ts';
import type { PeerReachability } from './peer-reachability.ts';

/** The parts of a node that exist once it belongs to a cluster. */
export interface JoinedCluster {
  readonly cluster: string;
  readonly replica: Replica;
  readonly peers: Peers<NodeMessage>;
  readonly reachability: PeerReachability;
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
    notices: bootstrap?.notices ?? [],
    stalled: undefined,
    behind: undefined,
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
  joined: JoinedCluster,
  isDiskFull: boolean,
  security: Security,
): NodeStatus {
  const { id, address, instance, stage } = self;
  const { cluster, replica, peers } = joined;
  const { committedConfiguration } = replica.core.state;
  const { isRemoved } = replica.core.membership;
  return {
    node: id,
    address,
    cluster,
    instance,
    origin: committedConfiguration.origin,
    ancestors: replica.store.ancestors.length > 0 ? replica.store.ancestors : undefined,
    level: replica.store.level,
    hold: replica.report.hold && {
      since: replica.report.hold.since,
      refused: featuresAboveLevel(replica.store.level),
    },
    stage,
    role: roleOf(replica.core),
    removed: isRemoved ? true : undefined,
    lost: undefined,
    notices: isRemoved
      ? [notice('removed', removedNodeMessage(id))]
      : [...memberNotices(self, joined, isDiskFull, security)],
    ...replica.report.status,
    members: replica.report.members.map(member => {
      const etcd = member.id === id ? self.etcd : peers.etcdUrlOf(member.id);
      const stuck = replica.health.isStuck(member.id);
      return { ...member, ...(stuck && { stuck }), ...(etcd !== undefined && { etcd }) };
    }),
  };
}

/** The problems of a member, ordered so that causes come before their effects. */
function* memberNotices(
  self: NodeAddress,
  { replica, peers, reachability }: JoinedCluster,
  isDiskFull: boolean,
  { authenticatesPeers, isInsecure }: Security,
): Generator<Notice> {
  const { id } = self;
  const { isFallingBehind, fullMemoryCause } = replica.report;
  yield* reachability.notices;
  yield* loopbackNotices(id, replica, peers);
  yield* peers.notices;
  if (replica.core.state.leader === null) yield* addressNotices(self, replica);
  if (replica.store.access.isOn && !authenticatesPeers) {
    const problem = `access control is on, but anyone who can reach ${id} can impersonate a node, and gain all permissions`;
    const hint = `start every node with the same --secret-file or with certificates${isInsecure ? ', and without --insecure' : ''}`;
    yield notice('unauthenticated-peers', `${problem}: ${hint}`);
  }
  if (isDiskFull) {
    const hint = 'free some space there, and writes resume automatically';
    yield notice('disk-full', `${id} accepts no writes, since its disk is full: ${hint}`);
  }
  if (isFallingBehind) {
    const problem = `${id} is out of memory, so it has stopped applying entries, and is falling behind`;
    yield notice('out-of-memory', `${problem}: ${MORE_MEMORY_HINT}`);
  } else if (fullMemoryCause !== undefined) {
    const problem = `${id} accepts only writes that remove keys, since its memory or that of other nodes is full`;
    yield notice('memory-full', `${problem}, and ${fullMemoryCause}`);
  }
  yield* replica.report.notices;
}

/** A cluster that began on one machine may still know this node by an address that is useless on any other. */
function loopbackNotices(id: string, { core }: Replica, peers: Peers<NodeMessage>): readonly Notice[] {
  const { [id]: advertised, ...others } = core.state.configuration.nodes;
  if (typeof advertised !== 'string' || !isLoopback(parseAddress(advertised).host)) return [];
  const hint = `run raftline add-learner --node ${id}=HOST:${parseAddress(advertised).port}`;
  return Object.entries(others)
    .filter(([peer, address]) => peers.isOneWay(peer) && !isLoopback(parseAddress(address).host))
    .map(([peer]) =>
      notice('peer-unreachable', `${peer} cannot reach ${id} at the loopback address ${advertised}: ${hint}`),
    );
}

/** A backup is streamed from memory, so it works without the directory. */
export function deletionNotices(
  id: string,
  { directory, deletionDetector }: OpenedJournal,
): readonly Notice[] {
  if (deletionDetector?.isDeleted !== true) return [];
  const problem = `the data directory of ${id}, ${directory.path}, was deleted or replaced`;
  const effect = `${id} loses its data when it stops`;
  const hint = 'run raftline backup FILE now, then see "Lost disks" in docs/guides/backup-and-restore.md';
  return [notice('data-deleted', `${problem}, so ${effect}: ${hint}`)];
}

/** Warns if the configuration has another address for this node. With address translation, that may be correct. */
export function addressNotices({ id, address }: NodeAddress, { core }: Replica): readonly Notice[] {
  const advertised = getOwn(core.state.configuration.nodes, id);
  if (advertised === undefined || !isDifferentAddress(advertised, address)) return [];
  const { host, port } = parseAddress(address);
  const listening = isWildcardHost(host) ? `port ${port}` : address;
  const problem = `${id} listens on ${listening}, but its address in the cluster is ${advertised}`;
  const hint = `that is correct behind a proxy, but if it has moved, run ${addLearnerCommand({ id, address }, advertised)}`;
  return [notice('address-mismatch', `${problem}: ${hint}`)];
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
