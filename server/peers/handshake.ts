import { getOwn } from '../../src/collections/get-own.ts';
import { isNonNegativeInteger } from '../../src/raft/log.ts';
import { isNodeId, type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { excerpt } from '../../src/wire/text.ts';
import { VERSION } from '../../src/wire/version.ts';
import type { RawFields } from '../net/security.ts';
import { type LevelHold, parseLevelHold } from '../state/command-levels.ts';

/** The first message on a peer connection. It identifies the caller (the dialling node), its target and the cluster. */
export interface Handshake {
  readonly op: 'peer';
  readonly protocol: 1;
  readonly cluster: string;
  readonly from: string;
  readonly to: string;
  /** The highest feature level that the caller supports. */
  readonly level?: number | undefined;
  /** From stage 8: the feature level to which an operator has pinned the cluster, and since when (see `LevelHold`). */
  readonly held?: number | undefined;
  readonly since?: number | undefined;
  /** The caller's `--leader-priority`; 0 if absent. */
  readonly priority?: number;
  /** A random id that changes when the caller restarts. The reply has that of the called node. */
  readonly incarnation?: string;
  /** Set on the caller's second connection, which carries only control traffic (see `Link`). */
  readonly control?: true;
  /** Before stage 8: the called node's data-directory id, as the caller recorded it at bootstrap. */
  readonly founder?: string;
  /** From stage 8: the address of the caller, for a node that does not know it yet. */
  readonly address?: string;
  /** From stage 8: the log index of the configuration that made the caller a member; 0 if it is not a member. */
  readonly member?: number;
  /** From stage 8: the data-directory id that the caller expects the called node to have. */
  readonly expects?: string | undefined;
  /** From stage 8: the data-directory id of the caller. */
  readonly instance?: string;
  /** From stage 8: the origin id of the caller's cluster (see `Status.origin`), once it is known. */
  readonly origin?: string | undefined;
  /** From stage 8: the caller's etcd client URL, such as `http://10.0.0.1:2379`. */
  readonly etcd?: string | undefined;
}

/** From stage 8: a node's view of the cluster membership, against which it checks handshakes. */
export interface MembershipView {
  readonly address: string;
  readonly member: number;
  /** The log indexes of the node's latest configuration and of its latest committed configuration; 0 if none. */
  readonly latestConfigIndex: number;
  readonly committedConfigIndex: number;
  readonly isRemoved: boolean;
  /** The addresses of the peers that this node stays connected to. */
  readonly contacts: Readonly<Record<string, string>>;
  /**
   * The data-directory id of this node, and those of other nodes. Another node's id is known from when it was added, or
   * from its first handshake.
   */
  readonly instance: string;
  readonly instances: Readonly<Record<string, string>>;
  /** The cluster's origin id (see `Status.origin`), once it is committed. */
  readonly origin: string | undefined;
  /** Durably records a node's data-directory id from its handshake. */
  readonly storeInstance: (id: string, instance: string) => void;
  /** This node's etcd client URL, if it has one that others can reach. */
  readonly etcd?: string | undefined;
  /** Set while an operator has pinned the feature level with `hold-level`. */
  readonly hold: LevelHold | undefined;
  /** Stores a feature-level hold that another node has announced. */
  readonly storeHold: (hold: LevelHold) => void;
}

/**
 * The handshake from stage 8 on. Some fields are getters, because each connection attempt must send current values.
 * `lastSeenInstance` returns the data-directory id from the called node's last handshake.
 */
export function memberHandshake(
  base: Handshake,
  membershipView: () => MembershipView,
  lastSeenInstance: () => string | undefined,
): Handshake {
  const { founder: _, ...fields } = base;
  return {
    ...fields,
    get address() {
      return membershipView().address;
    },
    get member() {
      return membershipView().member;
    },
    get expects() {
      return lastSeenInstance() ?? getOwn(membershipView().instances, base.to);
    },
    get instance() {
      return membershipView().instance;
    },
    get origin() {
      return membershipView().origin;
    },
    get etcd() {
      return membershipView().etcd;
    },
    get held() {
      return membershipView().hold?.level;
    },
    get since() {
      return membershipView().hold?.since;
    },
  };
}

/** The handshake of a control connection. It keeps the getters of the main one. */
export function controlHandshake(main: Handshake): Handshake {
  return Object.defineProperties({ ...main, control: true }, Object.getOwnPropertyDescriptors(main));
}

export interface LocalNode {
  readonly id: string;
  readonly cluster: string;
  readonly membershipView?: MembershipView | undefined;
}

/** Checks that the caller has reached the node that it meant to dial. The other checks validate the caller itself. */
export function targetMismatch(handshake: RawFields, local: LocalNode): Failure | undefined {
  const { protocol, cluster, from, to, expects, member, origin } = handshake;
  if (protocol !== 1)
    return mismatch(`${local.id} speaks version 1 of the peer protocol, not ${quoted(protocol)}`);
  if (cluster !== local.cluster)
    return mismatch(`${local.id} belongs to cluster ${local.cluster}, not ${quoted(cluster)}`);
  if (to !== local.id)
    return mismatch(`this is ${local.id}, not ${quoted(to)}: the cluster has a wrong address for that node`);
  const localOrigin = local.membershipView?.origin;
  if (origin !== undefined && localOrigin !== undefined && origin !== localOrigin)
    return mismatch(otherOriginMessage(quoted(from)));
  const instance = local.membershipView?.instance;
  if (expects !== undefined && expects !== instance) return mismatch(lostDataMessage(local.id));
  // A member that has not learned of this node's addition may still count the votes of an earlier node with this id.
  // A non-member counts no votes, and must be accepted: it may be a learner that needs its log from this node.
  const recordedInstance = getOwn(local.membershipView?.instances ?? {}, local.id);
  if (expects === undefined && member !== 0 && recordedInstance !== undefined)
    return mismatch(
      `${local.id} was added to the cluster recently, and the caller has not learned of that yet`,
      { retry: true },
    );
  return undefined;
}

/**
 * Detects a caller that has lost its data directory, and with it its votes. A node's data-directory id is recorded at
 * its first handshake. A different id is accepted only if the caller became a member through a configuration that
 * this node does not have yet.
 */
export function directoryMismatch(handshake: RawFields, { membershipView }: LocalNode): Failure | undefined {
  const { from, instance, member } = handshake;
  if (membershipView === undefined || typeof from !== 'string' || typeof instance !== 'string')
    return undefined;
  const { instances, latestConfigIndex, storeInstance } = membershipView;
  const knownInstance = getOwn(instances, from);
  if (knownInstance === instance) return undefined;
  if (knownInstance !== undefined && !(Number(member) > latestConfigIndex))
    return mismatch(lostDataMessage(from));
  storeInstance(from, instance);
  return undefined;
}

/**
 * Rejects a caller that is not a member, unless it may be one that this node does not know about yet. A leader must
 * be accepted even if it is not in this node's configuration (§6).
 */
export function membershipMismatch(handshake: RawFields, local: LocalNode): Failure | undefined {
  const { from, member = 0 } = handshake;
  const { id, membershipView } = local;
  const unknownNode = mismatch(`${id} has no member ${quoted(from)} in its cluster`);
  if (membershipView === undefined || !Number.isSafeInteger(member)) return unknownNode;
  const { latestConfigIndex, committedConfigIndex, isRemoved, contacts } = membershipView;
  const memberSince = member as number;
  if (Object.hasOwn(contacts, String(from))) return undefined;
  if (latestConfigIndex === 0 || isRemoved || memberSince > latestConfigIndex) return undefined;
  if (memberSince > 0 && memberSince <= committedConfigIndex) {
    const message = `${from} was removed from the cluster: stop it; it can rejoin as a new node with add-learner`;
    return mismatch(message, { removed: true });
  }
  return { ...unknownNode, retry: true };
}

/** The id and the address of the caller; undefined unless the handshake has valid ones. */
export function dialableCaller(handshake: RawFields): NodeAddress | undefined {
  const { from, address } = handshake;
  if (typeof from !== 'string' || !isNodeId(from) || typeof address !== 'string') return undefined;
  try {
    return parseAddress(address).port > 0 ? { id: from, address } : undefined;
  } catch {
    return undefined;
  }
}

export function featureLevelOf({ level = 1 }: RawFields): number {
  return isNonNegativeInteger(level) ? level : 1;
}

export function priorityOf({ priority }: RawFields): number {
  return isNonNegativeInteger(priority) ? priority : 0;
}

/** Validated, because this URL is handed to etcd clients, which connect to it. */
export function etcdUrlOf({ etcd }: RawFields): string | undefined {
  return typeof etcd === 'string' && /^https?:\/\/[^\s/]{1,300}$/.test(etcd) ? etcd : undefined;
}

/**
 * Stores the feature-level hold that the caller announces. A leader therefore learns of a hold before it learns that
 * all members support a higher level.
 */
export function storeAnnouncedHold({ held: level, since }: RawFields, { membershipView }: LocalNode): void {
  const hold = parseLevelHold({ level, since });
  if (hold !== undefined) membershipView?.storeHold(hold);
}

/** Rejects a node before 0.13.0, which is the first version with an `incarnation` in its greeting and its welcome. */
export function versionMismatch(node: unknown, { incarnation }: RawFields): Failure | undefined {
  if (incarnation !== undefined) return undefined;
  const problem = `${quoted(node)} runs a version of raftline before 0.13.0, which cannot be in a cluster with ${VERSION}`;
  return mismatch(
    `${problem}: upgrade one release at a time, or stop all nodes and start them with ${VERSION}`,
  );
}

/** Rejects a caller that is too old to apply the entries that the cluster's log may contain. */
export function featureLevelMismatch(handshake: RawFields, level: number): Failure | undefined {
  const callerLevel = featureLevelOf(handshake);
  if (callerLevel >= level) return undefined;
  const message = `${quoted(handshake.from)} runs an earlier version of raftline, which supports feature level ${callerLevel}, but its cluster is at ${level}`;
  return mismatch(`${message}: start it with the version that the other nodes run`);
}

/**
 * Explains why a member with a new data directory must not continue, and how it can rejoin. The `--nodes` of a sole
 * founder lists no member to rejoin through.
 */
export function lostDataMessage(id: string, isSoleFounder = false): string {
  const problem = `${id} has lost its data, and must not vote`;
  const hint = `to let it rejoin, run raftline remove-node ${id} with the --address of another member (if the cluster has no leader, see raftline recover --help)`;
  const founderHint = `, then restart ${id} with --join ADDRESS in place of --nodes (to abandon the old cluster instead, stop its nodes and run raftline init --force)`;
  return `${problem}: ${hint}${isSoleFounder ? founderHint : ''}`;
}

/** Why a node with the same cluster id does not belong to this cluster. */
export function otherOriginMessage(node: string): string {
  return `${node} has the data of another cluster, which was bootstrapped with the same list of nodes: keep its data directory, and choose one of the two clusters (see raftline recover --help)`;
}

export function removedNodeMessage(node: string): string {
  return `${node} was removed from its cluster, and has no current data: use another node, and stop this one or add it again with add-learner`;
}

function mismatch(message: string, details?: Record<string, unknown>): Failure {
  return failure('CLUSTER_MISMATCH', message, details);
}

/** Formats a value from a handshake for an error message. The value may be of any type, size and depth. */
function quoted(value: unknown): string {
  return typeof value === 'string' ? excerpt(value) : `a ${typeof value}`;
}
