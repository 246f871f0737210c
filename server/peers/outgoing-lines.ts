import type { Socket } from 'node:net';
import split2 from 'split2';
import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { PEER_RECEIPT_TIMEOUT_MS } from '../../src/wire/limits.ts';
import { describeTrustError } from '../net/certificate-problems.ts';
import { WholeLineStream } from '../net/line-input.ts';
import type { RawFields } from '../net/security.ts';
import { breakCodeOf, connectToNode, type PendingConnection } from './dialling.ts';
import { type EncodedFrame, encodeFrame } from './frames.ts';
import {
  type Connector,
  type Destination,
  dialWith,
  type HandshakeRejection,
  type LinkOptions,
  type OutgoingConnection,
  type OutgoingEvents,
} from './link.ts';
import type { Dial } from './peers.ts';

const RECEIPT_CHECK_INTERVAL_MS = 250;

/** The `lines` transport, optionally through an HTTP proxy. */
export function dialLines(options: LinkOptions): Dial {
  const { platform, proxy } = options;
  const url = proxy === undefined ? undefined : new URL(proxy);
  const connector: Connector<EncodedFrame> = {
    encode: encodeFrame,
    open: (destination, events) => new OutgoingLines(destination, events, platform, url),
  };
  return dialWith(connector, options);
}

/** A connection to another node that carries messages as lines. */
class OutgoingLines implements OutgoingConnection {
  /** The TCP connection is open. */
  isReached = false;
  readonly #events: OutgoingEvents<EncodedFrame>;
  readonly #clock: Clock;
  /** The socket, or the tunnel that is being opened. */
  #socketOrTunnel: PendingConnection;

  constructor(
    destination: Destination,
    events: OutgoingEvents<EncodedFrame>,
    platform: Platform,
    proxy: URL | undefined,
  ) {
    const { peer, address, tls } = destination;
    this.#events = events;
    this.#clock = platform.clock;
    const onConnect = (socket: Socket) => {
      this.isReached = true;
      if (tls === undefined) {
        this.#onOpen(socket);
        return;
      }
      const tlsSocket = tls.connect(socket, peer.id, () => this.#onOpen(tlsSocket));
      this.#socketOrTunnel = tlsSocket;
      tlsSocket.on('error', error => {
        const reason = describeTrustError(error);
        if (reason !== undefined) events.onUntrusted(reason);
        events.onBroken(error.message);
      });
    };
    const onError = (error: Error): void => events.onBroken(error.message, breakCodeOf(error, proxy));
    this.#socketOrTunnel = connectToNode(address, { platform, proxy }, onConnect, onError);
  }

  get mayLackTls(): boolean {
    return this.isReached;
  }

  #onOpen(socket: Socket): void {
    const events = this.#events;
    this.#socketOrTunnel = socket;
    socket.setNoDelay(true);
    socket.on('error', error => events.onBroken(error.message));
    socket.once('close', () => events.onBroken('closed'));
    const lines = socket.pipe(new WholeLineStream(65_536)).pipe(split2('\n'));
    lines.on('data', (line: string) => {
      const reply = parseHandshakeReply(line);
      if ('reason' in reply) events.onRejected(reply);
      else events.onHandshakeReply(reply.welcome);
    });
    events.onOpen({
      sendHandshake: message => socket.write(`${JSON.stringify(message)}\n`),
      finishHandshake: ({ receipts }) => {
        lines.removeAllListeners('data');
        const onTimeout = () => events.onBroken(`received nothing for ${PEER_RECEIPT_TIMEOUT_MS} ms`);
        const expectReceipt = receipts === true ? watchReceipts(socket, this.#clock, onTimeout) : undefined;
        return (messages, done) => {
          writeFrames(socket, messages, done);
          expectReceipt?.();
        };
      },
    });
  }

  destroy(): void {
    this.#socketOrTunnel.destroy();
  }
}

/** Writes a batch in one system call. Long lines are already bytes, and are not copied. */
function writeFrames(socket: Socket, messages: readonly EncodedFrame[], done: () => void): void {
  // If the write has to queue, convert its text to bytes. A queued string would stay on the heap, where JSON escapes
  // can make it twelve times as large as the values that it encodes.
  const isQueued = socket.writableLength > 0;
  const chunkOf = (text: string): string | Buffer => (isQueued ? Buffer.from(text) : text);
  if (messages.every(message => typeof message === 'string')) {
    socket.write(chunkOf(`${messages.join('\n')}\n`), done);
    return;
  }
  socket.cork();
  for (const message of messages) {
    if (typeof message === 'string') socket.write(chunkOf(`${message}\n`));
    else for (const chunk of message) socket.write(chunk);
  }
  socket.write('', done);
  socket.uncork();
}

/**
 * Detects a peer that has stopped acknowledging data (see `sendReceipts` in incoming-lines.ts). Returns the function to
 * call after each write.
 */
function watchReceipts(socket: Socket, clock: Clock, onTimeout: () => void): () => void {
  let timer: Timer | undefined;
  // Checks are counted rather than timed, so that a suspended process does not blame its own pause on the peer.
  let missedChecks = 0;
  const check = (): void => {
    missedChecks += 1;
    if (missedChecks * RECEIPT_CHECK_INTERVAL_MS >= PEER_RECEIPT_TIMEOUT_MS) onTimeout();
  };
  const stop = (): void => {
    timer?.stop();
    timer = undefined;
    missedChecks = 0;
  };
  socket.on('data', stop).once('close', stop);
  return () => {
    if (!socket.destroyed) timer ??= clock.every(RECEIPT_CHECK_INTERVAL_MS, check);
  };
}

function parseHandshakeReply(line: string): HandshakeRejection | { readonly welcome: RawFields } {
  try {
    const reply = JSON.parse(line) as RawFields;
    if (reply.ok === true) return { welcome: reply };
    const { error = {} } = reply as { readonly error?: HandshakeRejection['error'] };
    return { reason: String(error.message ?? line), error };
  } catch {
    return { reason: `unexpected handshake reply ${JSON.stringify(line.slice(0, 60))}`, error: {} };
  }
}
