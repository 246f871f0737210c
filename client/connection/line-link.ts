import { isIP, type Socket } from 'node:net';
import type { Platform } from '../../src/ports/platform.ts';
import { formatAddress } from '../../src/wire/address.ts';
import { truncateText } from '../../src/wire/text.ts';
import { type CloseReason, protocolMismatchReason, socketErrorReason } from '../errors.ts';
import { ConnectionCertificate } from './connection-certificate.ts';
import { LineLogin, LOGIN_REQUEST_ID } from './connection-login.ts';
import {
  type DialledAddress,
  InFlightCalls,
  type Link,
  type LinkOwner,
  type LinkStream,
  type Push,
  type Reply,
} from './link.ts';
import type { Login } from './login.ts';
import { type ClientTls, openSocket } from './tls.ts';

/** Larger than any reply that a node sends. */
const MAX_REPLY_BYTES = 8_388_608;
/** This limit is large because a watch receives a revision as one line, however many keys it removed. */
const MAX_PUSH_BYTES = 268_435_456;
/** With this many bytes in the socket's write buffer, the link reports no write capacity until it drains. */
const MAX_UNSENT_BYTES = 1_048_576;

/** The id of the ping that precedes a login on a plain connection. The ids of calls are numbers. */
const FIRST_PING_ID = 'first';

/** A connection to one node with the line protocol over TCP. */
export class LineLink implements Link {
  readonly name: string;
  readonly inFlight = new InFlightCalls();
  readonly streams = new Map<number, LinkStream>();
  readonly dialledAt: number;
  readonly connectTimeoutMs = 1_000;
  readonly #owner: LinkOwner;
  readonly #socket: Socket;
  readonly #login: LineLogin | undefined;
  readonly #certificate: ConnectionCertificate | undefined;
  lastReceivedAt = 0;
  resolvedAt: number | undefined;
  isAccepted = false;
  /** What waits for the reply to the first ping. Undefined if nothing has to wait. */
  #heldText: string | undefined;
  #isOpen = false;
  #isClosed = false;
  /** The client has closed the connection. Further lines are ignored. */
  #isDestroyed = false;
  #closeReason: CloseReason | undefined;
  /** The error with which the node has rejected the whole connection, without reading any request. */
  #rejection: { readonly reply: Reply; readonly line: string } | undefined;

  /** With a `login`, the link logs in before it sends a call. */
  constructor(platform: Platform, address: DialledAddress, owner: LinkOwner, login?: Login, tls?: ClientTls) {
    const { clock } = platform;
    this.name = formatAddress(address);
    this.dialledAt = clock.now();
    this.#owner = owner;
    this.#certificate = tls && new ConnectionCertificate(tls);
    this.#login =
      login &&
      new LineLogin(login, platform, {
        send: request => socket.destroyed || this.write(`${JSON.stringify(request)}\n`),
        idsInFlight: () => Array.from(this.inFlight, ([id]) => id),
      });
    const onOpen = (): void => {
      this.#isOpen = true;
      // A node that speaks only TLS says so in its first reply, and must not get the password in clear text.
      if (login !== undefined && tls === undefined) {
        socket.write(`{"id":"${FIRST_PING_ID}","op":"ping"}\n`);
        this.#heldText = '';
      }
      // Send the login and the first requests in a single socket write.
      socket.cork();
      this.#login?.start();
      owner.onOpen(this);
      socket.uncork();
    };
    const socket = openSocket(address, this.#certificate, onOpen, platform);
    const maxLineBytes = () => (this.streams.size > 0 ? MAX_PUSH_BYTES : MAX_REPLY_BYTES);
    const lineBuffer = new LineBuffer();
    if (isIP(address.host) === 0) this.resolvedAt = Number.POSITIVE_INFINITY;
    socket.once('lookup', () => {
      this.resolvedAt = clock.now();
    });
    socket.once('connect', () => {
      this.isAccepted = true;
    });
    socket.on('data', (chunk: Buffer) => {
      // The reply to the first ping does not show that the node serves calls.
      if (this.#heldText === undefined) this.lastReceivedAt = clock.now();
      for (const line of lineBuffer.pushChunk(chunk)) this.#handleLine(line);
      if (lineBuffer.pendingBytes > maxLineBytes())
        this.destroy(`sent a line of more than ${maxLineBytes()} bytes`);
    });
    socket.on('drain', () => owner.onDrain(this));
    socket.on('error', (error: NodeJS.ErrnoException) => {
      this.#closeReason ??= socketErrorReason(error);
    });
    socket.on('close', () => {
      // Data without a final newline means that the server is not a node, or closed the connection mid-reply.
      this.#handleLine(lineBuffer.takePending());
      this.#handleClose();
    });
    this.#socket = socket;
  }

  get isOpen(): boolean {
    return this.#isOpen && !this.#isClosed;
  }

  get wasOpen(): boolean {
    return this.#isOpen;
  }

  get hasOutdatedCertificate(): boolean {
    return this.#certificate?.isOutdated === true;
  }

  get writeCapacity(): number {
    return MAX_UNSENT_BYTES - this.#socket.writableLength - (this.#heldText?.length ?? 0);
  }

  write(text: string): void {
    if (this.#heldText === undefined) this.#socket.write(text);
    else this.#heldText += text;
  }

  #sendHeldText(): void {
    const text = this.#heldText;
    this.#heldText = undefined;
    if (text === undefined || this.#socket.destroyed) return;
    // The owner may be waiting for capacity, and the socket reports a drain only if it has been full itself.
    if (this.#socket.write(text)) this.#owner.onDrain(this);
  }

  destroy(summary: string): void {
    this.#destroy({ summary });
  }

  unref(): void {
    this.#socket.unref();
  }

  ref(): void {
    this.#socket.ref();
  }

  #destroy(reason: CloseReason): void {
    this.#closeReason ??= reason;
    this.#isDestroyed = true;
    this.#socket.destroy();
  }

  #handleLine(line: string): void {
    if (this.#isDestroyed || line.trim() === '') return;
    let reply: Reply & { id?: unknown };
    try {
      reply = JSON.parse(line);
      // Keep the operands in this order: otherwise the minifier of webpack 5.114 drops the assignment above.
      if (typeof reply !== 'object' || reply === null) throw new SyntaxError('not an object');
    } catch {
      const isTruncated = this.#socket.destroyed && line.startsWith('{');
      if (isTruncated) this.#closeReason ??= { summary: 'closed the connection in the middle of a reply' };
      else this.#destroy(protocolMismatchReason(line));
      return;
    }
    const { id, ok } = reply;
    if (id === FIRST_PING_ID) {
      this.#sendHeldText();
      return;
    }
    if (id === LOGIN_REQUEST_ID) {
      this.#login?.handleReply(reply);
      return;
    }
    if (id === undefined) {
      this.#handlePush(reply as unknown as Push, line.length);
      return;
    }
    if (id === null && ok === false) {
      const { code, message } = (reply.error ?? {}) as { code?: unknown; message?: unknown };
      // The node has too many connections, and will close this one. It still replies to the pending requests.
      if (code === 'BUSY') {
        this.#closeReason ??= { summary: 'closed the connection', detail: String(message) };
        return;
      }
      if (code === 'TLS_REQUIRED' || code === 'UNAUTHENTICATED') {
        this.#rejection = { reply, line };
        this.#rejectPendingCalls();
      }
      this.#destroy({ summary: 'could not parse a request', detail: String(message) });
      return;
    }
    if (typeof ok !== 'boolean' && this.inFlight.get(id as number) !== undefined) {
      this.#destroy({ summary: 'sent a reply without "ok"', detail: truncateText(line, 40) });
      return;
    }
    const call = this.inFlight.takeForReply(id as number, ok);
    // Ignore a late reply to an abandoned call.
    if (call === undefined) return;
    if (!reply.ok) reply = { ok: false, error: this.#handleError(reply.error, id as number) };
    this.#owner.onReply(this, call, reply, line);
  }

  /** If the node has rejected the connection, that error is the reply to every pending call. */
  #rejectPendingCalls(): void {
    if (this.#rejection === undefined) return;
    const { reply, line } = this.#rejection;
    for (const [id, call] of [...this.inFlight]) {
      this.inFlight.delete(id);
      this.#owner.onReply(this, call, reply, line);
    }
  }

  /** Handles a message of a watch stream, which the client may have just closed. */
  #handlePush(push: Push, size: number): void {
    const stream = this.streams.get(push.watch);
    if (push.closed === undefined) stream?.handlePush(push, size, this.name);
    else {
      this.streams.delete(push.watch);
      stream?.handlePush({ ...push, closed: this.#handleError(push.closed) }, size, this.name);
    }
  }

  /** Returns the error to report, which is retryable if another login or certificate may help. */
  #handleError(received: unknown, id?: number): unknown {
    const error = this.#login?.handleError(received, id) ?? received;
    return this.#certificate?.handleError(error) ?? error;
  }

  #handleClose(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#login?.stop();
    // Writes that waited for the reply to a probe were sent after the rejection had arrived.
    this.#rejectPendingCalls();
    this.#owner.onClose(this, this.#closeReason ?? { summary: 'closed the connection' });
  }
}

const NEWLINE = 0x0a;

/** Splits received bytes into lines. A partial line is kept as bytes, so each byte is decoded only once. */
class LineBuffer {
  #pendingChunks: Buffer[] = [];
  /** The size of the buffered partial line. */
  pendingBytes = 0;

  /** Returns the lines that this chunk completes. */
  pushChunk(chunk: Buffer): string[] {
    const end = chunk.lastIndexOf(NEWLINE);
    const rest = chunk.subarray(end + 1);
    const lines = end < 0 ? [] : this.takePending(chunk.subarray(0, end)).split('\n');
    if (rest.length > 0) this.#pendingChunks.push(rest);
    this.pendingBytes += rest.length;
    return lines;
  }

  /** Returns the pending partial line, followed by `last`. */
  takePending(last: Buffer = Buffer.alloc(0)): string {
    const bytes = this.pendingBytes === 0 ? last : Buffer.concat([...this.#pendingChunks, last]);
    this.#pendingChunks = [];
    this.pendingBytes = 0;
    return bytes.toString();
  }
}
