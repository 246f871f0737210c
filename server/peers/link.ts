import type { Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { PEER_CONNECT_TIMEOUT_MS } from '../../src/wire/limits.ts';
import type { Account } from '../memory/ledger.ts';
import { HandshakeInitiator, type RawFields, type Security } from '../net/security.ts';
import type { Tls } from '../net/tls.ts';
import { emitEvent, logger } from '../ports/events.ts';
import type { Frame } from '../ports/transport.ts';
import { AddressRotation, type BreakCode } from './dialling.ts';
import { controlHandshake, type Handshake, versionMismatch } from './handshake.ts';
import { Outbox, type WriteBatch } from './outbox.ts';
import type { Dial, LinkEvents, LinkFailure, PeerLink } from './peers.ts';

/**
 * The reconnect delay doubles after each failure, with ±50% jitter. It is measured from the start of the previous
 * attempt, so an attempt that timed out is retried almost immediately.
 */
export const INITIAL_BACKOFF_MS = 25;
export const MAX_BACKOFF_MS = 1_000;
/**
 * The maximum backoff while the peer's host refuses connections. The peer may restart at any moment with an empty disk,
 * and would bootstrap a new cluster unless it is reached within `BOOTSTRAP_DELAY_MS`. A refused attempt costs only two
 * packets.
 */
const MAX_CONNECTION_REFUSED_BACKOFF_MS = 150;

const log = logger('link');

/** What the links of a node share. */
export interface LinkOptions {
  readonly platform: Platform;
  readonly security: Security;
  /** An HTTP proxy, as `http://ID@host:port`. */
  readonly proxy?: string | undefined;
}

/** A peer transport: lines or gRPC. */
export interface Connector<Encoded> {
  /** Throws if the transport cannot express something in the frame. */
  encode(frame: Frame): Encoded;
  open(destination: Destination, events: OutgoingEvents<Encoded>): OutgoingConnection;
}

export interface Destination {
  readonly peer: NodeAddress;
  /** The peer's address, resolved unless there is a proxy. */
  readonly address: string;
  /** Undefined if this attempt uses no TLS. */
  readonly tls: Tls | undefined;
}

/** One outgoing connection to a peer, including its connect phase. */
export interface OutgoingConnection {
  /** Whether this attempt has reached the peer, so that a handshake reply should follow soon. */
  readonly isReached: boolean;
  /** The attempt may have failed because the other node does not speak TLS. */
  readonly mayLackTls: boolean;
  /** The attempt cannot be cancelled, so no new one starts until it completes. */
  readonly isStuck?: boolean;
  destroy(): void;
}

/** The callbacks of an outgoing connection. Events after `destroy` are ignored. */
export interface OutgoingEvents<Encoded> {
  /** The handshake can begin. */
  onOpen(connection: OpenConnection<Encoded>): void;
  onHandshakeReply(reply: Readonly<Record<string, unknown>>): void;
  onRejected(rejection: HandshakeRejection): void;
  /** The peer's certificate failed verification. */
  onUntrusted(reason: string): void;
  /** The code is `lost` by default. */
  onBroken(reason: string, code?: BreakCode): void;
  /** The peer sent a reply on this connection instead of its own outbound one. Only gRPC allows that. */
  onReply(frame: Frame): void;
}

export interface OpenConnection<Encoded> {
  sendHandshake(message: object): void;
  /** Takes the final handshake reply, and returns the function that sends messages from then on. */
  finishHandshake(reply: Readonly<Record<string, unknown>>): WriteBatch<Encoded>;
}

export interface HandshakeRejection {
  readonly reason: string;
  /**
   * The error that the peer sent. If `retry` is set, the rejection is temporary: the peer is waiting for its cluster,
   * or has not learned that this node was added.
   */
  readonly error: Readonly<Record<string, unknown>>;
}

interface Route<Encoded> extends LinkOptions {
  readonly peer: NodeAddress;
  readonly addresses: AddressRotation;
  readonly connector: Connector<Encoded>;
  readonly account: Account;
}

export function dialWith<Encoded>(connector: Connector<Encoded>, options: LinkOptions): Dial {
  return (peer, handshake, events, account) => {
    const addresses = new AddressRotation(peer.address, options.platform, options.proxy !== undefined);
    return new Link({ ...options, peer, addresses, connector, account }, handshake, events);
  };
}

/**
 * The outbound connection to one peer. It starts with a handshake, and reconnects with backoff whenever it breaks.
 * The wire format is left to the transport: `OutgoingLines` or `OutgoingCall`.
 *
 * On a slow connection, a heartbeat would queue behind megabytes of entries in the kernel. So from stage 4 on,
 * a second link carries the control traffic, such as heartbeats and votes. When either breaks, both reconnect.
 */
class Link<Encoded> implements PeerLink {
  readonly #route: Route<Encoded>;
  readonly #handshake: Handshake;
  readonly #events: LinkEvents;
  readonly #backoff: Backoff;
  #connection: OutgoingConnection | undefined;
  #outbox: Outbox<Encoded>;
  #controlLink: Link<Encoded> | undefined;
  /** Identifies the current attempt, so that events of earlier ones can be ignored. */
  #attemptId = 0;
  #connectTimer: Timer | undefined;
  /** Whether this attempt uses plaintext, because the peer may not have enabled TLS yet. */
  #isPlaintext = false;
  #isUp = false;
  /** From the peer's last handshake reply. */
  #peerIncarnation: unknown;
  failure: LinkFailure | undefined;
  /** Whether `send` queues frames while the link is down: in the first attempt, and after the peer dials this node. */
  #queuesWhileConnecting = true;
  #isClosed = false;

  constructor(route: Route<Encoded>, handshake: Handshake, events: LinkEvents) {
    this.#route = route;
    this.#handshake = handshake;
    this.#events = events;
    this.#outbox = this.#createOutbox();
    this.#backoff = new Backoff(route.peer, route.platform, () => this.#dial());
    this.#dial();
  }

  #createOutbox(): Outbox<Encoded> {
    const { connector, platform, account } = this.#route;
    return new Outbox(connector.encode, platform.clock, account);
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get isEncrypted(): boolean {
    return this.#route.security.tls !== undefined && !this.#isPlaintext;
  }

  /**
   * Queues a frame in the `Outbox`. Returns false if the link is down or the peer reads too slowly. Frames are queued
   * during the handshake, since the peer may already have accepted this node and sent requests to it.
   */
  send(frame: Frame): boolean {
    if (frame.isControl && this.#controlLink?.isUp)
      return this.#controlLink.send(this.#withFrameCount(frame));
    const canQueue = this.#isUp || this.#queuesWhileConnecting || this.#connection?.isReached === true;
    return canQueue && this.#outbox.send(frame);
  }

  /** Lets the peer find out whether the main connection has stalled (see `StallDetector`). */
  #withFrameCount(frame: Frame): Frame {
    if (frame.probesStall !== true) return frame;
    // Each linearizable read comes here, and V8 is slow to add a field after a spread.
    return {
      header: { sent: this.#outbox.frameCount, ...frame.header },
      lines: frame.lines,
      isControl: true,
    };
  }

  redial(incarnation?: unknown): void {
    // A machine that loses power closes no connection. An idle link would find out only in the next election.
    if (this.#isUp && incarnation !== this.#peerIncarnation) this.#onBroken('the peer has restarted');
    if (this.#isUp || this.#isClosed) return;
    this.#queuesWhileConnecting = true;
    // Never interrupt a handshake, or two nodes that dial each other could livelock.
    if (this.#connection?.isReached || this.#connection?.isStuck) return;
    this.#destroyConnection();
    this.#backoff.retryNow();
  }

  reset(): void {
    if (this.#connection !== undefined) this.#onBroken('reset');
  }

  close(): void {
    this.#isClosed = true;
    this.#isUp = false;
    this.#backoff.stop();
    this.#outbox.close();
    this.#destroyConnection();
  }

  /** The connect timer starts after the lookup, which no timer could cancel. */
  #dial(): void {
    this.#route.addresses.resolve(
      this.#ifCurrentAttempt(address => this.#connect(address)),
      this.#ifCurrentAttempt(error => this.#onBroken(error.message, 'unresolved')),
    );
  }

  #ifCurrentAttempt<Args extends unknown[]>(handler: (...args: Args) => void): (...args: Args) => void {
    const attempt = this.#attemptId;
    return (...args) => {
      if (attempt === this.#attemptId) handler(...args);
    };
  }

  #connect(address: string): void {
    const { peer, connector, security } = this.#route;
    const tls = this.#isPlaintext ? undefined : security.tls;
    let initiator: HandshakeInitiator | undefined;
    let connection: OpenConnection<Encoded> | undefined;
    let isUntrusted = false;
    this.#startConnectTimer();
    this.#connection = connector.open(
      { peer, address, tls },
      {
        onOpen: this.#ifCurrentAttempt(opened => {
          connection = opened;
          initiator = new HandshakeInitiator(this.#handshake, security, tls !== undefined);
          connection.sendHandshake(initiator.firstMessage);
        }),
        onHandshakeReply: this.#ifCurrentAttempt(reply => {
          let next: object | undefined;
          try {
            next = initiator?.nextMessage(reply);
          } catch (error) {
            this.#reportUntrusted((error as Error).message);
            this.#onBroken((error as Error).message, 'rejected');
            return;
          }
          if (next !== undefined) connection?.sendHandshake(next);
          else if (connection !== undefined) this.#onWelcome(connection, reply);
        }),
        onRejected: this.#ifCurrentAttempt(({ reason, error }) => {
          if (error.retry !== true && !this.#isPlaintext)
            this.#backoff.onRejected(`rejected this node: ${reason}`);
          this.#onBroken(reason, 'rejected');
          this.#events.onRejected?.(initiator?.verifyRejection(error) ?? error);
        }),
        onUntrusted: this.#ifCurrentAttempt(reason => {
          isUntrusted = true;
          if (tls?.isOptional !== true) this.#reportUntrusted(reason);
        }),
        onBroken: this.#ifCurrentAttempt((reason, code) =>
          this.#onBroken(reason, isUntrusted ? 'rejected' : code),
        ),
        onReply: this.#ifCurrentAttempt(frame => this.#events.onReply(frame)),
      },
    );
  }

  #startConnectTimer(): void {
    this.#connectTimer = this.#route.platform.clock.after(PEER_CONNECT_TIMEOUT_MS, () => {
      if (this.#connection?.isStuck) this.#startConnectTimer();
      else this.#onBroken('connection timed out');
    });
  }

  /** The peer failed to authenticate. */
  #reportUntrusted(reason: string): void {
    this.#backoff.onRejected(`is not trusted: ${reason}`);
    const { id, address } = this.#route.peer;
    this.#events.onRejected?.({ message: `${id} at ${address} is not trusted: ${reason}` });
  }

  /** Over gRPC, a peer whose own greeting is rejected could still vote, by replying on this connection. */
  #onWelcome(connection: OpenConnection<Encoded>, welcome: RawFields): void {
    // The welcome of a control connection never has an incarnation.
    const mismatch = this.#handshake.control ? undefined : versionMismatch(this.#route.peer.id, welcome);
    if (mismatch === undefined) {
      this.#onAccepted(connection.finishHandshake(welcome), welcome);
      return;
    }
    this.#backoff.onRejected(`is refused: ${mismatch.message}`);
    this.#onBroken(mismatch.message, 'rejected');
    this.#events.onRejected?.(mismatch);
  }

  #onAccepted(write: WriteBatch<Encoded>, welcome: RawFields): void {
    this.#connectTimer?.stop();
    log('up: %s at %s', this.#route.peer.id, this.#route.peer.address);
    this.#isUp = true;
    this.failure = undefined;
    this.#backoff.onSuccess();
    this.#outbox.open(write);
    this.#peerIncarnation = welcome.incarnation;
    if (welcome.control === true) this.#openControlLink();
    this.#events.onUp();
  }

  #openControlLink(): void {
    this.#controlLink = new Link(this.#route, controlHandshake(this.#handshake), {
      onUp: () => {},
      onDown: () => this.#onBroken('the control connection was lost'),
      onReply: frame => this.#events.onReply(frame),
    });
  }

  #destroyConnection(): void {
    this.#attemptId += 1;
    this.#connectTimer?.stop();
    this.#connection?.destroy();
    this.#connection = undefined;
    this.#controlLink?.close();
    this.#controlLink = undefined;
  }

  #recordFailure(reason: string, code: BreakCode): void {
    const cause = code === 'rejected' || code === 'unresolved' ? code : 'unreachable';
    this.failure = { cause, reason, since: this.failure?.since ?? this.#route.platform.clock.now() };
  }

  #onBroken(reason: string, code: BreakCode = 'lost'): void {
    const { peer, addresses, security } = this.#route;
    const wasUp = this.#isUp;
    const hasLostMessages = wasUp || !this.#outbox.isEmpty;
    const mayLackTls = this.#connection?.mayLackTls === true;
    this.#isUp = false;
    if (!wasUp) this.#recordFailure(reason, code);
    this.#queuesWhileConnecting = false;
    this.#outbox.close();
    this.#outbox = this.#createOutbox();
    this.#destroyConnection();
    if (wasUp) log('down: %s (%s)', peer.id, reason);
    // While TLS is optional, attempts with and without TLS alternate until one succeeds.
    const isOptional = security.tls?.isOptional === true;
    this.#isPlaintext = isOptional && mayLackTls && !wasUp && !this.#isPlaintext;
    if (!wasUp && !this.#isPlaintext) addresses.advance();
    const isCheapToRetry = code === 'refused' || code === 'unavailable';
    this.#backoff.retryLater(isCheapToRetry ? MAX_CONNECTION_REFUSED_BACKOFF_MS : MAX_BACKOFF_MS);
    if (hasLostMessages) this.#events.onDown(wasUp);
    if (code === 'refused') this.#events.onRefused?.();
  }
}

/** Exponential backoff with jitter. */
class Backoff {
  readonly #peer: NodeAddress;
  readonly #platform: Platform;
  readonly #connect: () => void;
  #delayMs = INITIAL_BACKOFF_MS;
  #attemptStartedAt: number;
  #retryTimer: Timer | undefined;
  #lastWarning = '';

  constructor(peer: NodeAddress, platform: Platform, connect: () => void) {
    this.#peer = peer;
    this.#platform = platform;
    this.#connect = connect;
    this.#attemptStartedAt = platform.clock.now();
  }

  retryLater(maxWaitMs: number): void {
    const { clock, random } = this.#platform;
    const elapsedMs = clock.now() - this.#attemptStartedAt;
    const delayMs =
      Math.max(INITIAL_BACKOFF_MS, Math.min(this.#delayMs, maxWaitMs) - elapsedMs) * (0.5 + random());
    this.#retryTimer = clock.after(delayMs, () => this.retryNow());
    this.#delayMs = Math.min(this.#delayMs * 2, MAX_BACKOFF_MS);
  }

  retryNow(): void {
    this.#retryTimer?.stop();
    this.#attemptStartedAt = this.#platform.clock.now();
    this.#connect();
  }

  onSuccess(): void {
    this.#delayMs = INITIAL_BACKOFF_MS;
    this.#lastWarning = '';
  }

  /** A rejection is likely to recur, so log it only once and retry at the maximum delay. */
  onRejected(warning: string): void {
    if (warning !== this.#lastWarning) {
      const { id, address } = this.#peer;
      const message = `${id} at ${address} ${warning}`;
      emitEvent({ event: 'refused', level: 'warn', message, by: id });
    }
    this.#lastWarning = warning;
    this.#delayMs = MAX_BACKOFF_MS;
  }

  stop(): void {
    this.#retryTimer?.stop();
  }
}
