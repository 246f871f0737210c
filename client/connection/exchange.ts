import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import type { Address } from '../../src/wire/address.ts';
import {
  abortError,
  type ClientError,
  type CloseReason,
  clientClosedError,
  clusterReplacedError,
  describeCloseReason,
  errorForCall,
  isConnectionLimit,
  isQuotaExceeded,
  localError,
  noClusterError,
  outcomeUnknownError,
  replyError,
  staleClusterError,
  timeoutError,
  withTotalTimeout,
  withUncertainOutcome,
  withUpgradeHint,
} from '../errors.ts';
import { AddressList, type Lookup } from './addresses.ts';
import { backoffMs } from './backoff.ts';
import type { Call, Fields } from './call.ts';
import type { ClusterConflict } from './cluster-check.ts';
import { type ClusterId, ClusterIdentity, type ClusterVerdict } from './cluster-identity.ts';
import type { EncryptionGate } from './encryption-gate.ts';
import { HeldWrites } from './held-writes.ts';
import type { Dial, Link, LinkOwner, Reply, Stream, StreamListener } from './link.ts';
import { type CheckOwner, LivenessCheck } from './liveness-check.ts';
import { ConnectionMonitor } from './monitor.ts';
import { NodeSearch, type SearchOwner } from './node-search.ts';
import { NodeVerifier, type VerifierOwner } from './node-verifier.ts';
import { Outbox } from './outbox.ts';
import { Session, type SessionOwner } from './session.ts';
import { onAbort } from './signals.ts';
import { SlowLinks, showsAdmission } from './slow-links.ts';
import { Streams, type StreamsOwner } from './streams.ts';

/** The interval of the single timer that checks all request deadlines, connect timeouts and backoffs. */
const SWEEP_INTERVAL_MS = 20;
/** How long past the deadline to wait for a node's reply, which is more informative than a local timeout. */
const DEADLINE_GRACE_MS = 250;
/**
 * Reads are flushed once this many are queued, so that the node can start on them early. Writes are flushed at the end
 * of the event-loop iteration, because the node appends a larger batch to its log more efficiently.
 */
const READ_FLUSH_BATCH_SIZE = 64;
/**
 * After this long without a reply, a retryable request is resent over another connection: the node may be hung, or a
 * firewall may have dropped the connection. A request with a short timeout is resent after half of that timeout, but no
 * sooner than `MIN_SILENCE_TIMEOUT_MS`.
 */
const SILENCE_TIMEOUT_MS = 2_000;
const MIN_SILENCE_TIMEOUT_MS = 250;

/** The pause before the client checks again whether its addresses still lead to different clusters. */
const CLUSTER_CONFLICT_REDIAL_DELAY_MS = 250;

const FAILOVER_CODES = new Set(['NOT_LEADER', 'NO_LEADER', 'NO_QUORUM', 'NOT_INITIALISED', 'SHUTTING_DOWN']);

/** A retry needs no backoff after these: it goes to the new leader, or waits at the node until there is one. */
const LEADER_CHANGE_CODES: ReadonlySet<string> = new Set(['NOT_LEADER', 'LEADER_LOST']);

/** Errors that last until an operator acts: `init` is missing, or an address is wrong. */
const NEEDS_OPERATOR_CODES: ReadonlySet<string> = new Set(['NOT_INITIALISED', 'NODE_UNREACHABLE']);

/** The connection that new requests use. A `link` is open or still opening, and admitted once it has answered a probe. */
type Connection =
  | { readonly is: 'none'; readonly dialAt: number }
  | { readonly is: 'resolving' }
  | { readonly is: 'linked'; readonly link: Link; admittedAt?: number };

type Lifecycle =
  | { readonly is: 'open' }
  | { readonly is: 'closed'; readonly allLinksClosed: Promise<void>; readonly onAllLinksClosed: () => void };

export interface ExchangeOptions {
  readonly platform: Platform;
  /** Opens a connection, using the line protocol or gRPC. */
  readonly dial: Dial;
  /** Rejects a request before its deadline once every address has failed, or if only an operator can fix the error. */
  readonly failFast: boolean;
  /** Enables the client session. `ttl` is its idle TTL in seconds. */
  readonly session: { readonly ttl?: number | undefined } | undefined;
  readonly find?: Lookup;
  readonly shuffle?: boolean;
  readonly monitor?: ConnectionMonitor;
  readonly encrypter?: EncryptionGate;
}

/**
 * Sends every request, over one connection at a time, and retries it until it has a reply or its deadline has passed.
 *
 * A retry is safe in four cases: the request was never sent; a node rejected it with `definite` and `retry`; it is a
 * read; or it is a write in a session, which the cluster deduplicates. Any other write without a reply may have been
 * applied. It is not retried, because only the caller knows whether applying it twice is harmful.
 */
export class Exchange
  implements CheckOwner, LinkOwner, SearchOwner, SessionOwner, StreamsOwner, VerifierOwner
{
  /** Without a session, such writes wait in the outbox. */
  readonly heldWrites: HeldWrites | undefined;
  readonly #clock: Clock;
  readonly #random: () => number;
  readonly #addresses: AddressList;
  readonly #dial: Dial;
  readonly #failFast: boolean;
  readonly #session: Session | undefined;
  readonly #streams: Streams;
  readonly #liveness: LivenessCheck;
  readonly #monitor: ConnectionMonitor;
  readonly #encrypter: EncryptionGate | undefined;
  readonly #cluster = new ClusterIdentity();
  readonly #verifier: NodeVerifier;
  readonly #outbox = new Outbox();
  /** The current connection, and earlier ones, which stay open until their last reply has arrived. */
  readonly #links = new Set<Link>();
  readonly #slowLinks: SlowLinks;
  #connection: Connection;
  #lifecycle: Lifecycle = { is: 'open' };
  #isFlushScheduled = false;
  #sweepTimer: Timer | undefined;

  constructor(addresses: readonly Address[], options: ExchangeOptions) {
    const { platform, dial, failFast, session, monitor = new ConnectionMonitor(platform.clock) } = options;
    this.#clock = platform.clock;
    this.#random = platform.random;
    this.#monitor = monitor;
    this.#encrypter = options.encrypter;
    this.#addresses = new AddressList(addresses, options);
    const searchParts = { clock: this.#clock, random: this.#random, addresses: this.#addresses, dial };
    this.#liveness = new LivenessCheck(searchParts, this, new NodeSearch(this, searchParts));
    this.#streams = new Streams(this.#clock, this, this.#liveness);
    this.#dial = dial;
    this.#slowLinks = new SlowLinks(this.#clock, this.#outbox);
    this.#verifier = new NodeVerifier(this, {
      clock: this.#clock,
      addresses: this.#addresses,
      dial,
      cluster: this.#cluster,
      outbox: this.#outbox,
    });
    this.#connection = this.#dialIn(0);
    this.#failFast = failFast;
    if (session && options.encrypter)
      this.heldWrites = new HeldWrites(options.encrypter, () => this.#scheduleFlush());
    this.#session = session && new Session(this.#clock, this, session.ttl, this.#cluster);
  }

  get #link(): Link | undefined {
    return this.#connection.is === 'linked' ? this.#connection.link : undefined;
  }

  get #admittedAt(): number | undefined {
    return this.#connection.is === 'linked' ? this.#connection.admittedAt : undefined;
  }

  /** The address of the open connection, or the next one to dial. */
  get address(): string {
    return this.#link?.name ?? this.#addresses.nextName;
  }

  get lastReceivedAt(): number {
    return this.#link?.lastReceivedAt ?? 0;
  }

  get clusterId(): ClusterId | undefined {
    return this.#cluster.current;
  }

  get clusterLevel(): number {
    return this.#cluster.level;
  }

  get isUnreachable(): boolean {
    const { openingSince = Number.NEGATIVE_INFINITY } = this.#slowLinks;
    return this.#hasEveryAddressFailed && this.#clock.now() - openingSince >= SILENCE_TIMEOUT_MS;
  }

  get #hasEveryAddressFailed(): boolean {
    return this.#addresses.isExhausted && !this.#link?.isOpen;
  }

  get clusterReplaced(): AbortSignal {
    return this.#cluster.clusterReplaced;
  }

  submit(call: Call, signal: AbortSignal | undefined): void {
    if (this.#lifecycle.is === 'closed') {
      call.fail(clientClosedError(call, undefined));
    } else if (signal?.aborted) {
      call.fail(abortError(call, signal, false, undefined));
    } else {
      call.hasSignal = signal !== undefined;
      if (signal) call.onSettled(onAbort(signal, () => this.#abortCall(call, signal)));
      this.#sweepTimer ??= this.#clock.every(SWEEP_INTERVAL_MS, () => this.#sweep());
      this.#enqueue(call);
    }
  }

  open(op: string, fields: Fields, timeout: number, listener: StreamListener): Stream {
    return this.#streams.open(op, fields, timeout, {
      onOpen: reply => {
        this.#liveness.observe(reply.behind === true);
        listener.onOpen(reply);
      },
      onPush: (push, size) => {
        if (push.progress === true) this.#liveness.observe(push.behind === true);
        listener.onPush(push, size);
      },
      onEnd: error => {
        // A stopping node serves those who return, and a gRPC channel would return by itself.
        const isReleased = error.code === 'SHUTTING_DOWN' && error.address === this.address;
        if (isReleased) this.switchNode('answered SHUTTING_DOWN');
        listener.onEnd(error);
      },
    });
  }

  /** Dispatches a call. A write that needs a sequence number goes through the session first. */
  #enqueue(call: Call): void {
    // Repeating a renewal does no harm, but a client without a session promises to retry no write.
    if (call.op === 'renew' && this.#session?.isUnavailable === false) call.isIdempotent = true;
    if (this.#session !== undefined && call.needsSessionStamp && call.sessionStamp === undefined)
      this.#session.enqueue(call);
    else if (!this.#followsHeldWrites(call)) this.dispatch(call);
  }

  /** Keeps a write with the caller's own session in its place among the held ones. */
  #followsHeldWrites(call: Call): boolean {
    return call.isOrdered && this.heldWrites?.isEmpty === false && this.heldWrites.hold(call);
  }

  dispatch(call: Call): void {
    this.#outbox.push(call);
    if (call.isSafe && this.#outbox.size === READ_FLUSH_BATCH_SIZE) this.#flush();
    else this.#scheduleFlush();
  }

  rejectCall(call: Call, error: ClientError): void {
    call.fail(errorForCall(call, error));
  }

  /** Rejects the pending requests, and resolves once every connection is closed. */
  close(): Promise<void> {
    if (this.#lifecycle.is === 'closed') return this.#lifecycle.allLinksClosed;
    let onAllLinksClosed = (): void => {};
    const allLinksClosed = new Promise<void>(resolve => {
      onAllLinksClosed = resolve;
    });
    this.#lifecycle = { is: 'closed', allLinksClosed, onAllLinksClosed };
    this.#shutDown();
    if (this.#links.size === 0) onAllLinksClosed();
    return allLinksClosed;
  }

  #shutDown(): void {
    this.#sweepTimer?.stop();
    this.#streams.shutDown();
    this.#verifier.reset();
    const unsent = [...this.#outbox.takeAll(), ...(this.#session?.waitingCalls ?? [])];
    for (const call of unsent) if (!call.isSettled) call.fail(clientClosedError(call, call.unansweredBy));
    for (const link of this.#links) {
      for (const call of link.inFlight.values()) call.fail(clientClosedError(call, link.name));
      link.inFlight.clear();
      link.destroy('was left');
    }
  }

  /** Coalesces the requests of one event-loop iteration into few socket writes. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#clock.soon(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#lifecycle.is === 'closed') return;
    this.#serveHeldWrites();
    const needsStatus = this.heldWrites?.isEmpty === false && this.#lacksStatus;
    if (this.#outbox.isEmpty && !needsStatus) return;
    const connection = this.#connection;
    if (connection.is === 'linked') {
      const { link } = connection;
      if (link.isOpen && this.#verifier.admitQueuedCalls(link)) this.#sendTo(link);
    } else if (connection.is === 'none' && this.#clock.now() >= connection.dialAt) this.#connect();
  }

  /** Until a node has sent its status, no value is known to need no encryption. */
  get #lacksStatus(): boolean {
    return this.#encrypter?.prefixes.knowledge === 'pending';
  }

  #sendTo(link: Link): void {
    this.#extendDeadlines();
    const isAnyHeld = this.#outbox.sendTo(link, this.#clock.now(), this.#encrypter);
    if (isAnyHeld) this.#startEncryption();
  }

  #serveHeldWrites(): void {
    const [heldWrites, session, encrypter] = [this.heldWrites, this.#session, this.#encrypter];
    if (heldWrites?.isEmpty !== false || session === undefined || encrypter === undefined) return;
    const queued = heldWrites.isBlocked ? [...heldWrites.values()] : [];
    const overtakers = encrypter.findOvertakers(queued, this.#clock.now());
    if (overtakers.size > 0)
      heldWrites.removeIf(call => overtakers.has(call) && session.dispatchIfReady(call));
    this.#startEncryption();
  }

  #startEncryption(): void {
    this.#encrypter?.startBatch(this.#unsentCalls, () => this.#resumeAfterEncryption());
  }

  /** In order, without those that are backing off. */
  get #unsentCalls(): Call[] {
    return [...this.#outbox.calls, ...(this.#session?.waitingCalls ?? [])];
  }

  /** The time that encryption and its reads take does not count against the calls that wait for it. */
  #extendDeadlines(): void {
    const encrypter = this.#encrypter;
    const excusedMs = encrypter?.excusedTime.take() ?? 0;
    if (excusedMs === 0) return;
    const now = this.#clock.now();
    for (const call of this.#unsentCalls)
      if (call.isOrdered || call.encryption !== 'unchecked' || encrypter?.holds(call))
        call.deadline = Math.min(call.deadline + excusedMs, now + call.timeout);
  }

  #resumeAfterEncryption(): void {
    if (this.#lifecycle.is === 'closed') return;
    this.#extendDeadlines();
    // The node may have accepted the login or caught up by now, and then lists the encrypted prefixes.
    const link = this.#link;
    if (link?.isOpen && this.#encrypter?.prefixes.knowledge === 'unknown') this.#verifier.refresh(link);
    this.#session?.advance();
    this.#flush();
  }

  onConflict(link: Link, { kind, otherAddress, message }: ClusterConflict): void {
    const reason = 'belongs to a second cluster';
    this.#abandonLink(link, reason, kind === 'return' ? 0 : CLUSTER_CONFLICT_REDIAL_DELAY_MS);
    link.destroy(reason);
    if (kind === 'return') {
      this.#addresses.preferLeader(otherAddress);
      this.#scheduleFlush();
      return;
    }
    const details = { addresses: [link.name, otherAddress] };
    for (const call of [...this.#takeWaitingCalls(), ...link.inFlight.values()]) {
      if (call.isSettled) continue;
      if (!call.isSafe && link.inFlight.get(call.id) === call) call.unansweredBy = link.name;
      const error = localError('CLUSTER_MISMATCH', message, { op: call.op, address: link.name }, details);
      call.fail(withUncertainOutcome(call, error));
    }
    link.inFlight.clear();
    this.#session?.advance();
  }

  onStatus(status: Reply): void {
    this.#encrypter?.observeStatus(status);
    this.#liveness.observeStatus(status);
  }

  onVerdict(link: Link, verdict: ClusterVerdict): void {
    if (verdict === 'same' || verdict === 'replaced') {
      this.#monitor.reportConnected(link.name);
      if (verdict === 'replaced') this.#handleClusterReplaced(link);
    } else if (this.#cluster.isKnown) this.#rejectClusterBoundCalls(link, verdict === 'uninitialised');
    for (const { call, reply, line } of this.#verifier.takeHeldReplies())
      if (!call.isSettled) this.onReply(link, call, reply, line);
    this.#scheduleFlush();
  }

  /** Rejects cluster-bound calls, because a node that does not know its cluster yet may join a different one. */
  #rejectClusterBoundCalls(link: Link, isUninitialised: boolean): void {
    for (const call of this.#outbox.takeQueue()) {
      if (call.isSettled) continue;
      if (!call.isClusterBound) {
        this.#outbox.push(call);
        continue;
      }
      call.attempts += 1; // for the backoff
      this.#handleErrorReply(link, call, noClusterError(call, link.name, isUninitialised));
    }
  }

  /**
   * The cluster was replaced. Fails the requests that refer to the old cluster's revisions, leases or session, drops
   * the session, ends the streams, and notifies the holders of leases.
   */
  #handleClusterReplaced(link: Link): void {
    const reason = 'belongs to a cluster that was replaced';
    const pending = this.#outbox.takeAll();
    for (const other of this.#links) {
      if (other === link) continue;
      for (const call of other.inFlight.values()) {
        if (!call.isSafe) call.unansweredBy = other.name;
        pending.push(call);
      }
      other.inFlight.clear();
      this.#streams.endStreamsOn(other, reason);
      other.destroy(reason);
    }
    this.#session?.invalidate();
    for (const call of this.#session?.waitingCalls ?? [])
      if (call.isClusterBound && !call.isSettled) call.fail(staleClusterError(call, link.name));
    for (const call of pending) {
      if (call.isSettled) continue;
      // A `grant` does not depend on the old cluster, so it is retried in a new session.
      if (call.op === 'grant') call.resetSession();
      if (call.isClusterBound || !(call.isSafe || call.unansweredBy === undefined))
        call.fail(staleClusterError(call, link.name));
      else this.#enqueue(call);
    }
    this.#cluster.markReplaced(clusterReplacedError('status', link.name));
  }

  /** Dials the next address, after resolving the host names if that is due. */
  #connect(): void {
    const lookup = this.#addresses.resolveIfStale();
    if (lookup !== undefined) {
      this.#connection = { is: 'resolving' };
      void lookup.then(() => {
        if (this.#connection.is === 'resolving') this.#connection = this.#dialIn(0);
        this.#flush();
      });
      return;
    }
    const link = this.#dial(this.#addresses.next, this);
    this.#connection = { is: 'linked', link };
    this.#links.add(link);
    this.#monitor.reportDial(link.name);
  }

  #dialIn(delayMs: number): Connection {
    return { is: 'none', dialAt: this.#clock.now() + delayMs };
  }

  onOpen(link: Link): void {
    if (link === this.#link) this.#flush();
    else this.#slowLinks.sendProbe(link);
  }

  onDrain(link: Link): void {
    if (link === this.#link) this.#flush();
  }

  onReply(link: Link, call: Call, reply: Reply, line: string): void {
    if (call === this.#slowLinks.probeOf(link)) {
      if (!showsAdmission(reply)) {
        this.#slowLinks.handleRejection(link, reply);
        return;
      }
      this.#returnToSlowLink(link, call);
    }
    if (call === this.#verifier.probe && showsAdmission(reply)) this.#handleAdmission();
    this.#addresses.recordReply();
    const isIntercepted = link === this.#link && this.#verifier.interceptReply(link, call, reply, line);
    if (!isIntercepted) this.#handleReply(link, call, reply, line);
    this.#session?.advance();
    this.#closeLinkIfIdle(link);
  }

  /** A slow node has admitted the client before the one that was dialled after it. */
  #returnToSlowLink(link: Link, probe: Call): void {
    this.#link?.destroy('was left');
    this.#detachCurrentLink(0);
    this.#connection = { is: 'linked', link };
    this.#addresses.preferLeader(link.name);
    this.#verifier.adoptProbe(probe);
  }

  /** The current node has admitted the client, so the others are spared the work. */
  #handleAdmission(): void {
    if (this.#connection.is === 'linked') this.#connection.admittedAt ??= this.#clock.now();
    for (const link of this.#links) {
      this.#slowLinks.delete(link);
      this.#closeLinkIfIdle(link);
    }
  }

  #handleReply(link: Link, call: Call, reply: Reply, line: string): void {
    if (!reply.ok) {
      const error = withUpgradeHint(replyError(reply.error, call.op, link.name, line));
      this.#handleErrorReply(link, call, withTotalTimeout(call, error));
      return;
    }
    if (call.attempts > 1) this.#removeFromInFlight(call);
    call.succeed(reply, line, link.name);
    this.#streams.handleAccepted(link, call, reply);
  }

  /** Removes a retried call from all connections, so that a reply to another attempt is ignored. */
  #removeFromInFlight(call: Call): void {
    for (const { inFlight } of this.#links) if (inFlight.get(call.id) === call) inFlight.delete(call.id);
  }

  #handleErrorReply(link: Link, call: Call, error: ClientError): void {
    if (this.#shouldEncryptAgain(call, error)) {
      call.encryption = 'rejected';
      this.dispatch(call);
      return;
    }
    const leader = error.failure.leader as { address?: unknown } | null | undefined;
    const shouldFailOver = FAILOVER_CODES.has(error.code) || leader === null || isConnectionLimit(error);
    if (link === this.#link && shouldFailOver) {
      const hasLeaderHint = typeof leader?.address === 'string';
      if (hasLeaderHint) this.#addresses.preferLeader(leader.address as string);
      else this.#addresses.advance();
      // Without a leader hint, reconnect even to the same address: a load balancer may choose another node.
      if (!hasLeaderHint || this.#addresses.nextName !== link.name)
        this.#abandonLink(link, `answered ${error.code}`);
    }
    if (!error.definite && !call.isSafe) call.unansweredBy = link.name;
    const isSessionRenewed = error.code === 'SESSION_EXPIRED' && this.#resetExpiredSession(call);
    const now = this.#clock.now();
    // Retry at once after the first leader change or session renewal, and back off after later ones.
    const retriesAtOnce = call.attempts === 1 && (isSessionRenewed || LEADER_CHANGE_CODES.has(error.code));
    // A node that rate-limits this user says how long to wait.
    const { wait: retryAfterMs = 0 } = error.failure as { readonly wait?: number };
    const delayMs = retriesAtOnce ? 0 : Math.max(retryAfterMs, backoffMs(call.attempts, this.#random));
    const mayRetry = isSessionRenewed || (error.retry && (error.definite || call.isRepeatable));
    // Do not retry an internal request if a quota is exhausted: the caller's requests can proceed without it.
    const shouldGiveUp =
      !mayRetry || (call.isInternal && isQuotaExceeded(error)) || this.needsOperator(error);
    if (shouldGiveUp || now + delayMs >= call.deadline) {
      call.fail(call.unansweredBy === undefined ? error : withUncertainOutcome(call, error));
      return;
    }
    call.lastError = error;
    call.notBefore = now + delayMs;
    this.#monitor.reportRetry(call.op, `${link.name} answered ${error.code}`, delayMs);
    if (delayMs > 0) this.#outbox.pause(call);
    else this.#enqueue(call);
  }

  /** Whether the node has found plain text under a policy that is new to this client. Such a write is not logged. */
  #shouldEncryptAgain(call: Call, { failure, definite }: ClientError): boolean {
    if (this.#encrypter === undefined || failure.rule !== 'encrypt') return false;
    return definite && call.unansweredBy === undefined && call.encryption !== 'rechecked';
  }

  /** Whether to report an error now instead of retrying until the deadline. */
  needsOperator({ code }: ClientError): boolean {
    const mayAnotherNodeServe = code === 'NOT_INITIALISED' && !this.#addresses.hasSingleAddress;
    return this.#failFast && NEEDS_OPERATOR_CODES.has(code) && !mayAnotherNodeServe;
  }

  /**
   * Drops the expired session. Returns true if the write can be resent in a new one: every attempt so far got a reply.
   */
  #resetExpiredSession(call: Call): boolean {
    if (call.sessionStamp === undefined) return false;
    this.#session?.handleExpired(call.sessionStamp.session);
    if (call.unansweredBy !== undefined) return false;
    call.sessionStamp = undefined;
    return true;
  }

  /** Fails over. Replies may still arrive on this connection, but its streams resume elsewhere. */
  #abandonLink(link: Link, reason: string, dialDelayMs = 0): void {
    this.#monitor.reportDisconnected(link.name, { summary: reason });
    this.#detachCurrentLink(dialDelayMs);
    this.#streams.endStreamsOn(link, reason);
  }

  #detachCurrentLink(dialDelayMs: number): void {
    this.#connection = this.#dialIn(dialDelayMs);
    this.#verifier.reset();
    this.#liveness.forgetNode();
    this.#session?.handleDisconnect();
  }

  switchNode(reason: string, minServedMs = 0): void {
    const link = this.#link;
    const servedMs = this.#admittedAt === undefined ? 0 : this.#clock.now() - this.#admittedAt;
    if (link === undefined || servedMs < minServedMs) return;
    this.#addresses.advance();
    this.#abandonLink(link, reason);
    this.#closeLinkIfIdle(link);
  }

  moveTo(link: Link): void {
    const left = this.#link;
    if (left !== undefined) this.#abandonLink(left, 'is behind its cluster');
    this.#connection = { is: 'linked', link };
    this.#links.add(link);
    this.#addresses.preferLeader(link.name);
    // Its reads would wait for that node to catch up. Closing the connection resends them at once.
    if (left && [...left.inFlight.values()].every(call => call.isRepeatable)) left.destroy('was left');
    this.#scheduleFlush();
  }

  unwatch(link: Link, watch: number): void {
    if (link.isOpen && this.#lifecycle.is === 'open')
      link.write(`{"id":${this.#outbox.nextInternalId()},"op":"unwatch","watch":${watch}}\n`);
  }

  /** Closes a connection that is no longer the current one, once no reply is pending on it. */
  #closeLinkIfIdle(link: Link): void {
    if (link !== this.#link && link.inFlight.isIdle && !this.#slowLinks.has(link)) link.destroy('was left');
  }

  onClose(link: Link, closeReason: CloseReason): void {
    this.#links.delete(link);
    this.#slowLinks.delete(link);
    if (this.#lifecycle.is === 'closed') {
      if (this.#links.size === 0) this.#lifecycle.onAllLinksClosed();
      return;
    }
    const reason = describeCloseReason(closeReason);
    const unanswered = [...link.inFlight.values()];
    link.inFlight.clear();
    if (link === this.#link) {
      // Losing an established connection with no requests in flight does not count as a failure of the address.
      if (unanswered.length > 0 || !link.wasOpen)
        this.#addresses.recordFailure(link.name, reason, closeReason.code);
      this.#detachFailedLink(link, closeReason);
    }
    if (unanswered.length > 0)
      this.#monitor.reportRetry('all retryable requests', `${link.name} has not replied`);
    for (const call of unanswered) {
      if (!call.isSafe) call.unansweredBy = link.name;
      if (call.isRepeatable) this.#outbox.push(call);
      else call.fail(outcomeUnknownError(call, link.name, reason));
    }
    this.#streams.endStreamsOn(link, reason);
    this.#redialOrFailFast();
  }

  #detachFailedLink(link: Link, reason: CloseReason): void {
    this.#detachCurrentLink(this.#addresses.dialDelayMs());
    this.#monitor.reportDisconnected(link.name, reason, this.#addresses.isExhausted);
  }

  #redialOrFailFast(): void {
    // A slow lookup or handshake gets the whole timeout of a request.
    if (this.#failFast && this.#hasEveryAddressFailed && this.#slowLinks.openingSince === undefined)
      this.#failWaitingCalls();
    else this.#scheduleFlush();
  }

  #takeWaitingCalls(): Call[] {
    return [...(this.#session?.waitingCalls ?? []), ...this.#outbox.takeQueue()];
  }

  /** Every address has failed once: rejects all waiting requests. The next request begins a new round. */
  #failWaitingCalls(): void {
    for (const call of this.#takeWaitingCalls()) if (!call.isSettled) call.fail(this.#unreachableError(call));
    this.#session?.advance();
    this.#addresses.resetFailures();
    if (this.#connection.is === 'none') this.#connection = this.#dialIn(0);
  }

  #sweep(): void {
    this.#extendDeadlines();
    const now = this.#clock.now();
    for (const call of this.#outbox.takeResumed(now)) this.#enqueue(call);
    const overdueHeld = [...(this.heldWrites?.values() ?? [])].filter(
      call => !call.isSettled && call.deadline <= now,
    );
    for (const call of [...this.#outbox.overdueCalls(now), ...overdueHeld])
      if (!this.#encrypter?.isInBatch(call)) this.#failOverdueUnsent(call);
    for (const call of this.#session?.waitingCalls ?? []) this.#failIfSessionWaitOverdue(call, now);
    this.#slowLinks.deleteOverdue(now);
    this.#checkConnectTimeout(now);
    for (const link of this.#links) this.#sweepLink(link, now);
    this.#outbox.dropSettled();
    this.#session?.advance();
    if (this.#link?.isOpen) this.#verifier.pollFeatureLevel(this.#link, now);
    this.#flush();
    if (this.#outbox.isIdle && this.#isIdle()) {
      this.#sweepTimer?.stop();
      this.#sweepTimer = undefined;
    }
  }

  #isIdle(): boolean {
    if (this.#session?.isIdle === false || this.#verifier.isSurveying) return false;
    for (const link of this.#links) if (!link.isOpen || !link.inFlight.isIdle) return false;
    return true;
  }

  #checkConnectTimeout(now: number): void {
    const link = this.#link;
    if (link === undefined || link.wasOpen) return;
    const timeoutMs = link.connectTimeoutMs * this.#addresses.connectTimeoutFactor;
    if (now - link.dialledAt <= timeoutMs) return;
    const isResolving = link.resolvedAt === Number.POSITIVE_INFINITY;
    const summary = isResolving ? 'could not be resolved in time' : `did not respond within ${timeoutMs} ms`;
    this.#slowLinks.add(link, undefined);
    this.#addresses.recordFailure(link.name, summary);
    this.#detachFailedLink(link, { summary });
    this.#redialOrFailFast();
  }

  #sweepLink(link: Link, now: number): void {
    for (const [id, call] of link.inFlight) {
      const isOverdue = call.deadline + DEADLINE_GRACE_MS <= now;
      // Replies to other requests show that the node is alive, so measure the silence from the last data received.
      const silentMs = now - Math.max(call.sentAt, link.lastReceivedAt);
      const silenceTimeoutMs = this.#silenceTimeoutFor(call);
      const shouldResend = call.isRepeatable && silentMs > silenceTimeoutMs && now < call.deadline;
      if (!isOverdue && !shouldResend) continue;
      // A call that was sent just before its deadline says nothing about the node.
      const wasIgnored =
        link.lastReceivedAt < call.sentAt && silentMs > Math.min(silenceTimeoutMs, call.timeout);
      if (link === this.#link && (shouldResend || wasIgnored)) this.#leaveSilentLink(link, call, isOverdue);
      if (call === this.#slowLinks.probeOf(link)) continue;
      // Nobody needs a late reply to an overdue call, or to a question about this node unless the client may return.
      // One to a watch would open it on the old connection.
      const isObsolete = isOverdue || (call.isAboutNode && !this.#slowLinks.has(link));
      if (isObsolete || call.op === 'watch') link.inFlight.delete(id);
      else link.inFlight.markResent(id, call);
      if (call.op === 'watch') this.#slowLinks.delete(link);
      if (!call.isSafe) call.unansweredBy = link.name;
      this.#verifier.handleUnanswered(call);
      if (isOverdue) call.fail(timeoutError(call, link.name));
      else this.#outbox.push(call);
    }
    link.inFlight.pruneResent(now);
    this.#closeLinkIfIdle(link);
  }

  /**
   * The node may be hung, or the connection half-open. Tries the next address, which may be the same one. A late reply on
   * this connection is still accepted.
   */
  #leaveSilentLink(link: Link, call: Call, isOverdue: boolean): void {
    const reason = `did not respond within ${isOverdue ? call.timeout : this.#silenceTimeoutFor(call)} ms`;
    // Internal probes have short timeouts, which a mere pause can exceed, so they do not fail the address.
    if (isOverdue && !call.isInternal) this.#addresses.recordFailure(link.name, reason);
    else this.#addresses.recordSilence(link.name, reason, this.#admittedAt !== undefined);
    const { probe } = this.#verifier;
    if (this.#admittedAt === undefined && probe !== undefined) this.#slowLinks.add(link, probe);
    this.#abandonLink(link, reason);
  }

  /** How many milliseconds the node may stay silent before the request is resent. */
  #silenceTimeoutFor({ timeout }: Call): number {
    const baseTimeoutMs = Math.max(MIN_SILENCE_TIMEOUT_MS, Math.min(SILENCE_TIMEOUT_MS, timeout / 2));
    return Math.max(MIN_SILENCE_TIMEOUT_MS, Math.ceil(baseTimeoutMs * this.#addresses.silenceTimeoutFactor));
  }

  /**
   * Fails a write that is still waiting for a sequence number at its deadline, plus a grace period for a node's error.
   */
  #failIfSessionWaitOverdue(call: Call, now: number): void {
    const graceMs = this.#link?.isOpen ? DEADLINE_GRACE_MS : 0;
    if (call.isSettled || call.deadline + graceMs > now || this.#encrypter?.isInBatch(call)) return;
    const { openError } = this.#session ?? {};
    if (openError !== undefined) call.fail(errorForCall(call, openError));
    else if (this.#link?.isOpen) call.fail(errorForCall(call, timeoutError(call, this.#link.name)));
    else call.fail(this.#unreachableError(call));
  }

  #failOverdueUnsent(call: Call): void {
    if (call.lastError) call.fail(errorForCall(call, call.lastError));
    else if (this.#link?.isOpen) {
      const reason =
        this.#verifier.isVerified && !this.#encrypter?.isLoading
          ? 'is not reading requests'
          : 'does not respond';
      const message = `${this.#link.name} ${reason}: nothing was sent within ${call.timeout} ms; try again`;
      const errorContext = { op: call.op, address: this.#link.name };
      call.fail(withUncertainOutcome(call, localError('TIMEOUT', message, errorContext, { definite: true })));
    } else call.fail(this.#unreachableError(call));
  }

  #unreachableError(call: Call): ClientError {
    const errorContext = { op: call.op, address: this.address };
    const reason = this.#addresses.describeFailures();
    const details = { reason, refused: this.#addresses.hasRefusal };
    const error = localError('NODE_UNREACHABLE', `no node is reachable: ${reason}`, errorContext, details);
    return withUncertainOutcome(call, error);
  }

  #abortCall(call: Call, signal: AbortSignal): void {
    for (const link of this.#links) {
      if (link.inFlight.get(call.id) !== call) continue;
      link.inFlight.delete(call.id);
      call.fail(abortError(call, signal, true, link.name));
      this.#closeLinkIfIdle(link);
      return;
    }
    call.fail(abortError(call, signal, call.unansweredBy !== undefined, call.unansweredBy));
  }
}
