import type { ServerResponse } from 'node:http';
import { createServer, type Server, type Socket } from 'node:net';
import { type Account, AnonymousClients, type MemoryHolder } from '../../net/anonymous-clients.ts';
import {
  availableDescriptors,
  MAX_OVERFLOW_CONNECTIONS,
  MemoryBudget,
  OverflowConnections,
} from '../../net/client-limits.ts';
import { ClientRecord, type ConnectedClient, RATE_PERIOD_MS } from '../../net/client-list.ts';
import { boundedByHeap } from '../../net/heap.ts';
import { openPort } from '../../net/open-port.ts';
import { FlushThreshold, type Recipient, ReplyBacklog } from '../../net/output.ts';
import { type Protocol, ProtocolSniffer } from '../../net/protocol-sniffer.ts';
import { LARGE_REPLY_BYTES, type Release, ReplyBudget, ReplyQueue } from '../../net/reply-budget.ts';
import { NO_SECURITY, type PeerAcceptor, PeerAuthenticator, type Security } from '../../net/security.ts';
import type { Alpn } from '../../net/tls.ts';
import { sendSoon } from '../../ports/clock.ts';
import { logger } from '../../ports/events.ts';
import type { Client, Identity, MetricsRecorder, Responder, Service } from '../../ports/requests.ts';
import type { Address } from '../../wire/address.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { OPS, type Request } from '../../wire/ops.ts';
import { failed } from '../../wire/reply.ts';
import { Connection, type ConnectionHost } from './connection.ts';

/** A gRPC or HTTP server beside the line protocol. The same limits apply to it. */
export interface ProtocolListener {
  /** Takes over an HTTP/2 connection to the port of the line protocol. Missing if gRPC has its own port. */
  readonly accept?: (connection: Http2Connection) => void;
  /** Called regularly. Ends calls that have taken too long. */
  sweep(now: number): void;
  /** Refuses further calls, and lets the pending ones finish. */
  shutDown(): void;
  close(): void;
}

export interface ServerOptions {
  /** The certificates and the secret of the node. By default connections have no TLS, and nodes need no secret. */
  readonly security?: Security;
  /** Milliseconds after which a connection with a half-sent line is closed. */
  readonly partialLineTimeoutMs?: number;
  /** The limit for clients. Further clients are turned away, so that file descriptors are left for the log. */
  readonly maxConnections?: number;
  /** The most bytes of half-sent and unanswered request lines, over all connections. */
  readonly maxReceivedBytes?: number;
  /** The most characters of unread replies, over all connections. */
  readonly maxUnsentChars?: number;
}

/** Milliseconds between two checks of the time limits. */
const SWEEP_INTERVAL_MS = 50;
/** Milliseconds of silence after which the system sends a TCP keep-alive. */
const TCP_KEEP_ALIVE_MS = 60_000;
/** Connections reserved for other nodes, so that clients cannot separate a cluster. */
const RESERVED_PEER_CONNECTIONS = 32;
/** File descriptors reserved for the node's own files. */
const RESERVED_DESCRIPTORS = 64;
/** The most connections that are flushed in one turn of the event loop. */
const MAX_FLUSHES_PER_TICK = 1_024;
/** Milliseconds that a shutdown waits for pending requests. */
const SHUTDOWN_TIMEOUT_MS = 3_000;
/** The default of `maxReceivedBytes`, unless the heap is small. */
const DEFAULT_MAX_RECEIVED_BYTES = 268_435_456;
/** The most bytes that all TLS connections together may take outside the heap, and the bytes that each one takes. */
const MAX_TLS_MEMORY_BYTES = 536_870_912;
const BYTES_PER_TLS_CONNECTION = 65_536;
/** The default of `maxUnsentChars`, unless the heap is small. */
const DEFAULT_MAX_UNSENT_CHARS = 268_435_456;
/** The most bytes of all connections that have not logged in, but at most half of `maxReceivedBytes`. */
const MAX_ANONYMOUS_BYTES = 67_108_864;
/** What an anonymous client is charged for a connection of gRPC or HTTP, and for each open call. */
const SESSION_BYTES = 16_384;
const CALL_BYTES = 16_384;
/** The most unanswered requests on one connection of HTTP/1.1. Node.js reads them regardless of backpressure. */
const MAX_PIPELINED_REQUESTS = 4_096;
/** No valid `authorization` is longer. A longer one must not wait in the queue of password checks. */
const MAX_AUTHORIZATION_LENGTH = 4_096;
const OVERSIZED_CREDENTIALS = failure('UNAUTHENTICATED', 'the user name, password or token is too long');

function remoteClientRejection(stage: number): Failure {
  const reason = 'without access control, this node serves only clients on its own machine';
  const accessHint =
    'there, make a user who may do everything (raftline user set NAME --all) and turn it on (raftline access on), or ';
  const hint = `${stage < OPS.access.stage ? '' : accessHint}start the node with --insecure`;
  return failure('UNAUTHENTICATED', `${reason}: ${hint}`);
}

/**
 * Accepts the connections of clients and other nodes on one port, and enforces the limits that they share.
 *
 * When a client connects to any port, `admit` counts the connection, does the TLS handshake, and tells HTTP/2 from
 * lines by the first bytes. `#startLines` then creates a `Connection`, which passes each request to the service.
 */
export class LineServer implements ConnectionHost {
  readonly service: Service;
  readonly security: Security;
  #peers: PeerAcceptor | undefined;
  /** The gRPC and HTTP servers of the node; filled before `listen`. */
  readonly listeners: ProtocolListener[] = [];
  meter: MetricsRecorder | undefined;
  readonly log = logger('server');
  readonly received: MemoryBudget;
  readonly backlog: ReplyBacklog;
  readonly replies: ReplyBudget;
  readonly #anonymous: AnonymousClients;
  /** The account of each socket that was admitted. */
  readonly #accounts = new WeakMap<Socket, Account>();
  readonly flushThreshold = new FlushThreshold();
  overflowConnections = new OverflowConnections(Number.POSITIVE_INFINITY);
  readonly #server: Server;
  readonly #connections = new Set<Connection>();
  readonly #sniffingConnections = new Set<ProtocolSniffer>();
  /** Connections that speak HTTP/2. */
  readonly #http2Connections = new Set<Http2Connection>();
  readonly #partialLineTimeoutMs: number;
  readonly #maxConnections: number;
  #maxClients = 0;
  #flushQueue: Connection[] = [];
  #onClientsClosed: (() => void) | undefined;
  #sweepTimer: NodeJS.Timeout | undefined;
  #isClosing = false;
  #port: number | undefined;
  /** When the present period of the clients' rates began. */
  #ratePeriodStartedAt = 0;

  constructor(service: Service, options: ServerOptions = {}) {
    this.service = service;
    this.security = options.security ?? NO_SECURITY;
    const { maxReceivedBytes: mostReceived = boundedByHeap(DEFAULT_MAX_RECEIVED_BYTES) } = options;
    this.received = new MemoryBudget(mostReceived);
    this.#anonymous = new AnonymousClients(this, Math.min(MAX_ANONYMOUS_BYTES, mostReceived / 2));
    this.backlog = new ReplyBacklog(options.maxUnsentChars ?? boundedByHeap(DEFAULT_MAX_UNSENT_CHARS));
    this.replies = new ReplyBudget(this.backlog);
    this.#partialLineTimeoutMs = options.partialLineTimeoutMs ?? 30_000;
    // Half-open, since a client may close its side before it has its reply, as `nc` does.
    const socketOptions = {
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: TCP_KEEP_ALIVE_MS,
    };
    this.#server = createServer(socketOptions, socket => this.#accept(socket));
    this.#maxConnections = options.maxConnections ?? 16_384;
    this.#server.on('drop', () => this.log('too many connections: one closed'));
  }

  /** Seconds since this process began. */
  get uptime(): number {
    return Math.floor(process.uptime());
  }

  /** Clients that are connected; other nodes do not count. */
  get connections(): number {
    let clients = this.#sniffingConnections.size;
    for (const connection of this.#connections) if (!connection.isPeer) clients += 1;
    for (const connection of this.#http2Connections) if (!connection.isPeer) clients += 1;
    return clients;
  }

  /** The connections of all clients; those that have said nothing yet may be missing. */
  get clients(): ConnectedClient[] {
    return [...this.#connections, ...this.#http2Connections].filter(({ isPeer }) => !isPeer);
  }

  /**
   * Accepts other nodes after they have proved who they are. Set before `listen`; undefined for a node without a
   * cluster.
   */
  get peers(): PeerAcceptor | undefined {
    return this.#peers;
  }

  set peers(acceptor: PeerAcceptor) {
    this.#peers = new PeerAuthenticator(acceptor, this.security);
  }

  /** What an operator has to do about the certificates or the secret; undefined if nothing. */
  get notice(): string | undefined {
    return this.security.notice;
  }

  /** The number of pending requests of the line protocol. */
  get pending(): number {
    let pending = 0;
    for (const connection of this.#connections) pending += connection.pending;
    return pending;
  }

  get acceptsHttp2(): boolean {
    return this.#http2Listener !== undefined;
  }

  get #http2Listener(): ProtocolListener | undefined {
    return this.listeners.find(each => each.accept !== undefined);
  }

  /** How many more clients may connect; below 0 when the limit is exceeded. */
  get #freeSlots(): number {
    return (
      this.#maxClients - this.#connections.size - this.#sniffingConnections.size - this.#http2Connections.size
    );
  }

  /**
   * Passes a request to the service. Without access control, only clients on this machine are served, so that no node
   * is open to a network by accident.
   */
  serve(request: Request, responder: Responder): void {
    const { isRemote = false, node, user } = responder.identity ?? {};
    const { isAccessControlOn = false } = this.service;
    // A client with a `user` has shown a certificate of the cluster.
    const isUnprotected = !isAccessControlOn && !this.security.isInsecure && user === undefined;
    // `auth` needs no right, but a login does not help here. The refusal says what does.
    const isPublicOp = OPS[request.op].right === 'none' && request.op !== 'auth';
    if (isRemote && isUnprotected && node === undefined && !isPublicOp)
      this.#rejectRemote(request, responder);
    else this.service.execute(request, responder);
  }

  /**
   * Refuses a client on another machine. First this node makes sure that access control is off: it may have lost its data,
   * or may be about to join its cluster. A client must then go on to another node.
   */
  #rejectRemote(request: Request, responder: Responder): void {
    const { service } = this;
    const reject = () =>
      responder.reply(failed(service.notMemberFailure ?? remoteClientRejection(service.stage)));
    const isAboutNode = OPS[request.op].kind === 'node' && request.op !== 'auth';
    if (isAboutNode || service.catchUp === undefined) {
      reject();
      return;
    }
    void service.catchUp().then(catchUpFailure => {
      if (catchUpFailure !== undefined) responder.reply(failed(catchUpFailure));
      else if (service.isAccessControlOn) service.execute(request, responder);
      else reject();
    });
  }

  now(): number {
    return performance.now();
  }

  /** The port for lines, once it is open. */
  get port(): number | undefined {
    return this.#port;
  }

  /** Resolves with the port that was opened, which the system chooses where the address says 0. */
  async listen(address: Address): Promise<number> {
    const port = await openPort(this.#server, address, this.log);
    this.#port = port;
    this.#maxClients = this.#connectionLimit();
    this.overflowConnections = new OverflowConnections(this.#maxClients);
    // One more, since a new extra connection replaces the oldest.
    this.#server.maxConnections = this.#maxClients + this.#reservedSlots + 1;
    this.#sweepTimer = setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS).unref();
    return port;
  }

  /** The limit for clients: with every connection open, the node must still be able to open its log. */
  #connectionLimit(): number {
    const freeDescriptors = availableDescriptors() ?? Number.POSITIVE_INFINITY;
    const maxTlsConnections =
      this.security.tls === undefined
        ? Number.POSITIVE_INFINITY
        : Math.floor(boundedByHeap(MAX_TLS_MEMORY_BYTES) / BYTES_PER_TLS_CONNECTION);
    const limit = Math.max(
      1,
      Math.min(
        this.#maxConnections,
        maxTlsConnections,
        freeDescriptors - RESERVED_DESCRIPTORS - this.#reservedSlots,
      ),
    );
    this.log('takes up to %d connections', limit);
    return limit;
  }

  /** Connections that may be open beyond the limit for clients. */
  get #reservedSlots(): number {
    return MAX_OVERFLOW_CONNECTIONS + (this.peers === undefined ? 0 : RESERVED_PEER_CONNECTIONS);
  }

  /** A client or another node has connected. */
  #accept(socket: Socket): void {
    const listener = this.#http2Listener;
    const start = (ready: Socket, protocol: Protocol, isOverflow: boolean) => {
      if (protocol === 'lines') this.#startLines(ready, isOverflow);
      else if (listener === undefined) ready.destroy();
      else this.addHttpConnection(ready, isOverflow, connection => listener.accept?.(connection));
    };
    this.admit(socket, start, { acceptsHttp2: listener !== undefined });
  }

  /**
   * Counts a new connection to any port of this node, and does the TLS handshake if the node has certificates. Calls
   * `ready` with the socket to use from then on, unless the client is refused. `isOverflow`: the limit for clients is
   * reached. `acceptsHttp2`: the client may speak HTTP/2, which the first bytes show. `alpn`: the protocol that a TLS
   * client can ask for.
   */
  admit(
    socket: Socket,
    onReady: (socket: Socket, protocol: Protocol, isOverflow: boolean) => void,
    { acceptsHttp2 = false, alpn = 'h2' }: { readonly acceptsHttp2?: boolean; readonly alpn?: Alpn } = {},
  ): void {
    const { overflowConnections } = this;
    const { tls } = this.security;
    const isOverLimit = this.#freeSlots <= 0 && !this.#anonymous.evictOldest();
    const account = this.#anonymous.open(socket);
    if (socket.destroyed) return;
    this.#accounts.set(socket, account);
    if (tls === undefined && !acceptsHttp2) {
      onReady(socket, 'lines', isOverLimit);
      return;
    }
    const protocolOptions = { overflowConnections, acceptsHttp2, alpn, tls };
    const sniffer = new ProtocolSniffer(
      socket,
      () => this.now(),
      protocolOptions,
      (readySocket, protocol) => {
        this.#sniffingConnections.delete(sniffer);
        const isOverflow = overflowConnections.has(socket);
        if (readySocket !== socket) overflowConnections.release(socket);
        this.#accounts.set(readySocket, account);
        onReady(readySocket, protocol, isOverflow);
      },
    );
    if (isOverLimit) overflowConnections.add(socket, this.now(), sniffer);
    this.#sniffingConnections.add(sniffer);
    socket.on('close', () => this.#onConnectionClosed(this.#sniffingConnections, sniffer));
  }

  #accountOf(socket: Socket): Account {
    const account = this.#accounts.get(socket);
    if (account === undefined) throw new Error('broken invariant: a connection that was not admitted');
    return account;
  }

  #startLines(socket: Socket, isOverflow: boolean): void {
    const connection = new Connection(this, socket, this.#accountOf(socket));
    this.#anonymous.checkCertificate(this.#accountOf(socket));
    if (isOverflow) this.overflowConnections.add(socket, this.now(), connection);
    this.#connections.add(connection);
    socket.on('close', () => this.#onConnectionClosed(this.#connections, connection));
    if (this.#isClosing) connection.shutDown();
  }

  /** Counts a connection of gRPC or HTTP towards the limits. `isOverflow`: the limit for clients is reached. */
  addHttpConnection(
    socket: Socket,
    isOverflow: boolean,
    start: (connection: Http2Connection) => void,
    protocol: 'grpc' | 'http' = 'grpc',
  ): void {
    const connection = new Http2Connection(socket, protocol, this, this.#accountOf(socket));
    this.#anonymous.checkCertificate(this.#accountOf(socket));
    if (isOverflow) this.overflowConnections.add(socket, this.now(), connection);
    this.#http2Connections.add(connection);
    socket.on('close', () => this.#onConnectionClosed(this.#http2Connections, connection));
    if (this.#isClosing) socket.destroy();
    else start(connection);
  }

  #onConnectionClosed<Kind>(openConnections: Set<Kind>, connection: Kind): void {
    openConnections.delete(connection);
    if (this.#isClosing && this.connections === 0) this.#onClientsClosed?.();
  }

  flushLater(connection: Connection): void {
    if (this.#flushQueue.length === 0) sendSoon(this.#flush);
    this.#flushQueue.push(connection);
  }

  /**
   * Flushes a limited number of connections in each turn, so that an event with very many watchers does not hold up
   * other clients.
   */
  readonly #flush = (): void => {
    const connections = this.#flushQueue.splice(0, MAX_FLUSHES_PER_TICK);
    if (this.#flushQueue.length > 0) sendSoon(this.#flush);
    for (const connection of connections) connection.flush();
  };

  #sweep(): void {
    const now = this.now();
    for (const connection of this.#connections) connection.sweep(now, this.#partialLineTimeoutMs);
    if (now - this.#ratePeriodStartedAt >= RATE_PERIOD_MS) {
      this.#ratePeriodStartedAt = now;
      for (const { record } of this.clients) record.startPeriod(now);
    }
    for (const { socket, firstByteAt = now } of this.#sniffingConnections) {
      if (now - firstByteAt > this.#partialLineTimeoutMs) socket.destroy();
    }
    this.overflowConnections.sweep(now, this.#freeSlots >= 0);
    this.backlog.sweep();
    this.replies.sweep();
    this.#anonymous.sweep();
    for (const listener of this.listeners) listener.sweep(now);
  }

  /**
   * Accepts no more connections, waits a few seconds for pending requests, and closes all connections. The connections
   * of other nodes are closed last, since pending requests may need them.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    const closed = new Promise<void>(resolve => this.#server.close(() => resolve()));
    const clientsClosed = new Promise<void>(resolve => {
      this.#onClientsClosed = resolve;
    });
    for (const connection of this.#connections) if (!connection.isPeer) connection.shutDown();
    for (const { socket } of this.#sniffingConnections) socket.destroy();
    for (const listener of this.listeners) listener.shutDown();
    const timer = setTimeout(() => this.#onClientsClosed?.(), SHUTDOWN_TIMEOUT_MS);
    if (this.connections > 0) await clientsClosed;
    clearTimeout(timer);
    for (const connection of this.#connections) connection.destroy();
    for (const { socket } of this.#http2Connections) socket.destroy();
    await closed;
    for (const listener of this.listeners) listener.close();
    clearInterval(this.#sweepTimer);
    this.security.close();
  }
}

/** A connection of gRPC or HTTP, which counts towards the limits of the server. */
export class Http2Connection implements Recipient, ConnectedClient, MemoryHolder {
  readonly socket: Socket;
  readonly protocol: 'grpc' | 'http';
  readonly record: ClientRecord;
  readonly identity: Identity;
  /** Who has made the last call, which can name another user. Only for the list of clients. */
  caller: Identity;
  /** The calls that watch. */
  readonly receivers = new Set<Client>();
  /** The memory for requests that are half-received or not yet answered. */
  readonly account: Account;
  readonly #service: Service;
  readonly #replyBudget: ReplyBudget;
  /** Created for the first large reply. */
  #replies: ReplyQueue | undefined;
  /** What to call for each open response of HTTP/1.1 when it closes. */
  readonly #responses = new Set<() => void>();
  #openCalls = 0;
  /** For an anonymous client: `bytesRead` when no call was open, and what it was charged for messages since. */
  #idleBytesRead: number | undefined;
  #messageBytes = 0;
  readonly #backlog: ReplyBacklog;
  readonly #overflowConnections: OverflowConnections;
  #isPeer = false;
  #unreadBytes = 0;
  /** The `authorization` of the latest call, if it was accepted. */
  #acceptedAuthorization: string | undefined;

  constructor(socket: Socket, protocol: 'grpc' | 'http', server: LineServer, account: Account) {
    this.account = account;
    this.#replyBudget = server.replies;
    this.socket = socket;
    this.protocol = protocol;
    this.record = new ClientRecord(server.now());
    this.identity = server.security.identityOf(socket);
    this.caller = this.identity;
    this.#service = server.service;
    this.#backlog = server.backlog;
    this.#overflowConnections = server.overflowConnections;
    account.holder = this;
    if (account.isAnonymous) this.#idleBytesRead = 0;
    socket.on('close', () => {
      this.#backlog.setUnread(this, 0);
      for (const close of this.#responses) close();
    });
  }

  /** Libraries buffer input out of sight, so every byte counts that has come since no call was open. */
  get heldBytes(): number {
    const { bytesRead, writableLength } = this.socket;
    this.#idleBytesRead ??= bytesRead;
    const input = bytesRead - this.#idleBytesRead + this.#messageBytes;
    return SESSION_BYTES + this.#openCalls * CALL_BYTES + input + Math.max(this.#unreadBytes, writableLength);
  }

  beginCall(): void {
    this.#openCalls += 1;
    this.account.check();
  }

  endCall(): void {
    this.#openCalls -= 1;
    if (this.#openCalls > 0) return;
    this.#idleBytesRead = this.account.isAnonymous ? this.socket.bytesRead : undefined;
    this.#messageBytes = 0;
  }

  /** Charges an anonymous client for what a message makes this node hold, which can be far more than its size. */
  chargeMessage(bytes: number): void {
    if (!this.account.isAnonymous) return;
    this.#messageBytes += bytes;
    this.account.check();
  }

  /**
   * Counts a request of HTTP/1.1 as a call until its response closes. `onClosed` is also called for a pipelined response
   * whose connection closes before its turn, for which Node.js emits nothing.
   */
  trackResponse(response: ServerResponse, onClosed?: () => void): void {
    const close = () => {
      if (!this.#responses.delete(close)) return;
      this.endCall();
      onClosed?.();
    };
    this.#responses.add(close);
    response.once('close', close);
    this.beginCall();
    if (this.#responses.size > MAX_PIPELINED_REQUESTS) this.disconnectSlowClient();
  }

  /** The bytes to reserve for the reply to these requests; 0 if it is small. `maxBytes`: the most that it can have. */
  bytesToReserve(requests: readonly Request[], maxBytes?: number): number {
    if (this.account.isAnonymous) return 0;
    let bytes = 0;
    for (const request of requests) {
      bytes += this.#service.estimateReply?.(request, maxBytes) ?? 0;
      if (maxBytes !== undefined && bytes >= maxBytes) return maxBytes;
    }
    return bytes < LARGE_REPLY_BYTES ? 0 : bytes;
  }

  /** Calls `start` when there is room for a large reply. */
  reserveReply(bytes: number, start: (release: Release) => void): Release {
    this.#replies ??= new ReplyQueue(this.#replyBudget, this, this.socket);
    return this.#replies.reserve(bytes, start);
  }

  /** The same for a response of HTTP/1.1. A pipelined one must not take the memory that those before it wait for. */
  reserveResponse(response: ServerResponse, bytes: number, start: () => void): void {
    const reserve = () => response.once('close', this.reserveReply(bytes, start));
    if (response.socket === null) response.once('socket', reserve);
    else reserve();
  }

  /** Checks the `authorization` of a call, and resolves with the identity of its caller, or with the failure. */
  async identify(authorization: string): Promise<Identity | Failure> {
    if (authorization.length > MAX_AUTHORIZATION_LENGTH)
      return this.#service.isAccessControlOn ? OVERSIZED_CREDENTIALS : this.identity;
    const isRepeat = authorization === this.#acceptedAuthorization;
    // A proxy may send guesses over the connection of a legitimate client. They must not be compared with its password.
    if (!isRepeat) this.#acceptedAuthorization = undefined;
    const result =
      (await this.#service.authenticate?.(authorization, this.identity.address ?? '', isRepeat)) ?? {};
    if ('code' in result) return result;
    if (result.login !== undefined) {
      this.#acceptedAuthorization = authorization;
      this.account.logIn();
    }
    return { ...this.identity, ...result };
  }

  /** Notes who makes a call, for the list of clients. */
  recordCall(caller: Identity): void {
    this.record.countRequest();
    this.caller = caller;
  }

  /** The address of the client, written as gRPC's `getPeer` writes it. */
  get name(): string {
    return `${this.socket.remoteAddress}:${this.socket.remotePort}`;
  }

  /** True once this is the connection of another node. */
  get isPeer(): boolean {
    return this.#isPeer;
  }

  becomePeer(): void {
    this.#isPeer = true;
    this.account.logIn();
    this.#overflowConnections.release(this.socket);
  }

  /** Adds to the bytes that the client has not read yet. `bytes` is negative when the client has read some. */
  addUnread(bytes: number): void {
    this.#unreadBytes += bytes;
    if (!this.socket.destroyed) this.#backlog.setUnread(this, this.#unreadBytes);
  }

  /** True when the client has read everything. */
  get hasReadAll(): boolean {
    return this.#unreadBytes === 0;
  }

  /** HTTP/2 has no error message for a whole connection. Calls get their own errors. */
  rejectOverLimit(): void {
    this.socket.destroy();
  }

  disconnectSlowClient(): void {
    this.socket.destroy();
  }

  evict(): void {
    this.socket.destroy();
  }
}
