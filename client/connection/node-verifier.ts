import type { Clock } from '../../src/ports/clock.ts';
import type { AddressList } from './addresses.ts';
import { Call } from './call.ts';
import { ClusterCheck, type ClusterConflict } from './cluster-check.ts';
import type { ClusterIdentity, ClusterVerdict } from './cluster-identity.ts';
import { isUnauthenticated } from './connection-login.ts';
import type { Link, Reply } from './link.ts';
import type { Ask } from './link-roles.ts';
import { isDiscardable, type Outbox } from './outbox.ts';

const PROBE_TIMEOUT_MS = 2_000;
/** A connection that was idle this long may be dead, so it is probed before a write that cannot be retried. */
const IDLE_PROBE_AFTER_MS = 5_000;
/** A node that refuses the login tells nothing about its cluster. After this long, the next request asks it again. */
const REFUSAL_VALID_MS = 250;

interface HeldReply {
  readonly call: Call;
  readonly reply: Reply;
  readonly line: string;
}

export interface VerifierOwner {
  /** The node's reply to a probe. No write has been sent to it yet, if the connection is new. */
  onStatus(status: Reply): void;
  /** The node has answered a probe. The owner must now call `takeHeldReplies`. */
  onVerdict(link: Link, verdict: ClusterVerdict): void;
  /** The client's addresses lead to two clusters, and this node must not be used. */
  onConflict(link: Link, conflict: ClusterConflict): void;
}

interface VerifierParts {
  readonly clock: Clock;
  readonly addresses: AddressList;
  readonly ask: Ask;
  readonly cluster: ClusterIdentity;
  readonly outbox: Outbox;
}

function awaitsNewLogin(reply: Reply): boolean {
  return !reply.ok && isUnauthenticated(reply.error) && reply.error.retry;
}

/** Probes the connected node with `status`, to verify that it is alive and belongs to the client's cluster. */
export class NodeVerifier {
  readonly #owner: VerifierOwner;
  readonly #clock: Clock;
  readonly #cluster: ClusterIdentity;
  readonly #outbox: Outbox;
  readonly #clusterCheck: ClusterCheck;
  #probe: Call | undefined;
  /** Replies to reads that were pipelined with the probe. They may be from the wrong cluster. */
  readonly #heldReplies: HeldReply[] = [];
  /** A wall-clock time, since a firewall also drops an idle connection while this process is paused. */
  #lastReplyDate = 0;
  #refusedAt: number | undefined;

  constructor(owner: VerifierOwner, { clock, addresses, ask, cluster, outbox }: VerifierParts) {
    this.#owner = owner;
    this.#clock = clock;
    this.#cluster = cluster;
    this.#outbox = outbox;
    this.#clusterCheck = new ClusterCheck(clock, addresses, ask);
  }

  /** Whether other addresses are being asked for their cluster. */
  get isSurveying(): boolean {
    return this.#clusterCheck.isSurveying;
  }

  /** The pending `status` request, if there is one. */
  get probe(): Call | undefined {
    return this.#probe;
  }

  /** Whether a node that was verified must be probed again before the queued requests. */
  needsProbe(link: Link): boolean {
    if (this.#probe === undefined && this.#isRefusalOutdated) return true;
    return this.#mayBeDead(link) && !this.#outbox.isRepeatable;
  }

  /**
   * Probes the node, unless a probe is pending. Returns whether the queued requests may be pipelined with it. These wait
   * for its reply:
   * - a write that cannot be retried, since the connection may be dead;
   * - a request with revisions, leases or a session, since the cluster may have been replaced;
   * - any write, while another address may still lead to a second cluster;
   * - a value to validate, since the reply says whether it must be encrypted.
   */
  probeAheadOfQueue(link: Link): boolean {
    const outbox = this.#outbox;
    this.refresh(link);
    if (this.#cluster.isKnown && !outbox.isClusterIndependent) return false;
    if (this.#clusterCheck.isPending && !outbox.isDiscardable) return false;
    return !this.#mayBeDead(link) || (outbox.isRepeatable && !outbox.hasValueToValidate);
  }

  #mayBeDead(link: Link): boolean {
    return link.lastReceivedAt === 0 || this.#clock.date() - this.#lastReplyDate > IDLE_PROBE_AFTER_MS;
  }

  get #isRefusalOutdated(): boolean {
    return this.#refusedAt !== undefined && this.#clock.now() - this.#refusedAt > REFUSAL_VALID_MS;
  }

  /** Asks the node for its status, unless a probe is pending. */
  refresh(link: Link): void {
    if (this.#probe === undefined) this.#sendProbe(link);
  }

  #sendProbe(link: Link): void {
    // Use the waiting requests' timeouts for the probe, so that it does not delay their failover from a silent node.
    const waiting = this.#clusterCheck.isPending ? this.#outbox.calls : [];
    const timeout = waiting.reduce((min, call) => Math.min(min, call.timeout), PROBE_TIMEOUT_MS);
    const probe = new Call(this.#clock, { op: 'status', fields: {}, timeout, isInternal: true });
    this.#probe = probe;
    this.#outbox.sendImmediately(probe, link, this.#clock.now());
  }

  /** Takes over a probe that was sent while its connection was not the current one. */
  adoptProbe(probe: Call): void {
    this.#probe = probe;
  }

  /** Sees each reply of the connected node. Returns true if it answers the probe, or is held until the verdict. */
  interceptReply(link: Link, call: Call, reply: Reply, line: string): boolean {
    this.#lastReplyDate = this.#clock.date();
    // The link logs in again. The request must not be repeated at a node whose cluster is unknown.
    if (this.#refusedAt !== undefined && awaitsNewLogin(reply)) this.#refusedAt = Number.NEGATIVE_INFINITY;
    if (call === this.probe) this.#checkCluster(link, reply);
    else if (reply.ok && this.#clusterCheck.isPending && isDiscardable(call))
      this.#heldReplies.push({ call, reply, line });
    else return false;
    return true;
  }

  #checkCluster(link: Link, status: Reply): void {
    if (awaitsNewLogin(status)) {
      this.#sendProbe(link);
      return;
    }
    this.#refusedAt = !status.ok && isUnauthenticated(status.error) ? this.#clock.now() : undefined;
    this.#owner.onStatus(status);
    const knownCluster = () => this.#cluster.current;
    this.#clusterCheck.run(link, status, knownCluster, this.#outbox.calls, conflict => {
      if (conflict !== undefined) return this.#owner.onConflict(link, conflict);
      const verdict = this.#cluster.observeStatus(status);
      this.#probe = undefined;
      this.#owner.onVerdict(link, verdict);
    });
  }

  takeHeldReplies(): HeldReply[] {
    return this.#heldReplies.splice(0);
  }

  /** The client no longer waits for the reply to this call, which may be the probe. */
  handleUnanswered(call: Call): void {
    if (call !== this.probe) return;
    this.#probe = undefined;
    this.#cancelCheck();
  }

  /** Forgets the node, since the next one may run another stage or belong to another cluster. */
  reset(): void {
    this.probe?.cancel();
    this.#probe = undefined;
    this.#clusterCheck.reset();
    this.#cancelCheck();
  }

  /** Cancels the cluster check, and requeues the reads whose replies it held back. */
  #cancelCheck(): void {
    this.#clusterCheck.cancel();
    for (const { call } of this.takeHeldReplies()) this.#outbox.push(call);
  }
}
