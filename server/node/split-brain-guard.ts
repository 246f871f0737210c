import type { Clock } from '../../src/ports/clock.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { isNewerInstance } from '../disk/instance-id.ts';
import { dialableCaller } from '../peers/handshake.ts';
import type { StatusQuery } from '../replica/cluster/membership.ts';

const STATUS_TIMEOUT_MS = 1_500;
/** A rejected peer redials about once a second. Its claim is dropped after this long without a handshake. */
const CLAIM_TTL_MS = 5_000;
/** Bounds the status requests in flight, and the number of notices. */
const MAX_CLAIMS = 8;

export interface LocalCluster {
  readonly cluster: string;
  /** Undefined until it is committed. */
  readonly origin: string | undefined;
  /** Whether the cluster was created by `restore` or `recover`, and so is meant to replace another. */
  readonly isSuccessor: boolean;
  /** Whether this node bootstrapped the cluster without consulting any peer, and is still its only voter. */
  readonly isUnconfirmed: boolean;
}

export interface SplitBrainGuardOptions {
  readonly id: string;
  /** The data-directory id of this node. */
  readonly instance: string;
  readonly queryStatus: StatusQuery;
  readonly clock: Clock;
  /** Undefined while this node serves no cluster. */
  readonly local: () => LocalCluster | undefined;
  /** Stops serving permanently, because this node belongs to the cluster of `peer`. */
  readonly fence: (peer: NodeAddress) => void;
}

/** A handshake in which a node of another cluster treats this node as a member of that cluster. */
interface Claim {
  readonly peer: NodeAddress;
  readonly cluster: string;
  /** The data-directory id under which the other cluster knows this node. */
  readonly expects: string | undefined;
}

/**
 * Detects that this node lost its disk and has since become part of a second cluster, while the first cluster still
 * lists it as a member. That happens if no member of the first cluster reached the node while it was empty.
 *
 * The evidence is a handshake from another cluster, which has passed authentication and is confirmed by the caller's
 * status. Every such claim is reported. But a stale node must not be able to stop a healthy cluster, so this node is
 * fenced only if all of the following hold:
 *
 * - The caller expects this node to have an older data directory, so only the newer of two clusters is stopped.
 * - The local cluster is not a restored or recovered replacement for the caller's.
 * - The caller's cluster has a leader, which a stale minority never has; or this node bootstrapped the local cluster
 *   alone and is still its only voter (see `LocalCluster.isUnconfirmed`).
 */
export class SplitBrainGuard {
  readonly #options: SplitBrainGuardOptions;
  /** The callers whose status is being requested. */
  readonly #pendingCallers = new Set<string>();
  /** The confirmed claims, by caller. */
  readonly #claims = new Map<string, { readonly peer: NodeAddress; readonly expiresAt: number }>();

  constructor(options: SplitBrainGuardOptions) {
    this.#options = options;
  }

  /** Examines a handshake that this node has rejected. */
  inspect(handshake: Readonly<Record<string, unknown>>): void {
    const { id, queryStatus } = this.#options;
    const { cluster, origin, to, expects } = handshake;
    const local = this.#options.local();
    const peer = dialableCaller(handshake);
    if (local === undefined || peer === undefined || to !== id || typeof cluster !== 'string') return;
    const isOtherOrigin = origin !== undefined && local.origin !== undefined && origin !== local.origin;
    if (cluster === local.cluster && !isOtherOrigin) return;
    if (this.#pendingCallers.has(peer.id) || this.#pendingCallers.size >= MAX_CLAIMS) return;
    this.#pendingCallers.add(peer.id);
    queryStatus(peer, STATUS_TIMEOUT_MS, status => {
      this.#pendingCallers.delete(peer.id);
      const claim = { peer, cluster, expects: typeof expects === 'string' ? expects : undefined };
      this.#evaluateClaim(claim, status);
    });
  }

  #evaluateClaim(claim: Claim, status: Outcome): void {
    const { id, instance, clock, fence } = this.#options;
    const { peer, cluster, expects } = claim;
    const local = this.#options.local();
    if (local?.origin === undefined || !confirms(status, claim, id)) return;
    const hasLostDisk = expects !== undefined && isNewerInstance(instance, expects);
    const isReplacement = local.isSuccessor && cluster !== local.cluster;
    const hasLeader = status.ok && status.leader != null;
    if (hasLostDisk && !isReplacement && (hasLeader || local.isUnconfirmed)) {
      fence(peer);
      return;
    }
    this.#dropExpiredClaims();
    if (this.#claims.size < MAX_CLAIMS || this.#claims.has(peer.id))
      this.#claims.set(peer.id, { peer, expiresAt: clock.now() + CLAIM_TTL_MS });
  }

  #dropExpiredClaims(): void {
    const now = this.#options.clock.now();
    for (const [id, { expiresAt }] of this.#claims) if (expiresAt <= now) this.#claims.delete(id);
  }

  /** Names the nodes of other clusters that claim this node without fencing it. */
  get notices(): readonly Notice[] {
    this.#dropExpiredClaims();
    return [...this.#claims.values()].map(({ peer }) => {
      const problem = `${peer.id} at ${peer.address} runs another cluster that also lists ${this.#options.id} as a member`;
      const hint = `stop ${peer.id} if it is left over from an earlier cluster, and keep its data directory until you have checked the data`;
      return notice('other-cluster', `${problem}: ${hint}`);
    });
  }
}

/** Whether the status from the caller's address confirms the caller's id, and lists `id` as a member. */
function confirms(status: Outcome, { peer, cluster }: Claim, id: string): boolean {
  // Without a secret or certificates, a node that has users does not show its status to other nodes.
  if (!status.ok) return status.error.code === 'UNAUTHENTICATED';
  const members: readonly (Partial<NodeAddress> | null)[] = Array.isArray(status.members)
    ? status.members
    : [];
  const isCaller = status.node === peer.id && status.cluster === cluster && status.removed !== true;
  return isCaller && members.some(member => member?.id === id);
}

/** Why a fenced node does not serve, and what to do. */
export function fencedNotice(id: string, peer: NodeAddress): Notice {
  const sentences = [
    `${id} has stopped serving: it lost its disk and became part of a second cluster, but is a member of the cluster of ${peer.id} at ${peer.address}`,
    `If the original data directory of ${id} still exists, restart ${id} with it`,
    `Otherwise run raftline remove-node ${id} --address ${peer.address}, and restart ${id} with a new data directory and --join ${peer.address}`,
    `Keep the current directory of ${id}, which has the only copy of the writes to the second cluster (to continue with them instead, see raftline recover --help)`,
  ];
  return notice('fenced', sentences.join('. '));
}
