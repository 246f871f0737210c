import type { Command } from '../../server/state/command-levels.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { ReadRequest, RequestOf, WriteRequest } from '../../src/wire/ops.ts';
import { type AccountChange, Accounts, type Login } from './accounts.ts';
import { compareLeaseIds } from './conditions.ts';
import { KeptVersions } from './kept-versions.ts';
import { execute, type WriteContext } from './key-writes.ts';
import { type KeyEntry, VersionedKeys } from './keys.ts';
import { Policies } from './policies.ts';
import { MAX_PAYLOAD_BYTES, range, readKeys } from './reads.ts';
import { atIndex, type ExpectedReply, type Fields, Rejection, replyOf } from './replies.ts';
import { ResultSizes } from './result-sizes.ts';
import { type Expiring, ReplyCache } from './sessions.ts';
import { checkVerdict, type Withholding, withoutAnyValue } from './withheld.ts';
import { WorkBudget } from './work.ts';

export interface Effect {
  readonly reply: ExpectedReply;
  /** The store revision after the command. */
  readonly rev: number;
}

/** The reads that the model can answer. It does not record dates and authors, which `changes` reports. */
export type ModelRead = Exclude<ReadRequest, { op: 'changes' | 'validate' }>;

/** The grace period by which leases and sessions outlive their TTL. */
const EXPIRY_GRACE_MS = 250;
/** A `renew` with this margin is the leader's own entry. It moves the deadline, but no holder has renewed the lease. */
export const EXTENSION_AHEAD_MS = 60_000;
const DEFAULT_SESSION_TTL_SECONDS = 3_600;
const DEFAULT_PAGE_LIMIT = 1_000;
/** The feature levels that change what existing commands do. */
const FEATURE_LEVEL = {
  keyOwners: 4,
  seen: 6,
  workBudget: 7,
  implicitLeases: 7,
  leasePermissions: 8,
  unkeptLeasedKeys: 9,
  standardSchemas: 9,
};
/** Fields that a node adds to a request, or strips from it, before appending it to the log. */
const ENVELOPE_FIELDS = [
  'id',
  'timeout',
  'forward',
  'at',
  'epoch',
  'who',
  'login',
  'violations',
  'documentViolation',
  'ticket',
  'ahead',
];

/** Serializes a write without its envelope, so that a request, its log entry and its retries give the same string. */
export function payloadOf(write: WriteRequest): string {
  // Ignore the password hash, whose salt is random. Ignore `by` too, which holds the login, except in an `add`.
  const ignored = [...ENVELOPE_FIELDS, 'session', 'seq', 'answered', 'hash', write.op === 'add' ? '' : 'by'];
  const { withheld, ...fields } = write as WriteRequest & Withholding;
  const content = withheld ? withoutAnyValue(fields as WriteRequest) : fields;
  return JSON.stringify(Object.entries(content).filter(([name]) => !ignored.includes(name)));
}

/** The payloads that an entry for this write may have: with its values, or with some of them withheld. */
export function payloadsOf(write: WriteRequest): string[] {
  return [payloadOf(write), payloadOf(withoutAnyValue(write))];
}

/**
 * A second implementation of the store, which follows the protocol's text and shares only types with the node. It prefers
 * simplicity to speed: it keeps every version of every key, and recounts what the real store tracks incrementally.
 */
export class Model {
  readonly keys = new VersionedKeys();
  readonly leases = new Map<LeaseId, Expiring>();
  readonly sessions = new Map<number, Expiring & { readonly cache: ReplyCache }>();
  readonly policies = new Policies();
  readonly kept = new KeptVersions(this.keys, this.policies);
  accounts = new Accounts();
  level = 1;
  /** The cluster time in milliseconds. */
  time = 0;
  /** The highest revision that was compacted on request. */
  compacted = 0;
  /** The leases and sessions that the last command expired. */
  expired: (Expiring & { readonly name: string })[] = [];
  /** The key that signs auth tokens: the first one in the log. */
  tokenKey: string | undefined;
  #lastLease = 0;
  #lastSession = 0;
  #permissionsRev = 0;
  #simulationTimeMs = 0;

  get rev(): number {
    return this.keys.rev;
  }

  /** Applies the next command, which the leader appended at `trueTime` milliseconds of the simulation. */
  apply(command: Command, trueTime = 0): Effect {
    this.expired = [];
    this.#simulationTimeMs = trueTime;
    if (command.op !== 'upgrade') this.time = Math.max(this.time, command.at ?? 0);
    if (command.op === 'upgrade') this.#upgrade(command.level);
    else if (command.op === 'time') {
      this.#expire(command.most);
      for (const [id, at, ifRenewedAt] of command.renewed ?? []) this.#close(id, at, ifRenewedAt);
    } else if (command.op === 'token-key') this.tokenKey ??= command.key;
    else if (command.op !== 'refused') {
      const reply = this.#applyOnce(command, command.op === 'add' ? command.login : command.by);
      return { reply, rev: this.rev };
    }
    return { reply: { fields: { rev: this.rev } }, rev: this.rev };
  }

  /** The reply to a read of the current state, at a node that retains all history that was not compacted. */
  read(request: ModelRead, login: Login): ExpectedReply {
    const reply = replyOf(() => {
      this.accounts.authorize(login, request);
      return { rev: this.rev, ...this.#read(request, login) };
    });
    const isBeyondHistory = request.op === 'range' && (request.rev ?? this.rev) < this.compacted;
    if (reply.code !== undefined || !isBeyondHistory || !this.kept.ignoresLeased) return reply;
    // A node does not know what it has left out, so it may also mark a reply that lacks nothing.
    return { ...reply, alternative: { fields: { ...reply.fields, omitsLeased: true } } };
  }

  #read(request: ModelRead, login: Login): Fields {
    if (request.op === 'leases') return this.#listLeases(request, login);
    if (request.op === 'policies') return this.policies.list(request, this.accounts.readablePrefixes(login));
    if (request.op === 'users' || request.op === 'roles') return this.#listAccounts(request);
    const { rev, compacted } = this;
    if (request.op === 'range' && request.rev !== undefined) {
      if (request.rev > rev) throw new Rejection('FUTURE_REV');
      const oldest = request.rev < compacted ? Math.min(compacted, this.kept.oldestRev(request)) : 0;
      if (request.rev < oldest) throw new Rejection('COMPACTED', { compacted: oldest });
      if (request.rev < compacted) {
        const entries = this.keys.select(request, request.rev);
        const known = entries.filter(entry => entry.lease === undefined || this.kept.knows(entry));
        const omission = known.length < entries.length && { omitsLeased: true };
        return { ...range(known, request, MAX_PAYLOAD_BYTES), ...omission };
      }
    }
    return readKeys(this.keys, request, rev, MAX_PAYLOAD_BYTES);
  }

  #listLeases({ lease: id, from, limit = DEFAULT_PAGE_LIMIT }: RequestOf<'leases'>, login: Login): Fields {
    const describe = ([lease, { ttl, renewedAt }]: [LeaseId, Expiring]): Fields => {
      const remainingSeconds = Math.max(0, Math.ceil((renewedAt + ttl * 1_000 - this.time) / 1_000));
      return { lease, ttl, left: remainingSeconds, keys: this.#keysOf(lease).length };
    };
    if (id === undefined) {
      const leases = [...this.leases].filter(([lease]) => compareLeaseIds(lease, from ?? lease) >= 0);
      leases.sort(([a], [b]) => compareLeaseIds(a, b));
      return { leases: leases.slice(0, limit).map(describe), next: leases[limit]?.[0] ?? null };
    }
    const lease = this.leases.get(id);
    const readsAllKeys = this.#rejectionOf({ op: 'list' }, login) === undefined;
    if (lease === undefined || !(readsAllKeys || this.#isVisible(lease, login)))
      return { leases: [], next: null };
    const keys = this.#keysOf(id).map(({ key }) => key);
    for (const key of keys) this.accounts.authorize(login, { op: 'get', key });
    return { leases: [describe([id, lease])], next: null, ...(keys.length > 0 && { keys }) };
  }

  #listAccounts(request: RequestOf<'users'> | RequestOf<'roles'>): Fields {
    const { op, after = '', limit = DEFAULT_PAGE_LIMIT } = request;
    const names = [...this.accounts[op].keys()].filter(name => name > after).sort();
    const page = names.slice(0, limit).map(name => {
      const user = this.accounts.users.get(name);
      if (request.op === 'roles' || user === undefined)
        return { role: name, ...this.accounts.roles.get(name) };
      const { id, roles, all, login } = user;
      const usage = request.usage && {
        ...this.#usageOf(id),
        leases: countOwned(this.leases, id),
        sessions: countOwned(this.sessions, id),
      };
      return { user: name, roles, all, password: login > 0, ...usage };
    });
    return { [op]: page, next: names.length > limit ? names[limit - 1] : null };
  }

  #upgrade(level: number): void {
    if (this.level < FEATURE_LEVEL.seen && level >= FEATURE_LEVEL.seen) this.#permissionsRev = this.rev;
    this.level = Math.max(this.level, level);
    this.policies.hasStandardSchemas = this.level >= FEATURE_LEVEL.standardSchemas;
    this.kept.ignoresLeased = this.level >= FEATURE_LEVEL.unkeptLeasedKeys;
  }

  /** Applies a write, or returns the cached reply if the write is a retry within its session. */
  #applyOnce(write: WriteRequest, login: Login): ExpectedReply {
    const { session: id, seq, answered = 0 } = write;
    const rejection = this.#rejectionOf(write, login);
    if (id === undefined || seq === undefined || rejection?.code === 'UNAUTHENTICATED')
      return rejection ?? this.#applyAtomically(write, login);
    const session = this.sessions.get(id);
    if (session === undefined || !this.accounts.canUse(login, session.owner))
      return { code: 'SESSION_EXPIRED', fields: {} };
    const { cache } = session;
    cache.evictThrough(answered);
    const cached = cache.replay(seq, payloadsOf(write));
    // A denied write is not cached: it can succeed once the user has the permission.
    if (cached === undefined && rejection !== undefined) return rejection;
    this.#renew(session);
    if (cached !== undefined) return cached;
    const reply = this.#applyAtomically(write, login);
    cache.add(seq, payloadOf(write), reply);
    return reply;
  }

  /** The error for a request that needs a permission that the user lacks, or names a lease that the user may not use. */
  #rejectionOf(request: WriteRequest | ReadRequest, login: Login): ExpectedReply | undefined {
    const checkLeases = (op: WriteRequest | ReadRequest | KeyOp): void => {
      if (op.op === 'txn') {
        for (const branch of [op.then, op.else ?? []])
          for (const [index, inner] of branch.entries()) atIndex(index, () => checkLeases(inner));
      } else if (op.op !== 'grant' && 'lease' in op && op.lease !== undefined)
        this.#authorizeLease(op.lease, login);
    };
    const reply = replyOf(() => {
      this.accounts.authorize(login, request);
      checkLeases(request);
      return {};
    });
    return reply.code === undefined ? undefined : reply;
  }

  #isVisible({ owner }: Expiring, login: Login): boolean {
    if (owner === undefined && this.level >= FEATURE_LEVEL.leasePermissions) return true;
    return this.accounts.canUse(login, owner);
  }

  /** Rejects the use of another user's lease, or of one with a key that the user may not remove. */
  #authorizeLease(id: LeaseId, login: Login): void {
    const lease = this.leases.get(id);
    if (lease === undefined || !this.accounts.isOn) return;
    if (!this.#isVisible(lease, login)) throw new Rejection('LEASE_NOT_FOUND', { lease: id });
    if (this.level < FEATURE_LEVEL.leasePermissions) return;
    for (const { key } of this.#keysOf(id)) this.accounts.authorize(login, { op: 'remove', key });
  }

  #applyAtomically(write: WriteRequest, login: Login): ExpectedReply {
    const lastLease = this.#lastLease;
    const leases = new Set(this.leases.keys());
    const isDryRun = write.op === 'txn' && write.dryRun === true;
    const reply = replyOf(() => {
      const fields = this.#execute(write, login);
      if (isDryRun) return { rev: this.rev, ...fields };
      if (this.keys.hasUncommitted) this.#commitKeys('message' in write ? write.message : undefined);
      this.#removeEmptyImplicitLeases();
      return { rev: this.rev, ...fields };
    });
    if (reply.code === undefined && !isDryRun) return reply;
    this.keys.rollback();
    this.#lastLease = lastLease;
    for (const id of this.leases.keys()) if (!leases.has(id)) this.leases.delete(id);
    return reply;
  }

  #removeEmptyImplicitLeases(): void {
    const implicit = [...this.leases].filter(([, { isImplicit }]) => isImplicit);
    if (implicit.length === 0) return;
    const used = new Set(this.keys.select({}).map(({ lease }) => lease));
    for (const [id] of implicit) if (!used.has(id)) this.leases.delete(id);
  }

  #execute(write: WriteRequest, login: Login): Fields {
    switch (write.op) {
      case 'grant':
        return { lease: this.#grant(write.ttl, login, write.lease), ttl: write.ttl };
      case 'renew':
        return this.#renewLeases(write, login);
      case 'revoke':
        return { lease: write.lease, ttl: this.#lease(write.lease).ttl, removed: this.#revoke(write.lease) };
      case 'session':
        return this.#openSession(write.ttl ?? DEFAULT_SESSION_TTL_SECONDS, login);
      case 'compact':
        if (write.rev > this.rev) throw new Rejection('FUTURE_REV');
        this.compacted = Math.max(this.compacted, write.rev);
        return {};
      case 'set-policy':
      case 'remove-policy':
        this.policies.change(write);
        this.kept.onPolicyChange(write.prefix);
        this.keys.commit();
        this.#permissionsRev = this.rev;
        return {};
      case 'purge': {
        const purged = this.kept.purge(write);
        if (purged === 0) return { purged };
        this.keys.commit();
        this.#permissionsRev = this.rev;
        return { purged };
      }
      case 'note-backup':
        return {};
      case 'set-user':
      case 'remove-user':
      case 'set-role':
      case 'remove-role':
      case 'access':
        return this.#changeAccounts(write, login);
      default:
        return this.#writeKeys(write, login);
    }
  }

  #writeKeys(
    op: KeyOp & Withholding & { readonly documentViolation?: { readonly key: string } },
    login: Login,
  ): Fields {
    if (op.documentViolation !== undefined)
      throw new Rejection('BAD_REQUEST', { key: op.documentViolation.key });
    const { keys } = this;
    const owner = this.level >= FEATURE_LEVEL.keyOwners ? this.accounts.userOf(login)?.id : undefined;
    const hasLease = (id: LeaseId): boolean => this.leases.has(id);
    const work = new WorkBudget(this.level >= FEATURE_LEVEL.workBudget);
    const isImplicit = this.level >= FEATURE_LEVEL.implicitLeases;
    const grant = (ttl: number): LeaseId => this.#grant(ttl, login, undefined, isImplicit);
    const sizes = new ResultSizes('ticket' in op);
    const checkValue: WriteContext['checkValue'] = (inner, value) =>
      op.withheld && value === ''
        ? checkVerdict(op, inner)
        : this.policies.checkValue(inner.key, value, inner.op === 'add');
    const context = { checkValue, keys, owner, work, sizes, hasLease, grant };
    if (owner === undefined) return execute(context, op);
    const before = this.#usageOf(owner);
    const fields = execute(context, op);
    const after = this.#usageOf(owner);
    for (const resource of ['keys', 'bytes'] as const)
      if (after[resource] > before[resource]) this.accounts.checkQuota(login, resource, after[resource]);
    return fields;
  }

  #commitKeys(message?: string): void {
    this.kept.record(message);
    this.keys.commit();
  }

  #usageOf(user: number): { readonly keys: number; readonly bytes: number } {
    const [current, kept] = [this.keys.usageOf(user), this.kept.usageOf(user)];
    return { keys: current.keys + kept.keys, bytes: current.bytes + kept.bytes };
  }

  #changeAccounts(change: AccountChange, login: Login): Fields {
    if ('seen' in change && change.seen !== undefined && change.seen < this.#permissionsRev)
      throw new Rejection('CONFLICT', { rev: this.#permissionsRev });
    this.accounts = this.accounts.with(change, login);
    this.keys.commit();
    this.#permissionsRev = this.rev;
    return change.op === 'set-user' ? { password: this.accounts.users.get(change.user)?.login !== 0 } : {};
  }

  #openSession(ttl: number, login: Login): Fields {
    const session = this.#newExpiring(ttl, login);
    this.accounts.checkQuota(login, 'sessions', countOwned(this.sessions, session.owner) + 1);
    this.#lastSession += 1;
    this.sessions.set(this.#lastSession, { ...session, cache: new ReplyCache() });
    return { session: this.#lastSession, ttl };
  }

  /** The id that a new lease gets if its client chooses none. */
  nextLeaseId(after = this.#lastLease): number {
    let id = after + 1;
    while (this.leases.has(id)) id += 1;
    return id;
  }

  #grant(ttl: number, login: Login, chosen?: LeaseId, isImplicit = false): LeaseId {
    if (chosen !== undefined && this.leases.has(chosen))
      throw new Rejection('LEASE_EXISTS', { lease: chosen });
    const lease = { ...this.#newExpiring(ttl, login), isImplicit };
    if (!isImplicit) this.accounts.checkQuota(login, 'leases', countOwned(this.leases, lease.owner) + 1);
    if (chosen === undefined) this.#lastLease = this.nextLeaseId();
    this.leases.set(chosen ?? this.#lastLease, lease);
    return chosen ?? this.#lastLease;
  }

  #renewLeases(
    { lease: id, leases: ids = [], ahead }: RequestOf<'renew'> & { readonly ahead?: number },
    login: Login,
  ): Fields {
    if (id !== undefined) return { lease: id, ttl: this.#renew(this.#lease(id), ahead) };
    const ttls = ids.map(leaseId => {
      const lease = this.leases.get(leaseId);
      const isAllowed = this.#rejectionOf({ op: 'renew', lease: leaseId }, login) === undefined;
      return lease !== undefined && isAllowed ? this.#renew(lease, ahead) : 0;
    });
    return { ttls };
  }

  /** Takes back what a renewal with `ahead` has granted beyond the last renewal. */
  #close(id: LeaseId, lastRenewedAt: number, ifRenewedAt: number | undefined): void {
    const lease = this.leases.get(id);
    if (lease === undefined || (ifRenewedAt !== undefined && ifRenewedAt !== lease.renewedAt)) return;
    lease.renewedAt = Math.min(lease.renewedAt, lastRenewedAt);
  }

  /** Removes a lease and its keys. Returns the number of keys. */
  #revoke(id: LeaseId): number {
    const entries = this.#keysOf(id);
    for (const { key } of entries) this.keys.remove(key);
    if (entries.length > 0) this.#commitKeys();
    this.leases.delete(id);
    return entries.length;
  }

  /** Expires leases in deadline order, then sessions. Each lease costs 1 of `budget`, plus 1 per key. */
  #expire(budget = Number.POSITIVE_INFINITY): void {
    const due = [...this.leases].filter(([, lease]) => deadlineOf(lease) <= this.time);
    due.sort(([idA, a], [idB, b]) => deadlineOf(a) - deadlineOf(b) || compareLeaseIds(idA, idB));
    let cost = 0;
    for (const [id, lease] of due) {
      if (cost >= budget) return;
      cost += 1 + this.#revoke(id);
      this.expired.push({ name: `lease ${id}`, ...lease });
    }
    for (const [id, session] of this.sessions) {
      if (deadlineOf(session) > this.time) continue;
      this.sessions.delete(id);
      this.expired.push({ name: `session ${id}`, ...session });
    }
  }

  #lease(id: LeaseId): Expiring {
    const lease = this.leases.get(id);
    if (lease === undefined) throw new Rejection('LEASE_NOT_FOUND', { lease: id });
    return lease;
  }

  #keysOf(id: LeaseId): KeyEntry[] {
    return this.keys.select({}).filter(({ lease }) => lease === id);
  }

  #newExpiring(ttl: number, login: Login): Expiring {
    const owner = this.accounts.userOf(login)?.id;
    return { ttl, owner, renewedAt: this.time, trulyRenewedAt: this.#simulationTimeMs };
  }

  /** Renews a lease or a session, and returns its TTL. */
  #renew(expiring: Expiring, aheadMs = 0): number {
    expiring.renewedAt = this.time + aheadMs;
    if (aheadMs !== EXTENSION_AHEAD_MS) expiring.trulyRenewedAt = this.#simulationTimeMs;
    return expiring.ttl;
  }
}

function countOwned(items: ReadonlyMap<unknown, Expiring>, user: number | undefined): number {
  return [...items.values()].filter(({ owner, isImplicit }) => owner === user && !isImplicit).length;
}

function deadlineOf({ renewedAt, ttl }: Expiring): number {
  return renewedAt + ttl * 1_000 + EXPIRY_GRACE_MS;
}
