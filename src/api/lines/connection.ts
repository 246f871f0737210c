import type { Socket } from 'node:net';
import type { Log } from '../../ports/events.ts';
import {
  type Client,
  type ClientListener,
  type Identity,
  type Meter,
  type Notification,
  type Responder,
  type Service,
  timedOut,
  timeoutOf,
} from '../../ports/requests.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Request, RequestId } from '../../wire/ops.ts';
import { encodeReply, failed, type Outcome, outcomeOf } from '../../wire/reply.ts';
import { isBlank, isHelpWord, isHttp, isObject, readLine } from '../../wire/request.ts';
import type { Account, MemoryHolder } from '../../net/anonymous-clients.ts';
import {
  ALWAYS_ANSWERED,
  type ExtraConnections,
  MOST_PENDING,
  MOST_PENDING_LISTS,
  MOST_PENDING_TEXT,
} from '../../net/client-limits.ts';
import { ClientRecord, type ConnectedClient } from '../../net/client-list.ts';
import { type Fault, type LineHandler, LineInput } from '../../net/line-input.ts';
import { type Backlog, Output, type Pieces, type Recipient } from './output.ts';
import { LineRequest, PendingSet, Pipeline, type PipelineOwner } from './pipeline.ts';
import {
  afterWrites,
  LARGE_REPLY_BYTES,
  type Release,
  type ReplyBudget,
  ReplyQueue,
} from '../../net/reply-budget.ts';
import type { PeerGate, PeerSession, Security } from '../../net/security.ts';
import { helpForPeople } from './status.ts';

/** What the connections of a server share. */
export interface ConnectionHost {
  readonly service: Service;
  /** The certificates and the secret of the node. */
  readonly security: Security;
  /** Accepts the connections of other nodes; undefined for a node without a cluster. */
  readonly peers: PeerGate | undefined;
  readonly log: Log;
  /** The memory for large replies that are being built or sent. */
  readonly replies: ReplyBudget;
  /** The replies that clients have not read. */
  readonly backlog: Backlog;
  /** Decides which replies are written before the end of the turn. */
  readonly pieces: Pieces;
  /** The connections beyond the limit for clients. */
  readonly extraConnections: ExtraConnections;
  /** Whether nodes speak gRPC to each other at this address. */
  readonly takesHttp2: boolean;
  readonly meter: Meter | undefined;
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
const RECEIPT_DELAY = 250;
/** Milliseconds within which a client must close its side after it has read the last reply. */
const LINGER = 2_000;
/**
 * Milliseconds for which a client that must disconnect still gets an error for each request, so that it can close the
 * connection itself.
 */
const FAREWELL = 250;

/** The most bytes of a line between nodes: a request line, and the log record around it. */
const PEER_LINE = LIMITS.line + 65_536;

/** The last error on a connection that is closed because of its input. */
const FAULTS: Readonly<Record<Fault, Failure>> = {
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
  readonly #output: Output;
  /** The memory for request lines that are half-received or not yet answered. */
  readonly #account: Account;
  /** Created for the first large reply. */
  #replies: ReplyQueue | undefined;
  /** A request waits for the memory for its reply. No line is read meanwhile. */
  #isReserving = false;
  /** Requests without an id. While one of them waits for earlier ones, no line is read. */
  readonly pipeline: Pipeline;
  /** Pending requests that have an id. */
  readonly #byId = new PendingSet();
  /** The watches and backups that push to this client. */
  #listener: ClientListener | undefined;
  #pendingText = 0;
  #pendingLists = 0;
  /** What the client has told about itself so far. */
  identity: Identity;
  /** Pending logins. No line is read meanwhile, since the requests after a login are sent by its user. */
  #pendingLogins = 0;
  /** A line is being handled; `#flow` is called afterwards. */
  #isReading = false;
  /** The socket is closed. */
  #isGone = false;
  /** No further line is handled, and the connection closes after its last reply. */
  #isEnding = false;
  /** Set when the client must disconnect: each further request gets this error. */
  #leaving: { readonly why: Failure; readonly since: number } | undefined;
  /** When this side was closed. Once `#isAllRead` is true: when the client had read everything. */
  #endedAt: number | undefined;
  #isAllRead = false;
  #activeAt: number;
  /** How many parts of a long line waited at the last sweep, and when the client last read one. */
  #waitingParts = 0;
  #takenAt = 0;
  #isFirstLine = true;
  /** Set once a handshake has made this the connection of another node. */
  #peer: PeerSession | undefined;

  constructor(server: ConnectionHost, socket: Socket, account: Account) {
    this.#server = server;
    this.socket = socket;
    this.#account = account;
    this.identity = server.security.identityOf(socket);
    this.#input = new LineInput(socket, this, LIMITS.line, account);
    this.#output = new Output(socket, this, server.backlog, server.pieces);
    this.#activeAt = server.now();
    this.record = new ClientRecord(this.#activeAt);
    this.pipeline = new Pipeline(this);
    account.holder = this;
    socket.on('data', chunk => {
      this.#activeAt = server.now();
      this.#input.receive(chunk);
      account.check();
    });
    socket.on('end', () => this.#input.end());
    socket.on('drain', () => {
      this.#output.count();
      if (this.#output.isInLongLine) this.#server.flushLater(this);
      else this.#hasRoom();
    });
    socket.on('error', error => server.log('%s: %s', socket.remoteAddress, error.message));
    // The client has disconnected, so a request that has not begun is not carried out.
    socket.once('close', () => {
      this.#isGone = true;
      this.#isEnding = true;
      this.pipeline.dropNext();
      this.#input.destroy();
      account.release(Number.POSITIVE_INFINITY);
      server.backlog.count(this, 0);
      this.#abandon();
    });
  }

  /** True once this is the connection of another node. */
  get isPeer(): boolean {
    return this.#peer !== undefined;
  }

  get caller(): Identity {
    return this.identity;
  }

  get receivers(): readonly Client[] {
    return [this];
  }

  /** Requests that have no reply yet. */
  get pending(): number {
    return this.pipeline.size + this.#byId.size;
  }

  get heldBytes(): number {
    const { readableLength, writableLength } = this.socket;
    return this.#input.heldBytes + this.#pendingText + readableLength + writableLength;
  }

  get hasWrongTransport(): boolean {
    return this.#server.takesHttp2;
  }

  onLine(line: string, bytes?: Buffer): void {
    if (this.#isEnding) return;
    if (this.#peer !== undefined) {
      this.#peer.receiveLine(line, bytes);
      return;
    }
    if (!isObject(line)) {
      if (isBlank(line)) return;
      if (isHttp(line)) {
        this.#server.log('%s speaks HTTP: closed', this.socket.remoteAddress);
        this.#isEnding = true;
        // A browser gets no reply. A client that has sent valid requests before still gets theirs.
        if (this.#isFirstLine) this.destroy();
        else this.#flow();
        return;
      }
      if (isHelpWord(line)) {
        this.#isFirstLine = false;
        this.pipeline.reply(helpForPeople(this.#server.service.stage));
        this.#flow();
        return;
      }
    }
    if (this.#isFirstLine && this.#becomesPeer(line)) return;
    this.#isReading = true;
    const read = readLine(line, this.#server.service.stage);
    if ('failure' in read) this.#answerAtOnce(read.id, failed(read.failure));
    else this.#request(read.request, line.length);
    this.#isReading = false;
    this.#flow();
  }

  /** Makes this the connection of another node when its first line is a handshake that is accepted. */
  #becomesPeer(line: string): boolean {
    this.#isFirstLine = false;
    const hello = this.#server.peers === undefined ? undefined : handshakeIn(line);
    if (this.#server.peers === undefined || hello === undefined) return false;
    const { outcome, session, isUnfinished, clientNode } = this.#server.peers.accept(hello, this);
    this.#answerAtOnce(
      undefined,
      session !== undefined && outcome.ok ? { ...outcome, receipts: true } : outcome,
    );
    if (clientNode !== undefined || session !== undefined) this.#account.logIn();
    if (isUnfinished) this.#isFirstLine = true;
    else if (clientNode !== undefined) this.identity = { ...this.identity, node: clientNode };
    else if (session === undefined) this.#isEnding = true;
    else {
      this.#peer = session;
      this.#server.extraConnections.release(this.socket);
      sendReceipts(this.socket);
      this.#input.trust(PEER_LINE);
      this.socket.once('close', () => session.closed());
    }
    this.#flow();
    return true;
  }

  #request(request: Request, size: number): void {
    this.record.count();
    const { extraConnections } = this.#server;
    if (extraConnections.has(this.socket) && !ALWAYS_ANSWERED.has(request.op))
      this.#leave(extraConnections.refusal);
    if (this.#leaving !== undefined) {
      this.#answerAtOnce(request.id, failed(this.#leaving.why));
      return;
    }
    if (!this.#account.reserve(size)) {
      this.#answerAtOnce(
        request.id,
        failed(failure('BUSY', 'too much is under way at this node; try again later')),
      );
      return;
    }
    this.#pendingText += size;
    const replyBytes = this.#account.isAnonymous ? 0 : (this.#server.service.estimateReply?.(request) ?? 0);
    if (replyBytes < LARGE_REPLY_BYTES) this.#start(request, size, this.#activeAt);
    else this.#startWhenReserved(request, size, replyBytes);
  }

  /** The timeout of the request starts after the wait, as it does for the lines that are not read meanwhile. */
  #startWhenReserved(request: Request, size: number, replyBytes: number): void {
    this.#isReserving = true;
    this.#replies ??= new ReplyQueue(this.#server.replies, this, this.socket);
    this.#replies.reserve(replyBytes, release => {
      this.#start(request, size, this.#server.now(), release);
      this.#isReserving = false;
      if (!this.#isReading) this.#flow();
    });
  }

  #start(request: Request, size: number, now: number, release?: Release): void {
    const pending = new LineRequest(this, request, size, now + timeoutOf(request));
    pending.release = release;
    if (request.op === 'list') this.#pendingLists += 1;
    if (request.op === 'auth') this.#pendingLogins += 1;
    if (request.id === undefined) this.pipeline.add(pending);
    else {
      this.carryOut(pending);
      if (pending.reply === undefined) this.#byId.add(pending);
    }
  }

  carryOut(pending: LineRequest): void {
    if (pending.request.op === 'quit') this.#isEnding = true;
    try {
      this.#server.serve(pending.request, pending);
    } catch (error) {
      this.#server.log('%s failed: %O', pending.request.op, error);
      pending.answer(outcomeOf(error));
    }
  }

  /** Called by `LineRequest` when its reply is known. The reply is sent when its turn has come. */
  answered(pending: LineRequest, outcome: Outcome): void {
    const { meter } = this.#server;
    if (meter !== undefined) {
      const began = pending.deadline - timeoutOf(pending.request);
      meter.answered(pending.request.op, outcome, this.#server.now() - began);
    }
    this.#pendingText -= pending.size;
    if (pending.request.op === 'list') this.#pendingLists -= 1;
    if (pending.request.op === 'auth') {
      this.#pendingLogins -= 1;
      if (outcome.ok) this.#account.logIn();
    }
    this.#account.release(pending.size);
    if (pending.request.id === undefined) this.pipeline.advance();
    else {
      this.#byId.delete(pending);
      this.send(pending.reply ?? '');
      pending.onSent?.();
    }
    if (pending.release !== undefined) afterWrites(this.socket, pending.release);
    if (!this.#isReading) this.#flow();
  }

  #answerAtOnce(id: RequestId | null | undefined, outcome: Outcome): void {
    const reply = encodeReply(id, outcome);
    if (typeof id === 'string' || typeof id === 'number') this.send(reply);
    else this.pipeline.reply(reply);
  }

  send(reply: string): void {
    if (this.#output.add(reply)) this.#server.flushLater(this);
  }

  push(notification: Notification, watch?: number): void {
    const { parts } = notification;
    const head = watch === undefined ? '{' : `{"watch":${watch},`;
    if (parts.length === 1) this.send(`${head}${parts[0]}}`);
    else if (this.#output.addLong([head, ...parts, '}'])) this.#server.flushLater(this);
  }

  #hasRoom(): void {
    this.#flow();
    if (!this.isFull) this.#listener?.onRoom();
  }

  get isFull(): boolean {
    return this.#output.isBackedUp;
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  setListener(listener: ClientListener): void {
    // A client that has closed its side still gets replies, but no notifications.
    if (this.#isEnding) listener.onGone();
    else this.#listener = listener;
  }

  #abandon(): void {
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.onGone();
  }

  /** Writes the replies of this turn. The server calls this at the end of the turn. */
  flush(): void {
    const wasInLongLine = this.#output.isInLongLine;
    if (this.#output.flush()) this.#server.flushLater(this);
    if (wasInLongLine && !this.#output.isInLongLine) this.#hasRoom();
    else this.#flow();
  }

  /** Backpressure: pauses reading while too much is pending or unread. Closes the connection when all is done. */
  #flow(): void {
    const pending = this.pipeline.size + this.#byId.size;
    const isHeldUp = this.pipeline.next !== undefined || this.#isReserving;
    const isFull =
      isHeldUp ||
      this.#pendingLogins > 0 ||
      pending >= MOST_PENDING ||
      this.#pendingText >= MOST_PENDING_TEXT ||
      this.#pendingLists >= MOST_PENDING_LISTS ||
      this.#output.isFull;
    if (isFull !== this.#input.isPaused) {
      if (isFull) this.#input.pause();
      else {
        this.#activeAt = this.#server.now(); // a client that was not read cannot have stood still
        this.#input.resume();
      }
    }
    if (this.#isEnding && pending === 0 && !isHeldUp && this.#output.isWritten) this.#close();
  }

  onEnd(): void {
    const { fault } = this.#input;
    if (fault !== undefined) this.#answerAtOnce(null, failed(FAULTS[fault]));
    this.#isEnding = true;
    this.#flow();
  }

  #close(): void {
    if (this.#endedAt !== undefined) return;
    this.#endedAt = this.#server.now();
    this.#abandon();
    // Further input is read and thrown away. Closing the socket while input comes would reset the connection, and the
    // client could lose the last reply.
    this.socket.end(() => {
      this.#endedAt = this.#server.now();
      this.#isAllRead = true;
    });
  }

  /** Enforces the time limits: for pending requests, half-sent lines, and clients that do not read or do not close. */
  sweep(now: number, idleLimit: number): void {
    if (this.#leaving !== undefined && now - this.#leaving.since > FAREWELL && !this.#isEnding) {
      this.#isEnding = true;
      this.#flow();
    }
    if (this.#endedAt !== undefined && now - this.#endedAt > (this.#isAllRead ? LINGER : idleLimit)) {
      this.socket.destroy();
      return;
    }
    if (this.socket.writableLength > 0 && !this.#isGone) this.#output.count();
    // The waiting parts of a long line do not count into the backlog, so a time limit frees their memory.
    const { waitingParts } = this.#output;
    if (waitingParts === 0 || waitingParts !== this.#waitingParts) this.#takenAt = now;
    else if (now - this.#takenAt > idleLimit) {
      this.cutOff();
      return;
    }
    this.#waitingParts = waitingParts;
    if (this.#input.partial > 0 && now - this.#activeAt > idleLimit && !this.#input.isPaused) {
      this.#server.log('%s idle in mid-line: closed', this.socket.remoteAddress);
      this.socket.destroy();
      return;
    }
    if (this.pipeline.size + this.#byId.size === 0) return;
    const { next } = this.pipeline;
    if (next !== undefined && next.deadline <= now) this.pipeline.refuseNext(timedOut(next.request, false));
    for (const slot of [...this.pipeline, ...this.#byId]) {
      if (slot instanceof LineRequest && slot.deadline <= now) slot.answer(timedOut(slot.request, true));
    }
  }

  /** Refuses further requests, and closes the connection after the replies to pending ones. */
  shutDown(): void {
    this.#listener?.onShutDown();
    this.#leave(SHUTTING_DOWN);
    this.pipeline.refuseNext(failed(SHUTTING_DOWN));
    this.#flow();
  }

  #leave(why: Failure): void {
    this.#leaving ??= { why, since: this.#server.now() };
  }

  /** Tells the client that the limit for connections is reached, and closes the connection shortly after. */
  turnAway(): void {
    if (this.#leaving !== undefined || this.#isEnding) return;
    const { refusal } = this.#server.extraConnections;
    this.#leave(refusal);
    this.#answerAtOnce(null, failed(refusal));
    this.flush();
  }

  cutOff(): void {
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
    this.#isGone = true;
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
  let due: NodeJS.Timeout | undefined;
  socket.on('data', () => {
    due ??= setTimeout(() => {
      due = undefined;
      if (socket.writable) socket.write('\n');
    }, RECEIPT_DELAY).unref();
  });
  socket.once('close', () => clearTimeout(due));
}

/** The handshake in a line; undefined if the line is no handshake. */
function handshakeIn(line: string): Readonly<Record<string, unknown>> | undefined {
  if (!line.startsWith('{"op":"peer",')) return undefined;
  try {
    return JSON.parse(line) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
}
