import type { Address } from '../src/wire/address.ts';
import type { Success } from '../src/wire/reply.ts';
import { AddressList, type Lookup } from './addresses.ts';
import { backoffMs } from './backoff.ts';
import { AbortSignalRegistry, Call, type Fields } from './call.ts';
import { ClusterIdentity, isSameCluster } from './cluster-identity.ts';
import {
  ClusterSurvey,
  describeClusters,
  type Sighting,
  SURVEY_TIMEOUT_MS,
  sightingOf,
  unvouchedAddresses,
  verdictOn,
} from './cluster-survey.ts';
import {
  abortError,
  type ClientError,
  clientClosedError,
  clusterReplacedError,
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
} from './errors.ts';
import type { Dial, Link, LinkOwner, Reply, Stream, StreamListener } from './link.ts';
import { ConnectionMonitor } from './monitor.ts';
import { isDiscardable, Outbox } from './outbox.ts';
import { warn } from './recipes/context.ts';
import { Session, type SessionOwner } from './session.ts';
import { Streams, type StreamsOwner } from './streams.ts';
import { clearInterval, performance, setImmediate, setInterval } from './timers.ts';

/** Milliseconds between two checks of deadlines, dials and pauses. One timer serves all of them. */
const SWEEP_INTERVAL_MS = 20;
/**
 * Milliseconds after a deadline within which the answer of the node still counts, since it says more than a timeout.
 */
const DEADLINE_GRACE_MS = 250;
/**
 * Reads are sent as soon as there are this many, so that the node can begin while the program goes on. Changes are sent
 * at the end of the turn of the event loop, since many changes together cost the log less.
 */
const READ_FLUSH_BATCH_SIZE = 64;
/**
 * Milliseconds without an answer after which a request that may be repeated is sent again, over another connection. The
 * node may hang, or a firewall may have forgotten the connection. A request with a short timeout waits for half of it,
 * but not less than the shorter time.
 */
const SILENCE_TIMEOUT_MS = 2_000;
const MIN_SILENCE_TIMEOUT_MS = 250;
/**
 * Milliseconds after which an idle connection counts as doubtful. A change that could not be repeated is then sent only
 * after the node has answered a question of the client.
 */
const IDLE_PROBE_AFTER_MS = 5_000;

/** Milliseconds until the client asks again for the level of its cluster, and the most after several times. */
const LEVEL_POLL_INTERVAL_MS = 1_000;
const MAX_LEVEL_POLL_INTERVAL_MS = 60_000;

/** The pause before the client checks again whether its addresses still lead to two clusters. */
const TWO_CLUSTERS_PAUSE_MS = 250;

/** Error codes after which the client asks another node. */
const FAILOVER_CODES: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_INITIALISED',
  'SHUTTING_DOWN',
]);

/** Errors that last until an operator acts: `init` is missing, or an address is wrong. */
const NEEDS_OPERATOR_CODES: ReadonlySet<string> = new Set(['NOT_INITIALISED', 'NODE_UNREACHABLE']);

/** The options of an exchange. */
export interface ExchangeOptions {
  /** Opens a connection, with lines or with gRPC. */
  readonly dial: Dial;
  /**
   * Rejects a request before its deadline when waiting is of little use: when every address has failed once, or when
   * only a person can correct the error.
   */
  readonly failFast: boolean;
  /** Numbers the changes in a session. `ttl`: seconds without use after which the cluster may forget the session. */
  readonly session: { readonly ttl?: number } | undefined;
  /** Looks up names; by default the system does. */
  readonly find?: Lookup;
  /** Uses the addresses in random order. */
  readonly shuffle?: boolean;
  /** Is told what happens to the connection. */
  readonly monitor?: ConnectionMonitor;
  /** Milliseconds between two checks of a node that a stream uses; 2,000 by default. */
  readonly checkEvery?: number;
}

/**
 * Sends every request, over one connection at a time, and retries it until it has a reply or its deadline has passed.
 *
 * A retry is safe in four cases: the request was never sent; a node refused it with `definite` and `retry`; it is a
 * read; or it is a change with a session number, which is applied once however often it is sent. Any other change that
 * was sent and not answered may have happened. It is not retried, since only the caller knows whether doing it twice
 * does harm.
 */
export class Exchange implements LinkOwner, SessionOwner, StreamsOwner {
  readonly #addresses: AddressList;
  readonly #dial: Dial;
  readonly #failFast: boolean;
  readonly #session: Session | undefined;
  readonly #streams: Streams;
  readonly #monitor: ConnectionMonitor;
  /** The connection that new requests use, open or still opening. */
  #link: Link | undefined;
  readonly #cluster = new ClusterIdentity();
  /** Whether the node of that connection has named its cluster, and the pending request for that. */
  #isClusterVerified = false;
  #statusProbe: Call | undefined;
  /** Whether that node has replied to a greeting, and was compared with the other addresses if that was necessary. */
  #isChecked = false;
  #survey: ClusterSurvey | undefined;
  /** Replies to reads that came before that comparison was done. */
  #unchecked: { readonly call: Call; readonly reply: Reply; readonly line: string }[] = [];
  #hasWarnedOfTwoClusters = false;
  /** The current connection, and earlier ones, which stay open until their last reply has come. */
  readonly #links = new Set<Link>();
  readonly #outbox = new Outbox();
  readonly #abortSignals = new AbortSignalRegistry((call, signal) => this.#abortCall(call, signal));
  #nextLevelPollAt = 0;
  #levelPollIntervalMs = LEVEL_POLL_INTERVAL_MS;
  #nextDialAt = 0;
  #isLookingUp = false;
  #isFlushScheduled = false;
  #sweepTimer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #closing: Promise<void> | undefined;
  #onAllLinksClosed: (() => void) | undefined;

  constructor(addresses: readonly Address[], options: ExchangeOptions) {
    const { dial, failFast, session, monitor = new ConnectionMonitor(), checkEvery } = options;
    this.#monitor = monitor;
    this.#streams = new Streams(this, checkEvery);
    this.#addresses = new AddressList(addresses, options);
    this.#dial = dial;
    this.#failFast = failFast;
    this.#session = session && new Session(this, session.ttl, this.#cluster);
  }

  /** The address that gets the requests at the moment: that of the open connection, or the next to dial. */
  get address(): string {
    return this.#link?.name ?? this.#addresses.nextName;
  }

  get clusterLevel(): number {
    return this.#cluster.level;
  }

  get clusterReplaced(): AbortSignal {
    return this.#cluster.clusterReplaced;
  }

  submit(call: Call, signal: AbortSignal | undefined): void {
    if (this.#isClosed) {
      call.fail(clientClosedError(call, undefined));
    } else if (signal?.aborted) {
      call.fail(abortError(call, signal, false, undefined));
    } else {
      if (signal) this.#abortSignals.watch(signal, call);
      this.#sweepTimer ??= setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS);
      this.#enqueue(call);
    }
  }

  open(op: string, fields: Fields, timeout: number, listener: StreamListener): Stream {
    return this.#streams.open(op, fields, timeout, listener);
  }

  /** A change waits for its session number. Everything else can be sent. */
  #enqueue(call: Call): void {
    if (this.#session !== undefined && call.needsSessionStamp && call.sessionStamp === undefined)
      this.#session.enqueue(call);
    else this.dispatch(call);
  }

  dispatch(call: Call): void {
    this.#outbox.push(call);
    if (call.isSafe && this.#outbox.size === READ_FLUSH_BATCH_SIZE) this.#flush();
    else this.#scheduleFlush();
  }

  rejectCall(call: Call, error: ClientError): void {
    call.fail(errorForCall(call, error));
  }

  /** Rejects the open requests, closes every connection, and resolves when nothing is left. */
  close(): Promise<void> {
    this.#closing ??= new Promise(resolve => {
      this.#onAllLinksClosed = resolve;
      this.#shutDown();
      if (this.#links.size === 0) resolve();
    });
    return this.#closing;
  }

  #shutDown(): void {
    this.#isClosed = true;
    clearInterval(this.#sweepTimer);
    this.#streams.shutDown();
    this.#cancelCheck();
    const unsent = [...this.#outbox.takeAll(), ...(this.#session?.waitingCalls ?? [])];
    for (const call of unsent) if (!call.isSettled) call.fail(clientClosedError(call, call.unansweredBy));
    for (const link of this.#links) {
      for (const call of link.inFlight.values()) call.fail(clientClosedError(call, link.name));
      link.inFlight.clear();
      link.destroy('was left');
    }
  }

  /** Sends all requests of a turn of the event loop in one write, or in a few. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#outbox.isEmpty || this.#isClosed) return;
    const link = this.#link;
    if (link === undefined) this.#dialWhenDue(performance.now());
    else if (link.isOpen && this.#ensureVerified(link)) this.#outbox.sendTo(link);
  }

  /**
   * Whether a node may get the waiting requests. The client first asks each node which cluster it belongs to. A
   * request that contains revisions, leases or a session waits for the answer, since the cluster may have been
   * replaced. Other requests leave together with the question. An exception are changes that could not be repeated: they
   * wait until the node has answered. The client asks again before such a change if the connection was idle, since it
   * may be dead by now.
   */
  #ensureVerified(link: Link): boolean {
    if (this.#survey !== undefined) return false;
    const mayBeDead =
      link.lastReceivedAt === 0 || performance.now() - link.lastReceivedAt > IDLE_PROBE_AFTER_MS;
    if (this.#isClusterVerified && (!mayBeDead || this.#outbox.isRepeatable)) return true;
    this.#isClusterVerified = false;
    if (this.#statusProbe === undefined) this.#sendStatusProbe(link);
    if (this.#cluster.isKnown && !this.#outbox.isClusterIndependent) return false;
    if (this.#awaitsCheck && !this.#outbox.isDiscardable) return false;
    return !mayBeDead || this.#outbox.isRepeatable;
  }

  #sendStatusProbe(link: Link): void {
    // The requests that wait for the reply leave a silent node as early as they would on their own.
    const waiting = this.#awaitsCheck ? this.#outbox.calls : [];
    const timeout = waiting.reduce((least, call) => Math.min(least, call.timeout), SILENCE_TIMEOUT_MS);
    this.#statusProbe = new Call(
      { op: 'status', fields: {}, timeout, isOwn: true },
      () => {},
      () => {},
    );
    this.#outbox.sendImmediately(this.#statusProbe, link);
  }

  /** A program that began together with its cluster, or before an upgrade, would otherwise never learn the new level. */
  #pollFeatureLevel(now: number): void {
    const link = this.#link;
    if (!this.#cluster.canLevelRise || now < this.#nextLevelPollAt || this.#statusProbe !== undefined) return;
    if (link === undefined || !link.isOpen || !this.#isClusterVerified) return;
    this.#nextLevelPollAt = now + this.#levelPollIntervalMs;
    this.#levelPollIntervalMs = Math.min(2 * this.#levelPollIntervalMs, MAX_LEVEL_POLL_INTERVAL_MS);
    this.#sendStatusProbe(link);
  }

  /** Whether the current connection may lead to one of two clusters. */
  get #awaitsCheck(): boolean {
    return this.#survey !== undefined || (!this.#isChecked && !this.#addresses.hasSingleAddress);
  }

  /** Before the client adopts a cluster, it checks that its other addresses do not lead to a second one. */
  #checkCluster(link: Link, status: Reply): void {
    const own = sightingOf(link.name, status);
    const known = this.#cluster.current;
    if (own === undefined || (known !== undefined && isSameCluster(known, own))) {
      this.#handleStatusReply(link, status);
      return;
    }
    const others =
      known === undefined
        ? unvouchedAddresses(this.#addresses, link.name, status)
        : this.#addresses.except([link.name]);
    if (others.length === 0) {
      this.#handleStatusReply(link, status);
      return;
    }
    // A silent address must not use up a short timeout. But the time that a call has left does not count: after an
    // outage one is always about to expire, and the survey would end before any address could reply.
    const timeoutMs = [...this.#outbox.calls, ...link.inFlight.values()].reduce(
      (least, { timeout }) => Math.min(least, timeout / 2),
      SURVEY_TIMEOUT_MS,
    );
    this.#survey = new ClusterSurvey(others, this.#dial, Math.ceil(timeoutMs), sightings =>
      this.#surveyed(link, status, own, sightings),
    );
  }

  #surveyed(link: Link, status: Reply, own: Sighting, sightings: readonly Sighting[]): void {
    this.#survey = undefined;
    const verdict = verdictOn(own, sightings, this.#cluster.current);
    if (verdict.kind === 'proceed') {
      this.#handleStatusReply(link, status);
      return;
    }
    const message = `${describeClusters(own, verdict.other)}; list the nodes of one cluster only, and run raftline status with each address to compare them`;
    if (verdict.kind !== 'reject' && !this.#hasWarnedOfTwoClusters) {
      this.#hasWarnedOfTwoClusters = true;
      warn(message);
    }
    if (verdict.kind === 'warn') {
      this.#handleStatusReply(link, status);
      return;
    }
    const reason = 'belongs to a second cluster';
    this.#abandonLink(link, reason);
    link.destroy(reason);
    if (verdict.kind === 'return') {
      this.#addresses.preferLeader(verdict.other.address);
      this.#scheduleFlush();
      return;
    }
    this.#nextDialAt = performance.now() + TWO_CLUSTERS_PAUSE_MS;
    const details = { addresses: [own.address, verdict.other.address] };
    const waiting = [
      ...(this.#session?.waitingCalls ?? []),
      ...this.#outbox.takeQueue(),
      ...link.inFlight.values(),
    ];
    for (const call of waiting) {
      if (call.isSettled) continue;
      if (!call.isSafe && link.inFlight.get(call.id) === call) call.unansweredBy = link.name;
      const error = localError('CLUSTER_MISMATCH', message, { op: call.op, address: link.name }, details);
      call.fail(withUncertainOutcome(call, error));
    }
    link.inFlight.clear();
    this.#session?.advance();
  }

  /** The check of the current connection will not finish. The reads whose replies waited for it are sent again. */
  #cancelCheck(): void {
    this.#survey?.cancel();
    this.#survey = undefined;
    for (const { call } of this.#unchecked.splice(0)) this.#outbox.push(call);
  }

  /** A node has named its cluster, or has refused to answer. */
  #handleStatusReply(link: Link, reply: Reply): void {
    this.#statusProbe = undefined;
    this.#isChecked = true;
    const isRetryable = !reply.ok && (reply.error as { retry?: unknown } | null)?.retry === true;
    const isSameCluster = reply.ok ? this.#cluster.observeStatus(reply) : isRetryable ? undefined : true;
    this.#isClusterVerified = isSameCluster !== undefined;
    if (isSameCluster !== undefined && link === this.#link) this.#monitor.reportConnected(link.name);
    if (isSameCluster === false) this.#handleClusterReplaced(link);
    const isUninitialised = reply.ok && reply.role === 'uninitialised';
    if (isSameCluster === undefined && this.#cluster.isKnown)
      this.#rejectClusterBoundCalls(link, isUninitialised);
    for (const { call, reply, line } of this.#unchecked.splice(0))
      if (!call.isSettled) this.onReply(link, call, reply, line);
    this.#scheduleFlush();
  }

  /** A node that does not know its cluster yet may become part of another one. */
  #rejectClusterBoundCalls(link: Link, isUninitialised: boolean): void {
    for (const call of this.#outbox.takeQueue()) {
      if (call.isSettled) continue;
      if (!call.isClusterBound) {
        this.#outbox.push(call);
        continue;
      }
      call.attempts += 1; // so that it is tried in ever longer steps
      this.#handleErrorReply(link, call, noClusterError(call, link.name, isUninitialised));
    }
  }

  /**
   * Another cluster answers now. Requests that contain revisions, leases or a session of the earlier cluster fail.
   * The session is forgotten, streams end, and the holders of leases are told.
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
      // The new cluster can grant a lease as well.
      if (call.op === 'grant') call.resetSession();
      if (call.isClusterBound || !(call.isSafe || call.unansweredBy === undefined))
        call.fail(staleClusterError(call, link.name));
      else this.#enqueue(call);
    }
    this.#cluster.markReplaced(clusterReplacedError('status', link.name));
  }

  #dialWhenDue(now: number): void {
    if (now < this.#nextDialAt || this.#isLookingUp) return;
    const lookup = this.#addresses.resolveIfStale();
    if (lookup !== undefined) {
      this.#isLookingUp = true;
      void lookup.then(() => {
        this.#isLookingUp = false;
        this.#flush();
      });
      return;
    }
    this.#link = this.#dial(this.#addresses.next, this);
    this.#links.add(this.#link);
    this.#monitor.reportDial(this.#link.name);
  }

  onOpen(link: Link): void {
    if (link === this.#link) this.#flush();
  }

  onDrain(link: Link): void {
    if (link === this.#link) this.#flush();
  }

  onReply(link: Link, call: Call, reply: Reply, line: string): void {
    this.#addresses.recordReply();
    if (call === this.#statusProbe) this.#checkCluster(link, reply);
    else if (reply.ok && link === this.#link && this.#awaitsCheck && isDiscardable(call))
      this.#unchecked.push({ call, reply, line });
    else if (!reply.ok)
      this.#handleErrorReply(
        link,
        call,
        withTotalTimeout(call, replyError(reply.error, call.op, link.name, line)),
      );
    else {
      if (call.attempts > 1) this.#removeFromInFlight(call);
      call.succeed(reply as Success, line);
      this.#streams.handleAccepted(link, call, reply as Success);
    }
    this.#session?.advance();
    this.#closeLinkIfIdle(link);
  }

  /** A call is settled. Another node may have got it, too, and its answer no longer counts. */
  #removeFromInFlight(call: Call): void {
    for (const { inFlight } of this.#links) if (inFlight.get(call.id) === call) inFlight.delete(call.id);
  }

  #handleErrorReply(link: Link, call: Call, error: ClientError): void {
    const leader = error.failure.leader as { address?: unknown } | null | undefined;
    const shouldFailOver = FAILOVER_CODES.has(error.code) || leader === null || isConnectionLimit(error);
    if (link === this.#link && shouldFailOver) {
      const hasLeaderHint = typeof leader?.address === 'string';
      if (hasLeaderHint) this.#addresses.preferLeader(leader.address as string);
      else this.#addresses.advance();
      // Behind a load balancer, another connection to the same address may lead to another node.
      if (!hasLeaderHint || this.#addresses.nextName !== link.name)
        this.#abandonLink(link, `answered ${error.code}`);
    }
    if (!error.definite && !call.isSafe) call.unansweredBy = link.name;
    const isSessionRenewed = error.code === 'SESSION_EXPIRED' && this.#resetExpiredSession(call);
    const now = performance.now();
    // After the first such answer the client retries at once, and after later ones with longer and longer pauses.
    const retriesAtOnce = call.attempts === 1 && (isSessionRenewed || error.code === 'NOT_LEADER');
    // A node that has got too many requests from this user says when to come back.
    const { wait: retryAfterMs = 0 } = error.failure as { readonly wait?: number };
    const delayMs = retriesAtOnce ? 0 : Math.max(retryAfterMs, backoffMs(call.attempts));
    const mayRetry = isSessionRenewed || (error.retry && (error.definite || call.isRepeatable));
    // The callers can go on without the answer to the client's own question.
    const shouldGiveUp = !mayRetry || (call.isOwn && isQuotaExceeded(error)) || this.needsOperator(error);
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

  /** Whether to report an error now instead of retrying until the deadline. */
  needsOperator({ code }: ClientError): boolean {
    const mayBeElsewhere = code === 'NOT_INITIALISED' && !this.#addresses.hasSingleAddress;
    return this.#failFast && NEEDS_OPERATOR_CODES.has(code) && !mayBeElsewhere;
  }

  /**
   * The session is forgotten. A change that was never sent, or always answered, was not applied, and gets a new
   * number.
   */
  #resetExpiredSession(call: Call): boolean {
    if (call.sessionStamp === undefined) return false;
    this.#session?.handleExpired(call.sessionStamp.session);
    if (call.unansweredBy !== undefined) return false;
    call.sessionStamp = undefined;
    return true;
  }

  /** Changes to another connection. Replies may still come on this one, but its streams continue elsewhere. */
  #abandonLink(link: Link, reason: string): void {
    this.#monitor.reportDisconnected(link.name, reason);
    this.#detachCurrentLink();
    this.#streams.endStreamsOn(link, reason);
  }

  /** The next connection may be to a node of another stage, or of another cluster. */
  #detachCurrentLink(): void {
    this.#link = undefined;
    this.#isClusterVerified = false;
    this.#isChecked = false;
    this.#cancelCheck();
    // The next connection has a question of its own.
    this.#statusProbe?.succeed({ ok: true, rev: 0 }, '');
    this.#statusProbe = undefined;
    this.#session?.handleDisconnect();
  }

  switchNode(reason: string): void {
    const link = this.#link;
    if (link === undefined) return;
    this.#addresses.advance();
    this.#abandonLink(link, reason);
    this.#closeLinkIfIdle(link);
  }

  unwatch(link: Link, watch: number): void {
    if (link.isOpen && !this.#isClosed)
      link.write(`{"id":${this.#outbox.nextInternalId()},"op":"unwatch","watch":${watch}}\n`);
  }

  /** Closes an earlier connection when its last reply has come. */
  #closeLinkIfIdle(link: Link): void {
    if (link !== this.#link && link.inFlight.isIdle) link.destroy('was left');
  }

  onClose(link: Link, reason: string): void {
    this.#links.delete(link);
    if (this.#isClosed) {
      if (this.#links.size === 0) this.#onAllLinksClosed?.();
      return;
    }
    const unanswered = [...link.inFlight.values()];
    link.inFlight.clear();
    if (link === this.#link) {
      this.#detachCurrentLink();
      // If a node closes a connection without open requests, that is not a failure.
      if (unanswered.length > 0 || !link.wasOpen) this.#addresses.recordFailure(link.name, reason);
      this.#nextDialAt = performance.now() + this.#addresses.dialDelayMs();
      this.#monitor.reportDisconnected(link.name, reason, this.#addresses.isExhausted);
    }
    if (unanswered.length > 0)
      this.#monitor.reportRetry('each pending request that may be repeated', `${link.name} has not answered`);
    for (const call of unanswered) {
      if (!call.isSafe) call.unansweredBy = link.name;
      if (call.isRepeatable) this.#outbox.push(call);
      else call.fail(outcomeUnknownError(call, link.name, reason));
    }
    this.#streams.endStreamsOn(link, reason);
    if (this.#failFast && this.#addresses.isExhausted) this.#failWaitingCalls();
    else this.#scheduleFlush();
  }

  /** Every address has failed once: rejects all waiting requests. The next request begins a new round. */
  #failWaitingCalls(): void {
    const waiting = [...(this.#session?.waitingCalls ?? []), ...this.#outbox.takeQueue()];
    for (const call of waiting) if (!call.isSettled) call.fail(this.#unreachableError(call));
    this.#session?.advance();
    this.#addresses.resetFailures();
    this.#nextDialAt = 0;
  }

  #sweep(): void {
    const now = performance.now();
    for (const call of this.#outbox.takeResumed(now)) this.#enqueue(call);
    for (const call of this.#outbox.overdueCalls(now)) this.#failOverdueUnsent(call);
    for (const call of this.#session?.waitingCalls ?? []) this.#sweepAwaitingSession(call, now);
    for (const link of this.#links) this.#sweepLink(link, now);
    this.#outbox.dropSettled();
    this.#session?.advance();
    this.#pollFeatureLevel(now);
    this.#flush();
    if (this.#outbox.isIdle && this.#isIdle()) {
      clearInterval(this.#sweepTimer);
      this.#sweepTimer = undefined;
    }
  }

  #isIdle(): boolean {
    if (this.#session?.isIdle === false || this.#survey !== undefined) return false;
    for (const link of this.#links) if (!link.isOpen || !link.inFlight.isIdle) return false;
    return true;
  }

  #sweepLink(link: Link, now: number): void {
    const connectTimeoutMs = link.connectTimeoutMs * this.#addresses.connectTimeoutFactor;
    if (!link.isOpen && now - link.dialledAt > connectTimeoutMs)
      link.destroy(`did not answer within ${connectTimeoutMs} ms`);
    for (const [id, call] of link.inFlight) {
      const isOverdue = call.deadline + DEADLINE_GRACE_MS <= now;
      // The node may have answered other requests after this one was sent.
      const silentMs = now - Math.max(call.sentAt, link.lastReceivedAt);
      const silenceTimeoutMs = this.#silenceTimeoutFor(call);
      const shouldResend = call.isRepeatable && silentMs > silenceTimeoutMs && now < call.deadline;
      if (!isOverdue && !shouldResend) continue;
      if (link === this.#link && (shouldResend || link.lastReceivedAt < call.sentAt)) {
        // The node has sent nothing for so long that it may hang, or that the connection may be dead although it looks
        // open. The next address is asked, which may be the same one. An answer on this connection still counts.
        const reason = `did not answer within ${isOverdue ? call.timeout : silenceTimeoutMs} ms`;
        // The node may be paused. The client's own short questions do not decide that it has failed.
        if (isOverdue && !call.isOwn) this.#addresses.recordFailure(link.name, reason);
        else this.#addresses.recordSilence(link.name, reason);
        this.#abandonLink(link, reason);
      }
      // A late answer would begin a watch on the earlier connection.
      if (isOverdue || call.isOwn || call.op === 'watch') link.inFlight.delete(id);
      else link.inFlight.markResent(id, call);
      if (!call.isSafe) call.unansweredBy = link.name;
      if (call === this.#statusProbe) {
        this.#statusProbe = undefined;
        this.#cancelCheck();
      }
      if (isOverdue) call.fail(timeoutError(call, link.name));
      else this.#outbox.push(call);
    }
    link.inFlight.pruneResent(now);
    this.#closeLinkIfIdle(link);
  }

  /** Milliseconds that the node may be silent before a request is sent again. */
  #silenceTimeoutFor({ timeout }: Call): number {
    const baseTimeoutMs = Math.max(MIN_SILENCE_TIMEOUT_MS, Math.min(SILENCE_TIMEOUT_MS, timeout / 2));
    return Math.ceil(baseTimeoutMs * this.#addresses.silenceTimeoutFactor);
  }

  /**
   * A change that waits for its session number also has some time after the deadline, since the node may still say
   * why.
   */
  #sweepAwaitingSession(call: Call, now: number): void {
    const graceMs = this.#link?.isOpen ? DEADLINE_GRACE_MS : 0;
    if (call.isSettled || call.deadline + graceMs > now) return;
    const { openError } = this.#session ?? {};
    if (openError !== undefined) call.fail(errorForCall(call, openError));
    else if (this.#link?.isOpen) call.fail(errorForCall(call, timeoutError(call, this.#link.name)));
    else call.fail(this.#unreachableError(call));
  }

  #failOverdueUnsent(call: Call): void {
    if (call.lastError) call.fail(errorForCall(call, call.lastError));
    else if (this.#link?.isOpen) {
      const reason = this.#isClusterVerified ? 'takes no more requests' : 'does not answer';
      const message = `${this.#link.name} ${reason}: nothing was sent within ${call.timeout} ms; try again`;
      const errorContext = { op: call.op, address: this.#link.name };
      call.fail(withUncertainOutcome(call, localError('TIMEOUT', message, errorContext, { definite: true })));
    } else call.fail(this.#unreachableError(call));
  }

  #unreachableError(call: Call): ClientError {
    const errorContext = { op: call.op, address: this.address };
    const error = localError(
      'NODE_UNREACHABLE',
      `no node answers: ${this.#addresses.describeFailures()}`,
      errorContext,
    );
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
