import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import type { Clock } from '../ports/clock.ts';
import type { Client, Identity } from '../ports/requests.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { Request } from '../wire/ops.ts';
import type { Account, MemoryHolder } from './anonymous-clients.ts';
import type { OverflowConnections } from './client-limits.ts';
import { ClientRecord, type ConnectedClient } from './client-list.ts';
import type { Recipient, ReplyBacklog } from './output.ts';
import type { RaftService } from './raft-service.ts';
import { LARGE_REPLY_BYTES, type Release, type ReplyBudget, ReplyQueue } from './reply-budget.ts';
import type { Security } from './security.ts';

/** The bytes charged to an anonymous client for its connection, and for each open call. */
const ANONYMOUS_CONNECTION_COST_BYTES = 16_384;
const ANONYMOUS_CALL_COST_BYTES = 16_384;
/** Longer credentials cannot be valid, and must not occupy the queue of password checks. */
const MAX_AUTHORIZATION_LENGTH = 4_096;
const OVERSIZED_CREDENTIALS = failure('UNAUTHENTICATED', 'the user name, password or token is too long');

/** What an `IncomingMessage` and an HTTP/2 request have in common. */
export interface HttpRequest extends Readable {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
}

export type ResponseHeaders = Readonly<Record<string, string | number>>;

/** What a `ServerResponse` and an HTTP/2 response have in common. */
export interface HttpResponse extends Writable {
  readonly headersSent: boolean;
  writeHead(status: number, headers: ResponseHeaders): void;
}

/** The part of the `Frontend` that a connection depends on. */
interface Host {
  readonly service: RaftService;
  readonly security: Security;
  readonly replies: ReplyBudget;
  readonly backlog: ReplyBacklog;
  readonly overflowConnections: OverflowConnections;
  readonly clock: Clock;
}

/** The identity and memory accounting of one gRPC or HTTP connection. */
export class HttpConnection implements Recipient, ConnectedClient, MemoryHolder {
  readonly socket: Socket;
  readonly clock: Clock;
  /** An HTTP/2 connection counts as `grpc` until it carries another kind of request. */
  protocol: 'grpc' | 'http';
  readonly #isMultiplexed: boolean;
  readonly record: ClientRecord;
  readonly identity: Identity;
  /** The identity of the latest call, which may carry its own credentials. Only used by `clients`. */
  caller: Identity;
  /** The calls that have a watch. */
  readonly receivers = new Set<Client>();
  readonly account: Account;
  /** HTTP/1.1 input that waits for the parser. */
  queuedInputBytes = 0;
  onEvicted: (() => void) | undefined;
  readonly #server: Host;
  /** Created for the first large reply. */
  #replyReservations: ReplyQueue | undefined;
  #openCalls = 0;
  /** For an anonymous client: `bytesRead` when its last open call ended, and the message bytes charged since. */
  #bytesReadWhenIdle: number | undefined;
  #chargedMessageBytes = 0;
  #isPeer = false;
  #unreadBytes = 0;
  /** The `authorization` of the latest call, if it was accepted. */
  #acceptedAuthorization: string | undefined;

  constructor(socket: Socket, protocol: 'grpc' | 'http', server: Host, account: Account) {
    this.account = account;
    this.socket = socket;
    this.clock = server.clock;
    this.protocol = protocol;
    this.#isMultiplexed = protocol === 'grpc';
    this.record = new ClientRecord(server.clock);
    this.identity = server.security.identityOf(socket);
    this.caller = this.identity;
    this.#server = server;
    account.holder = this;
    if (account.isAnonymous) this.#bytesReadWhenIdle = 0;
    socket.on('close', () => server.backlog.setUnread(this, 0));
  }

  /** The HTTP and gRPC libraries hide their buffers, so all input since the connection was last idle is counted. */
  get heldBytes(): number {
    const { bytesRead, readableLength, writableLength } = this.socket;
    this.#bytesReadWhenIdle ??= bytesRead;
    const unparsed = this.queuedInputBytes + readableLength;
    const input = Math.max(bytesRead - this.#bytesReadWhenIdle, unparsed) + this.#chargedMessageBytes;
    return (
      ANONYMOUS_CONNECTION_COST_BYTES +
      this.#openCalls * ANONYMOUS_CALL_COST_BYTES +
      input +
      Math.max(this.#unreadBytes, writableLength)
    );
  }

  beginCall(): void {
    this.#openCalls += 1;
    this.account.check();
  }

  endCall(): void {
    this.#openCalls -= 1;
    if (this.#openCalls > 0) return;
    this.#bytesReadWhenIdle = this.account.isAnonymous ? this.socket.bytesRead : undefined;
    this.#chargedMessageBytes = 0;
  }

  /** Charges an anonymous client for the memory that a message ties up, which can far exceed its size. */
  chargeMessage(bytes: number): void {
    if (!this.account.isAnonymous) return;
    this.#chargedMessageBytes += bytes;
    this.account.check();
  }

  /** The estimated size of the reply to these requests, capped at `maxBytes`; 0 if it needs no reservation. */
  bytesToReserve(requests: readonly Request[], maxBytes?: number): number {
    if (this.account.isAnonymous) return 0;
    let bytes = 0;
    for (const request of requests) {
      bytes += this.#server.service.estimateReply(request, maxBytes);
      if (maxBytes !== undefined && bytes >= maxBytes) return maxBytes;
    }
    return bytes < LARGE_REPLY_BYTES ? 0 : bytes;
  }

  /** Calls `start` once memory for a large reply is reserved. */
  reserveReply(bytes: number, start: (release: Release) => void): Release {
    this.#replyReservations ??= new ReplyQueue(this.#server.replies, this, this.socket, this.#isMultiplexed);
    return this.#replyReservations.reserve(bytes, start);
  }

  /** Like `reserveReply`, for HTTP. The memory is released when the response closes. */
  reserveResponse(response: HttpResponse, bytes: number, start: () => void): void {
    response.once('close', this.reserveReply(bytes, start));
  }

  /** Authenticates a call by its `authorization` header. */
  async identify(authorization: string): Promise<Identity | Failure> {
    const { service } = this.#server;
    if (authorization.length > MAX_AUTHORIZATION_LENGTH)
      return service.isAccessControlOn ? OVERSIZED_CREDENTIALS : this.identity;
    const isAlreadyAccepted = authorization === this.#acceptedAuthorization;
    // A proxy may send guesses over a legitimate client's connection, so a new credential is always throttled.
    if (!isAlreadyAccepted) this.#acceptedAuthorization = undefined;
    const result = await service.authenticate(authorization, this.identity.address ?? '', isAlreadyAccepted);
    if ('code' in result) return result;
    if (result.login !== undefined) {
      this.#acceptedAuthorization = authorization;
      this.account.logIn();
    }
    return { ...this.identity, ...result };
  }

  recordCall(caller: Identity): void {
    this.record.countRequest();
    this.caller = caller;
  }

  /** The client's address, formatted like gRPC's `getPeer()`. */
  get name(): string {
    return `${this.socket.remoteAddress}:${this.socket.remotePort}`;
  }

  get isPeer(): boolean {
    return this.#isPeer;
  }

  becomePeer(): void {
    this.#isPeer = true;
    this.account.logIn();
    this.#server.overflowConnections.release(this.socket);
  }

  /** Adds to the bytes that the client has not read yet. `bytes` is negative when the client has read some. */
  addUnread(bytes: number): void {
    this.#unreadBytes += bytes;
    if (!this.socket.destroyed) this.#server.backlog.setUnread(this, this.#unreadBytes);
  }

  get hasReadAll(): boolean {
    return this.#unreadBytes === 0;
  }

  /** Closes without an error message: HTTP can send errors only in reply to a call, and each call gets its own. */
  rejectOverLimit(): void {
    this.socket.destroy();
  }

  disconnectSlowClient(): void {
    this.socket.destroy();
  }

  evict(): void {
    this.socket.destroy();
    this.onEvicted?.();
  }
}
