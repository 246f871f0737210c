import { nodeDnsName } from '../../src/files/certificate-names.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { formatNotices } from '../../src/wire/notice.ts';
import { OPS, type Request, type RequestOf } from '../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import { quoteForShell } from '../../src/wire/shell.ts';
import { truncateText } from '../../src/wire/text.ts';
import type { LineServer } from '../api/lines/server.ts';
import { handleNodeRequest, type NodeStatus, pong } from '../api/lines/status.ts';
import { Account, type Ledger } from '../memory/ledger.ts';
import { jsonTextBytes, valueBytes } from '../memory/sizes.ts';
import { listClients } from '../net/client-list.ts';
import { PasswordVerifier } from '../net/logins.ts';
import type { RaftService } from '../net/raft-service.ts';
import { RateLimiter } from '../net/request-rates.ts';
import type { VerifiedPasswords } from '../net/verified-passwords.ts';
import {
  type Client,
  clientOriginOf,
  type HealthMetrics,
  type Identity,
  type Responder,
} from '../ports/requests.ts';
import { noLeader, shuttingDown } from '../replica/cluster/leadership.ts';
import type { Replica } from '../replica/replica.ts';
import type { RequestRouter } from '../replica/request-router.ts';
import { encryptedPrefixes } from '../state/queries.ts';
import { estimateReplyBytes } from '../state/reply-size.ts';
import { Store } from '../state/store.ts';
import type { EarlyRequests } from './early-requests.ts';
import { TokenLogins } from './token-logins.ts';

/** The node that the requests are sent to. */
export interface ServedNode {
  readonly id: string;
  readonly stage: number;
  /** Undefined while the node belongs to no cluster. */
  readonly replica: Replica | undefined;
  /** Whether the node is about to become a member, so that requests should wait for that. */
  readonly mayJoinSoon: boolean;
  /** Whether the node is about to bootstrap a single-node cluster. All requests wait until it has. */
  readonly isBootstrapping: boolean;
  readonly isShuttingDown: boolean;
  readonly status: NodeStatus;
  initialise(request: RequestOf<'init'>): Promise<Outcome>;
}

export interface ClientRequestsOptions {
  /** For `init` and for passwords. Unlike `clock`, its clock is never slowed down. */
  readonly platform: Platform;
  readonly clock: Clock;
  readonly ledger?: Ledger | undefined;
  /** See `NodeOptions`. */
  readonly tokenTtlMs?: number | undefined;
  /** Returns the server for clients. It is a function because the server is created after the node. */
  readonly server: () => LineServer;
}

type RequestHandler = Pick<RequestRouter, 'route'>;

const EMPTY_STORE = new Store();
/** Delays a rate-limit rejection, so that a client that retries immediately cannot keep the node just as busy. */
const RATE_LIMIT_DELAY_MS = 100;

/**
 * Redacts the `hello` reply for an unauthenticated client. The protocol details and the role remain, because load
 * balancers need them.
 */
function redactHello(hello: Outcome): Outcome {
  if (!hello.ok) return hello;
  const { version, node, cluster, leader, ...rest } = hello;
  return rest as Outcome;
}

function identityOf(responder: Responder): Identity | undefined {
  return clientOriginOf(responder)?.identity;
}

function basicCredentials(authorization: string): { user: string; password: string } {
  const [, encoded = ''] = /^Basic +(\S+)$/i.exec(authorization) ?? [];
  const [name = '', ...password] = Buffer.from(encoded, 'base64').toString().split(':');
  // Truncated, since the name stays in memory for a while. No valid name is longer.
  return { user: name.slice(0, LIMITS.name + 1), password: password.join(':') };
}

/**
 * The entry point for client requests at a node. It holds them while the node is about to join a cluster,
 * authenticates and rate-limits them, serves those about the node itself, and passes the rest to the replica.
 */
export class ClientRequests implements RaftService {
  readonly stage: number;
  readonly tokens: TokenLogins;
  readonly #node: ServedNode;
  readonly #earlyRequests: EarlyRequests;
  readonly #server: () => LineServer;
  readonly #clock: Clock;
  readonly #passwordVerifier: PasswordVerifier;
  readonly #rateLimiter = new RateLimiter();
  readonly #nodeHandler: RequestHandler = {
    route: (request, responder) => {
      const reply = () => responder.reply(this.#outcomeOf(request, responder));
      const router = this.#node.replica?.requests;
      const needsRoles = request.op === 'whoami' || request.op === 'clients';
      // Like a stale read, the hash needs the whole store.
      const needsLoad = request.op === 'hash' || (needsRoles && this.store.access.hasDroppedRoles);
      if (needsLoad && router !== undefined) router.whenLoaded(responder, reply);
      else reply();
    },
  };
  readonly #noClusterHandler: RequestHandler = {
    route: (_, responder) => responder.reply(this.notInitialised),
  };

  constructor(
    node: ServedNode,
    earlyRequests: EarlyRequests,
    { server, platform, clock, ledger, tokenTtlMs }: ClientRequestsOptions,
  ) {
    this.stage = node.stage;
    this.#node = node;
    this.#earlyRequests = earlyRequests;
    this.#server = server;
    this.#clock = clock;
    const memory = ledger?.accounts.logins ?? new Account(Number.POSITIVE_INFINITY);
    this.#passwordVerifier = new PasswordVerifier(() => this.store.access, platform, memory);
    this.tokens = new TokenLogins(
      { store: () => node.replica?.store, catchUp: () => this.catchUp(), clock },
      tokenTtlMs,
    );
  }

  stop(): void {
    this.#passwordVerifier.dropQueuedAttempts();
  }

  get verifiedPasswords(): VerifiedPasswords {
    return this.#passwordVerifier.verified;
  }

  get isAccessControlOn(): boolean {
    return this.store.access.isOn;
  }

  get term(): number {
    return this.#node.replica?.core.state.term ?? 0;
  }

  get store(): Store {
    return this.#node.replica?.store ?? EMPTY_STORE;
  }

  get notMemberFailure(): Failure | undefined {
    const core = this.#node.replica?.core;
    if (core !== undefined) return core.membership.isRemoved ? noLeader(core) : undefined;
    const { id, status } = this.#node;
    const { lost, notices } = status;
    if (notices.length === 0) {
      const hint = 'send init with the list of its nodes, or run raftline init';
      return failure('NOT_INITIALISED', `${id} waits for a cluster: ${hint}`);
    }
    // A remote client cannot read the status of a node that has no users, so the error includes `lost` and `notices`.
    const message = `${id} belongs to no cluster, try another node: ${formatNotices(notices)}`;
    return failure('NOT_INITIALISED', message, { ...(lost && { lost }), notices });
  }

  get healthMetrics(): HealthMetrics | undefined {
    return this.#node.replica?.report.healthMetrics;
  }

  /** The response to a request that needs a cluster, while this node belongs to none. */
  get notInitialised(): Outcome {
    if (this.#node.isShuttingDown) return failed(shuttingDown());
    return failed(
      this.notMemberFailure ?? failure('NOT_INITIALISED', `${this.#node.id} is joining its cluster`),
    );
  }

  async catchUp(): Promise<Failure | undefined> {
    if (this.#node.mayJoinSoon)
      await new Promise<void>(resolve => this.#earlyRequests.wait(Number.POSITIVE_INFINITY, resolve));
    return this.notMemberFailure ?? this.#node.replica?.requests.catchUpWithLeader();
  }

  /**
   * A request that has to wait is passed to this method again, with `waitedFor` set. It waits at most once for this
   * node to join its `cluster`, and then at most once for new `users` to replicate to this node.
   */
  execute(request: Request, responder: Responder, waitedFor?: 'cluster' | 'users'): void {
    if (waitedFor === undefined && this.#mustWaitForCluster(request, responder)) {
      this.#earlyRequests.wait(responder.deadline, () => this.execute(request, responder, 'cluster'));
      return;
    }
    if (!this.#admit(request, responder, waitedFor === 'users')) return;
    const router = this.#node.replica?.requests;
    if (request.op === 'auth') void this.#logIn(request, responder);
    else if (request.op === 'init') {
      void this.#node.initialise(request).then(
        outcome => responder.reply(outcome),
        error => responder.reply(outcomeOfError(error)),
      );
    } else if (request.op === 'set-user' && request.password !== undefined && router !== undefined) {
      // Hashing is slow and runs one password at a time, so check the permissions first.
      router.authorize(request, responder, () => {
        void this.#hashPassword(request)
          .then(hashed => this.#handlerOf(hashed).route(hashed, responder))
          .catch(error => responder.reply(outcomeOfError(error)));
      });
    } else if (router?.isBehind(request, responder))
      router.waitForClientRevision(request, responder, () =>
        this.#handlerOf(request).route(request, responder),
      );
    else this.#handlerOf(request).route(request, responder);
  }

  #mustWaitForCluster({ op }: Request, responder: Responder): boolean {
    if (!this.#node.mayJoinSoon) return false;
    const needsCluster = OPS[op].kind === 'node' ? op === 'auth' : op !== 'init';
    // Never hold a request from `localStatus`, which needs its reply synchronously.
    return needsCluster || (this.#node.isBootstrapping && identityOf(responder)?.node === undefined);
  }

  /**
   * Attaches the login, and enforces its rate limit and the permissions that this node checks itself. Returns false if
   * the request is rejected or deferred.
   *
   * The user named in a client certificate may be too new to have replicated to this node. So the node catches up with
   * the leader once before it rejects such a client or executes that client's `access` request.
   */
  #admit(request: Request, responder: Responder, hasCaughtUp: boolean): boolean {
    const { access } = this.store;
    const identity = identityOf(responder);
    if (identity !== undefined) {
      responder.login = access.loginOf(identity);
      responder.certificateName = this.#certificateName(identity, responder.login);
    }
    const rateFailure = this.#checkRateLimit(request, responder);
    if (rateFailure !== undefined) {
      this.#clock.after(RATE_LIMIT_DELAY_MS, () => responder.reply(failed(rateFailure)));
      return false;
    }
    // Only `init` and requests without a login are authorised here. The others are authorised where they execute.
    if (responder.login !== undefined && request.op !== 'init') return true;
    const denial = access.checkPermission(responder.login, request);
    const isUnknownUser = responder.login === undefined && identity?.user !== undefined;
    if (isUnknownUser && !hasCaughtUp && (denial !== undefined || request.op === 'access'))
      void this.catchUp().then(() => this.execute(request, responder, 'users'));
    else if (denial === undefined) return true;
    else responder.reply(failed(this.#explainUnusableCertificate(identity, responder.login) ?? denial));
    return false;
  }

  /** Enforces the user's request rate. Each node counts only the requests of its own clients. */
  #checkRateLimit(request: Request, responder: Responder): Failure | undefined {
    const { origin, login } = responder;
    const { access } = this.store;
    if (origin.is !== 'client' || origin.identity === undefined || access.limitsOf(login)?.rate === undefined)
      return undefined;
    if (origin.waiveRateLimit?.(false)) return undefined;
    const rateFailure = this.#rateLimiter.checkRate(access, login, request, this.#clock.now());
    return rateFailure === undefined || origin.waiveRateLimit?.(true) ? undefined : rateFailure;
  }

  #handlerOf({ op }: Request): RequestHandler {
    return OPS[op].kind === 'node'
      ? this.#nodeHandler
      : (this.#node.replica?.requests ?? this.#noClusterHandler);
  }

  /** The name in a client's certificate, for the audit log, if no user has that name. */
  #certificateName(identity: Identity, login: number | undefined): string | undefined {
    if (identity.node !== undefined) return nodeDnsName(identity.node);
    return login === undefined ? identity.user?.slice(0, LIMITS.name) : undefined;
  }

  async #logIn({ user, password }: RequestOf<'auth'>, responder: Responder): Promise<void> {
    const { replica } = this.#node;
    if (replica === undefined) {
      responder.reply(this.notInitialised);
      return;
    }
    const origin = clientOriginOf(responder);
    const login = await this.#verifyPassword(user, password, origin?.identity?.address ?? '');
    if (typeof login === 'number') {
      origin?.logIn?.(login);
      responder.reply({ ok: true, rev: replica.store.rev, user });
    } else {
      this.#recordFailedLogin(login, user, origin?.identity);
      responder.reply(failed(login));
    }
  }

  /** Records a failed login for the audit log. */
  #recordFailedLogin({ code }: Failure, user: string, { address = '' }: Identity = {}): void {
    if (code !== 'UNAUTHENTICATED') return;
    // An unknown name may be a mistyped password, so it is not recorded.
    const name = this.store.access.user(user) === undefined ? '' : user;
    this.#node.replica?.onFailedLogin(name, address);
  }

  /**
   * Explains why a client certificate did not authenticate: its user does not exist, or the node ignores
   * certificates.
   */
  #explainUnusableCertificate(
    identity: Identity | undefined,
    login: number | undefined,
  ): Failure | undefined {
    if (login !== undefined) return undefined;
    if (identity?.ignoredUser !== undefined) {
      const reason = `the certificate of this client names the user ${truncateText(identity.ignoredUser)}, but this node does not accept certificates for login`;
      const hint = 'start the nodes with --tls-client-auth, or log in with a password';
      return failure('UNAUTHENTICATED', `${reason}: ${hint}`);
    }
    if (identity?.user === undefined) return undefined;
    const name = truncateText(identity.user);
    this.#node.replica?.onFailedLogin(name, identity.address ?? '');
    const message = `the certificate of this client names the user ${name}, who does not exist`;
    return failure('UNAUTHENTICATED', `${message}; create it with raftline user set ${quoteForShell(name)}`);
  }

  /**
   * Returns the user's login id, or the failure. A new user or password may not have reached this node yet. So before
   * rejecting, the node catches up with the leader, and checks again if there are new users or passwords.
   */
  async #verifyPassword(
    user: string,
    password: string,
    address: string,
    isTrusted = false,
  ): Promise<number | Failure> {
    const { lastId } = this.store.access;
    const login = await this.#passwordVerifier.logIn(user, password, address, isTrusted);
    if (typeof login === 'number' || login.retry) return login;
    const catchUpFailure = await this.catchUp();
    if (catchUpFailure !== undefined) return catchUpFailure;
    return this.store.access.lastId === lastId
      ? login
      : this.#passwordVerifier.logIn(user, password, address, isTrusted);
  }

  async authenticate(authorization: string, address: string, isRepeat = false): Promise<Identity | Failure> {
    const [, token] = /^Bearer +(\S+)$/i.exec(authorization) ?? [];
    if (token !== undefined) {
      const login = await this.tokens.resolve(token);
      if (typeof login === 'number') return { login };
      return this.store.access.isOn ? login : {};
    }
    const { user, password } = basicCredentials(authorization);
    const login = await this.#verifyPassword(user, password, address, isRepeat);
    if (typeof login === 'number') return { login };
    // Without access control a wrong password is ignored, as in the line protocol.
    if (!this.store.access.isOn) return {};
    this.#recordFailedLogin(login, user, { address });
    return login;
  }

  recognizes(credential: Identity | string): boolean {
    if (typeof credential === 'string') return this.tokens.use(credential) !== undefined;
    return this.store.access.loginOf(credential) !== undefined;
  }

  estimateReply(request: Request, maxBytes?: number): number {
    const knownBytes = this.#node.replica?.requests.knownReplyBytes(request, maxBytes);
    return knownBytes ?? estimateReplyBytes(this.store, request, maxBytes);
  }

  /** Replaces a request's password with its hash, so that the plaintext never reaches another node or a disk. */
  async #hashPassword({ password = '', ...request }: RequestOf<'set-user'>): Promise<RequestOf<'set-user'>> {
    const bytes = valueBytes(request) + valueBytes(password);
    return { ...request, hash: await this.#passwordVerifier.hash(password, bytes) };
  }

  /** Serves a request about the node itself. */
  #outcomeOf(request: Request, responder: Responder): Outcome {
    const { login } = responder;
    const identity = identityOf(responder);
    const { rev, access } = this.store;
    const denial = access.checkPermission(login, request);
    if (denial !== undefined) return failed(denial);
    if (request.op === 'whoami') return this.#whoami(login);
    // Every new client may send a ping, so reply without the cost of building the status.
    if (request.op === 'ping') return pong(rev, this.#node.replica?.report.isBehind);
    const server = this.#server();
    if (request.op === 'clients') {
      const { id: node, replica } = this.#node;
      const watchesOf = (client: Client) => replica?.report.watchCountOf(client) ?? 0;
      return listClients(server.clients, request, { node, rev, access, now: server.now(), watchesOf });
    }
    const outcome = handleNodeRequest(request, this.#node.status, server);
    const isAnonymous = access.isOn && identity !== undefined && login === undefined;
    if (isAnonymous && request.op === 'hello') return redactHello(outcome);
    if (request.op !== 'status' || !outcome.ok) return outcome;
    const hidesHash = access.checkPermission(login, { op: 'hash' }) !== undefined;
    const encrypted = encryptedPrefixes(this.store, login);
    return { ...outcome, ...(hidesHash && { hash: undefined }), ...(encrypted && { encrypted }) };
  }

  /** The reply lists the prefixes of all roles of the user, and has no pages. */
  #whoami(login: number | undefined): Outcome {
    const { rev, access } = this.store;
    const description = access.describe(login);
    const bytes = jsonTextBytes(description);
    const limit = bytes > LIMITS.value ? this.#maxReplyBytes : LIMITS.value;
    if (bytes <= limit) return { ok: true, rev, ...description };
    const message = `the permissions of this user exceed the ${limit} bytes that this node has memory for; list them with "roles"`;
    return failed(failure('TOO_LARGE', message, { limit }));
  }

  /** Half of the free heap, since JSON is built in parts and then copied into one string. */
  get #maxReplyBytes(): number {
    const heap = this.#node.replica?.report.healthMetrics.heap;
    return heap === undefined ? Number.POSITIVE_INFINITY : Math.floor((heap.limit - heap.used) / 2);
  }
}
