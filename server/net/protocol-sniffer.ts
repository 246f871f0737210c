import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { encodeReply, failed } from '../../src/wire/reply.ts';
import type { ConnectionHandler } from './client-connection.ts';
import type { HandshakeQueue } from './handshake-queue.ts';
import { PREFACE } from './http2-frames.ts';
import { EVERY_SWEEP, NO_SWEEP } from './sweep-schedule.ts';
import { type Alpn, TLS_HANDSHAKE, type Tls } from './tls.ts';

const TLS_REQUIRED = failure(
  'TLS_REQUIRED',
  'this node requires TLS: prefix its address with raftlines://, or use openssl s_client -quiet or ncat --ssl',
);

/** `uncertified` is the main protocol of a port, from a client without the certificate that the node requires. */
export type Protocol = 'lines' | 'http2' | 'uncertified';

/** The protocols that a new connection may use. */
export interface ProtocolOptions {
  readonly tls: Tls | undefined;
  readonly handshakes: HandshakeQueue;
  /** Whether this port accepts HTTP/2, which is detected by its connection preface. */
  readonly acceptsHttp2: boolean;
  /** Whether this port has anything to serve to an uncertified client. Otherwise that client is rejected here. */
  readonly acceptsUncertified?: boolean;
  /** The ALPN protocols that this port offers in the TLS handshake. */
  readonly alpn: Alpn;
  /** How long a client may take from its first byte until its protocol is known. */
  readonly timeoutMs: number;
  /** Called when bytes have arrived, which starts that timeout. */
  readonly onInput?: () => void;
}

/** Detects from the first bytes of a connection whether it uses TLS, and which protocol it speaks. */
export class ProtocolSniffer implements ConnectionHandler {
  readonly socket: Socket;
  readonly #options: ProtocolOptions;
  readonly #onReady: (socket: Socket, protocol: Protocol) => void;
  #firstBytes = Buffer.alloc(0);
  #firstByteAt: number | undefined;

  /** `onReady` is called once, after any TLS handshake. The sniffed bytes can still be read from its socket. */
  constructor(
    socket: Socket,
    options: ProtocolOptions,
    onReady: (socket: Socket, protocol: Protocol) => void,
  ) {
    this.socket = socket;
    this.#options = options;
    this.#onReady = onReady;
    socket.once('readable', this.#sniff);
    socket.once('end', this.#onEnd);
  }

  get sweepDueAt(): number {
    if (this.#firstByteAt !== undefined) return this.#firstByteAt + this.#options.timeoutMs;
    return this.#firstBytes.length > 0 ? EVERY_SWEEP : NO_SWEEP;
  }

  sweep(now: number): void {
    if (this.#firstBytes.length > 0) this.#firstByteAt ??= now;
    if (now - (this.#firstByteAt ?? now) > this.#options.timeoutMs) this.socket.destroy();
  }

  shutDown(): void {
    this.socket.destroy();
  }

  /** HTTP/2 and TLS clients send their first bytes immediately, so a silent client gets the error as plain text. */
  rejectOverLimit(rejection: Failure): void {
    this.#reject(rejection);
  }

  #reject(reason: Failure): void {
    if (this.#firstBytes[0] === TLS_HANDSHAKE) this.socket.destroy();
    else if (this.socket.writable) this.socket.end(this.#formatRejection(reason));
  }

  #formatRejection(reason: Failure): string {
    if (this.#options.alpn === 'h2') return `${encodeReply(null, failed(reason))}\n`;
    const message = reason === TLS_REQUIRED ? 'this port requires TLS: use https://' : reason.message;
    const headers = 'connection: close\r\ncontent-type: text/plain; charset=utf-8';
    return `HTTP/1.1 400 Bad Request\r\n${headers}\r\n\r\n${reason.code}: ${message}\n`;
  }

  readonly #sniff = (): void => {
    const chunk: Buffer | null = this.socket.read();
    if (chunk !== null) this.#firstBytes = Buffer.concat([this.#firstBytes, chunk]);
    this.#options.onInput?.();
    const { tls, handshakes, acceptsHttp2, alpn } = this.#options;
    if (tls !== undefined && this.#firstBytes.length > 0) {
      if (this.#firstBytes[0] === TLS_HANDSHAKE) {
        handshakes.add(this.socket, () => {
          this.#releaseSocket();
          tls.accept(this.socket, alpn, socket => this.#onSecure(socket, tls));
        });
        return;
      }
      if (!tls.isOptional) {
        // Reads and drops the input: closing the socket with unread input would reset the connection.
        this.#reject(TLS_REQUIRED);
        this.socket.resume();
        return;
      }
    }
    const comparedBytes = acceptsHttp2 ? Math.min(this.#firstBytes.length, PREFACE.length) : 0;
    const matchesPreface =
      acceptsHttp2 && this.#firstBytes.subarray(0, comparedBytes).equals(PREFACE.subarray(0, comparedBytes));
    const needsMoreBytes = matchesPreface ? comparedBytes < PREFACE.length : this.#firstBytes.length === 0;
    if (needsMoreBytes && !this.socket.destroyed) {
      this.socket.once('readable', this.#sniff);
      return;
    }
    this.#releaseSocket();
    this.#onReady(this.socket, matchesPreface ? 'http2' : 'lines');
  };

  /** Prepares the socket for its next owner: unshifts the sniffed bytes, and removes this sniffer's listeners. */
  #releaseSocket(): void {
    if (this.#firstBytes.length > 0) this.socket.unshift(this.#firstBytes);
    this.socket.off('end', this.#onEnd);
  }

  #onSecure(socket: TLSSocket, tls: Tls): void {
    socket.on('error', ignore);
    const rejection = tls.checkClientCertificate(socket);
    const speaksHttp2 = socket.alpnProtocol === 'h2';
    if (rejection !== undefined && this.#options.acceptsUncertified) this.#onReady(socket, 'uncertified');
    else if (rejection !== undefined) {
      if (speaksHttp2) socket.destroy();
      else socket.end(this.#formatRejection(rejection));
      socket.resume();
    } else if (this.#options.alpn === 'both') {
      // A TCP proxy that terminates TLS negotiates ALPN without knowing which protocol its client speaks.
      new ProtocolSniffer(socket, { ...this.#options, tls: undefined }, this.#onReady);
    } else this.#onReady(socket, speaksHttp2 ? 'http2' : 'lines');
  }

  /** The client has closed its side before its protocol was known. */
  readonly #onEnd = (): void => {
    this.socket.end();
  };
}

function ignore(): void {
  // Nothing to do, since a `close` event follows.
}
