import type { Address } from '../src/wire/address.ts';
import type { Success } from '../src/wire/reply.ts';
import { AddressList, type Lookup } from './addresses.ts';
import { backOff } from './back-off.ts';
import { Call, type Fields, Signals } from './call.ts';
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
  aborted,
  type ClientError,
  closed,
  inFull,
  isConnectionLimit,
  isOutOfRoom,
  localError,
  otherCluster,
  outcomeUnknown,
  overdue,
  refusedFor,
  replaced,
  replyError,
  uncertain,
  withoutCluster,
} from './errors.ts';
import type { Dial, Link, LinkOwner, Reply, Stream, StreamListener } from './link.ts';
import { Monitor } from './monitor.ts';
import { isDiscardable, Outbox } from './outbox.ts';
import { warn } from './recipes/context.ts';
import { Session, type SessionOwner } from './session.ts';
import { Streams, type StreamsOwner } from './streams.ts';
import { clearInterval, performance, setImmediate, setInterval } from './timers.ts';

/** Milliseconds between two checks of deadlines, dials and pauses. One timer serves all of them. */
const SWEEP = 20;
/**
 * Milliseconds after a deadline within which the answer of the node still counts, since it says more than a timeout.
 */
const GRACE = 250;
/**
 * Reads are sent as soon as there are this many, so that the node can begin while the program goes on. Changes are sent
 * at the end of the turn of the event loop, since many changes together cost the log less.
 */
const PIECE = 64;
/**
 * Milliseconds without an answer after which a request that may be repeated is sent again, over another connection. The
 * node may hang, or a firewall may have forgotten the connection. A request with a short timeout waits for half of it,
 * but not less than the shorter time.
 */
const SILENCE = 2_000;
const SHORTEST_SILENCE = 250;
/**
 * Milliseconds after which an idle connection counts as doubtful. A change that could not be repeated is then sent only
 * after the node has answered a question of the client.
 */
const IDLE = 5_000;

/** Milliseconds until the client asks again for the level of its cluster, and the most after several times. */
const ASK_LEVEL = 1_000;
const MOST_ASK_LEVEL = 60_000;

/** The pause before the client checks again whether its addresses still lead to two clusters. */
const TWO_CLUSTERS_PAUSE_MS = 250;

/** Error codes after which the client asks another node. */
const ASK_ANOTHER: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_INITIALISED',
  'SHUTTING_DOWN',
]);

/** Errors that last until an operator acts: `init` is missing, or an address is wrong. */
const NEEDS_OPERATOR: ReadonlySet<string> = new Set(['NOT_INITIALISED', 'NODE_UNREACHABLE']);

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
  readonly monitor?: Monitor;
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
  readonly #monitor: Monitor;
  /** The connection that new requests use, open or still opening. */
  #link: Link | undefined;
  readonly #cluster = new ClusterIdentity();
  /** Whether the node of that connection has named its cluster, and the pending request for that. */
  #isGreeted = false;
  #greeting: Call | undefined;
  /** Whether that node has replied to a greeting, and was compared with the other addresses if that was necessary. */
  #isChecked = false;
  #survey: ClusterSurvey | undefined;
  /** Replies to reads that came before that comparison was done. */
  #unchecked: { readonly call: Call; readonly reply: Reply; readonly line: string }[] = [];
  #hasWarnedOfTwoClusters = false;
  /** The current connection, and earlier ones, which stay open until their last reply has come. */
  readonly #links = new Set<Link>();
  readonly #outbox = new Outbox();
  readonly #signals = new Signals((call, signal) => this.#abort(call, signal));
  #askLevelAt = 0;
  #askLevelPause = ASK_LEVEL;
  #dialAt = 0;
  #isLookingUp = false;
  #isFlushPlanned = false;
  #sweeper: NodeJS.Timeout | undefined;
  #isClosed = false;
  #closing: Promise<void> | undefined;
  #lastClosed: (() => void) | undefined;

  constructor(addresses: readonly Address[], options: ExchangeOptions) {
    const { dial, failFast, session, monitor = new Monitor(), checkEvery } = options;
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
      call.fail(closed(call, undefined));
    } else if (signal?.aborted) {
      call.fail(aborted(call, signal, false, undefined));
    } else {
      if (signal) this.#signals.watch(signal, call);
      this.#sweeper ??= setInterval(() => this.#sweep(), SWEEP);
      this.#enqueue(call);
    }
  }

  open(op: string, fields: Fields, timeout: number, listener: StreamListener): Stream {
    return this.#streams.open(op, fields, timeout, listener);
  }

  /** A change waits for its session number. Everything else can be sent. */
  #enqueue(call: Call): void {
    if (this.#session !== undefined && call.takesSession && call.once === undefined) this.#session.take(call);
    else this.release(call);
  }

  release(call: Call): void {
    this.#outbox.push(call);
    if (call.isSafe && this.#outbox.size === PIECE) this.#flush();
    else this.#planFlush();
  }

  refuse(call: Call, error: ClientError): void {
    call.fail(refusedFor(call, error));
  }

  /** Rejects the open requests, closes every connection, and resolves when nothing is left. */
  close(): Promise<void> {
    this.#closing ??= new Promise(resolve => {
      this.#lastClosed = resolve;
      this.#shutDown();
      if (this.#links.size === 0) resolve();
    });
    return this.#closing;
  }

  #shutDown(): void {
    this.#isClosed = true;
    clearInterval(this.#sweeper);
    this.#streams.shutDown();
    this.#cancelCheck();
    const unsent = [...this.#outbox.takeAll(), ...(this.#session?.held ?? [])];
    for (const call of unsent) if (!call.isSettled) call.fail(closed(call, call.unansweredBy));
    for (const link of this.#links) {
      for (const call of link.inFlight.values()) call.fail(closed(call, link.name));
      link.inFlight.clear();
      link.destroy('was left');
    }
  }

  /** Sends all requests of a turn of the event loop in one write, or in a few. */
  #planFlush(): void {
    if (this.#isFlushPlanned) return;
    this.#isFlushPlanned = true;
    setImmediate(() => {
      this.#isFlushPlanned = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#outbox.isEmpty || this.#isClosed) return;
    const link = this.#link;
    if (link === undefined) this.#dialWhenDue(performance.now());
    else if (link.isOpen && this.#isTrusted(link)) this.#outbox.sendTo(link);
  }

  /**
   * Whether a node may get the waiting requests. The client first asks each node which cluster it belongs to. A
   * request that contains revisions, leases or a session waits for the answer, since the cluster may have been
   * replaced. Other requests leave together with the question. An exception are changes that could not be repeated: they
   * wait until the node has answered. The client asks again before such a change if the connection was idle, since it
   * may be dead by now.
   */
  #isTrusted(link: Link): boolean {
    if (this.#survey !== undefined) return false;
    const mayBeDead = link.heardAt === 0 || performance.now() - link.heardAt > IDLE;
    if (this.#isGreeted && (!mayBeDead || this.#outbox.isRepeatable)) return true;
    this.#isGreeted = false;
    if (this.#greeting === undefined) this.#greet(link);
    if (this.#cluster.isKnown && !this.#outbox.isUnbound) return false;
    if (this.#awaitsCheck && !this.#outbox.isDiscardable) return false;
    return !mayBeDead || this.#outbox.isRepeatable;
  }

  #greet(link: Link): void {
    // The requests that wait for the reply leave a silent node as early as they would on their own.
    const waiting = this.#awaitsCheck ? this.#outbox.calls : [];
    const timeout = waiting.reduce((least, call) => Math.min(least, call.timeout), SILENCE);
    this.#greeting = new Call(
      { op: 'status', fields: {}, timeout, isOwn: true },
      () => {},
      () => {},
    );
    this.#outbox.sendOne(this.#greeting, link);
  }

  /** A program that began together with its cluster, or before an upgrade, would otherwise never learn the new level. */
  #askLevel(now: number): void {
    const link = this.#link;
    if (!this.#cluster.mayRise || now < this.#askLevelAt || this.#greeting !== undefined) return;
    if (link === undefined || !link.isOpen || !this.#isGreeted) return;
    this.#askLevelAt = now + this.#askLevelPause;
    this.#askLevelPause = Math.min(2 * this.#askLevelPause, MOST_ASK_LEVEL);
    this.#greet(link);
  }

  /** Whether the current connection may lead to one of two clusters. */
  get #awaitsCheck(): boolean {
    return this.#survey !== undefined || (!this.#isChecked && !this.#addresses.isAlone);
  }

  /** Before the client adopts a cluster, it checks that its other addresses do not lead to a second one. */
  #checkCluster(link: Link, status: Reply): void {
    const own = sightingOf(link.name, status);
    const known = this.#cluster.current;
    if (own === undefined || (known !== undefined && isSameCluster(known, own))) {
      this.#greeted(link, status);
      return;
    }
    const others =
      known === undefined
        ? unvouchedAddresses(this.#addresses, link.name, status)
        : this.#addresses.except([link.name]);
    if (others.length === 0) {
      this.#greeted(link, status);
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
      this.#greeted(link, status);
      return;
    }
    const message = `${describeClusters(own, verdict.other)}; list the nodes of one cluster only, and run raftline status with each address to compare them`;
    if (verdict.kind !== 'reject' && !this.#hasWarnedOfTwoClusters) {
      this.#hasWarnedOfTwoClusters = true;
      warn(message);
    }
    if (verdict.kind === 'warn') {
      this.#greeted(link, status);
      return;
    }
    const why = 'belongs to a second cluster';
    this.#leave(link, why);
    link.destroy(why);
    if (verdict.kind === 'return') {
      this.#addresses.prefer(verdict.other.address);
      this.#planFlush();
      return;
    }
    this.#dialAt = performance.now() + TWO_CLUSTERS_PAUSE_MS;
    const details = { addresses: [own.address, verdict.other.address] };
    const waiting = [...(this.#session?.held ?? []), ...this.#outbox.takeQueue(), ...link.inFlight.values()];
    for (const call of waiting) {
      if (call.isSettled) continue;
      if (!call.isSafe && link.inFlight.get(call.id) === call) call.unansweredBy = link.name;
      const error = localError('CLUSTER_MISMATCH', message, { op: call.op, address: link.name }, details);
      call.fail(uncertain(call, error));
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
  #greeted(link: Link, reply: Reply): void {
    this.#greeting = undefined;
    this.#isChecked = true;
    const mayTellLater = !reply.ok && (reply.error as { retry?: unknown } | null)?.retry === true;
    const isSame = reply.ok ? this.#cluster.hear(reply) : mayTellLater ? undefined : true;
    this.#isGreeted = isSame !== undefined;
    if (isSame !== undefined && link === this.#link) this.#monitor.connected(link.name);
    if (isSame === false) this.#replaced(link);
    const isWaiting = reply.ok && reply.role === 'uninitialised';
    if (isSame === undefined && this.#cluster.isKnown) this.#refuseBound(link, isWaiting);
    for (const { call, reply, line } of this.#unchecked.splice(0))
      if (!call.isSettled) this.replied(link, call, reply, line);
    this.#planFlush();
  }

  /** A node that does not know its cluster yet may become part of another one. */
  #refuseBound(link: Link, isWaiting: boolean): void {
    for (const call of this.#outbox.takeQueue()) {
      if (call.isSettled) continue;
      if (!call.isBound) {
        this.#outbox.push(call);
        continue;
      }
      call.attempts += 1; // so that it is tried in ever longer steps
      this.#refused(link, call, withoutCluster(call, link.name, isWaiting));
    }
  }

  /**
   * Another cluster answers now. Requests that contain revisions, leases or a session of the earlier cluster fail.
   * The session is forgotten, streams end, and the holders of leases are told.
   */
  #replaced(link: Link): void {
    const why = 'belongs to a cluster that was replaced';
    const open = this.#outbox.takeAll();
    for (const other of this.#links) {
      if (other === link) continue;
      for (const call of other.inFlight.values()) {
        if (!call.isSafe) call.unansweredBy = other.name;
        open.push(call);
      }
      other.inFlight.clear();
      this.#streams.leave(other, why);
      other.destroy(why);
    }
    this.#session?.forget();
    for (const call of this.#session?.held ?? [])
      if (call.isBound && !call.isSettled) call.fail(replaced(call, link.name));
    for (const call of open) {
      if (call.isSettled) continue;
      // The new cluster can grant a lease as well.
      if (call.op === 'grant') call.resetSession();
      if (call.isBound || !(call.isSafe || call.unansweredBy === undefined))
        call.fail(replaced(call, link.name));
      else this.#enqueue(call);
    }
    this.#cluster.replaced(otherCluster('status', link.name));
  }

  #dialWhenDue(now: number): void {
    if (now < this.#dialAt || this.#isLookingUp) return;
    const lookedUp = this.#addresses.lookUp();
    if (lookedUp !== undefined) {
      this.#isLookingUp = true;
      void lookedUp.then(() => {
        this.#isLookingUp = false;
        this.#flush();
      });
      return;
    }
    this.#link = this.#dial(this.#addresses.next, this);
    this.#links.add(this.#link);
    this.#monitor.dials(this.#link.name);
  }

  opened(link: Link): void {
    if (link === this.#link) this.#flush();
  }

  drained(link: Link): void {
    if (link === this.#link) this.#flush();
  }

  replied(link: Link, call: Call, reply: Reply, line: string): void {
    this.#addresses.answered();
    if (call === this.#greeting) this.#checkCluster(link, reply);
    else if (reply.ok && link === this.#link && this.#awaitsCheck && isDiscardable(call))
      this.#unchecked.push({ call, reply, line });
    else if (!reply.ok)
      this.#refused(link, call, inFull(call, replyError(reply.error, call.op, link.name, line)));
    else {
      if (call.attempts > 1) this.#forget(call);
      call.succeed(reply as Success, line);
      this.#streams.agreed(link, call, reply as Success);
    }
    this.#session?.advance();
    this.#leaveIfIdle(link);
  }

  /** A call is settled. Another node may have got it, too, and its answer no longer counts. */
  #forget(call: Call): void {
    for (const { inFlight } of this.#links) if (inFlight.get(call.id) === call) inFlight.delete(call.id);
  }

  #refused(link: Link, call: Call, error: ClientError): void {
    const leader = error.failure.leader as { address?: unknown } | null | undefined;
    const isUseless = ASK_ANOTHER.has(error.code) || leader === null || isConnectionLimit(error);
    if (link === this.#link && isUseless) {
      const isNamed = typeof leader?.address === 'string';
      if (isNamed) this.#addresses.prefer(leader.address as string);
      else this.#addresses.advance();
      // Behind a load balancer, another connection to the same address may lead to another node.
      if (!isNamed || this.#addresses.nextName !== link.name) this.#leave(link, `answered ${error.code}`);
    }
    if (!error.definite && !call.isSafe) call.unansweredBy = link.name;
    const isRenewed = error.code === 'SESSION_EXPIRED' && this.#renumber(call);
    const now = performance.now();
    // After the first such answer the client retries at once, and after later ones with longer and longer pauses.
    const isFirst = call.attempts === 1 && (isRenewed || error.code === 'NOT_LEADER');
    // A node that has got too many requests from this user says when to come back.
    const { wait: told = 0 } = error.failure as { readonly wait?: number };
    const wait = isFirst ? 0 : Math.max(told, backOff(call.attempts));
    const mayRetry = isRenewed || (error.retry && (error.definite || call.isRepeatable));
    // The callers can go on without the answer to the client's own question.
    const isVain = !mayRetry || (call.isOwn && isOutOfRoom(error)) || this.needsOperator(error);
    if (isVain || now + wait >= call.deadline) {
      call.fail(call.unansweredBy === undefined ? error : uncertain(call, error));
      return;
    }
    call.lastError = error;
    call.notBefore = now + wait;
    this.#monitor.retries(call.op, `${link.name} answered ${error.code}`, wait);
    if (wait > 0) this.#outbox.pause(call);
    else this.#enqueue(call);
  }

  /** Whether to report an error now instead of retrying until the deadline. */
  needsOperator({ code }: ClientError): boolean {
    const mayBeElsewhere = code === 'NOT_INITIALISED' && !this.#addresses.isAlone;
    return this.#failFast && NEEDS_OPERATOR.has(code) && !mayBeElsewhere;
  }

  /**
   * The session is forgotten. A change that was never sent, or always answered, was not applied, and gets a new
   * number.
   */
  #renumber(call: Call): boolean {
    if (call.once === undefined) return false;
    this.#session?.expired(call.once.session);
    if (call.unansweredBy !== undefined) return false;
    call.once = undefined;
    return true;
  }

  /** Changes to another connection. Replies may still come on this one, but its streams continue elsewhere. */
  #leave(link: Link, why: string): void {
    this.#monitor.left(link.name, why);
    this.#unlink();
    this.#streams.leave(link, why);
  }

  /** The next connection may be to a node of another stage, or of another cluster. */
  #unlink(): void {
    this.#link = undefined;
    this.#isGreeted = false;
    this.#isChecked = false;
    this.#cancelCheck();
    // The next connection has a question of its own.
    this.#greeting?.succeed({ ok: true, rev: 0 }, '');
    this.#greeting = undefined;
    this.#session?.disconnected();
  }

  switchNode(why: string): void {
    const link = this.#link;
    if (link === undefined) return;
    this.#addresses.advance();
    this.#leave(link, why);
    this.#leaveIfIdle(link);
  }

  unwatch(link: Link, watch: number): void {
    if (link.isOpen && !this.#isClosed)
      link.write(`{"id":${this.#outbox.ownId()},"op":"unwatch","watch":${watch}}\n`);
  }

  /** Closes an earlier connection when its last reply has come. */
  #leaveIfIdle(link: Link): void {
    if (link !== this.#link && link.inFlight.isIdle) link.destroy('was left');
  }

  lost(link: Link, why: string): void {
    this.#links.delete(link);
    if (this.#isClosed) {
      if (this.#links.size === 0) this.#lastClosed?.();
      return;
    }
    const unanswered = [...link.inFlight.values()];
    link.inFlight.clear();
    if (link === this.#link) {
      this.#unlink();
      // If a node closes a connection without open requests, that is not a failure.
      if (unanswered.length > 0 || !link.wasOpen) this.#addresses.failed(link.name, why);
      this.#dialAt = performance.now() + this.#addresses.pause();
      this.#monitor.left(link.name, why, this.#addresses.isExhausted);
    }
    if (unanswered.length > 0)
      this.#monitor.retries('each pending request that may be repeated', `${link.name} has not answered`);
    for (const call of unanswered) {
      if (!call.isSafe) call.unansweredBy = link.name;
      if (call.isRepeatable) this.#outbox.push(call);
      else call.fail(outcomeUnknown(call, link.name, why));
    }
    this.#streams.leave(link, why);
    if (this.#failFast && this.#addresses.isExhausted) this.#giveUp();
    else this.#planFlush();
  }

  /** Every address has failed once: rejects all waiting requests. The next request begins a new round. */
  #giveUp(): void {
    const waiting = [...(this.#session?.held ?? []), ...this.#outbox.takeQueue()];
    for (const call of waiting) if (!call.isSettled) call.fail(this.#unreachable(call));
    this.#session?.advance();
    this.#addresses.resetFailures();
    this.#dialAt = 0;
  }

  #sweep(): void {
    const now = performance.now();
    for (const call of this.#outbox.takeResumed(now)) this.#enqueue(call);
    for (const call of this.#outbox.overdue(now)) this.#overdueUnsent(call);
    for (const call of this.#session?.held ?? []) this.#sweepHeld(call, now);
    for (const link of this.#links) this.#sweepLink(link, now);
    this.#outbox.tidy();
    this.#session?.advance();
    this.#askLevel(now);
    this.#flush();
    if (this.#outbox.isIdle && this.#isQuiet()) {
      clearInterval(this.#sweeper);
      this.#sweeper = undefined;
    }
  }

  #isQuiet(): boolean {
    if (this.#session?.isIdle === false || this.#survey !== undefined) return false;
    for (const link of this.#links) if (!link.isOpen || !link.inFlight.isIdle) return false;
    return true;
  }

  #sweepLink(link: Link, now: number): void {
    const answerTimeout = link.answerTimeout * this.#addresses.stretch;
    if (!link.isOpen && now - link.dialledAt > answerTimeout)
      link.destroy(`did not answer within ${answerTimeout} ms`);
    for (const [id, call] of link.inFlight) {
      const isOverdue = call.deadline + GRACE <= now;
      // The node may have answered other requests after this one was sent.
      const silence = now - Math.max(call.sentAt, link.heardAt);
      const patience = this.#patienceFor(call);
      const isMoved = call.isRepeatable && silence > patience && now < call.deadline;
      if (!isOverdue && !isMoved) continue;
      if (link === this.#link && (isMoved || link.heardAt < call.sentAt)) {
        // The node has sent nothing for so long that it may hang, or that the connection may be dead although it looks
        // open. The next address is asked, which may be the same one. An answer on this connection still counts.
        const why = `did not answer within ${isOverdue ? call.timeout : patience} ms`;
        // The node may be paused. The client's own short questions do not decide that it has failed.
        if (isOverdue && !call.isOwn) this.#addresses.failed(link.name, why);
        else this.#addresses.silent(link.name, why);
        this.#leave(link, why);
      }
      // A late answer would begin a watch on the earlier connection.
      if (isOverdue || call.isOwn || call.op === 'watch') link.inFlight.delete(id);
      else link.inFlight.leave(id, call);
      if (!call.isSafe) call.unansweredBy = link.name;
      if (call === this.#greeting) {
        this.#greeting = undefined;
        this.#cancelCheck();
      }
      if (isOverdue) call.fail(overdue(call, link.name));
      else this.#outbox.push(call);
    }
    link.inFlight.tidy(now);
    this.#leaveIfIdle(link);
  }

  /** Milliseconds that the node may be silent before a request is sent again. */
  #patienceFor({ timeout }: Call): number {
    const first = Math.max(SHORTEST_SILENCE, Math.min(SILENCE, timeout / 2));
    return Math.ceil(first * this.#addresses.patience);
  }

  /**
   * A change that waits for its session number also has some time after the deadline, since the node may still say
   * why.
   */
  #sweepHeld(call: Call, now: number): void {
    const grace = this.#link?.isOpen ? GRACE : 0;
    if (call.isSettled || call.deadline + grace > now) return;
    const { refusal } = this.#session ?? {};
    if (refusal !== undefined) call.fail(refusedFor(call, refusal));
    else if (this.#link?.isOpen) call.fail(refusedFor(call, overdue(call, this.#link.name)));
    else call.fail(this.#unreachable(call));
  }

  #overdueUnsent(call: Call): void {
    if (call.lastError) call.fail(refusedFor(call, call.lastError));
    else if (this.#link?.isOpen) {
      const why = this.#isGreeted ? 'takes no more requests' : 'does not answer';
      const words = `${this.#link.name} ${why}: nothing was sent within ${call.timeout} ms; try again`;
      const circumstances = { op: call.op, address: this.#link.name };
      call.fail(uncertain(call, localError('TIMEOUT', words, circumstances, { definite: true })));
    } else call.fail(this.#unreachable(call));
  }

  #unreachable(call: Call): ClientError {
    const circumstances = { op: call.op, address: this.address };
    const error = localError(
      'NODE_UNREACHABLE',
      `no node answers: ${this.#addresses.describe()}`,
      circumstances,
    );
    return uncertain(call, error);
  }

  #abort(call: Call, signal: AbortSignal): void {
    for (const link of this.#links) {
      if (link.inFlight.get(call.id) !== call) continue;
      link.inFlight.delete(call.id);
      call.fail(aborted(call, signal, true, link.name));
      this.#leaveIfIdle(link);
      return;
    }
    call.fail(aborted(call, signal, call.unansweredBy !== undefined, call.unansweredBy));
  }
}
