import type { Socket } from 'node:net';
import type { Account, MemoryHolder } from '../../net/anonymous-clients.ts';
import {
  ALWAYS_SERVED_OPS,
  MAX_PENDING_CHARS,
  MAX_PENDING_LISTS,
  MAX_PENDING_REQUESTS,
} from '../../net/client-limits.ts';
import { ClientRecord } from '../../net/client-list.ts';
import type { Frontend, LineConnection } from '../../net/frontend.ts';
import { type InputFault, type LineHandler, LineInput } from '../../net/line-input.ts';
import { type FlushThreshold, type Recipient, ReplyWriter } from '../../net/output.ts';
import { afterWrites, LARGE_REPLY_BYTES, type Release, ReplyQueue } from '../../net/reply-budget.ts';
import type { PeerSession } from '../../net/security.ts';
import { MAX_PEER_MESSAGE_BYTES } from '../../peers/frames.ts';
import { parseHandshake, sendReceipts } from '../../peers/incoming-lines.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Notification,
  timeoutOf,
  timeoutOutcome,
} from '../../ports/requests.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Request, RequestId } from '../../wire/ops.ts';
import { encodeReply, failed, type Outcome, outcomeOfError } from '../../wire/reply.ts';
import {
  isBlank,
  isHelpWord,
  isHttp,
  maxBytesOfLine,
  parseRequestLine,
  startsLikeObject,
} from '../../wire/request.ts';
import { LineRequest, PendingSet, Pipeline, type PipelineOwner } from './pipeline.ts';
import { helpText } from './status.ts';

/** What the connections of a `LineServer` share. */
export interface ConnectionHost extends Frontend {
  readonly flushThreshold: FlushThreshold;
  /** Flushes the connection at the end of this event-loop iteration, so that its replies share a few writes. */
  flushLater(connection: Connection): void;
}

/** How long a client has to close its side after reading the last reply. */
const LINGER_MS = 2_000;
/** Before a forced disconnect, requests are rejected for this long, so that the client can close first. */
const DISCONNECT_GRACE_MS = 250;

/** The final reply on a connection that is closed because of its input. */
const INPUT_FAILURES: Readonly<Record<InputFault, Failure>> = {
  LINE_TOO_LONG: failure('LINE_TOO_LONG', `the line exceeds ${LIMITS.line} bytes; closing the connection`, {
    limit: LIMITS.line,
  }),
  BAD_ENCODING: failure('BAD_ENCODING', 'the line is not valid UTF-8; closing the connection'),
  BUSY: failure('BUSY', 'too many partially received long lines; closing the connection: try again later'),
};

const EVICTED_FAILURE = failure(
  'BUSY',
  'too many unauthenticated clients; closing the connection: reconnect and log in',
);

const TOO_MANY_REQUESTS = failure('BUSY', 'too many requests in flight; try again later');
const SHUTTING_DOWN = failure('SHUTTING_DOWN', 'this node is shutting down; use another node');

/**
 * A client connection: reads request lines, passes them to the service and writes the replies. It applies backpressure
 * while too much is pending or unread. If the first line is a peer handshake, the rest goes to a `PeerSession`.
 */
export class Connection
  implements Recipient, Client, LineConnection, LineHandler, PipelineOwner, MemoryHolder
{
  readonly protocol = 'lines';
  readonly record: ClientRecord;
  readonly #server: ConnectionHost;
  readonly socket: Socket;
  readonly #input: LineInput;
  readonly #output: ReplyWriter;
  readonly #account: Account;
  /** Created for the first large reply. */
  #replyReservations: ReplyQueue | undefined;
  /** A request is waiting for reply memory. Reading is paused meanwhile. */
  #isAwaitingReplyMemory = false;
  /** Requests without an id. Reading is paused while one is blocked behind earlier ones. */
  readonly pipeline: Pipeline;
  readonly #pendingWithId = new PendingSet();
  /** Receives drain and close events for the watches and backups that push to this client. */
  #listener: ClientListener | undefined;
  #pendingChars = 0;
  #pendingLists = 0;
  identity: Identity;
  /** Reading is paused during a login, because later requests must run as the new user. */
  #pendingLogins = 0;
  /** True while `onLine` handles a request. Other methods then leave the `#updateFlowControl` call to `onLine`. */
  #isHandlingLine = false;
  #isClosed = false;
  /** No further line is handled, and the connection closes after its last reply. */
  #isClosing = false;
  /** Set once the connection is to be closed after `DISCONNECT_GRACE_MS`. Each further request gets this error. */
  #pendingDisconnect: { readonly reason: Failure; readonly since: number } | undefined;
  /** When this side ended the connection or, once `#isFlushed` is true, when the last output was flushed. */
  #endedAt: number | undefined;
  #isFlushed = false;
  #lastActiveAt: number;
  /** How many parts of a long line were queued at the last sweep, and when the client last read one. */
  #waitingParts = 0;
  #lastPartReadAt = 0;
  #isFirstLine = true;
  #peerSession: PeerSession | undefined;

  constructor(server: ConnectionHost, socket: Socket, account: Account) {
    this.#server = server;
    this.socket = socket;
    this.#account = account;
    this.identity = server.security.identityOf(socket);
    this.#input = new LineInput(socket, this, LIMITS.line, account);
    this.#input.allowLongLines(maxBytesOfLine);
    this.#output = new ReplyWriter(socket, this, server.backlog, server.flushThreshold);
    this.#lastActiveAt = server.now();
    this.record = new ClientRecord(server.clock);
    this.pipeline = new Pipeline(this);
    account.holder = this;
    socket.on('data', chunk => {
      this.#lastActiveAt = server.now();
      this.#input.receive(chunk);
      account.check();
    });
    socket.on('end', () => this.#input.end());
    socket.on('drain', () => {
      this.#output.updateBacklog();
      if (this.#output.isInLongLine) this.#server.flushLater(this);
      else this.#onDrain();
    });
    socket.on('error', error => server.log('%s: %s', socket.remoteAddress, error.message));
    // Requests that have not started are dropped when the client disconnects.
    socket.once('close', () => {
      this.#isClosed = true;
      this.#isClosing = true;
      this.pipeline.dropBlocked();
      this.#input.destroy();
      account.release(Number.POSITIVE_INFINITY);
      server.backlog.setUnread(this, 0);
      this.#detachListener();
    });
  }

  get isPeer(): boolean {
    return this.#peerSession !== undefined;
  }

  get caller(): Identity {
    return this.identity;
  }

  get receivers(): readonly Client[] {
    return [this];
  }

  get pending(): number {
    return this.pipeline.size + this.#pendingWithId.size;
  }

  get heldBytes(): number {
    const { readableLength, writableLength } = this.socket;
    return this.#input.heldBytes + this.#pendingChars + readableLength + writableLength;
  }

  get hasWrongTransport(): boolean {
    return this.#server.acceptsHttp2;
  }

  onLine(line: string, bytes?: Buffer): void {
    if (this.#isClosing) return;
    if (this.#peerSession !== undefined) {
      this.#peerSession.receiveLine(line, bytes);
      return;
    }
    if (!startsLikeObject(line)) {
      if (isBlank(line)) return;
      if (isHttp(line)) {
        this.#server.log('closing %s: it sent an HTTP request', this.socket.remoteAddress);
        this.#isClosing = true;
        // Send no reply to a browser. A client that sent valid requests earlier still gets their replies.
        if (this.#isFirstLine) this.destroy();
        else this.#updateFlowControl();
        return;
      }
      if (isHelpWord(line)) {
        this.#isFirstLine = false;
        this.pipeline.enqueueReply(helpText(this.#server.service.stage));
        this.#updateFlowControl();
        return;
      }
    }
    if (this.#isFirstLine && this.#tryPeerHandshake(line)) return;
    this.#isHandlingLine = true;
    const parsed = parseRequestLine(line, this.#server.service.stage);
    if ('failure' in parsed) this.#replyImmediately(parsed.id, failed(parsed.failure));
    else this.#handleRequest(parsed.request, line.length);
    this.#isHandlingLine = false;
    this.#updateFlowControl();
  }

  /** Returns false if the line is not a peer handshake. An accepted handshake turns this into a peer connection. */
  #tryPeerHandshake(line: string): boolean {
    this.#isFirstLine = false;
    const handshake = this.#server.peers === undefined ? undefined : parseHandshake(line);
    if (this.#server.peers === undefined || handshake === undefined) return false;
    const { outcome, session, isUnfinished, clientNode } = this.#server.peers.accept(handshake, this);
    const reply = session !== undefined && outcome.ok ? { ...outcome, receipts: true } : outcome;
    this.#replyImmediately(undefined, reply);
    if (clientNode !== undefined || session !== undefined) this.#account.logIn();
    if (isUnfinished) this.#isFirstLine = true;
    else if (clientNode !== undefined) this.identity = { ...this.identity, node: clientNode };
    else if (session === undefined) this.#isClosing = true;
    else {
      this.#peerSession = session;
      this.#server.overflowConnections.release(this.socket);
      sendReceipts(this.socket, this.#server.clock);
      this.#input.trustSender(MAX_PEER_MESSAGE_BYTES);
      this.socket.once('close', () => session.onClosed());
    }
    this.#updateFlowControl();
    return true;
  }

  #handleRequest(request: Request, size: number): void {
    this.record.countRequest();
    const { overflowConnections } = this.#server;
    if (overflowConnections.has(this.socket) && !ALWAYS_SERVED_OPS.has(request.op))
      this.#startDisconnect(overflowConnections.rejection);
    if (this.#pendingDisconnect !== undefined) {
      this.#replyImmediately(request.id, failed(this.#pendingDisconnect.reason));
      return;
    }
    if (!this.#account.reserve(size)) {
      this.#replyImmediately(request.id, failed(TOO_MANY_REQUESTS));
      return;
    }
    this.#pendingChars += size;
    const replyBytes = this.#account.isAnonymous ? 0 : this.#server.service.estimateReply(request);
    if (replyBytes < LARGE_REPLY_BYTES) this.#start(request, size, this.#lastActiveAt);
    else this.#startWhenReserved(request, size, replyBytes);
  }

  /** The request's timeout starts only once memory is reserved, like the timeouts of the unread lines behind it. */
  #startWhenReserved(request: Request, size: number, replyBytes: number): void {
    this.#isAwaitingReplyMemory = true;
    this.#replyReservations ??= new ReplyQueue(this.#server.replies, this, this.socket);
    this.#replyReservations.reserve(replyBytes, release => {
      this.#start(request, size, this.#server.now(), release);
      this.#isAwaitingReplyMemory = false;
      if (!this.#isHandlingLine) this.#updateFlowControl();
    });
  }

  #start(request: Request, size: number, now: number, release?: Release): void {
    const pending = new LineRequest(this, request, size, now + timeoutOf(request));
    pending.release = release;
    if (request.op === 'list') this.#pendingLists += 1;
    if (request.op === 'auth') this.#pendingLogins += 1;
    if (request.id === undefined) this.pipeline.add(pending);
    else {
      this.execute(pending);
      if (pending.replyLine === undefined) this.#pendingWithId.add(pending);
    }
  }

  execute(pending: LineRequest): void {
    if (pending.request.op === 'quit') this.#isClosing = true;
    try {
      this.#server.serve(pending.request, pending);
    } catch (error) {
      this.#server.log('%s failed: %O', pending.request.op, error);
      pending.reply(outcomeOfError(error));
    }
  }

  /** Called by `LineRequest` with its outcome. A pipelined reply is held back until those before it are sent. */
  onReplied(pending: LineRequest, outcome: Outcome): void {
    const { meter } = this.#server;
    if (meter !== undefined) {
      const startedAt = pending.deadline - timeoutOf(pending.request);
      meter.recordReply(pending.request.op, outcome, this.#server.now() - startedAt);
    }
    this.#pendingChars -= pending.size;
    if (pending.request.op === 'list') this.#pendingLists -= 1;
    if (pending.request.op === 'auth') {
      this.#pendingLogins -= 1;
      if (outcome.ok) this.#account.logIn();
    }
    this.#account.release(pending.size);
    if (pending.request.id === undefined) this.pipeline.advance();
    else {
      this.#pendingWithId.delete(pending);
      this.send(pending.replyLine ?? '');
      pending.onSent?.();
    }
    if (pending.release !== undefined) afterWrites(this.socket, pending.release);
    if (!this.#isHandlingLine) this.#updateFlowControl();
  }

  #replyImmediately(id: RequestId | null | undefined, outcome: Outcome): void {
    const reply = encodeReply(id, outcome);
    if (typeof id === 'string' || typeof id === 'number') this.send(reply);
    else this.pipeline.enqueueReply(reply);
  }

  send(reply: string): void {
    if (this.#output.add(reply)) this.#server.flushLater(this);
  }

  push(notification: Notification, watch?: number): void {
    const { parts } = notification;
    const head = watch === undefined ? '{' : `{"watch":${watch},`;
    if (parts.length === 1) this.send(`${head}${parts[0]}}`);
    else if (this.#output.addLongLine([head, ...parts, '}'])) this.#server.flushLater(this);
  }

  #onDrain(): void {
    this.#updateFlowControl();
    if (!this.isFull) this.#listener?.onDrain();
  }

  get isFull(): boolean {
    return this.#output.isBackedUp;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  setListener(listener: ClientListener): void {
    // A closing connection still gets its replies, but no notifications.
    if (this.#isClosing) listener.onClose();
    else this.#listener = listener;
  }

  #detachListener(): void {
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.onClose();
  }

  flush(): void {
    const wasInLongLine = this.#output.isInLongLine;
    if (this.#output.flush()) this.#server.flushLater(this);
    if (wasInLongLine && !this.#output.isInLongLine) this.#onDrain();
    else this.#updateFlowControl();
  }

  /** Backpressure: pauses reading while too much is pending or unread. Closes the connection when all is done. */
  #updateFlowControl(): void {
    const { pending } = this;
    const isBlocked = this.pipeline.blocked !== undefined || this.#isAwaitingReplyMemory;
    const isFull =
      isBlocked ||
      this.#pendingLogins > 0 ||
      pending >= MAX_PENDING_REQUESTS ||
      this.#pendingChars >= MAX_PENDING_CHARS ||
      this.#pendingLists >= MAX_PENDING_LISTS ||
      this.#output.isFull;
    if (isFull !== this.#input.isPaused) {
      if (isFull) this.#input.pause();
      else {
        this.#lastActiveAt = this.#server.now(); // time spent paused does not count as idle
        this.#input.resume();
      }
    }
    if (this.#isClosing && pending === 0 && !isBlocked && this.#output.isFlushed) this.#close();
  }

  onEnd(): void {
    const { fault } = this.#input;
    if (fault !== undefined) this.#replyImmediately(null, failed(INPUT_FAILURES[fault]));
    this.#isClosing = true;
    this.#updateFlowControl();
  }

  #close(): void {
    if (this.#endedAt !== undefined) return;
    this.#endedAt = this.#server.now();
    this.#detachListener();
    // Further input is read and discarded. Closing a socket with unread input resets the connection, and the client
    // could lose the last reply.
    this.socket.end(() => {
      this.#endedAt = this.#server.now();
      this.#isFlushed = true;
    });
  }

  /** Enforces the timeouts for pending requests, partial lines, and clients that do not read or do not close. */
  sweep(now: number, idleTimeoutMs: number): void {
    const isGracePeriodOver = now - (this.#pendingDisconnect?.since ?? now) > DISCONNECT_GRACE_MS;
    if (isGracePeriodOver && !this.#isClosing) {
      this.#isClosing = true;
      this.#updateFlowControl();
    }
    if (this.#endedAt !== undefined && now - this.#endedAt > (this.#isFlushed ? LINGER_MS : idleTimeoutMs)) {
      this.socket.destroy();
      return;
    }
    if (this.socket.writableLength > 0 && !this.#isClosed) this.#output.updateBacklog();
    // The queued parts of a long line are not counted in the backlog, so only this timeout frees their memory.
    const { waitingParts } = this.#output;
    if (waitingParts === 0 || waitingParts !== this.#waitingParts) this.#lastPartReadAt = now;
    else if (now - this.#lastPartReadAt > idleTimeoutMs) {
      this.disconnectSlowClient();
      return;
    }
    this.#waitingParts = waitingParts;
    if (this.#input.partialBytes > 0 && now - this.#lastActiveAt > idleTimeoutMs && !this.#input.isPaused) {
      this.#server.log('closing %s: timed out in the middle of a line', this.socket.remoteAddress);
      this.socket.destroy();
      return;
    }
    if (this.pending === 0) return;
    const { blocked: next } = this.pipeline;
    if (next !== undefined && next.deadline <= now)
      this.pipeline.rejectBlocked(timeoutOutcome(next.request, false));
    for (const slot of [...this.pipeline, ...this.#pendingWithId]) {
      if (slot instanceof LineRequest && slot.deadline <= now) slot.reply(timeoutOutcome(slot.request, true));
    }
  }

  /** Rejects new requests, and closes the connection once the pending ones have their replies. */
  shutDown(): void {
    this.#listener?.onShutDown();
    this.#startDisconnect(SHUTTING_DOWN);
    this.pipeline.rejectBlocked(failed(SHUTTING_DOWN));
    this.#updateFlowControl();
  }

  #startDisconnect(reason: Failure): void {
    this.#pendingDisconnect ??= { reason, since: this.#server.now() };
  }

  rejectOverLimit(): void {
    if (this.#pendingDisconnect !== undefined || this.#isClosing) return;
    const { rejection } = this.#server.overflowConnections;
    this.#startDisconnect(rejection);
    this.#replyImmediately(null, failed(rejection));
    this.flush();
  }

  disconnectSlowClient(): void {
    this.#server.log('closing %s: it is not reading its replies', this.socket.remoteAddress);
    this.destroy();
  }

  evict(): void {
    this.#server.log('closing %s: it has not logged in', this.socket.remoteAddress);
    this.send(encodeReply(null, failed(EVICTED_FAILURE)));
    this.#output.flush();
    this.destroy();
  }

  destroy(): void {
    // Set before `close` is emitted, so that no more replies are encoded in this event-loop iteration.
    this.#isClosed = true;
    this.#input.destroy();
    this.socket.destroy();
  }
}
