import { logger, tell } from '../ports/events.ts';
import type { Frame } from '../ports/transport.ts';
import { Introduction, type Security } from '../net/security.ts';
import type { Tls } from '../net/tls.ts';
import type { NodeAddress } from '../wire/address.ts';
import { AddressRotation } from './dialling.ts';
import type { Handshake } from './handshake.ts';
import { Outbox, type Write } from './outbox.ts';
import type { LinkEvents, PeerLink } from './peers.ts';

/** Milliseconds that an attempt to connect may take, including the answer to the handshake. */
const CONNECT_TIMEOUT = 2_000;
/**
 * Milliseconds to wait before connecting again. The wait doubles after each failure, up to the longest. Each wait is
 * random: between half of this and half as long again. It begins with the last attempt, so an attempt that timed out is
 * repeated at once.
 */
export const FIRST_WAIT = 25;
export const LONGEST_WAIT = 1_000;
/**
 * The limit while the peer's machine is up and its port is closed. The peer may restart at any moment with an empty
 * disk, and must be reached before its `BOOTSTRAP_DELAY_MS` is over. Such an attempt costs two packets.
 */
const MAX_CLOSED_PORT_WAIT_MS = 150;

const log = logger('link');

/** How messages travel to another node. */
export interface Carrier<Encoded> {
  /** Throws if the transport cannot express something in the frame. */
  encode(frame: Frame): Encoded;
  /** Begins an attempt to connect. */
  open(destination: Destination, events: OutgoingEvents<Encoded>): Outgoing;
}

/** Where an attempt leads. */
export interface Destination {
  readonly peer: NodeAddress;
  readonly addresses: AddressRotation;
  /** Undefined if this attempt uses no TLS. */
  readonly tls: Tls | undefined;
}

/** One connection to another node, from the attempt to open it until it ends. */
export interface Outgoing {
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
  opened(connection: Opened<Encoded>): void;
  /** The other node has answered a part of the handshake. */
  greeted(answer: Readonly<Record<string, unknown>>): void;
  refused(refusal: Refusal): void;
  /** The certificate of the other node is not the expected one. */
  distrusted(reason: string): void;
  broken(reason: string): void;
  /** An answer to a message came back on the same connection. */
  answered(frame: Frame): void;
}

/** An open connection. */
export interface Opened<Encoded> {
  /** Sends a part of the handshake. */
  greet(message: object): void;
  /** Ends the handshake with its last answer. Returns the function that sends messages from now on. */
  accept(answer: Readonly<Record<string, unknown>>): Write<Encoded>;
}

/** The answer of a node that does not accept the handshake. */
export interface Refusal {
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
  readonly #carrier: Carrier<Encoded>;
  readonly #addresses: AddressRotation;
  readonly #backoff: Backoff;
  #connection: Outgoing | undefined;
  #outbox: Outbox<Encoded>;
  /** Counts the attempts, so that events of earlier ones can be ignored. */
  #attempt = 0;
  #timer: NodeJS.Timeout | undefined;
  /** This attempt uses no TLS, since the other node may not have it yet. */
  #isPlain = false;
  #isUp = false;
  isRejected = false;
  /**
   * Messages wait for the current attempt. True for the first attempt, and when the peer has just connected to this
   * node.
   */
  #isAwaited = true;
  #isClosed = false;

  constructor(
    peer: NodeAddress,
    handshake: Handshake,
    events: LinkEvents,
    security: Security,
    carrier: Carrier<Encoded>,
    addresses = new AddressRotation(),
  ) {
    this.#peer = peer;
    this.#handshake = handshake;
    this.#events = events;
    this.#security = security;
    this.#carrier = carrier;
    this.#outbox = new Outbox(carrier.encode);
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
    const isExpected = this.#isUp || this.#isAwaited || this.#connection?.isReached === true;
    return isExpected && this.#outbox.send(frame);
  }

  redial(): void {
    if (this.#isUp || this.#isClosed) return;
    this.#isAwaited = true;
    // An attempt that waits for the answer to its handshake is not interrupted. Otherwise two nodes that dial each
    // other could interrupt each other for ever.
    if (this.#connection?.isReached || this.#connection?.isStuck) return;
    this.#end();
    this.#backoff.retryNow();
  }

  reset(): void {
    if (this.#connection !== undefined) this.#broken('reset');
  }

  close(): void {
    this.#isClosed = true;
    this.#isUp = false;
    this.#backoff.stop();
    this.#end();
  }

  #dial(): void {
    const attempt = this.#attempt;
    const current =
      <Fact>(report: (fact: Fact) => void) =>
      (fact: Fact) => {
        if (attempt === this.#attempt) report(fact);
      };
    const tls = this.#isPlain ? undefined : this.#security.tls;
    let introduction: Introduction | undefined;
    let connection: Opened<Encoded> | undefined;
    let isDistrusted = false;
    this.#limitTime();
    this.#connection = this.#carrier.open(
      { peer: this.#peer, addresses: this.#addresses, tls },
      {
        opened: current(opened => {
          connection = opened;
          introduction = new Introduction(this.#handshake, this.#security, tls !== undefined);
          connection.greet(introduction.first);
        }),
        greeted: current(answer => {
          let next: object | undefined;
          try {
            next = introduction?.next(answer);
          } catch (error) {
            this.#distrust((error as Error).message);
            this.#broken((error as Error).message, true);
            return;
          }
          if (next !== undefined) connection?.greet(next);
          else if (connection !== undefined) this.#accepted(connection.accept(answer));
        }),
        refused: current(({ reason, error }) => {
          if (error.retry !== true && !this.#isPlain) this.#backoff.refused(reason);
          this.#broken(reason, true);
          this.#events.refused?.(introduction?.refusal(error) ?? error);
        }),
        distrusted: current(reason => {
          isDistrusted = true;
          if (tls?.isOptional !== true) this.#distrust(reason);
        }),
        broken: current(reason => this.#broken(reason, isDistrusted)),
        answered: current(frame => this.#events.answered(frame)),
      },
    );
  }

  #limitTime(): void {
    this.#timer = setTimeout(() => {
      if (this.#connection?.isStuck) this.#limitTime();
      else this.#broken('no answer');
    }, CONNECT_TIMEOUT).unref();
  }

  /** The other node did not prove that it is the node that this link was opened to. */
  #distrust(reason: string): void {
    this.#backoff.distrusted(reason);
    const { id, address } = this.#peer;
    this.#events.refused?.({ message: `${id} at ${address} is not trusted: ${reason}` });
  }

  #accepted(write: Write<Encoded>): void {
    clearTimeout(this.#timer);
    log('up: %s at %s', this.#peer.id, this.#peer.address);
    this.#isUp = true;
    this.#backoff.succeeded();
    this.#outbox.open(write);
    this.#events.up();
  }

  /** Ends the connection or the attempt. */
  #end(): void {
    this.#attempt += 1;
    clearTimeout(this.#timer);
    this.#connection?.destroy();
    this.#connection = undefined;
  }

  #broken(reason: string, isRejected = false): void {
    const wasUp = this.#isUp;
    const hasLost = wasUp || !this.#outbox.isEmpty;
    const mayLackTls = this.#connection?.mayLackTls === true;
    this.#isUp = false;
    this.isRejected = isRejected;
    this.#isAwaited = false;
    this.#outbox = new Outbox(this.#carrier.encode);
    this.#end();
    if (wasUp) log('down: %s (%s)', this.#peer.id, reason);
    // While TLS is optional, attempts with and without TLS alternate until one succeeds.
    const isOptional = this.#security.tls?.isOptional === true;
    this.#isPlain = isOptional && mayLackTls && !wasUp && !this.#isPlain;
    if (!wasUp && !this.#isPlain) this.#addresses.next();
    this.#backoff.retryLater(reason.includes('ECONNREFUSED') ? MAX_CLOSED_PORT_WAIT_MS : LONGEST_WAIT);
    if (hasLost) this.#events.down(wasUp);
  }
}

/** Retries with back-off: the waits between attempts to reach a node grow, and are random. */
class Backoff {
  readonly #peer: NodeAddress;
  readonly #begin: () => void;
  #wait = FIRST_WAIT;
  #beganAt = performance.now();
  #retry: NodeJS.Timeout | undefined;
  #complaint = '';

  constructor(peer: NodeAddress, begin: () => void) {
    this.#peer = peer;
    this.#begin = begin;
  }

  retryLater(maxWaitMs: number): void {
    const gone = performance.now() - this.#beganAt;
    const wait = Math.max(FIRST_WAIT, Math.min(this.#wait, maxWaitMs) - gone) * (0.5 + Math.random());
    this.#retry = setTimeout(() => {
      this.#beganAt = performance.now();
      this.#begin();
    }, wait).unref();
    this.#wait = Math.min(this.#wait * 2, LONGEST_WAIT);
  }

  /** Tries again at once, since the node has just connected to this one, and so can be reached. */
  retryNow(): void {
    clearTimeout(this.#retry);
    this.#beganAt = performance.now();
    this.#begin();
  }

  succeeded(): void {
    this.#wait = FIRST_WAIT;
    this.#complaint = '';
  }

  /**
   * The node refused the handshake, and will refuse it again. So the reason is printed once, and the waits are long.
   */
  refused(reason: string): void {
    this.#complain(`refuses this node: ${reason}`);
  }

  /** The node did not prove who it is. This is handled like a refusal. */
  distrusted(reason: string): void {
    this.#complain(`is not trusted: ${reason}`);
  }

  #complain(words: string): void {
    if (words !== this.#complaint) {
      const { id, address } = this.#peer;
      const message = `${id} at ${address} ${words}`;
      tell({ event: 'refused', level: 'warn', message, by: id });
    }
    this.#complaint = words;
    this.#wait = LONGEST_WAIT;
  }

  stop(): void {
    clearTimeout(this.#retry);
  }
}
