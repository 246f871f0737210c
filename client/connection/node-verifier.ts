import type { Clock } from '../../src/ports/clock.ts';
import type { AddressList } from './addresses.ts';
import { Call } from './call.ts';
import { ClusterCheck, type ClusterConflict } from './cluster-check.ts';
import type { ClusterIdentity, ClusterVerdict } from './cluster-identity.ts';
import { isUnauthenticated } from './connection-login.ts';
import type { Dial, Link, Reply } from './link.ts';
import { isDiscardable, type Outbox } from './outbox.ts';

const PROBE_TIMEOUT_MS = 2_000;
/** A connection that was idle this long may be dead, so it is probed before a write that cannot be retried. */
const IDLE_PROBE_AFTER_MS = 5_000;
/** A node that refuses the login tells nothing about its cluster. After this long, the next request asks it again. */
const REFUSAL_VALID_MS = 250;

/** The feature level is polled with exponential backoff. */
const LEVEL_POLL_INTERVAL_MS = 1_000;
const MAX_LEVEL_POLL_INTERVAL_MS = 60_000;

/** What is known about the connected node. While `polling`, a verified node is asked for its feature level. */
type Verification =
  | { readonly is: 'unverified' | 'verified' }
  | { readonly is: 'probing' | 'polling'; readonly probe: Call };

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
  readonly dial: Dial;
  readonly cluster: ClusterIdentity;
  readonly outbox: Outbox;
}

/** Probes the connected node with `status`, to verify that it is alive and belongs to the client's cluster. */
export class NodeVerifier {
  readonly #owner: VerifierOwner;
  readonly #clock: Clock;
  readonly #cluster: ClusterIdentity;
  readonly #outbox: Outbox;
  readonly #clusterCheck: ClusterCheck;
  #state: Verification = { is: 'unverified' };
  /** Replies to reads that were pipelined with the probe. They may be from the wrong cluster. */
  readonly #heldReplies: HeldReply[] = [];
  /** A wall-clock time, since a firewall also drops an idle connection while this process is paused. */
  #lastReplyDate = 0;
  #refusedAt: number | undefined;
  #nextLevelPollAt = 0;
  #levelPollIntervalMs = LEVEL_POLL_INTERVAL_MS;

  constructor(owner: VerifierOwner, { clock, addresses, dial, cluster, outbox }: VerifierParts) {
    this.#owner = owner;
    this.#clock = clock;
    this.#cluster = cluster;
    this.#outbox = outbox;
    this.#clusterCheck = new ClusterCheck(clock, addresses, dial);
  }

  get isVerified(): boolean {
    return this.#state.is === 'verified' || this.#state.is === 'polling';
  }

  /** Whether other addresses are being asked for their cluster. */
  get isSurveying(): boolean {
    return this.#clusterCheck.isSurveying;
  }

  /** The pending `status` request, if there is one. */
  get probe(): Call | undefined {
    return this.#state.is === 'probing' || this.#state.is === 'polling' ? this.#state.probe : undefined;
  }

  /**
   * Returns whether the queued requests may be sent now, and probes the node if the connection is new or was idle.
   * Requests are pipelined with the probe, except that these wait for its reply:
   * - a write that cannot be retried, since the connection may be dead;
   * - a request with revisions, leases or a session, since the cluster may have been replaced;
   * - any write, while another address may still lead to a second cluster;
   * - a value to validate, since the reply says whether it must be encrypted.
   */
  admitQueuedCalls(link: Link): boolean {
    if (this.isSurveying) return false;
    if (this.#state.is === 'verified' && this.#isRefusalOutdated) this.#state = { is: 'unverified' };
    const outbox = this.#outbox;
    const mayBeDead =
      link.lastReceivedAt === 0 || this.#clock.date() - this.#lastReplyDate > IDLE_PROBE_AFTER_MS;
    if (this.isVerified && (!mayBeDead || outbox.isRepeatable)) return true;
    const probe = this.probe;
    if (probe === undefined) this.#sendProbe(link, 'probing');
    else this.#state = { is: 'probing', probe };
    if (this.#cluster.isKnown && !outbox.isClusterIndependent) return false;
    if (this.#clusterCheck.isPending && !outbox.isDiscardable) return false;
    return !mayBeDead || (outbox.isRepeatable && !outbox.hasValueToValidate);
  }

  get #isRefusalOutdated(): boolean {
    return this.#refusedAt !== undefined && this.#clock.now() - this.#refusedAt > REFUSAL_VALID_MS;
  }

  /** Refreshes the feature level, which rises after bootstrap or an upgrade while the connection stays open. */
  pollFeatureLevel(link: Link, now: number): void {
    if (this.#state.is !== 'verified' || !this.#cluster.canLevelRise || now < this.#nextLevelPollAt) return;
    this.#nextLevelPollAt = now + this.#levelPollIntervalMs;
    this.#levelPollIntervalMs = Math.min(2 * this.#levelPollIntervalMs, MAX_LEVEL_POLL_INTERVAL_MS);
    this.#sendProbe(link, 'polling');
  }

  /** Asks a verified node for its status again. */
  refresh(link: Link): void {
    if (this.#state.is === 'verified') this.#sendProbe(link, 'polling');
  }

  #sendProbe(link: Link, is: 'probing' | 'polling'): void {
    // Use the waiting requests' timeouts for the probe, so that it does not delay their failover from a silent node.
    const waiting = this.#clusterCheck.isPending ? this.#outbox.calls : [];
    const timeout = waiting.reduce((min, call) => Math.min(min, call.timeout), PROBE_TIMEOUT_MS);
    const probe = new Call(this.#clock, { op: 'status', fields: {}, timeout, isInternal: true });
    this.#state = { is, probe };
    this.#outbox.sendImmediately(probe, link, this.#clock.now());
  }

  /** Takes over a probe that was sent while its connection was not the current one. */
  adoptProbe(probe: Call): void {
    this.#state = { is: 'probing', probe };
  }

  /** Sees each reply of the connected node. Returns true if it answers the probe, or is held until the verdict. */
  interceptReply(link: Link, call: Call, reply: Reply, line: string): boolean {
    this.#lastReplyDate = this.#clock.date();
    if (call === this.probe) this.#checkCluster(link, reply);
    else if (reply.ok && this.#clusterCheck.isPending && isDiscardable(call))
      this.#heldReplies.push({ call, reply, line });
    else return false;
    return true;
  }

  #checkCluster(link: Link, status: Reply): void {
    const refusal = !status.ok && isUnauthenticated(status.error) ? status.error : undefined;
    if (refusal?.retry === true) {
      // The connection is logging in again.
      this.#sendProbe(link, this.isVerified ? 'polling' : 'probing');
      return;
    }
    this.#refusedAt = refusal && this.#clock.now();
    this.#owner.onStatus(status);
    const knownCluster = () => this.#cluster.current;
    this.#clusterCheck.run(link, status, knownCluster, this.#outbox.calls, conflict => {
      if (conflict !== undefined) return this.#owner.onConflict(link, conflict);
      const verdict = this.#cluster.observeStatus(status);
      this.#state = { is: verdict === 'same' || verdict === 'replaced' ? 'verified' : 'unverified' };
      this.#owner.onVerdict(link, verdict);
    });
  }

  takeHeldReplies(): HeldReply[] {
    return this.#heldReplies.splice(0);
  }

  /** The client no longer waits for the reply to this call, which may be the probe. */
  handleUnanswered(call: Call): void {
    if (call !== this.probe) return;
    this.#state = { is: this.isVerified ? 'verified' : 'unverified' };
    this.#cancelCheck();
  }

  /** Forgets the node, since the next one may run another stage or belong to another cluster. */
  reset(): void {
    this.probe?.cancel();
    this.#state = { is: 'unverified' };
    this.#clusterCheck.reset();
    this.#cancelCheck();
  }

  /** Cancels the cluster check, and requeues the reads whose replies it held back. */
  #cancelCheck(): void {
    this.#clusterCheck.cancel();
    for (const { call } of this.takeHeldReplies()) this.#outbox.push(call);
  }
}
