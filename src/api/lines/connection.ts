import type { Socket } from 'node:net';
import type { Account, MemoryHolder } from '../../net/anonymous-clients.ts';
import {
  ALWAYS_SERVED_OPS,
  MAX_PENDING_CHARS,
  MAX_PENDING_LISTS,
  MAX_PENDING_REQUESTS,
  type OverflowConnections,
} from '../../net/client-limits.ts';
import { ClientRecord, type ConnectedClient } from '../../net/client-list.ts';
import { type InputFault, type LineHandler, LineInput } from '../../net/line-input.ts';
import { type FlushThreshold, type Recipient, type ReplyBacklog, ReplyWriter } from '../../net/output.ts';
import {
  afterWrites,
  LARGE_REPLY_BYTES,
  type Release,
  type ReplyBudget,
  ReplyQueue,
} from '../../net/reply-budget.ts';
import type { PeerAcceptor, PeerSession, Security } from '../../net/security.ts';
import type { Log } from '../../ports/events.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type MetricsRecorder,
  type Notification,
  type Responder,
  type Service,
  timeoutOf,
  timeoutOutcome,
} from '../../ports/requests.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Request, RequestId } from '../../wire/ops.ts';
import { encodeReply, failed, type Outcome, outcomeOfError } from '../../wire/reply.ts';
import { isBlank, isHelpWord, isHttp, parseRequestLine, startsLikeObject } from '../../wire/request.ts';
import { LineRequest, PendingSet, Pipeline, type PipelineOwner } from './pipeline.ts';
import { helpText } from './status.ts';

/** What the connections of a server share. */
export interface ConnectionHost {
  readonly service: Service;
  /** The certificates and the secret of the node. */
  readonly security: Security;
  /** Accepts the connections of other nodes; undefined for a node without a cluster. */
  readonly peers: PeerAcceptor | undefined;
  readonly log: Log;
  /** The memory for large replies that are being built or sent. */
  readonly replies: ReplyBudget;
  /** The replies that clients have not read. */
  readonly backlog: ReplyBacklog;
  /** Decides which replies are written before the end of the turn. */
  readonly flushThreshold: FlushThreshold;
  /** The connections beyond the limit for clients. */
  readonly overflowConnections: OverflowConnections;
  /** Whether nodes speak gRPC to each other at this address. */
  readonly acceptsHttp2: boolean;
  readonly meter: MetricsRecorder | undefined;
  /** Milliseconds on a clock that never jumps. */
  now(): number;
  /** Carries out a request, or refuses it. */
  serve(request: Request, responder: Responder): void;
  /**
   * Flushes the connection at the end of the turn of the event loop, so that all replies of a turn need only a few
   * writes.
   */
  flushLater(connection: Connection): void;
}

/** The most milliseconds until this node confirms that data from another node has arrived. */
const RECEIPT_DELAY_MS = 250;
/** Milliseconds within which a client must close its side after it has read the last reply. */
const LINGER_MS = 2_000;
/**
 * Milliseconds for which a client that must disconnect still gets an error for each request, so that it can close the
 * connection itself.
 */
const DISCONNECT_GRACE_MS = 250;

/** The most bytes of a line between nodes: a request line, and the log record around it. */
const MAX_PEER_LINE_BYTES = LIMITS.line + 65_536;

/** The last error on a connection that is closed because of its input. */
const INPUT_FAILURES: Readonly<Record<InputFault, Failure>> = {
  LINE_TOO_LONG: failure(
    'LINE_TOO_LONG',
    `a line is longer than ${LIMITS.line} bytes; the connection closes`,
    {
      limit: LIMITS.line,
    },
  ),
  BAD_ENCODING: failure('BAD_ENCODING', 'a line is not UTF-8; the connection closes'),
  BUSY: failure(
    'BUSY',
    'too many long lines are half-sent to this node; the connection closes: try again later',
  ),
};

const EVICTED = failure(
  'BUSY',
  'this node has too many clients that have not logged in; the connection closes: connect again and log in',
);

const SHUTTING_DOWN = failure('SHUTTING_DOWN', 'this node is shutting down; ask another');

/**
 * The connection of a client. It reads request lines, passes the requests to the service, and writes the replies. It
 * stops reading while too much is pending or unread (backpressure). If the first line is the handshake of another node,
 * this becomes that node's connection.
 */
export class Connection
  implements Recipient, Client, ConnectedClient, LineHandler, PipelineOwner, MemoryHolder
{
  readonly protocol = 'lines';
  readonly record: ClientRecord;
  readonly #server: ConnectionHost;
  readonly socket: Socket;
  readonly #input: LineInput;
  readonly #output: ReplyWriter;
  /** The memory for request lines that are half-received or not yet answered. */
  readonly #account: Account;
  /** Created for the first large reply. */
  #replies: ReplyQueue | undefined;
  /** A request waits for the memory for its reply. No line is read meanwhile. */
  #isReserving = false;
  /** Requests without an id. While one of them waits for earlier ones, no line is read. */
  readonly pipeline: Pipeline;
  /** Pending requests that have an id. */
  readonly #pendingWithId = new PendingSet();
  /** The watches and backups that push to this client. */
  #listener: ClientListener | undefined;
  #pendingChars = 0;
  #pendingLists = 0;
  /** What the client has told about itself so far. */
  identity: Identity;
  /** Pending logins. No line is read meanwhile, since the requests after a login are sent by its user. */
  #pendingLogins = 0;
  /** A line is being handled; `#updateFlowControl` is called afterwards. */
  #isHandlingLine = false;
  /** The socket is closed. */
  #isClosed = false;
  /** No further line is handled, and the connection closes after its last reply. */
  #isClosing = false;
  /** Set when the client must disconnect: each further request gets this error. */
  #disconnecting: { readonly reason: Failure; readonly since: number } | undefined;
  /** When this side was closed. Once `#isFlushed` is true: when the client had read everything. */
  #endedAt: number | undefined;
  #isFlushed = false;
  #lastActiveAt: number;
  /** How many parts of a long line waited at the last sweep, and when the client last read one. */
  #waitingParts = 0;
  #lastPartReadAt = 0;
  #isFirstLine = true;
  /** Set once a handshake has made this the connection of another node. */
  #peerSession: PeerSession | undefined;

  constructor(server: ConnectionHost, socket: Socket, account: Account) {
    this.#server = server;
    this.socket = socket;
    this.#account = account;
    this.identity = server.security.identityOf(socket);
    this.#input = new LineInput(socket, this, LIMITS.line, account);
    this.#output = new ReplyWriter(socket, this, server.backlog, server.flushThreshold);
    this.#lastActiveAt = server.now();
    this.record = new ClientRecord(this.#lastActiveAt);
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
    // The client has disconnected, so a request that has not begun is not carried out.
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

  /** True once this is the connection of another node. */
  get isPeer(): boolean {
    return this.#peerSession !== undefined;
  }

  get caller(): Identity {
    return this.identity;
  }

  get receivers(): readonly Client[] {
    return [this];
  }

  /** Requests that have no reply yet. */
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
        this.#server.log('%s speaks HTTP: closed', this.socket.remoteAddress);
        this.#isClosing = true;
        // A browser gets no reply. A client that has sent valid requests before still gets theirs.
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

  /** Makes this the connection of another node when its first line is a handshake that is accepted. */
  #tryPeerHandshake(line: string): boolean {
    this.#isFirstLine = false;
    const handshake = this.#server.peers === undefined ? undefined : parseHandshake(line);
    if (this.#server.peers === undefined || handshake === undefined) return false;
    const { outcome, session, isUnfinished, clientNode } = this.#server.peers.accept(handshake, this);
    this.#replyImmediately(
      undefined,
      session !== undefined && outcome.ok ? { ...outcome, receipts: true } : outcome,
    );
    if (clientNode !== undefined || session !== undefined) this.#account.logIn();
    if (isUnfinished) this.#isFirstLine = true;
    else if (clientNode !== undefined) this.identity = { ...this.identity, node: clientNode };
    else if (session === undefined) this.#isClosing = true;
    else {
      this.#peerSession = session;
      this.#server.overflowConnections.release(this.socket);
      sendReceipts(this.socket);
      this.#input.trustSender(MAX_PEER_LINE_BYTES);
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
    if (this.#disconnecting !== undefined) {
      this.#replyImmediately(request.id, failed(this.#disconnecting.reason));
      return;
    }
    if (!this.#account.reserve(size)) {
      this.#replyImmediately(
        request.id,
        failed(failure('BUSY', 'too much is under way at this node; try again later')),
      );
      return;
    }
    this.#pendingChars += size;
    const replyBytes = this.#account.isAnonymous ? 0 : (this.#server.service.estimateReply?.(request) ?? 0);
    if (replyBytes < LARGE_REPLY_BYTES) this.#start(request, size, this.#lastActiveAt);
    else this.#startWhenReserved(request, size, replyBytes);
  }

  /** The timeout of the request starts after the wait, as it does for the lines that are not read meanwhile. */
  #startWhenReserved(request: Request, size: number, replyBytes: number): void {
    this.#isReserving = true;
    this.#replies ??= new ReplyQueue(this.#server.replies, this, this.socket);
    this.#replies.reserve(replyBytes, release => {
      this.#start(request, size, this.#server.now(), release);
      this.#isReserving = false;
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

  /** Called by `LineRequest` when its reply is known. The reply is sent when its turn has come. */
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
    // A client that has closed its side still gets replies, but no notifications.
    if (this.#isClosing) listener.onClose();
    else this.#listener = listener;
  }

  #detachListener(): void {
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.onClose();
  }

  /** Writes the replies of this turn. The server calls this at the end of the turn. */
  flush(): void {
    const wasInLongLine = this.#output.isInLongLine;
    if (this.#output.flush()) this.#server.flushLater(this);
    if (wasInLongLine && !this.#output.isInLongLine) this.#onDrain();
    else this.#updateFlowControl();
  }

  /** Backpressure: pauses reading while too much is pending or unread. Closes the connection when all is done. */
  #updateFlowControl(): void {
    const pending = this.pipeline.size + this.#pendingWithId.size;
    const isBlocked = this.pipeline.blocked !== undefined || this.#isReserving;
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
        this.#lastActiveAt = this.#server.now(); // a client that was not read cannot have stood still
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
    // Further input is read and thrown away. Closing the socket while input comes would reset the connection, and the
    // client could lose the last reply.
    this.socket.end(() => {
      this.#endedAt = this.#server.now();
      this.#isFlushed = true;
    });
  }

  /** Enforces the time limits: for pending requests, half-sent lines, and clients that do not read or do not close. */
  sweep(now: number, idleTimeoutMs: number): void {
    if (
      this.#disconnecting !== undefined &&
      now - this.#disconnecting.since > DISCONNECT_GRACE_MS &&
      !this.#isClosing
    ) {
      this.#isClosing = true;
      this.#updateFlowControl();
    }
    if (this.#endedAt !== undefined && now - this.#endedAt > (this.#isFlushed ? LINGER_MS : idleTimeoutMs)) {
      this.socket.destroy();
      return;
    }
    if (this.socket.writableLength > 0 && !this.#isClosed) this.#output.updateBacklog();
    // The waiting parts of a long line do not count into the backlog, so a time limit frees their memory.
    const { waitingParts } = this.#output;
    if (waitingParts === 0 || waitingParts !== this.#waitingParts) this.#lastPartReadAt = now;
    else if (now - this.#lastPartReadAt > idleTimeoutMs) {
      this.disconnectSlowClient();
      return;
    }
    this.#waitingParts = waitingParts;
    if (this.#input.partialBytes > 0 && now - this.#lastActiveAt > idleTimeoutMs && !this.#input.isPaused) {
      this.#server.log('%s idle in mid-line: closed', this.socket.remoteAddress);
      this.socket.destroy();
      return;
    }
    if (this.pipeline.size + this.#pendingWithId.size === 0) return;
    const { blocked: next } = this.pipeline;
    if (next !== undefined && next.deadline <= now)
      this.pipeline.rejectBlocked(timeoutOutcome(next.request, false));
    for (const slot of [...this.pipeline, ...this.#pendingWithId]) {
      if (slot instanceof LineRequest && slot.deadline <= now) slot.reply(timeoutOutcome(slot.request, true));
    }
  }

  /** Refuses further requests, and closes the connection after the replies to pending ones. */
  shutDown(): void {
    this.#listener?.onShutDown();
    this.#startDisconnect(SHUTTING_DOWN);
    this.pipeline.rejectBlocked(failed(SHUTTING_DOWN));
    this.#updateFlowControl();
  }

  #startDisconnect(reason: Failure): void {
    this.#disconnecting ??= { reason, since: this.#server.now() };
  }

  /** Tells the client that the limit for connections is reached, and closes the connection shortly after. */
  rejectOverLimit(): void {
    if (this.#disconnecting !== undefined || this.#isClosing) return;
    const { rejection } = this.#server.overflowConnections;
    this.#startDisconnect(rejection);
    this.#replyImmediately(null, failed(rejection));
    this.flush();
  }

  disconnectSlowClient(): void {
    this.#server.log('%s does not read its replies: closed', this.socket.remoteAddress);
    this.destroy();
  }

  evict(): void {
    this.#server.log('%s has not logged in: closed', this.socket.remoteAddress);
    this.send(encodeReply(null, failed(EVICTED)));
    this.#output.flush();
    this.destroy();
  }

  destroy(): void {
    // Set before `close` is emitted, so that no more replies are built in this turn.
    this.#isClosed = true;
    this.#input.destroy();
    this.socket.destroy();
  }
}

/**
 * Confirms with a blank line now and then that the messages of another node arrive. Their answers are sent over this
 * node's own connection, so nothing else is sent back on this one. TCP alone would notice a loss too late: after a
 * partition, the kernel may wait as long as the partition lasted before it sends again.
 */
function sendReceipts(socket: Socket): void {
  let receiptTimer: NodeJS.Timeout | undefined;
  socket.on('data', () => {
    receiptTimer ??= setTimeout(() => {
      receiptTimer = undefined;
      if (socket.writable) socket.write('\n');
    }, RECEIPT_DELAY_MS).unref();
  });
  socket.once('close', () => clearTimeout(receiptTimer));
}

/** The handshake in a line; undefined if the line is no handshake. */
function parseHandshake(line: string): Readonly<Record<string, unknown>> | undefined {
  if (!line.startsWith('{"op":"peer",')) return undefined;
  try {
    return JSON.parse(line) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
}
