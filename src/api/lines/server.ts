import type { ServerResponse } from 'node:http';
import { createServer, type Server, type Socket } from 'node:net';
import { sendSoon } from '../../ports/clock.ts';
import { logger } from '../../ports/events.ts';
import type { Client, Identity, Meter, Responder, Service } from '../../ports/requests.ts';
import type { Address } from '../../wire/address.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { OPS, type Request } from '../../wire/ops.ts';
import { failed } from '../../wire/reply.ts';
import { type Account, AnonymousClients, type MemoryHolder } from '../../net/anonymous-clients.ts';
import { Budget, descriptorsLeft, ExtraConnections, MOST_EXTRA } from '../../net/client-limits.ts';
import { ClientRecord, type ConnectedClient, PERIOD } from '../../net/client-list.ts';
import { Connection, type ConnectionHost } from './connection.ts';
import { boundedByHeap } from '../../net/heap.ts';
import { NewConnection, type Protocol } from '../../net/new-connection.ts';
import { openPort } from '../../net/open-port.ts';
import { Backlog, Pieces, type Recipient } from './output.ts';
import { LARGE_REPLY_BYTES, type Release, ReplyBudget, ReplyQueue } from '../../net/reply-budget.ts';
import { OPEN, type PeerGate, ProvenPeers, type Security } from '../../net/security.ts';
import type { Alpn } from '../../net/tls.ts';

/** A gRPC or HTTP server beside the line protocol. The same limits apply to it. */
export interface Gate {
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
  readonly idleMidLine?: number;
  /** The limit for clients. Further clients are turned away, so that file descriptors are left for the log. */
  readonly mostConnections?: number;
  /** The most bytes of half-sent and unanswered request lines, over all connections. */
  readonly mostReceived?: number;
  /** The most characters of unread replies, over all connections. */
  readonly mostUnsent?: number;
}

/** Milliseconds between two checks of the time limits. */
const SWEEP = 50;
/** Milliseconds of silence after which the system sends a TCP keep-alive. */
const KEEP_ALIVE = 60_000;
/** Connections reserved for other nodes, so that clients cannot separate a cluster. */
const PEERS = 32;
/** File descriptors reserved for the node's own files. */
const SPARE_DESCRIPTORS = 64;
/** The most connections that are flushed in one turn of the event loop. */
const MOST_FLUSHED = 1_024;
/** Milliseconds that a shutdown waits for pending requests. */
const SHUTDOWN_TIMEOUT = 3_000;
/** The default of `mostReceived`, unless the heap is small. */
const MOST_RECEIVED = 268_435_456;
/** The most bytes that all TLS connections together may take outside the heap, and the bytes that each one takes. */
const TLS_MEMORY = 536_870_912;
const TLS_CONNECTION = 65_536;
/** The default of `mostUnsent`, unless the heap is small. */
const MOST_UNSENT = 268_435_456;
/** The most bytes of all connections that have not logged in, but at most half of `mostReceived`. */
const MAX_ANONYMOUS_BYTES = 67_108_864;
/** What an anonymous client is charged for a connection of gRPC or HTTP, and for each open call. */
const SESSION_BYTES = 16_384;
const CALL_BYTES = 16_384;
/** The most unanswered requests on one connection of HTTP/1.1. Node.js reads them regardless of backpressure. */
const MAX_PIPELINED_REQUESTS = 4_096;
/** No valid `authorization` is longer. A longer one must not wait in the queue of password checks. */
const MAX_AUTHORIZATION_LENGTH = 4_096;
const OVERSIZED_CREDENTIALS = failure('UNAUTHENTICATED', 'the user name, password or token is too long');

function refusalOfRemote(stage: number): Failure {
  const why = 'without access control, this node serves only clients on its own machine';
  const access =
    'there, make a user who may do everything (raftline user set NAME --all) and turn it on (raftline access on), or ';
  const remedy = `${stage < OPS.access.stage ? '' : access}start the node with --insecure`;
  return failure('UNAUTHENTICATED', `${why}: ${remedy}`);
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
  #peers: PeerGate | undefined;
  /** The gRPC and HTTP servers of the node; filled before `listen`. */
  readonly gates: Gate[] = [];
  meter: Meter | undefined;
  readonly log = logger('server');
  readonly received: Budget;
  readonly backlog: Backlog;
  readonly replies: ReplyBudget;
  readonly #anonymous: AnonymousClients;
  /** The account of each socket that was admitted. */
  readonly #accounts = new WeakMap<Socket, Account>();
  readonly pieces = new Pieces();
  extraConnections = new ExtraConnections(Number.POSITIVE_INFINITY);
  readonly #server: Server;
  readonly #connections = new Set<Connection>();
  readonly #newConnections = new Set<NewConnection>();
  /** Connections that speak HTTP/2. */
  readonly #http2Connections = new Set<Http2Connection>();
  readonly #idleMidLine: number;
  readonly #mostConnections: number;
  #mostClients = 0;
  #toFlush: Connection[] = [];
  #whenClientsAreGone: (() => void) | undefined;
  #sweeper: NodeJS.Timeout | undefined;
  #isClosing = false;
  #port: number | undefined;
  /** When the present period of the clients' rates began. */
  #turnedAt = 0;

  constructor(service: Service, options: ServerOptions = {}) {
    this.service = service;
    this.security = options.security ?? OPEN;
    const { mostReceived = boundedByHeap(MOST_RECEIVED) } = options;
    this.received = new Budget(mostReceived);
    this.#anonymous = new AnonymousClients(this, Math.min(MAX_ANONYMOUS_BYTES, mostReceived / 2));
    this.backlog = new Backlog(options.mostUnsent ?? boundedByHeap(MOST_UNSENT));
    this.replies = new ReplyBudget(this.backlog);
    this.#idleMidLine = options.idleMidLine ?? 30_000;
    // Half-open, since a client may close its side before it has its reply, as `nc` does.
    const sockets = {
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE,
    };
    this.#server = createServer(sockets, socket => this.#accept(socket));
    this.#mostConnections = options.mostConnections ?? 16_384;
    this.#server.on('drop', () => this.log('too many connections: one closed'));
  }

  /** Seconds since this process began. */
  get uptime(): number {
    return Math.floor(process.uptime());
  }

  /** Clients that are connected; other nodes do not count. */
  get connections(): number {
    let clients = this.#newConnections.size;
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
  get peers(): PeerGate | undefined {
    return this.#peers;
  }

  set peers(gate: PeerGate) {
    this.#peers = new ProvenPeers(gate, this.security);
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

  get takesHttp2(): boolean {
    return this.#http2Gate !== undefined;
  }

  get #http2Gate(): Gate | undefined {
    return this.gates.find(each => each.accept !== undefined);
  }

  /** How many more clients may connect; below 0 when the limit is exceeded. */
  get #placesLeft(): number {
    return (
      this.#mostClients - this.#connections.size - this.#newConnections.size - this.#http2Connections.size
    );
  }

  /**
   * Passes a request to the service. Without access control, only clients on this machine are served, so that no node
   * is open to a network by accident.
   */
  serve(request: Request, responder: Responder): void {
    const { isRemote = false, node, user } = responder.identity ?? {};
    const { isGuarded = false } = this.service;
    // A client with a `user` has shown a certificate of the cluster.
    const isOpen = !isGuarded && !this.security.isInsecure && user === undefined;
    // `auth` needs no right, but a login does not help here. The refusal says what does.
    const isForAll = OPS[request.op].right === 'none' && request.op !== 'auth';
    if (isRemote && isOpen && node === undefined && !isForAll) this.#refuseRemote(request, responder);
    else this.service.execute(request, responder);
  }

  /**
   * Refuses a client on another machine. First this node makes sure that access control is off: it may have lost its data,
   * or may be about to join its cluster. A client must then go on to another node.
   */
  #refuseRemote(request: Request, responder: Responder): void {
    const { service } = this;
    const refuse = () => responder.answer(failed(service.absence ?? refusalOfRemote(service.stage)));
    const isAboutNode = OPS[request.op].kind === 'node' && request.op !== 'auth';
    if (isAboutNode || service.catchUp === undefined) {
      refuse();
      return;
    }
    void service.catchUp().then(lag => {
      if (lag !== undefined) responder.answer(failed(lag));
      else if (service.isGuarded) service.execute(request, responder);
      else refuse();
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
    this.#mostClients = this.#connectionLimit();
    this.extraConnections = new ExtraConnections(this.#mostClients);
    // One more, since a new extra connection replaces the oldest.
    this.#server.maxConnections = this.#mostClients + this.#reservedPlaces + 1;
    this.#sweeper = setInterval(() => this.#sweep(), SWEEP).unref();
    return port;
  }

  /** The limit for clients: with every connection open, the node must still be able to open its log. */
  #connectionLimit(): number {
    const left = descriptorsLeft() ?? Number.POSITIVE_INFINITY;
    const mostSecured =
      this.security.tls === undefined
        ? Number.POSITIVE_INFINITY
        : Math.floor(boundedByHeap(TLS_MEMORY) / TLS_CONNECTION);
    const most = Math.max(
      1,
      Math.min(this.#mostConnections, mostSecured, left - SPARE_DESCRIPTORS - this.#reservedPlaces),
    );
    this.log('takes up to %d connections', most);
    return most;
  }

  /** Connections that may be open beyond the limit for clients. */
  get #reservedPlaces(): number {
    return MOST_EXTRA + (this.peers === undefined ? 0 : PEERS);
  }

  /** A client or another node has connected. */
  #accept(socket: Socket): void {
    const gate = this.#http2Gate;
    const start = (ready: Socket, protocol: Protocol, isExtra: boolean) => {
      if (protocol === 'lines') this.#startLines(ready, isExtra);
      else if (gate === undefined) ready.destroy();
      else this.addHttp2(ready, isExtra, connection => gate.accept?.(connection));
    };
    this.admit(socket, start, { takesHttp2: gate !== undefined });
  }

  /**
   * Counts a new connection to any port of this node, and does the TLS handshake if the node has certificates. Calls
   * `ready` with the socket to use from then on, unless the client is refused. `isExtra`: the limit for clients is
   * reached. `takesHttp2`: the client may speak HTTP/2, which the first bytes show. `alpn`: the protocol that a TLS
   * client can ask for.
   */
  admit(
    socket: Socket,
    ready: (socket: Socket, protocol: Protocol, isExtra: boolean) => void,
    { takesHttp2 = false, alpn = 'h2' }: { readonly takesHttp2?: boolean; readonly alpn?: Alpn } = {},
  ): void {
    const { extraConnections } = this;
    const { tls } = this.security;
    const isOverLimit = this.#placesLeft <= 0 && !this.#anonymous.evictOldest();
    const account = this.#anonymous.open(socket);
    if (socket.destroyed) return;
    this.#accounts.set(socket, account);
    if (tls === undefined && !takesHttp2) {
      ready(socket, 'lines', isOverLimit);
      return;
    }
    const choice = { extraConnections, takesHttp2, alpn, tls };
    const newConnection = new NewConnection(
      socket,
      () => this.now(),
      choice,
      (readySocket, protocol) => {
        this.#newConnections.delete(newConnection);
        const isExtra = extraConnections.has(socket);
        if (readySocket !== socket) extraConnections.release(socket);
        this.#accounts.set(readySocket, account);
        ready(readySocket, protocol, isExtra);
      },
    );
    if (isOverLimit) extraConnections.add(socket, this.now(), newConnection);
    this.#newConnections.add(newConnection);
    socket.on('close', () => this.#closed(this.#newConnections, newConnection));
  }

  #accountOf(socket: Socket): Account {
    const account = this.#accounts.get(socket);
    if (account === undefined) throw new Error('broken invariant: a connection that was not admitted');
    return account;
  }

  #startLines(socket: Socket, isExtra: boolean): void {
    const connection = new Connection(this, socket, this.#accountOf(socket));
    this.#anonymous.checkCertificate(this.#accountOf(socket));
    if (isExtra) this.extraConnections.add(socket, this.now(), connection);
    this.#connections.add(connection);
    socket.on('close', () => this.#closed(this.#connections, connection));
    if (this.#isClosing) connection.shutDown();
  }

  /** Counts a connection of gRPC or HTTP towards the limits. `isExtra`: the limit for clients is reached. */
  addHttp2(
    socket: Socket,
    isExtra: boolean,
    start: (connection: Http2Connection) => void,
    protocol: 'grpc' | 'http' = 'grpc',
  ): void {
    const connection = new Http2Connection(socket, protocol, this, this.#accountOf(socket));
    this.#anonymous.checkCertificate(this.#accountOf(socket));
    if (isExtra) this.extraConnections.add(socket, this.now(), connection);
    this.#http2Connections.add(connection);
    socket.on('close', () => this.#closed(this.#http2Connections, connection));
    if (this.#isClosing) socket.destroy();
    else start(connection);
  }

  #closed<Kind>(all: Set<Kind>, connection: Kind): void {
    all.delete(connection);
    if (this.#isClosing && this.connections === 0) this.#whenClientsAreGone?.();
  }

  flushLater(connection: Connection): void {
    if (this.#toFlush.length === 0) sendSoon(this.#flush);
    this.#toFlush.push(connection);
  }

  /**
   * Flushes a limited number of connections in each turn, so that an event with very many watchers does not hold up
   * other clients.
   */
  readonly #flush = (): void => {
    const connections = this.#toFlush.splice(0, MOST_FLUSHED);
    if (this.#toFlush.length > 0) sendSoon(this.#flush);
    for (const connection of connections) connection.flush();
  };

  #sweep(): void {
    const now = this.now();
    for (const connection of this.#connections) connection.sweep(now, this.#idleMidLine);
    if (now - this.#turnedAt >= PERIOD) {
      this.#turnedAt = now;
      for (const { record } of this.clients) record.turn(now);
    }
    for (const { socket, beganAt = now } of this.#newConnections) {
      if (now - beganAt > this.#idleMidLine) socket.destroy();
    }
    this.extraConnections.sweep(now, this.#placesLeft >= 0);
    this.backlog.sweep();
    this.replies.sweep();
    this.#anonymous.sweep();
    for (const gate of this.gates) gate.sweep(now);
  }

  /**
   * Accepts no more connections, waits a few seconds for pending requests, and closes all connections. The connections
   * of other nodes are closed last, since pending requests may need them.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    const closed = new Promise<void>(resolve => this.#server.close(() => resolve()));
    const clientsAreGone = new Promise<void>(resolve => {
      this.#whenClientsAreGone = resolve;
    });
    for (const connection of this.#connections) if (!connection.isPeer) connection.shutDown();
    for (const { socket } of this.#newConnections) socket.destroy();
    for (const gate of this.gates) gate.shutDown();
    const timer = setTimeout(() => this.#whenClientsAreGone?.(), SHUTDOWN_TIMEOUT);
    if (this.connections > 0) await clientsAreGone;
    clearTimeout(timer);
    for (const connection of this.#connections) connection.destroy();
    for (const { socket } of this.#http2Connections) socket.destroy();
    await closed;
    for (const gate of this.gates) gate.close();
    clearInterval(this.#sweeper);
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
  readonly #backlog: Backlog;
  readonly #extraConnections: ExtraConnections;
  #isPeer = false;
  #unread = 0;
  /** The `authorization` of the latest call, if it was accepted. */
  #accepted: string | undefined;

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
    this.#extraConnections = server.extraConnections;
    account.holder = this;
    if (account.isAnonymous) this.#idleBytesRead = 0;
    socket.on('close', () => {
      this.#backlog.count(this, 0);
      for (const close of this.#responses) close();
    });
  }

  /** Libraries buffer input out of sight, so every byte counts that has come since no call was open. */
  get heldBytes(): number {
    const { bytesRead, writableLength } = this.socket;
    this.#idleBytesRead ??= bytesRead;
    const input = bytesRead - this.#idleBytesRead + this.#messageBytes;
    return SESSION_BYTES + this.#openCalls * CALL_BYTES + input + Math.max(this.#unread, writableLength);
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
    if (this.#responses.size > MAX_PIPELINED_REQUESTS) this.cutOff();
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
      return this.#service.isGuarded ? OVERSIZED_CREDENTIALS : this.identity;
    const isRepeat = authorization === this.#accepted;
    // A proxy may send guesses over the connection of a legitimate client. They must not be compared with its password.
    if (!isRepeat) this.#accepted = undefined;
    const found =
      (await this.#service.identify?.(authorization, this.identity.address ?? '', isRepeat)) ?? {};
    if ('code' in found) return found;
    if (found.login !== undefined) {
      this.#accepted = authorization;
      this.account.logIn();
    }
    return { ...this.identity, ...found };
  }

  /** Notes who makes a call, for the list of clients. */
  called(caller: Identity): void {
    this.record.count();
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
    this.#extraConnections.release(this.socket);
  }

  /** Adds to the bytes that the client has not read yet. `bytes` is negative when the client has read some. */
  addUnread(bytes: number): void {
    this.#unread += bytes;
    if (!this.socket.destroyed) this.#backlog.count(this, this.#unread);
  }

  /** True when the client has read everything. */
  get hasReadAll(): boolean {
    return this.#unread === 0;
  }

  /** HTTP/2 has no error message for a whole connection. Calls get their own errors. */
  turnAway(): void {
    this.socket.destroy();
  }

  cutOff(): void {
    this.socket.destroy();
  }

  evict(): void {
    this.socket.destroy();
  }
}
