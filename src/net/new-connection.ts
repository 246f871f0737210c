import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type Failure, failure } from '../wire/errors.ts';
import { encodeReply, failed } from '../wire/reply.ts';
import type { ExtraConnections } from './client-limits.ts';
import { type Alpn, TLS_HANDSHAKE, type Tls } from './tls.ts';

/** The first bytes of every HTTP/2 connection (RFC 9113 §3.4). No request line begins with them. */
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

const NEEDS_TLS = failure(
  'TLS_REQUIRED',
  'this node speaks TLS: write raftlines:// before its address, or use openssl s_client -quiet, or ncat --ssl',
);

/** The protocol of a connection. */
export type Protocol = 'lines' | 'http2';

/** The protocols that a new connection may use. */
export interface Choice {
  readonly tls: Tls | undefined;
  /** Whether the connection may be HTTP/2, which the first bytes show. */
  readonly takesHttp2: boolean;
  /** The protocol that a client can choose in its TLS handshake. */
  readonly alpn: Alpn;
  readonly extraConnections: ExtraConnections;
}

/** A new connection. Its first bytes show whether it uses TLS and which protocol it speaks. */
export class NewConnection {
  readonly socket: Socket;
  readonly #choice: Choice;
  readonly #ready: (socket: Socket, protocol: Protocol) => void;
  #held = Buffer.alloc(0);
  #beganAt: number | undefined;
  readonly #now: () => number;

  /**
   * `ready` is called once, when the protocol is known and the TLS handshake is done. Its socket still has all bytes of
   * the client.
   */
  constructor(
    socket: Socket,
    now: () => number,
    choice: Choice,
    ready: (socket: Socket, protocol: Protocol) => void,
  ) {
    this.socket = socket;
    this.#now = now;
    this.#choice = choice;
    this.#ready = ready;
    socket.on('error', ignore);
    socket.once('readable', this.#look);
    socket.once('end', this.#ended);
  }

  /** The time of the first byte; undefined before it. */
  get beganAt(): number | undefined {
    return this.#beganAt;
  }

  /**
   * Clients of HTTP/2 and TLS send their first bytes at once. So a client that has sent nothing gets the refusal as a
   * line.
   */
  turnAway(): void {
    this.#refuse(this.#choice.extraConnections.refusal);
  }

  #refuse(reason: Failure): void {
    if (this.#beganAt !== undefined && this.#held[0] === TLS_HANDSHAKE) this.socket.destroy();
    else if (this.socket.writable) this.socket.end(this.#textOf(reason));
  }

  /** A refusal in the protocol of the port. */
  #textOf(reason: Failure): string {
    if (this.#choice.alpn === 'h2') return `${encodeReply(null, failed(reason))}\n`;
    const words = reason === NEEDS_TLS ? 'this port speaks TLS: ask for https://' : reason.message;
    const headers = 'connection: close\r\ncontent-type: text/plain; charset=utf-8';
    return `HTTP/1.1 400 Bad Request\r\n${headers}\r\n\r\n${reason.code}: ${words}\n`;
  }

  readonly #look = (): void => {
    const chunk: Buffer | null = this.socket.read();
    if (chunk !== null) this.#held = Buffer.concat([this.#held, chunk]);
    if (this.#held.length > 0) this.#beganAt ??= this.#now();
    const { tls, takesHttp2, alpn } = this.#choice;
    if (tls !== undefined && this.#held.length > 0) {
      if (this.#held[0] === TLS_HANDSHAKE) {
        this.#goOn();
        this.socket.on('error', ignore);
        tls.accept(this.socket, alpn, socket => this.#secured(socket, tls));
        return;
      }
      if (!tls.isOptional) {
        // Reads and drops the input: closing the socket with unread input would reset the connection.
        this.#refuse(NEEDS_TLS);
        this.socket.resume();
        return;
      }
    }
    const most = takesHttp2 ? Math.min(this.#held.length, PREFACE.length) : 0;
    const isLike = takesHttp2 && this.#held.subarray(0, most).equals(PREFACE.subarray(0, most));
    const isOpen = isLike ? most < PREFACE.length : this.#held.length === 0;
    if (isOpen && !this.socket.destroyed) {
      this.socket.once('readable', this.#look);
      return;
    }
    this.#goOn();
    this.#ready(this.socket, isLike ? 'http2' : 'lines');
  };

  /** Puts the bytes back, and removes the listeners. */
  #goOn(): void {
    if (this.#held.length > 0) this.socket.unshift(this.#held);
    this.socket.off('error', ignore);
    this.socket.off('end', this.#ended);
  }

  #secured(socket: TLSSocket, tls: Tls): void {
    const objection = tls.objection(socket);
    const speaksHttp2 = socket.alpnProtocol === 'h2';
    if (objection === undefined) this.#ready(socket, speaksHttp2 ? 'http2' : 'lines');
    else {
      socket.on('error', ignore);
      if (speaksHttp2) socket.destroy();
      else socket.end(this.#textOf(objection));
      socket.resume();
    }
  }

  /** The client has closed its side before its protocol was known. */
  readonly #ended = (): void => {
    this.socket.end();
  };
}

function ignore(): void {
  // `close` follows.
}
