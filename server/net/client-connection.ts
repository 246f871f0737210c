import type { Socket } from 'node:net';
import type { Clock } from '../../src/ports/clock.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import type { Request } from '../../src/wire/ops.ts';
import { ConnectionFlow } from '../memory/connection-flow.ts';
import type { DisconnectCause, FlowControl } from '../memory/flow-control.ts';
import type { Log } from '../ports/events.ts';
import type { Identity } from '../ports/requests.ts';
import { ClientRecord } from './client-record.ts';
import type { RaftService } from './raft-service.ts';
import type { Receiver } from './receiver.ts';
import type { Security } from './security.ts';
import { NO_SWEEP, type Sweepable, type SweepSchedule } from './sweep-schedule.ts';

/** Longer credentials cannot be valid, and must not occupy the queue of password checks. */
const MAX_AUTHORIZATION_LENGTH = 4_096;
const OVERSIZED_CREDENTIALS = failure('UNAUTHENTICATED', 'the user name, password or token is too long');

const DISCONNECT_REASONS: Readonly<Record<DisconnectCause, string>> = {
  stalled: 'it is not reading its replies',
  anonymous: 'it has not logged in',
  crowded: 'the node needs the memory of its calls',
};

/** Speaks a protocol on a connection. */
export interface ConnectionHandler {
  /** The number of requests of the line protocol that have no reply yet. */
  readonly pending?: number;
  /** When `sweep` next has anything to do. Whenever that may have become earlier, the handler calls `scheduleSweep`. */
  readonly sweepDueAt: number;
  /** Enforces timeouts, and updates the memory that is charged. */
  sweep(now: number): void;
  /** Takes no new requests, and closes the connection once the pending ones have their replies. */
  shutDown?(): void;
  /** Reports the connection limit to the client. If a protocol lacks this method, the connection is just closed. */
  rejectOverLimit?(rejection: Failure): void;
  /** Called just before the node closes the connection to get its memory back. */
  onDisconnect?(cause: DisconnectCause): void;
}

/** The part of the `Frontend` that a connection depends on. */
interface Host {
  readonly service: RaftService;
  readonly security: Security;
  readonly clock: Clock;
  readonly flowControl: FlowControl;
  readonly sweeps: SweepSchedule;
  readonly peerConnections: Set<ClientConnection>;
  readonly log: Log;
}

/** A connection to any port: its client's identity and login, its memory, and the handler of its protocol. */
export class ClientConnection implements Sweepable {
  /** Replaced after a TLS handshake. */
  socket: Socket;
  readonly clock: Clock;
  readonly flow: ConnectionFlow;
  readonly record: ClientRecord;
  /** An HTTP/2 connection counts as `grpc` until it carries another kind of request. */
  protocol: 'lines' | 'grpc' | 'http' = 'lines';
  role: 'unknown' | 'client' | 'peer' = 'unknown';
  sweepSlot = NO_SWEEP;
  /** From the address and the client certificate. */
  identity: Identity = {};
  /** The identity behind the latest request, which may carry credentials of its own. */
  caller: Identity = this.identity;
  /** The receivers of watch notifications. gRPC and HTTP connections have one per call. */
  readonly receivers = new Set<Receiver>();
  /** Set while this connection exceeds the connection limit. */
  overflow: { readonly since: number; readonly rejection: Failure } | undefined;
  /** Set by `shutDown`. A stopping node may keep serving its other connections for some seconds. */
  isShuttingDown = false;
  readonly #host: Host;
  readonly #tcpSocket: Socket;
  #handler: ConnectionHandler | undefined;
  #isLoggedIn = false;
  /** The credentials of the latest call, if they were accepted. */
  #accepted: { readonly credentials: string; readonly identity: Identity } | undefined;

  constructor(socket: Socket, host: Host) {
    this.socket = socket;
    this.#tcpSocket = socket;
    this.#host = host;
    this.clock = host.clock;
    this.record = new ClientRecord(host.clock);
    this.flow = new ConnectionFlow(host.flowControl, this);
    this.flow.setBufferedBytes(0);
    this.flow.isAnonymous = this.isAnonymous;
    socket.once('close', () => {
      this.flow.close();
      host.sweeps.delete(this);
    });
  }

  get handler(): ConnectionHandler | undefined {
    return this.#handler;
  }

  set handler(handler: ConnectionHandler) {
    this.#handler = handler;
    this.scheduleSweep();
  }

  /** Counted below TLS, which passes on only whole records. */
  get bytesReceived(): number {
    return this.#tcpSocket.bytesRead;
  }

  /** Called once the protocol is known, with the socket to use from then on. */
  open(socket: Socket): void {
    this.socket = socket;
    this.role = 'client';
    this.identity = this.#host.security.identityOf(socket);
    this.caller = this.identity;
    this.#checkCertificate();
  }

  /** Without access control nobody logs in, and nobody counts as anonymous. */
  get isAnonymous(): boolean {
    return !this.#isLoggedIn && this.#host.service.isAccessControlOn;
  }

  /** Called when a user or a peer has authenticated on this connection. */
  logIn(): void {
    this.#isLoggedIn = true;
    this.flow.isAnonymous = false;
  }

  /** Marks the connection as a peer's, which exempts it from the connection and memory limits of clients. */
  becomePeer(): void {
    this.role = 'peer';
    if (!this.#tcpSocket.closed) this.#host.peerConnections.add(this);
    this.overflow = undefined;
    this.logIn();
    this.flow.close();
  }

  #checkCertificate(): void {
    if (this.#host.service.recognizes(this.identity)) this.logIn();
  }

  /** Rechecks whether the client is anonymous: access control or the certificate's user may have been added since. */
  onAccessChange(): void {
    if (this.isAnonymous) this.#checkCertificate();
    this.flow.isAnonymous = this.isAnonymous;
  }

  get sweepDueAt(): number {
    return this.#tcpSocket.closed ? NO_SWEEP : (this.#handler?.sweepDueAt ?? NO_SWEEP);
  }

  scheduleSweep(): void {
    this.#host.sweeps.update(this);
  }

  sweep(now: number): void {
    this.#handler?.sweep(now);
  }

  /**
   * Authenticates a gRPC or HTTP call by its `authorization`. `token` is the bearer token in it, if any. The latest
   * token is verified only once, but every call extends it, and every request checks that its login is still valid.
   */
  authenticate(
    authorization: string | undefined,
    token = authorization && /^Bearer +(\S+)$/i.exec(authorization)?.[1],
  ): Identity | Promise<Identity | Failure> {
    if (authorization === undefined) return this.identity;
    if (token === undefined) return this.identify(authorization);
    const { service } = this.#host;
    if (this.#accepted?.credentials === token && service.tokens.extend(token)) return this.#accepted.identity;
    // Lift the anonymous limit before a slow password check, during which a large request may keep arriving.
    if (this.isAnonymous && service.recognizes(token)) this.logIn();
    return this.identify(`Bearer ${token}`, token);
  }

  /**
   * Verifies an `authorization`, and remembers it under `credentials` if it is valid. Without access control, an invalid
   * one is ignored.
   */
  async identify(authorization: string, credentials = authorization): Promise<Identity | Failure> {
    const { service } = this.#host;
    if (authorization.length > MAX_AUTHORIZATION_LENGTH)
      return service.isAccessControlOn ? OVERSIZED_CREDENTIALS : this.identity;
    const isRepeat = credentials === this.#accepted?.credentials;
    // Only a repeat of the last accepted credentials skips throttling. Behind a proxy, one connection can carry both a
    // legitimate client's calls and an attacker's guesses.
    if (!isRepeat) this.#accepted = undefined;
    const result = await service.authenticate(authorization, this.identity.address ?? '', isRepeat);
    if ('code' in result) return result;
    const identity = { ...this.identity, ...result };
    if (result.login !== undefined) {
      this.#accepted = { credentials, identity };
      this.logIn();
    }
    return identity;
  }

  recordCall(caller: Identity): void {
    this.record.countRequest(this.clock.now());
    this.caller = caller;
  }

  /** An anonymous client gets only short replies. */
  estimateReply(request: Request, maxBytes?: number): number {
    return this.isAnonymous ? 0 : this.#host.service.estimateReply(request, maxBytes);
  }

  /** Tells the client to move to another node. */
  shutDown(): void {
    for (const receiver of this.receivers) receiver.announceShutDown();
    if (this.isShuttingDown) return;
    this.isShuttingDown = true;
    this.#handler?.shutDown?.();
    this.scheduleSweep();
  }

  disconnect(cause: DisconnectCause): void {
    this.#host.log('closing %s: %s', this.socket.remoteAddress, DISCONNECT_REASONS[cause]);
    this.#handler?.onDisconnect?.(cause);
    this.socket.destroy();
  }
}
