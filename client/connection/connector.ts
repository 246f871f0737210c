import type { Clock } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { type ClientError, type CloseReason, describeCloseReason } from '../errors.ts';
import type { AddressList } from './addresses.ts';
import { Call } from './call.ts';
import type { ClusterConflict } from './cluster-check.ts';
import type { ClusterIdentity, ClusterVerdict } from './cluster-identity.ts';
import type { Dial, Link, LinkOwner, Reply } from './link.ts';
import { type Ask, isOpening, type LinkRole, SlowAdmission, showsAdmission } from './link-roles.ts';
import type { ConnectionMonitor } from './monitor.ts';
import { NodeVerifier } from './node-verifier.ts';
import type { Outbox } from './outbox.ts';

/** The pause before the client checks again whether its addresses still lead to different clusters. */
const CLUSTER_CONFLICT_REDIAL_DELAY_MS = 250;

/** docs/design/client.md draws the states. Requests that are safe to send early are pipelined before `ready`. */
type ConnectionState =
  /** The next request dials, but not before `dialAt`. */
  | { readonly is: 'idle'; readonly dialAt: number }
  | { readonly is: 'resolving' }
  | { readonly is: 'dialling'; readonly link: Link }
  /** The node has not answered a probe yet, which it does after the login. A rejected login counts as an answer. */
  | { readonly is: 'logging in'; readonly link: Link }
  /** While `verifying`, the node has yet to show that it is alive and belongs to the client's cluster. */
  | { readonly is: 'verifying' | 'ready'; readonly link: Link; readonly admittedAt: number }
  /** The client is closed, and waits for its links to close. */
  | { readonly is: 'draining'; readonly onClosed: () => void }
  | { readonly is: 'closed' };

/** What the connector tells the owner of the calls. */
export interface ConnectorListener {
  /** Queued calls may be sent now. */
  flush(): void;
  scheduleFlush(): void;
  handleReply(link: Link, call: Call, reply: Reply, line: string): void;
  /** Follows every reply, also one that the connector has kept for itself. */
  afterReply(): void;
  handleStatus(status: Reply): void;
  /** The client has no current node any more. */
  handleDetached(): void;
  /** Replies may still arrive on this link, but its streams must resume elsewhere. */
  handleAbandoned(link: Link, reason: string): void;
  handleLost(link: Link, unanswered: readonly Call[], reason: string): void;
  /** A link has failed. `isHopeless`: so has every address, and none may still open. */
  handleFailure(isHopeless: boolean): void;
  /** The client's addresses lead to two clusters that both have a leader. */
  handleTwoClusters(link: Link, conflict: ClusterConflict): void;
  handleClusterReplaced(link: Link): void;
  /** The node does not know its cluster, and may join another one than the client's. */
  handleNoCluster(link: Link, isUninitialised: boolean): void;
}

interface ConnectorParts {
  readonly platform: Platform;
  readonly addresses: AddressList;
  readonly dial: Dial;
  readonly cluster: ClusterIdentity;
  readonly outbox: Outbox;
  readonly monitor: ConnectionMonitor;
}

/** The state machine of a client's connection. It owns every link, and only `#enter` changes its state. */
export class Connector implements LinkOwner {
  readonly #listener: ConnectorListener;
  readonly #clock: Clock;
  readonly #addresses: AddressList;
  readonly #dial: Dial;
  readonly #cluster: ClusterIdentity;
  readonly #outbox: Outbox;
  readonly #monitor: ConnectionMonitor;
  readonly #verifier: NodeVerifier;
  readonly #roles = new Map<Link, LinkRole>();
  #state: ConnectionState = { is: 'idle', dialAt: Number.NEGATIVE_INFINITY };

  constructor(
    listener: ConnectorListener,
    { platform, addresses, dial, cluster, outbox, monitor }: ConnectorParts,
  ) {
    this.#listener = listener;
    this.#clock = platform.clock;
    this.#addresses = addresses;
    this.#dial = dial;
    this.#cluster = cluster;
    this.#outbox = outbox;
    this.#monitor = monitor;
    this.#verifier = new NodeVerifier(
      {
        onStatus: status => listener.handleStatus(status),
        onVerdict: (link, verdict) => this.#handleVerdict(link, verdict),
        onConflict: (link, conflict) => this.#handleConflict(link, conflict),
      },
      { clock: platform.clock, addresses, ask: this.ask, cluster, outbox },
    );
  }

  #enter(next: ConnectionState): void {
    if (this.isClosed && next.is !== 'closed') return;
    const [previous, left] = [this.#state, this.link];
    this.#state = next;
    const { link } = this;
    if (link !== left) {
      if (left !== undefined && this.#roles.get(left)?.is === 'current')
        this.#roles.set(left, { is: 'left' });
      if (link !== undefined) this.#roles.set(link, { is: 'current' });
      this.#verifier.reset();
    }
    if (previous.is === 'draining') previous.onClosed();
  }

  // ---- Questions ----

  /** The current link, which may still be opening. */
  get link(): Link | undefined {
    return 'link' in this.#state ? this.#state.link : undefined;
  }

  /** The links that may have calls in flight. */
  get links(): Link[] {
    return [...this.#roles].flatMap(([link, { is }]) => (is === 'candidate' ? [] : link));
  }

  /** The address of the current link, or the next one to dial. */
  get address(): string {
    return this.link?.name ?? this.#addresses.nextName;
  }

  get isReady(): boolean {
    return this.#state.is === 'ready';
  }

  get isClosed(): boolean {
    return this.#state.is === 'draining' || this.#state.is === 'closed';
  }

  /** Whether no link has a deadline that `sweep` must watch. */
  get isAtRest(): boolean {
    return !this.#verifier.isSurveying && this.links.every(link => link.isOpen && link.inFlight.isIdle);
  }

  /** Whether every address has failed since the last reply, and no link has been opening for less than `patienceMs`. */
  isUnreachable(patienceMs: number): boolean {
    if (!this.#addresses.isExhausted || this.link?.isOpen) return false;
    const now = this.#clock.now();
    const oldest = this.#slowLinks.find(link => isOpening(link, now));
    return oldest === undefined || now - oldest.dialledAt >= patienceMs;
  }

  get #admittedAt(): number | undefined {
    return 'admittedAt' in this.#state ? this.#state.admittedAt : undefined;
  }

  // ---- Towards `ready` ----

  /** Returns the link on which the queued calls may be sent now. Without one, it dials or probes if that is due. */
  linkForQueuedCalls(): Link | undefined {
    const [state, link, verifier] = [this.#state, this.link, this.#verifier];
    if (state.is === 'idle' && this.#clock.now() >= state.dialAt) this.#connect();
    if (!link?.isOpen || verifier.isSurveying) return undefined;
    if (state.is === 'ready') {
      if (!verifier.needsProbe(link)) return link;
      this.#enter({ ...state, is: 'verifying' });
    }
    return verifier.probeAheadOfQueue(link) ? link : undefined;
  }

  /** Dials the next address, after resolving the host names if that is due. */
  #connect(): void {
    const lookup = this.#addresses.resolveIfStale();
    if (lookup === undefined) {
      const link = this.#dial(this.#addresses.next, this);
      this.#enter({ is: 'dialling', link });
      this.#monitor.reportDial(link.name);
      return;
    }
    this.#enter({ is: 'resolving' });
    void lookup.then(() => {
      if (this.#state.is === 'resolving') this.#dialIn(0);
      this.#listener.flush();
    });
  }

  #dialIn(delayMs: number): void {
    this.#enter({ is: 'idle', dialAt: this.#clock.now() + delayMs });
  }

  onOpen(link: Link): void {
    const role = this.#roles.get(link);
    if (role?.is === 'current') {
      this.#enter({ is: 'logging in', link });
      this.#listener.flush();
    } else if (role?.is === 'slow') this.#probeSlowLink(link, role);
    else if (role?.is === 'candidate') {
      const { op, timeout } = role.question;
      const call = new Call(this.#clock, { op, fields: {}, timeout, isInternal: true });
      link.inFlight.set(-1, call);
      link.write(call.encodeAttempt(-1, this.#clock.now()));
    }
  }

  onDrain(link: Link): void {
    if (link === this.link) this.#listener.flush();
  }

  onReply(link: Link, call: Call, reply: Reply, line: string): void {
    if (link === this.link && link.hasOutdatedCertificate)
      this.#abandon(link, 'has refused a certificate that has since been replaced');
    const role = link === this.link ? undefined : this.#roles.get(link);
    if (role?.is === 'candidate') {
      role.question.onAnswer(link, reply);
      return;
    }
    if (role?.is === 'slow' && call === role.probe) {
      if (!showsAdmission(reply)) {
        if (role.outlasts(reply)) this.#probeSlowLink(link, role);
        else this.#stopWaitingFor(link);
        return;
      }
      this.#returnToSlowLink(link, call);
    }
    if (call === this.#verifier.probe && showsAdmission(reply)) this.#handleAdmission();
    this.#addresses.recordReply();
    const isIntercepted = link === this.link && this.#verifier.interceptReply(link, call, reply, line);
    if (!isIntercepted) this.#listener.handleReply(link, call, reply, line);
    this.#listener.afterReply();
    this.closeIfUnused(link);
  }

  /** The current node has admitted the client, so the others are spared the work. */
  #handleAdmission(): void {
    const state = this.#state;
    if (state.is === 'logging in')
      this.#enter({ is: 'verifying', link: state.link, admittedAt: this.#clock.now() });
    for (const link of this.links) {
      this.#stopWaitingFor(link);
      this.closeIfUnused(link);
    }
  }

  #handleVerdict(link: Link, verdict: ClusterVerdict): void {
    const isVerified = verdict === 'same' || verdict === 'replaced';
    if ('admittedAt' in this.#state) this.#enter({ ...this.#state, is: isVerified ? 'ready' : 'verifying' });
    if (isVerified) this.#monitor.reportConnected(link.name);
    if (verdict === 'replaced') this.#listener.handleClusterReplaced(link);
    if (!isVerified && this.#cluster.isKnown)
      this.#listener.handleNoCluster(link, verdict === 'uninitialised');
    for (const { call, reply, line } of this.#verifier.takeHeldReplies())
      if (!call.isSettled) this.onReply(link, call, reply, line);
    this.#listener.scheduleFlush();
  }

  #handleConflict(link: Link, conflict: ClusterConflict): void {
    const reason = 'belongs to a second cluster';
    this.#abandon(link, reason, conflict.kind === 'return' ? 0 : CLUSTER_CONFLICT_REDIAL_DELAY_MS);
    link.destroy(reason);
    if (conflict.kind === 'return') {
      this.#addresses.preferLeader(conflict.otherAddress);
      this.#listener.scheduleFlush();
    } else this.#listener.handleTwoClusters(link, conflict);
  }

  /** Asks a verified node for its status again. */
  refreshStatus(): void {
    if (this.#state.is === 'ready' && this.#state.link.isOpen) this.#verifier.refresh(this.#state.link);
  }

  // ---- Leaving a node ----

  /** Leaves the node for the leader that its error names, or else for the next address. */
  failOver(link: Link, { code, failure }: ClientError): void {
    if (link !== this.link) return;
    const { address: leaderHint } = (failure.leader ?? {}) as { address?: unknown };
    if (typeof leaderHint === 'string') this.#addresses.preferLeader(leaderHint);
    else this.#addresses.advance();
    // Without a leader hint, reconnect even to the same address: a load balancer may choose another node.
    if (typeof leaderHint !== 'string' || this.#addresses.nextName !== link.name)
      this.#abandon(link, `answered ${code}`);
  }

  switchNode(reason: string, minServedMs: number): void {
    const { link } = this;
    const servedMs = this.#admittedAt === undefined ? 0 : this.#clock.now() - this.#admittedAt;
    if (link === undefined || servedMs < minServedMs) return;
    this.#addresses.advance();
    this.#abandon(link, reason);
    this.closeIfUnused(link);
  }

  /** Also closes the slow links, which would keep the process alive while they wait for a node that hangs. */
  disconnect(): void {
    const reason = 'is no longer needed';
    this.switchNode(reason, 0);
    for (const link of this.links) link.destroy(reason);
  }

  /**
   * The node may be hung, or the link half-open. Tries the next address, which may be the same one. A late reply on this
   * link is still accepted.
   */
  leaveSilentLink(link: Link, reason: string, hasFailed: boolean): void {
    if (link !== this.link) return;
    const isAdmitted = this.#admittedAt !== undefined;
    if (hasFailed) this.#addresses.recordFailure(link.name, reason);
    else this.#addresses.recordSilence(link.name, reason, isAdmitted);
    const { probe } = this.#verifier;
    if (!isAdmitted && probe !== undefined) this.#keepWaitingFor(link, probe);
    this.#abandon(link, reason);
  }

  /** The client no longer waits for this link to answer a call. */
  handleUnanswered(link: Link, call: Call): void {
    // A late reply would open the watch on the old link.
    if (call.op === 'watch') this.#stopWaitingFor(link);
    this.#verifier.handleUnanswered(call);
  }

  #abandon(link: Link, reason: string, dialDelayMs = 0): void {
    this.#monitor.reportDisconnected(link.name, { summary: reason });
    this.#detach(dialDelayMs);
    this.#listener.handleAbandoned(link, reason);
  }

  #detach(dialDelayMs: number): void {
    this.#dialIn(dialDelayMs);
    this.#listener.handleDetached();
  }

  /** Closes a link that the client has left, once no reply is pending on it. */
  closeIfUnused(link: Link): void {
    if (link !== this.link && this.#roles.get(link)?.is === 'left' && link.inFlight.isIdle)
      link.destroy('was left');
  }

  // ---- Failures ----

  onClose(link: Link, closeReason: CloseReason): void {
    const role = this.#roles.get(link);
    this.#stopWaitingFor(link);
    this.#roles.delete(link);
    if (role?.is === 'candidate') role.question.onClose(link);
    else if (this.isClosed) this.#finishDraining();
    else this.#handleLostLink(link, closeReason);
  }

  #handleLostLink(link: Link, closeReason: CloseReason): void {
    const reason = describeCloseReason(closeReason);
    const unanswered = [...link.inFlight.values()];
    link.inFlight.clear();
    if (link === this.link) {
      // Losing an established link with no requests in flight does not count as a failure of the address.
      if (unanswered.length > 0 || !link.wasOpen)
        this.#addresses.recordFailure(link.name, reason, closeReason.code);
      this.#detachFailedLink(link, closeReason);
    }
    this.#listener.handleLost(link, unanswered, reason);
    this.#reportFailure();
  }

  /** Ends the waits for links that have not opened, or admitted the client, in time. */
  sweep(now: number): void {
    for (const [link, role] of this.#roles)
      if (role.is === 'slow' && role.deadline <= now) this.#stopWaitingFor(link);
    if (this.#state.is !== 'dialling') return;
    const { link } = this.#state;
    const timeoutMs = link.connectTimeoutMs * this.#addresses.connectTimeoutFactor;
    if (now - link.dialledAt <= timeoutMs) return;
    const isResolving = link.resolvedAt === Number.POSITIVE_INFINITY;
    const summary = isResolving ? 'could not be resolved in time' : `did not respond within ${timeoutMs} ms`;
    this.#keepWaitingFor(link, undefined);
    this.#addresses.recordFailure(link.name, summary);
    this.#detachFailedLink(link, { summary });
    this.#reportFailure();
  }

  #detachFailedLink(link: Link, reason: CloseReason): void {
    this.#detach(this.#addresses.dialDelayMs());
    this.#monitor.reportDisconnected(link.name, reason, this.#addresses.isExhausted);
  }

  #reportFailure(): void {
    // A slow lookup or handshake gets the whole timeout of a request.
    this.#listener.handleFailure(this.isUnreachable(Number.POSITIVE_INFINITY));
  }

  /** Forgets the failures, so that the next request tries every address again, without a pause. */
  startNewRound(): void {
    this.#addresses.resetFailures();
    if (this.#state.is === 'idle') this.#dialIn(0);
  }

  // ---- Slow links ----

  get #slowLinks(): Link[] {
    return this.links.filter(link => this.admissionOf(link) !== undefined);
  }

  /** Defined while the client may still return to this link. */
  admissionOf(link: Link): SlowAdmission | undefined {
    const role = this.#roles.get(link);
    return role?.is === 'slow' ? role : undefined;
  }

  /** Of the links to one address, only the first and the latest are kept, since each costs a busy node a login. */
  #keepWaitingFor(link: Link, probe: Call | undefined): void {
    const [, ...later] = this.#slowLinks.filter(({ name }) => name === link.name);
    for (const other of later) this.#stopWaitingFor(other);
    this.#roles.set(link, new SlowAdmission(this.#clock.now(), probe));
  }

  #stopWaitingFor(link: Link): void {
    const admission = this.admissionOf(link);
    if (admission === undefined) return;
    if (admission.probe !== undefined) link.inFlight.delete(admission.probe.id);
    this.#roles.set(link, { is: 'left' });
  }

  #probeSlowLink(link: Link, admission: SlowAdmission): void {
    this.#outbox.sendImmediately(admission.renewProbe(this.#clock), link, this.#clock.now());
  }

  /** A slow node has admitted the client before the one that was dialled after it. */
  #returnToSlowLink(link: Link, probe: Call): void {
    this.link?.destroy('was left');
    this.#detach(0);
    this.#enter({ is: 'logging in', link });
    this.#addresses.preferLeader(link.name);
    this.#verifier.adoptProbe(probe);
  }

  // ---- Candidates ----

  readonly ask: Ask = (address, question) => {
    const link = this.#dial(address, this);
    this.#roles.set(link, { is: 'candidate', question });
    return link;
  };

  /** Makes a candidate that has answered the current link. */
  moveTo(link: Link): void {
    const left = this.link;
    if (left !== undefined) this.#abandon(left, 'is behind its cluster');
    this.#enter({ is: 'logging in', link });
    this.#addresses.preferLeader(link.name);
    // Its reads would wait for that node to catch up. Closing the link resends them at once.
    if (left && [...left.inFlight.values()].every(call => call.isRepeatable)) left.destroy('was left');
    this.#listener.scheduleFlush();
  }

  // ---- Closing ----

  /** Takes no more calls. Resolves once every link has closed, which the caller brings about by destroying `links`. */
  drain(): Promise<void> {
    return new Promise(onClosed => {
      this.#enter({ is: 'draining', onClosed });
      this.#finishDraining();
    });
  }

  #finishDraining(): void {
    if (this.links.length === 0) this.#enter({ is: 'closed' });
  }
}
