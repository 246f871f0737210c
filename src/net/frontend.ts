import type { Server, Socket } from 'node:net';
import { boundedByHeap, PROCESS_HEAP } from '../memory/heap.ts';
import { Ledger } from '../memory/ledger.ts';
import type { Clock, Timer } from '../ports/clock.ts';
import { logger } from '../ports/events.ts';
import type { Platform } from '../ports/platform.ts';
import type { MetricsRecorder, Responder } from '../ports/requests.ts';
import type { Address } from '../wire/address.ts';
import type { Request } from '../wire/ops.ts';
import { type Account, AnonymousClients } from './anonymous-clients.ts';
import {
  availableDescriptors,
  MAX_OVERFLOW_CONNECTIONS,
  MemoryBudget,
  OverflowConnections,
} from './client-limits.ts';
import { type ConnectedClient, RATE_PERIOD_MS } from './client-list.ts';
import { HttpConnection } from './http-connection.ts';
import { openPort } from './open-port.ts';
import { ReplyBacklog } from './output.ts';
import { type Protocol, ProtocolSniffer } from './protocol-sniffer.ts';
import type { RaftService } from './raft-service.ts';
import { isUnprotectedRemote, rejectRemote } from './remote-clients.ts';
import { ReplyBudget } from './reply-budget.ts';
import { NO_SECURITY, type PeerAcceptor, PeerAuthenticator, type Security } from './security.ts';
import type { Alpn } from './tls.ts';

/** A connection of the line protocol, from a client or a peer. */
export interface LineConnection extends ConnectedClient {
  readonly isPeer: boolean;
  /** The number of requests that have no reply yet. */
  readonly pending: number;
  sweep(now: number, idleTimeoutMs: number): void;
  rejectOverLimit(): void;
  shutDown(): void;
  destroy(): void;
}

/** A gRPC, HTTP or etcd server that shares the limits of the frontend. */
export interface ProtocolListener {
  /** Takes over an HTTP/2 connection to the main port. Absent if the listener has its own port. */
  readonly accept?: (connection: HttpConnection) => void;
  /** Called periodically to time out calls. */
  sweep(now: number): void;
  /** Rejects new calls and lets pending ones finish. */
  shutDown(): void;
  close(): void;
}

export interface ServerOptions {
  readonly platform: Platform;
  /** By default, a new ledger for the heap of this process. */
  readonly ledger?: Ledger;
  /** By default, connections are plaintext and peers are not authenticated. */
  readonly security?: Security;
  /** How long a connection may stall in the middle of a line before it is closed. */
  readonly partialLineTimeoutMs?: number;
  /** Clients beyond this limit are rejected, so that file descriptors remain for the log. */
  readonly maxConnections?: number;
  /** The budget for partial and pending requests, across all connections. */
  readonly maxReceivedBytes?: number;
  /** The budget for unread replies, across all connections. */
  readonly maxUnsentChars?: number;
}

const SWEEP_INTERVAL_MS = 50;
const TCP_KEEP_ALIVE_MS = 60_000;
/** Reserved for peers, so that clients cannot partition a cluster by using up its connections. */
const RESERVED_PEER_CONNECTIONS = 32;
/** File descriptors reserved for the node's own files. */
const RESERVED_DESCRIPTORS = 64;
const SHUTDOWN_TIMEOUT_MS = 3_000;
const DEFAULT_MAX_RECEIVED_BYTES = 268_435_456;
/** Caps the off-heap memory of TLS connections, and thus their number. */
const MAX_TLS_MEMORY_BYTES = 536_870_912;
const BYTES_PER_TLS_CONNECTION = 65_536;
const DEFAULT_MAX_UNSENT_CHARS = 268_435_456;
/** The budget for unauthenticated connections. It is further capped at half of `maxReceivedBytes`. */
const MAX_ANONYMOUS_BYTES = 67_108_864;

/**
 * Everything that the protocols of a node share: the main port, admission control, memory budgets and graceful shutdown.
 *
 * A connection to any port first passes through `admit`, which counts it, performs the TLS handshake and sniffs the
 * protocol. It is then handed to a protocol adapter in src/api, which submits its requests through `serve`.
 */
export abstract class Frontend {
  readonly platform: Platform;
  readonly clock: Clock;
  readonly service: RaftService;
  readonly security: Security;
  #peers: PeerAcceptor | undefined;
  /** Must be populated before `listen`. */
  readonly listeners: ProtocolListener[] = [];
  meter: MetricsRecorder | undefined;
  readonly log = logger('server');
  readonly ledger: Ledger;
  readonly received: MemoryBudget;
  readonly backlog: ReplyBacklog;
  readonly replies: ReplyBudget;
  readonly #anonymousClients: AnonymousClients;
  readonly #accounts = new WeakMap<Socket, Account>();
  overflowConnections = new OverflowConnections(Number.POSITIVE_INFINITY);
  readonly #server: Server;
  readonly #lineConnections = new Set<LineConnection>();
  readonly #sniffingConnections = new Set<ProtocolSniffer>();
  readonly #httpConnections = new Set<HttpConnection>();
  readonly #partialLineTimeoutMs: number;
  readonly #maxConnections: number;
  #maxClients = 0;
  #onClientsClosed: (() => void) | undefined;
  #sweepTimer: Timer | undefined;
  #isClosing = false;
  #port: number | undefined;
  #ratePeriodStartedAt = 0;

  constructor(service: RaftService, options: ServerOptions) {
    this.platform = options.platform;
    this.clock = this.platform.clock;
    this.service = service;
    this.security = options.security ?? NO_SECURITY;
    this.ledger = options.ledger ?? new Ledger(PROCESS_HEAP);
    const { maxReceivedBytes = boundedByHeap(DEFAULT_MAX_RECEIVED_BYTES) } = options;
    this.received = new MemoryBudget(maxReceivedBytes);
    this.#anonymousClients = new AnonymousClients(this, Math.min(MAX_ANONYMOUS_BYTES, maxReceivedBytes / 2));
    this.backlog = new ReplyBacklog(options.maxUnsentChars ?? boundedByHeap(DEFAULT_MAX_UNSENT_CHARS));
    this.replies = new ReplyBudget(this.backlog, this.clock);
    this.#partialLineTimeoutMs = options.partialLineTimeoutMs ?? 30_000;
    // A client such as `nc` may half-close the connection before it has received its reply.
    const socketOptions = {
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: TCP_KEEP_ALIVE_MS,
    };
    this.#server = this.platform.network.createServer(socketOptions, socket => this.#accept(socket));
    this.#maxConnections = options.maxConnections ?? 16_384;
    this.#server.on('drop', () => this.log('connection dropped: too many connections'));
  }

  protected abstract createLineConnection(socket: Socket, account: Account): LineConnection;

  /** In seconds. The monotonic clock starts with the process. */
  get uptime(): number {
    return Math.floor(this.now() / 1_000);
  }

  /** The number of connected clients, excluding peers. */
  get connections(): number {
    let clients = this.#sniffingConnections.size;
    for (const connection of this.#lineConnections) if (!connection.isPeer) clients += 1;
    for (const connection of this.#httpConnections) if (!connection.isPeer) clients += 1;
    return clients;
  }

  /** All client connections, except those whose protocol is not known yet. */
  get clients(): ConnectedClient[] {
    return [...this.#lineConnections, ...this.#httpConnections].filter(({ isPeer }) => !isPeer);
  }

  /** Authenticates and accepts peers. Set before `listen`; undefined on a standalone node. */
  get peers(): PeerAcceptor | undefined {
    return this.#peers;
  }

  set peers(acceptor: PeerAcceptor) {
    this.#peers = new PeerAuthenticator(acceptor, this.security);
  }

  /** A warning about the certificates or the cluster secret that needs an operator's attention. */
  get notice(): string | undefined {
    return this.security.notice;
  }

  /** The number of pending requests of the line protocol. */
  get pending(): number {
    let pending = 0;
    for (const connection of this.#lineConnections) pending += connection.pending;
    return pending;
  }

  get acceptsHttp2(): boolean {
    return this.#http2Listener !== undefined;
  }

  get #http2Listener(): ProtocolListener | undefined {
    return this.listeners.find(listener => listener.accept !== undefined);
  }

  /** Negative while the connection limit is exceeded. */
  get #freeSlots(): number {
    return (
      this.#maxClients -
      this.#lineConnections.size -
      this.#sniffingConnections.size -
      this.#httpConnections.size
    );
  }

  serve(request: Request, responder: Responder): void {
    const { service, security } = this;
    if (isUnprotectedRemote(service, security, request, responder)) rejectRemote(service, request, responder);
    else service.execute(request, responder);
  }

  now(): number {
    return this.clock.now();
  }

  /** The main port, once it is open. */
  get port(): number | undefined {
    return this.#port;
  }

  /** Resolves with the bound port, which the OS chooses if the address has port 0. */
  async listen(address: Address): Promise<number> {
    const port = await openPort(this.#server, address, this.log);
    this.#port = port;
    this.#maxClients = this.#connectionLimit();
    this.overflowConnections = new OverflowConnections(this.#maxClients);
    // Plus one, because a new overflow connection is accepted before the oldest is evicted.
    this.#server.maxConnections = this.#maxClients + this.#reservedSlots + 1;
    this.#sweepTimer = this.clock.every(SWEEP_INTERVAL_MS, () => this.#sweep());
    return port;
  }

  /** Even with every connection in use, the node must still be able to open its log. */
  #connectionLimit(): number {
    const freeDescriptors = availableDescriptors() ?? Number.POSITIVE_INFINITY;
    const maxTlsConnections =
      this.security.tls === undefined
        ? Number.POSITIVE_INFINITY
        : Math.floor(boundedByHeap(MAX_TLS_MEMORY_BYTES) / BYTES_PER_TLS_CONNECTION);
    const maxByDescriptors = freeDescriptors - RESERVED_DESCRIPTORS - this.#reservedSlots;
    const limit = Math.max(1, Math.min(this.#maxConnections, maxTlsConnections, maxByDescriptors));
    this.log('connection limit: %d', limit);
    return limit;
  }

  /** Connections that may be open beyond the client limit. */
  get #reservedSlots(): number {
    return MAX_OVERFLOW_CONNECTIONS + (this.peers === undefined ? 0 : RESERVED_PEER_CONNECTIONS);
  }

  #accept(socket: Socket): void {
    const listener = this.#http2Listener;
    const start = (ready: Socket, protocol: Protocol, isOverflow: boolean) => {
      if (protocol === 'lines') this.#addLineConnection(ready, isOverflow);
      else if (listener === undefined) ready.destroy();
      else this.addHttpConnection(ready, isOverflow, connection => listener.accept?.(connection));
    };
    this.admit(socket, start, { acceptsHttp2: listener !== undefined });
  }

  /**
   * Admits a new connection to any port of this node, and performs the TLS handshake if TLS is configured. Unless the
   * client is rejected, `onReady` receives the socket to use from then on, and whether it exceeds the connection limit.
   */
  admit(
    socket: Socket,
    onReady: (socket: Socket, protocol: Protocol, isOverflow: boolean) => void,
    { acceptsHttp2 = false, alpn = 'h2' }: { readonly acceptsHttp2?: boolean; readonly alpn?: Alpn } = {},
  ): void {
    const { overflowConnections } = this;
    const { tls } = this.security;
    const isOverLimit = this.#freeSlots <= 0 && !this.#anonymousClients.evictOldest();
    const account = this.#anonymousClients.open(socket);
    if (socket.destroyed) return;
    this.#accounts.set(socket, account);
    if (tls === undefined && !acceptsHttp2) {
      onReady(socket, 'lines', isOverLimit);
      return;
    }
    const onSniffed = (readySocket: Socket, protocol: Protocol) => {
      this.#sniffingConnections.delete(sniffer);
      const isOverflow = overflowConnections.has(socket);
      if (readySocket !== socket) overflowConnections.release(socket);
      this.#accounts.set(readySocket, account);
      onReady(readySocket, protocol, isOverflow);
    };
    const protocolOptions = { overflowConnections, acceptsHttp2, alpn, tls };
    const sniffer = new ProtocolSniffer(socket, () => this.now(), protocolOptions, onSniffed);
    if (isOverLimit) overflowConnections.add(socket, this.now(), sniffer);
    this.#sniffingConnections.add(sniffer);
    socket.on('close', () => this.#onConnectionClosed(this.#sniffingConnections, sniffer));
  }

  #accountOf(socket: Socket): Account {
    const account = this.#accounts.get(socket);
    if (account === undefined) throw new Error('broken invariant: socket has no memory account');
    return account;
  }

  #addLineConnection(socket: Socket, isOverflow: boolean): void {
    const connection = this.createLineConnection(socket, this.#accountOf(socket));
    this.#anonymousClients.checkCertificate(this.#accountOf(socket));
    if (isOverflow) this.overflowConnections.add(socket, this.now(), connection);
    this.#lineConnections.add(connection);
    socket.on('close', () => this.#onConnectionClosed(this.#lineConnections, connection));
    if (this.#isClosing) connection.shutDown();
  }

  /** Registers an admitted gRPC or HTTP connection, so that it counts towards the limits. */
  addHttpConnection(
    socket: Socket,
    isOverflow: boolean,
    start: (connection: HttpConnection) => void,
    protocol: 'grpc' | 'http' = 'grpc',
  ): void {
    const connection = new HttpConnection(socket, protocol, this, this.#accountOf(socket));
    this.#anonymousClients.checkCertificate(this.#accountOf(socket));
    if (isOverflow) this.overflowConnections.add(socket, this.now(), connection);
    this.#httpConnections.add(connection);
    socket.on('close', () => this.#onConnectionClosed(this.#httpConnections, connection));
    if (this.#isClosing) socket.destroy();
    else start(connection);
  }

  #onConnectionClosed<Kind>(openConnections: Set<Kind>, connection: Kind): void {
    openConnections.delete(connection);
    if (this.#isClosing && this.connections === 0) this.#onClientsClosed?.();
  }

  #sweep(): void {
    const now = this.now();
    for (const connection of this.#lineConnections) connection.sweep(now, this.#partialLineTimeoutMs);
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
    this.#anonymousClients.sweep();
    this.security.sweep(now);
    for (const listener of this.listeners) listener.sweep(now);
  }

  /**
   * Stops accepting connections, waits a few seconds for pending requests, and then closes all connections. Peer
   * connections are closed last, because pending requests may need them.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    const closed = new Promise<void>(resolve => this.#server.close(() => resolve()));
    const clientsClosed = new Promise<void>(resolve => {
      this.#onClientsClosed = resolve;
    });
    for (const connection of this.#lineConnections) if (!connection.isPeer) connection.shutDown();
    for (const { socket } of this.#sniffingConnections) socket.destroy();
    for (const listener of this.listeners) listener.shutDown();
    const timer = this.clock.after(SHUTDOWN_TIMEOUT_MS, () => this.#onClientsClosed?.());
    if (this.connections > 0) await clientsClosed;
    timer.stop();
    for (const connection of this.#lineConnections) connection.destroy();
    for (const { socket } of this.#httpConnections) socket.destroy();
    await closed;
    for (const listener of this.listeners) listener.close();
    this.#sweepTimer?.stop();
  }
}
