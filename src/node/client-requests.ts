import type { LineServer } from '../api/lines/server.ts';
import { handleNodeRequest, type NodeStatus, pong } from '../api/lines/status.ts';
import { listClients } from '../net/client-list.ts';
import type { Credentials } from '../net/legacy-token.ts';
import { PasswordVerifier } from '../net/logins.ts';
import { RateLimiter } from '../net/request-rates.ts';
import type { Clock } from '../ports/clock.ts';
import type { Platform } from '../ports/platform.ts';
import type { Client, HealthMetrics, Identity, Responder, Service } from '../ports/requests.ts';
import { noLeader, shuttingDown } from '../replica/leadership.ts';
import type { Replica } from '../replica/replica.ts';
import { Access } from '../state/access.ts';
import { hasForbiddenKeys, ownsLeaseOf } from '../state/lease-permissions.ts';
import { estimateReplyBytes } from '../state/reply-size.ts';
import { nodeDnsName } from '../wire/address.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { LeaseId } from '../wire/fields.ts';
import { LIMITS } from '../wire/limits.ts';
import { OPS, type Request, type RequestOf } from '../wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../wire/reply.ts';
import { truncateText } from '../wire/text.ts';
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
  /** See `NodeOptions`. */
  readonly tokenTtlMs?: number | undefined;
  /** Returns the server for clients. It is a function because the server is created after the node. */
  readonly server: () => LineServer;
}

const NO_ACCESS = new Access();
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

function basicCredentials(authorization: string): Credentials {
  const [, encoded = ''] = /^Basic +(\S+)$/i.exec(authorization) ?? [];
  const [name = '', ...password] = Buffer.from(encoded, 'base64').toString().split(':');
  // Truncated, since the name stays in memory for a while. No valid name is longer.
  return { user: name.slice(0, LIMITS.name + 1), password: password.join(':') };
}

/**
 * The entry point for client requests at a node. It holds them while the node is about to join a cluster,
 * authenticates and rate-limits them, serves those about the node itself, and passes the rest to the replica.
 */
export class ClientRequests implements Service {
  readonly stage: number;
  readonly #node: ServedNode;
  readonly #earlyRequests: EarlyRequests;
  readonly #server: () => LineServer;
  readonly #clock: Clock;
  readonly #passwordVerifier: PasswordVerifier;
  readonly #tokens: TokenLogins;
  readonly #rateLimiter = new RateLimiter();
  /** The key versions for which a delete was admitted above the rate limit. */
  readonly #releasedEntries = new WeakSet<object>();

  constructor(
    node: ServedNode,
    earlyRequests: EarlyRequests,
    { server, platform, clock, tokenTtlMs }: ClientRequestsOptions,
  ) {
    this.stage = node.stage;
    this.#node = node;
    this.#earlyRequests = earlyRequests;
    this.#server = server;
    this.#clock = clock;
    this.#passwordVerifier = new PasswordVerifier(() => this.#access, platform);
    this.#tokens = new TokenLogins(
      { store: () => node.replica?.store, catchUp: () => this.catchUp(), clock },
      tokenTtlMs,
    );
  }

  stop(): void {
    this.#passwordVerifier.dropQueuedAttempts();
  }

  get isAccessControlOn(): boolean {
    return this.#access.isOn;
  }

  get term(): number {
    return this.#node.replica?.core.state.term ?? 0;
  }

  get rev(): number {
    return this.#node.replica?.store.rev ?? 0;
  }

  get compactedRev(): number {
    return this.#node.replica?.store.history.compacted ?? 0;
  }

  /** Why this node serves no clients; undefined while it belongs to a cluster. */
  get notMemberFailure(): Failure | undefined {
    const core = this.#node.replica?.core;
    if (core !== undefined) return core.membership.isRemoved ? noLeader(core) : undefined;
    const { id, status } = this.#node;
    const message =
      status.notice === undefined
        ? `${id} waits for a cluster: send init with the list of its nodes, or run raftline init`
        : `${id} belongs to no cluster, try another node: ${status.notice}`;
    return failure('NOT_INITIALISED', message);
  }

  get healthMetrics(): HealthMetrics | undefined {
    return this.#node.replica?.healthMetrics;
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

  /** The users and their permissions, as this node knows them. There are none while it has no cluster. */
  get #access(): Access {
    return this.#node.replica?.store.access ?? NO_ACCESS;
  }

  execute(request: Request, responder: Responder): void {
    const isNodeRequest = OPS[request.op].kind === 'node' && request.op !== 'auth';
    // Never hold a request from `localStatus`, which needs its reply synchronously.
    const isHeld = this.#node.isBootstrapping && responder.identity?.node === undefined;
    const mustWait = isNodeRequest || request.op === 'init' ? isHeld : this.#node.mayJoinSoon;
    if (mustWait) this.#earlyRequests.wait(responder.deadline, () => this.#execute(request, responder));
    else this.#execute(request, responder);
  }

  /**
   * The user named in a client certificate may be too new to have replicated to this node. So the node catches up with
   * the leader once before it rejects such a client or executes that client's `access` request.
   */
  #execute(request: Request, responder: Responder, hasCaughtUp = false): void {
    const { replica } = this.#node;
    const access = this.#access;
    if (responder.identity !== undefined) {
      responder.login = access.loginOf(responder.identity);
      responder.who = this.#certificateName(responder);
    }
    const rateFailure = this.#checkRateLimit(request, responder);
    if (rateFailure !== undefined) {
      this.#clock.after(RATE_LIMIT_DELAY_MS, () => responder.reply(failed(rateFailure)));
      return;
    }
    // Only `init` and requests without a login are authorised here. The others are authorised where they execute.
    const isAuthorizedHere = responder.login === undefined || request.op === 'init';
    const denial = isAuthorizedHere ? access.checkPermission(responder.login, request) : undefined;
    const isUnknownUser = responder.login === undefined && responder.identity?.user !== undefined;
    if (isUnknownUser && !hasCaughtUp && (denial !== undefined || request.op === 'access')) {
      void this.catchUp().then(() => this.#execute(request, responder, true));
    } else if (denial !== undefined)
      responder.reply(failed(this.#explainUnusableCertificate(responder) ?? denial));
    else if (request.op === 'auth') void this.#logIn(request, responder);
    else if (request.op === 'set-user' && request.password !== undefined && replica !== undefined) {
      // Hashing is slow and runs one password at a time, so check the permissions first.
      replica.requests.authorize(request, responder, () => {
        void this.#hashPassword(request)
          .then(hashed => this.#dispatch(hashed, responder))
          .catch(error => responder.reply(outcomeOfError(error)));
      });
    } else if (request.op === 'init') {
      void this.#node.initialise(request).then(
        outcome => responder.reply(outcome),
        error => responder.reply(outcomeOfError(error)),
      );
    } else if (replica?.requests.isBehind(request, responder)) {
      replica.requests.waitForClientRevision(request, responder, () => this.#dispatch(request, responder));
    } else this.#dispatch(request, responder);
  }

  /** Enforces the user's request rate. Each node counts only the requests of its own clients. */
  #checkRateLimit(request: Request, responder: Responder): Failure | undefined {
    const { identity, login } = responder;
    const access = this.#access;
    if (identity === undefined || access.limitsOf(login)?.rate === undefined) return undefined;
    if (responder.skipsRateLimit === true) return undefined;
    const rateFailure = this.#rateLimiter.checkRate(access, login, request, this.#clock.now());
    return rateFailure === undefined || this.#admitRelease(responder) ? undefined : rateFailure;
  }

  /**
   * Admits the delete of a key of the user's own lease above the rate limit, because etcd clients release a lock that way
   * and do not retry. Each version of a key gets one attempt, or a delete whose condition fails could repeat without limit.
   */
  #admitRelease({ deletedKey, login }: Responder): boolean {
    const store = this.#node.replica?.store;
    if (deletedKey === undefined || store === undefined || !ownsLeaseOf(store, login, deletedKey))
      return false;
    const entry = store.get(deletedKey);
    if (entry === undefined || this.#releasedEntries.has(entry)) return false;
    this.#releasedEntries.add(entry);
    return true;
  }

  /**
   * The name in a client's certificate, for the audit log, if no user has that name. Omitted below the feature level
   * that supports it.
   */
  #certificateName({ identity, login }: Responder): string | undefined {
    if ((this.#node.replica?.store.level ?? 0) < FEATURE_LEVEL.auditLog) return undefined;
    if (identity?.node !== undefined) return nodeDnsName(identity.node);
    return login === undefined ? identity?.user?.slice(0, LIMITS.name) : undefined;
  }

  async #logIn({ user, password }: RequestOf<'auth'>, responder: Responder): Promise<void> {
    const { replica } = this.#node;
    if (replica === undefined) {
      responder.reply(this.notInitialised);
      return;
    }
    const login = await this.#verifyPassword(user, password, responder.identity?.address ?? '');
    if (typeof login === 'number') {
      responder.logIn?.(login);
      responder.reply({ ok: true, rev: replica.store.rev, user });
    } else {
      this.#recordFailedLogin(login, user, responder.identity);
      responder.reply(failed(login));
    }
  }

  /** Records a failed login for the audit log. */
  #recordFailedLogin({ code }: Failure, user: string, { address = '' }: Identity = {}): void {
    if (code !== 'UNAUTHENTICATED') return;
    // An unknown name may be a mistyped password, so it is not recorded.
    const name = this.#access.user(user) === undefined ? '' : user;
    this.#node.replica?.onFailedLogin(name, address);
  }

  /**
   * Explains why a client certificate did not authenticate: its user does not exist, or the node ignores
   * certificates.
   */
  #explainUnusableCertificate({ identity, login }: Responder): Failure | undefined {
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
    return failure('UNAUTHENTICATED', `${message}; create it with raftline user set ${name}`);
  }

  /**
   * Returns the user's login id, or the failure. A new user or password may not have reached this node yet. So before
   * rejecting, the node catches up with the leader, and checks again if the users have changed.
   */
  async #verifyPassword(
    user: string,
    password: string,
    address: string,
    isTrusted = false,
  ): Promise<number | Failure> {
    const access = this.#access;
    const login = await this.#passwordVerifier.logIn(user, password, address, isTrusted);
    if (typeof login === 'number' || login.retry) return login;
    const catchUpFailure = await this.catchUp();
    if (catchUpFailure !== undefined) return catchUpFailure;
    return this.#access === access ? login : this.#passwordVerifier.logIn(user, password, address, isTrusted);
  }

  async authenticate(authorization: string, address: string, isRepeat = false): Promise<Identity | Failure> {
    const [, token] = /^Bearer +(\S+)$/i.exec(authorization) ?? [];
    const credentials =
      token === undefined ? basicCredentials(authorization) : await this.#tokens.resolve(token);
    if (typeof credentials === 'number') return { login: credentials };
    if ('code' in credentials) return this.#access.isOn ? credentials : {};
    const { user, password } = credentials;
    // A legacy token is not throttled: forging one needs the password hash, which allows offline guessing.
    const login = await this.#verifyPassword(user, password, address, isRepeat || token !== undefined);
    if (typeof login === 'number') return { login };
    // Without access control a wrong password is ignored, as in the line protocol.
    if (!this.#access.isOn) return {};
    this.#recordFailedLogin(login, user, { address });
    return login;
  }

  recognizes(credential: Identity | string): boolean {
    if (typeof credential === 'string') return this.#tokens.use(credential) !== undefined;
    return this.#access.loginOf(credential) !== undefined;
  }

  hasForbiddenKeys(identity: Identity, lease: LeaseId): boolean {
    const store = this.#node.replica?.store;
    return store !== undefined && hasForbiddenKeys(store, store.access.loginOf(identity), lease, 'write');
  }

  mayRead(identity: Identity, keys: readonly string[]): boolean {
    const access = this.#access;
    const login = access.loginOf(identity);
    return keys.every(key => access.checkPermission(login, { op: 'get', key }) === undefined);
  }

  estimateReply(request: Request, maxBytes?: number): number {
    const { replica } = this.#node;
    return replica === undefined ? 0 : estimateReplyBytes(replica.store, request, maxBytes);
  }

  issueToken(login: number, password: string): Promise<string | Failure | undefined> {
    return this.#tokens.issue(login, password);
  }

  extendToken(token: string): boolean {
    return this.#tokens.extend(token);
  }

  /** Replaces a request's password with its hash, so that the plaintext never reaches another node or a disk. */
  async #hashPassword({ password = '', ...request }: RequestOf<'set-user'>): Promise<RequestOf<'set-user'>> {
    return { ...request, hash: await this.#passwordVerifier.hash(password) };
  }

  #dispatch(request: Request, responder: Responder): void {
    const { replica } = this.#node;
    if (request.op === 'whoami') {
      responder.reply({ ok: true, rev: replica?.store.rev ?? 0, ...this.#access.describe(responder.login) });
      return;
    }
    const isNodeRequest = OPS[request.op].kind === 'node';
    const denial = isNodeRequest ? this.#access.checkPermission(responder.login, request) : undefined;
    if (denial !== undefined) responder.reply(failed(denial));
    // Every new client may send a ping, so reply without the cost of building the status.
    else if (request.op === 'ping') responder.reply(pong(replica?.store.rev ?? 0));
    else if (request.op === 'clients') {
      const listContext = {
        node: this.#node.id,
        rev: replica?.store.rev ?? 0,
        access: this.#access,
        now: this.#server().now(),
        watchesOf: (client: Client) => replica?.watchCountOf(client) ?? 0,
      };
      responder.reply(listClients(this.#server().clients, request, listContext));
    } else if (isNodeRequest) {
      const outcome = handleNodeRequest(request, this.#node.status, this.#server());
      const isAnonymous =
        this.isAccessControlOn && responder.identity !== undefined && responder.login === undefined;
      if (isAnonymous && request.op === 'hello') responder.reply(redactHello(outcome));
      else if (
        request.op === 'status' &&
        this.#access.checkPermission(responder.login, { op: 'hash' }) !== undefined
      )
        responder.reply({ ...outcome, hash: undefined } as Outcome);
      else responder.reply(outcome);
    } else if (replica === undefined) responder.reply(this.notInitialised);
    else replica.requests.route(request, responder);
  }
}
