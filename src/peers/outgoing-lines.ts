import type { Socket } from 'node:net';
import split2 from 'split2';
import { WholeLines } from '../net/line-input.ts';
import type { Security } from '../net/security.ts';
import { distrustIn } from '../net/tls.ts';
import { type AddressRotation, type Connecting, reach } from './dialling.ts';
import { type EncodedFrame, encodeFrame } from './frames.ts';
import {
  type Carrier,
  type Destination,
  Link,
  type Outgoing,
  type OutgoingEvents,
  type Refusal,
} from './link.ts';
import type { Dial } from './peers.ts';

/** Milliseconds between two checks whether the other node still receives messages. */
const RECEIPT_CHECK = 250;
/**
 * Milliseconds without a receipt after which the connection counts as broken. While a node receives messages, it sends
 * a receipt at least every 250 ms.
 */
const LONGEST_SILENCE = 4_000;

/** The `lines` transport, optionally through an HTTP proxy. */
export function dialLines(proxy: string | undefined, security: Security, addresses?: AddressRotation): Dial {
  const url = proxy === undefined ? undefined : new URL(proxy);
  const carrier: Carrier<EncodedFrame> = {
    encode: encodeFrame,
    open: (destination, events) => new OutgoingLines(destination, events, url),
  };
  return (peer, handshake, events) => new Link(peer, handshake, events, security, carrier, addresses);
}

/** A connection to another node that carries messages as lines. */
class OutgoingLines implements Outgoing {
  /** The TCP connection is open. */
  isReached = false;
  readonly #events: OutgoingEvents<EncodedFrame>;
  /** The socket, or the tunnel that is being opened. */
  #connecting: Connecting;

  constructor(
    { peer, addresses, tls }: Destination,
    events: OutgoingEvents<EncodedFrame>,
    proxy: URL | undefined,
  ) {
    this.#events = events;
    const reached = (socket: Socket) => {
      this.isReached = true;
      if (tls === undefined) {
        this.#opened(socket);
        return;
      }
      const secured = tls.connect(socket, peer.id, () => this.#opened(secured));
      this.#connecting = secured;
      secured.on('error', error => {
        const reason = distrustIn(error);
        if (reason !== undefined) events.distrusted(reason);
        events.broken(error.message);
      });
    };
    const broken = (error: Error) => events.broken(error.message);
    this.#connecting = reach(peer.address, { lookup: addresses.lookup, proxy }, reached, broken);
  }

  get mayLackTls(): boolean {
    return this.isReached;
  }

  #opened(socket: Socket): void {
    const events = this.#events;
    this.#connecting = socket;
    socket.setNoDelay(true);
    socket.on('error', error => events.broken(error.message));
    socket.once('close', () => events.broken('closed'));
    const lines = socket.pipe(new WholeLines(65_536)).pipe(split2('\n'));
    lines.on('data', (line: string) => {
      const answer = answerIn(line);
      if ('reason' in answer) events.refused(answer);
      else events.greeted(answer.welcome);
    });
    events.opened({
      greet: message => socket.write(`${JSON.stringify(message)}\n`),
      accept({ receipts }) {
        lines.removeAllListeners('data');
        const silent = () => events.broken(`received nothing for ${LONGEST_SILENCE} ms`);
        const watch = receipts === true ? new ReceiptWatch(socket, silent) : undefined;
        return (messages, done) => {
          write(socket, messages, done);
          watch?.sent();
        };
      },
    });
  }

  destroy(): void {
    this.#connecting.destroy();
  }
}

/** Writes messages in one call. Long lines are bytes already, and are not copied. */
function write(socket: Socket, messages: readonly EncodedFrame[], done: () => void): void {
  if (messages.every(message => typeof message === 'string')) {
    socket.write(`${messages.join('\n')}\n`, done);
    return;
  }
  socket.cork();
  for (const message of messages) {
    if (typeof message === 'string') socket.write(`${message}\n`);
    else for (const piece of message) socket.write(piece);
  }
  socket.write('', done);
  socket.uncork();
}

/**
 * Notices when a node no longer confirms the messages that it is sent. Its receipts are blank lines (see
 * `connection.ts`).
 */
class ReceiptWatch {
  #isOwed = false;
  /**
   * How many checks in a row found a receipt missing. Checks are counted, not time, so that a process that was
   * suspended does not take its own pause for silence.
   */
  #overdue = 0;
  readonly #timer: NodeJS.Timeout;

  constructor(socket: Socket, onSilent: () => void) {
    socket.on('data', () => {
      this.#isOwed = false;
      this.#overdue = 0;
    });
    this.#timer = setInterval(() => {
      if (!this.#isOwed) return;
      this.#overdue += 1;
      if (this.#overdue * RECEIPT_CHECK >= LONGEST_SILENCE) onSilent();
    }, RECEIPT_CHECK).unref();
    socket.once('close', () => clearInterval(this.#timer));
  }

  /** Called after each write. */
  sent(): void {
    this.#isOwed = true;
  }
}

/** Parses the answer to a part of the handshake. */
function answerIn(line: string): Refusal | { readonly welcome: Readonly<Record<string, unknown>> } {
  try {
    const answer = JSON.parse(line) as Readonly<Record<string, unknown>>;
    if (answer.ok === true) return { welcome: answer };
    const { error = {} } = answer as { readonly error?: Refusal['error'] };
    return { reason: String(error.message ?? line), error };
  } catch {
    return { reason: `it answered ${JSON.stringify(line.slice(0, 60))}`, error: {} };
  }
}
