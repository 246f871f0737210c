import { HandshakeInitiator, type Security } from '../net/security.ts';
import type { Tls } from '../net/tls.ts';
import { emitEvent, logger } from '../ports/events.ts';
import type { Frame } from '../ports/transport.ts';
import type { NodeAddress } from '../wire/address.ts';
import { AddressRotation } from './dialling.ts';
import type { Handshake } from './handshake.ts';
import { Outbox, type WriteBatch } from './outbox.ts';
import type { LinkEvents, PeerLink } from './peers.ts';

/** Milliseconds that an attempt to connect may take, including the answer to the handshake. */
const CONNECT_TIMEOUT_MS = 2_000;
/**
 * Milliseconds to wait before connecting again. The wait doubles after each failure, up to the longest. Each wait is
 * random: between half of this and half as long again. It begins with the last attempt, so an attempt that timed out is
 * repeated at once.
 */
export const INITIAL_BACKOFF_MS = 25;
export const MAX_BACKOFF_MS = 1_000;
/**
 * The limit while the peer's machine is up and its port is closed. The peer may restart at any moment with an empty
 * disk, and must be reached before its `BOOTSTRAP_DELAY_MS` is over. Such an attempt costs two packets.
 */
const MAX_CLOSED_PORT_WAIT_MS = 150;

const log = logger('link');

/** How messages travel to another node. */
export interface Connector<Encoded> {
  /** Throws if the transport cannot express something in the frame. */
  encode(frame: Frame): Encoded;
  /** Begins an attempt to connect. */
  open(destination: Destination, events: OutgoingEvents<Encoded>): OutgoingConnection;
}

/** Where an attempt leads. */
export interface Destination {
  readonly peer: NodeAddress;
  readonly addresses: AddressRotation;
  /** Undefined if this attempt uses no TLS. */
  readonly tls: Tls | undefined;
}

/** One connection to another node, from the attempt to open it until it ends. */
export interface OutgoingConnection {
  /** The other node has been reached, and should answer soon. */
  readonly isReached: boolean;
  /** The attempt may have failed because the other node does not speak TLS. */
  readonly mayLackTls: boolean;
  /** The attempt cannot be cancelled, and so is not repeated before it has a result. */
  readonly isStuck?: boolean;
  destroy(): void;
}

/** What happens to a connection. Events after `destroy` are ignored. */
export interface OutgoingEvents<Encoded> {
  /** The handshake can begin. */
  onOpen(connection: OpenConnection<Encoded>): void;
  /** The other node has answered a part of the handshake. */
  onHandshakeReply(reply: Readonly<Record<string, unknown>>): void;
  onRejected(rejection: HandshakeRejection): void;
  /** The certificate of the other node is not the expected one. */
  onUntrusted(reason: string): void;
  onBroken(reason: string): void;
  /** An answer to a message came back on the same connection. */
  onReply(frame: Frame): void;
}

/** An open connection. */
export interface OpenConnection<Encoded> {
  /** Sends a part of the handshake. */
  sendHandshake(message: object): void;
  /** Ends the handshake with its last answer. Returns the function that sends messages from now on. */
  finishHandshake(reply: Readonly<Record<string, unknown>>): WriteBatch<Encoded>;
}

/** The answer of a node that does not accept the handshake. */
export interface HandshakeRejection {
  readonly reason: string;
  /**
   * The error as the other node sent it. With `retry` it is temporary: the other node waits for its cluster, or does
   * not know yet that this one was added.
   */
  readonly error: Readonly<Record<string, unknown>>;
}

/**
 * The connection from this node to another, over which this node sends its messages. It begins with a handshake.
 * Whenever it breaks, it is opened again with back-off. How bytes travel is left to the transport: `OutgoingLines` or
 * `OutgoingCall`.
 */
export class Link<Encoded> implements PeerLink {
  readonly #peer: NodeAddress;
  readonly #handshake: Handshake;
  readonly #events: LinkEvents;
  readonly #security: Security;
  readonly #connector: Connector<Encoded>;
  readonly #addresses: AddressRotation;
  readonly #backoff: Backoff;
  #connection: OutgoingConnection | undefined;
  #outbox: Outbox<Encoded>;
  /** Counts the attempts, so that events of earlier ones can be ignored. */
  #attempt = 0;
  #timer: NodeJS.Timeout | undefined;
  /** This attempt uses no TLS, since the other node may not have it yet. */
  #isPlaintext = false;
  #isUp = false;
  isRejected = false;
  /**
   * Messages wait for the current attempt. True for the first attempt, and when the peer has just connected to this
   * node.
   */
  #queuesWhileConnecting = true;
  #isClosed = false;

  constructor(
    peer: NodeAddress,
    handshake: Handshake,
    events: LinkEvents,
    security: Security,
    connector: Connector<Encoded>,
    addresses = new AddressRotation(),
  ) {
    this.#peer = peer;
    this.#handshake = handshake;
    this.#events = events;
    this.#security = security;
    this.#connector = connector;
    this.#outbox = new Outbox(connector.encode);
    this.#addresses = addresses;
    this.#backoff = new Backoff(peer, () => this.#dial());
    this.#dial();
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /**
   * Sends a message when `Outbox` says; false if the link is down or the peer reads too slowly. Messages wait until
   * the handshake is answered, since the peer may already have accepted this node, and have sent requests to it.
   */
  send(frame: Frame): boolean {
    const canQueue = this.#isUp || this.#queuesWhileConnecting || this.#connection?.isReached === true;
    return canQueue && this.#outbox.send(frame);
  }

  redial(): void {
    if (this.#isUp || this.#isClosed) return;
    this.#queuesWhileConnecting = true;
    // An attempt that waits for the answer to its handshake is not interrupted. Otherwise two nodes that dial each
    // other could interrupt each other for ever.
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
    this.#destroyConnection();
  }

  #dial(): void {
    const attempt = this.#attempt;
    const ifCurrent =
      <Value>(handler: (value: Value) => void) =>
      (value: Value) => {
        if (attempt === this.#attempt) handler(value);
      };
    const tls = this.#isPlaintext ? undefined : this.#security.tls;
    let initiator: HandshakeInitiator | undefined;
    let connection: OpenConnection<Encoded> | undefined;
    let isUntrusted = false;
    this.#startConnectTimer();
    this.#connection = this.#connector.open(
      { peer: this.#peer, addresses: this.#addresses, tls },
      {
        onOpen: ifCurrent(opened => {
          connection = opened;
          initiator = new HandshakeInitiator(this.#handshake, this.#security, tls !== undefined);
          connection.sendHandshake(initiator.firstMessage);
        }),
        onHandshakeReply: ifCurrent(reply => {
          let next: object | undefined;
          try {
            next = initiator?.nextMessage(reply);
          } catch (error) {
            this.#reportUntrusted((error as Error).message);
            this.#onBroken((error as Error).message, true);
            return;
          }
          if (next !== undefined) connection?.sendHandshake(next);
          else if (connection !== undefined) this.#onAccepted(connection.finishHandshake(reply));
        }),
        onRejected: ifCurrent(({ reason, error }) => {
          if (error.retry !== true && !this.#isPlaintext) this.#backoff.onRejected(reason);
          this.#onBroken(reason, true);
          this.#events.onRejected?.(initiator?.verifyRejection(error) ?? error);
        }),
        onUntrusted: ifCurrent(reason => {
          isUntrusted = true;
          if (tls?.isOptional !== true) this.#reportUntrusted(reason);
        }),
        onBroken: ifCurrent(reason => this.#onBroken(reason, isUntrusted)),
        onReply: ifCurrent(frame => this.#events.onReply(frame)),
      },
    );
  }

  #startConnectTimer(): void {
    this.#timer = setTimeout(() => {
      if (this.#connection?.isStuck) this.#startConnectTimer();
      else this.#onBroken('no answer');
    }, CONNECT_TIMEOUT_MS).unref();
  }

  /** The other node did not prove that it is the node that this link was opened to. */
  #reportUntrusted(reason: string): void {
    this.#backoff.onUntrusted(reason);
    const { id, address } = this.#peer;
    this.#events.onRejected?.({ message: `${id} at ${address} is not trusted: ${reason}` });
  }

  #onAccepted(write: WriteBatch<Encoded>): void {
    clearTimeout(this.#timer);
    log('up: %s at %s', this.#peer.id, this.#peer.address);
    this.#isUp = true;
    this.#backoff.onSuccess();
    this.#outbox.open(write);
    this.#events.onUp();
  }

  /** Ends the connection or the attempt. */
  #destroyConnection(): void {
    this.#attempt += 1;
    clearTimeout(this.#timer);
    this.#connection?.destroy();
    this.#connection = undefined;
  }

  #onBroken(reason: string, isRejected = false): void {
    const wasUp = this.#isUp;
    const hasLostMessages = wasUp || !this.#outbox.isEmpty;
    const mayLackTls = this.#connection?.mayLackTls === true;
    this.#isUp = false;
    this.isRejected = isRejected;
    this.#queuesWhileConnecting = false;
    this.#outbox = new Outbox(this.#connector.encode);
    this.#destroyConnection();
    if (wasUp) log('down: %s (%s)', this.#peer.id, reason);
    // While TLS is optional, attempts with and without TLS alternate until one succeeds.
    const isOptional = this.#security.tls?.isOptional === true;
    this.#isPlaintext = isOptional && mayLackTls && !wasUp && !this.#isPlaintext;
    if (!wasUp && !this.#isPlaintext) this.#addresses.advance();
    this.#backoff.retryLater(reason.includes('ECONNREFUSED') ? MAX_CLOSED_PORT_WAIT_MS : MAX_BACKOFF_MS);
    if (hasLostMessages) this.#events.onDown(wasUp);
  }
}

/** Retries with back-off: the waits between attempts to reach a node grow, and are random. */
class Backoff {
  readonly #peer: NodeAddress;
  readonly #connect: () => void;
  #delayMs = INITIAL_BACKOFF_MS;
  #attemptStartedAt = performance.now();
  #retryTimer: NodeJS.Timeout | undefined;
  #lastWarning = '';

  constructor(peer: NodeAddress, connect: () => void) {
    this.#peer = peer;
    this.#connect = connect;
  }

  retryLater(maxWaitMs: number): void {
    const elapsedMs = performance.now() - this.#attemptStartedAt;
    const delayMs =
      Math.max(INITIAL_BACKOFF_MS, Math.min(this.#delayMs, maxWaitMs) - elapsedMs) * (0.5 + Math.random());
    this.#retryTimer = setTimeout(() => {
      this.#attemptStartedAt = performance.now();
      this.#connect();
    }, delayMs).unref();
    this.#delayMs = Math.min(this.#delayMs * 2, MAX_BACKOFF_MS);
  }

  /** Tries again at once, since the node has just connected to this one, and so can be reached. */
  retryNow(): void {
    clearTimeout(this.#retryTimer);
    this.#attemptStartedAt = performance.now();
    this.#connect();
  }

  onSuccess(): void {
    this.#delayMs = INITIAL_BACKOFF_MS;
    this.#lastWarning = '';
  }

  /**
   * The node refused the handshake, and will refuse it again. So the reason is printed once, and the waits are long.
   */
  onRejected(reason: string): void {
    this.#warnOnce(`refuses this node: ${reason}`);
  }

  /** The node did not prove who it is. This is handled like a refusal. */
  onUntrusted(reason: string): void {
    this.#warnOnce(`is not trusted: ${reason}`);
  }

  #warnOnce(warning: string): void {
    if (warning !== this.#lastWarning) {
      const { id, address } = this.#peer;
      const message = `${id} at ${address} ${warning}`;
      emitEvent({ event: 'refused', level: 'warn', message, by: id });
    }
    this.#lastWarning = warning;
    this.#delayMs = MAX_BACKOFF_MS;
  }

  stop(): void {
    clearTimeout(this.#retryTimer);
  }
}
