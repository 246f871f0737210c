import { type Failure, failure } from '../wire/errors.ts';
import type { RoleLimits } from '../wire/fields.ts';
import { type Branches, type Condition, KEY_OPS } from '../wire/key-ops.ts';
import { type ChangeRequest, OPS, type Request, type RequestOf, type Right } from '../wire/ops.ts';
import { type Facts, type Rejection, rejection } from '../wire/rejection.ts';
import { failureOf } from '../wire/rejection-messages.ts';
import { shortened } from '../wire/text.ts';
import { BTree, type Tree } from './b-tree.ts';
import { Digest, fingerprintOf, hashOfNumbers } from './digest.ts';
import { isBelow, type KeyTarget, rangeOf } from './key-range.ts';

/** Who sends the requests of a connection: a login, the user of a certificate, or another node. */
interface Identity {
  readonly login?: number | undefined;
  readonly user?: string | undefined;
  readonly node?: string | undefined;
}

/** What a role allows. Each text is a prefix of keys; the empty prefix stands for all keys. */
export interface Rights {
  readonly read: readonly string[];
  /** Prefixes that may be written, and also read. */
  readonly write: readonly string[];
  /** Whether nodes and members may be managed. */
  readonly cluster: boolean;
  /** Set if backups may be made. Roles without this right have no such field, so that their hash is that of earlier versions. */
  readonly backup?: true;
  /** Whether everything is allowed, including the management of users and roles. */
  readonly all: boolean;
}

/** A role: its rights, and what each of its users may hold and do at most. */
export interface AccessRole extends Rights {
  readonly limits?: RoleLimits;
}

/** The limits of a user, each with the role that sets it. */
export type UserLimits = {
  readonly [Name in keyof RoleLimits]: { readonly most: number; readonly role: string };
};

export interface User {
  /** Assigned when the user is created, and never used again: a removed user who is created again gets a new id. */
  readonly id: number;
  /** Changes with each new password, which ends all logins with the earlier one. 0: there is no password. */
  readonly login: number;
  /** The hash of the password; empty while there is none. */
  readonly hash: string;
  readonly roles: readonly string[];
  /** Whether everything is allowed, independently of the roles. */
  readonly all: boolean;
}

/**
 * The login of the owner of a node's data directory, who can read all data there anyway. It has all rights, so that
 * access can be restored when the last password is lost.
 */
export const OWNER = 0;

/** The right that each operation needs. This is looked up for each request, and a map is faster than the large `OPS`. */
const RIGHTS: ReadonlyMap<string, Right> = new Map(Object.entries(OPS).map(([op, { right }]) => [op, right]));

/** A user, as the requests of a login need it. */
interface Account {
  readonly login: number;
  readonly id: number;
  readonly rights: Rights;
  /** Undefined if no role sets a limit. */
  readonly limits: UserLimits | undefined;
}

const ALL: Rights = { read: [], write: [], cluster: true, all: true };
const NO_ROLE: AccessRole = { read: [], write: [], cluster: false, all: false };

/** The most users and roles, since each takes memory on every node. */
const MOST_USERS = 10_000;
const MOST_ROLES = 1_000;

/** The changes of users, roles and access control itself. */
export type AccessRequest =
  | RequestOf<'set-user'>
  | RequestOf<'remove-user'>
  | RequestOf<'set-role'>
  | RequestOf<'remove-role'>
  | RequestOf<'access'>;

/**
 * Users, roles, and whether access control is on. An `Access` never changes: a log entry that changes rights creates
 * a new one. So a right ends at the same entry on every node, and a change is noticed by comparing the objects.
 *
 * Each request has a *login*: the number of the password with which its connection logged in, or the id of the user
 * whom a certificate names. Both come from one counter, and no number is used twice. So a new password, or the
 * removal of the user, ends all earlier logins on every node.
 */
export class Access {
  readonly #users: Tree<string, User>;
  readonly #roles: Tree<string, AccessRole>;
  /** The name of the user that each login belongs to. */
  readonly #logins: Tree<number, string>;
  readonly #digest: Digest;
  /** A cache by login. */
  readonly #accounts = new Map<number, Account>();
  /** The account of the last login. Each change asks several times for the same one. */
  #latest: Account | undefined;
  #isOn: boolean;
  #last: number;

  /** Without `from` there are no users and roles. With it, this is a copy, made in O(1). */
  constructor(from?: Access) {
    this.#users = from === undefined ? new BTree<string, User>() : from.#users.clone();
    this.#roles = from === undefined ? new BTree<string, AccessRole>() : from.#roles.clone();
    this.#logins = from === undefined ? new BTree<number, string>() : from.#logins.clone();
    this.#digest = new Digest(from === undefined ? undefined : from.#digest);
    this.#isOn = from === undefined ? false : from.#isOn;
    this.#last = from === undefined ? 0 : from.#last;
  }

  /** Whether access control is on. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /** The last number that was given to a user or a login. */
  get last(): number {
    return this.#last;
  }

  get digest(): Digest {
    const whole = new Digest(this.#digest);
    // Before the first user or role, the hash must be the one that earlier versions compute.
    if (this.#last > 0) whole.toggle(hashOfNumbers(this.#last, Number(this.#isOn)));
    return whole;
  }

  /** The lowest level (see `command-levels.ts`) at which users and roles like these can exist. */
  get level(): number {
    const { level, optional } = OPS['set-role'];
    for (const [, { backup, limits }] of this.roles()) {
      if (backup) return optional.backup.level;
      if (limits !== undefined) return optional.limits.level;
    }
    return this.#last > 0 || this.hasRoles ? level : 1;
  }

  get hasRoles(): boolean {
    return this.#roles.size > 0;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** Users in the order of their names, beginning with the name `from` or the next one. */
  users(from = ''): Iterable<readonly [name: string, User]> {
    return this.#users.entries(from);
  }

  /** Roles in the order of their names, beginning with the name `from` or the next one. */
  roles(from = ''): Iterable<readonly [name: string, AccessRole]> {
    return this.#roles.entries(from);
  }

  /** The name of the user that a login belongs to; undefined when it has ended. */
  nameOf(login: number | undefined): string | undefined {
    return login === undefined ? undefined : this.#logins.get(login);
  }

  /** The id of the user, who owns the keys, leases and sessions of this login; undefined without a user. */
  idOf(login: number | undefined): number | undefined {
    return login === undefined ? undefined : this.#accountOf(login)?.id;
  }

  /** What the user of a login may hold and do at most; undefined without limits, or while access control is off. */
  limitsOf(login: number | undefined): UserLimits | undefined {
    return this.#isOn && login !== undefined ? this.#accountOf(login)?.limits : undefined;
  }

  /** The rights from all roles of the user of a login; undefined when the login has ended. */
  rightsOf(login: number | undefined): Rights | undefined {
    if (login === undefined) return undefined;
    return login === OWNER ? ALL : this.#accountOf(login)?.rights;
  }

  #accountOf(login: number): Account | undefined {
    if (this.#latest?.login === login) return this.#latest;
    const known = this.#accounts.get(login);
    if (known !== undefined) {
      this.#latest = known;
      return known;
    }
    const user = this.#users.get(this.#logins.get(login) ?? '');
    if (user === undefined) return undefined;
    const roles = user.roles.map(role => [role, this.#roles.get(role) ?? NO_ROLE] as const);
    const rights = user.all ? ALL : united(roles.map(([, role]) => role));
    const account = { login, id: user.id, rights, limits: largest(roles) };
    this.#accounts.set(login, account);
    return account;
  }

  /**
   * The login for the requests of a connection: what it has logged in with, or the user that its certificate names.
   * Another node of the cluster has all rights, since it holds all data.
   */
  loginOf({ login, user, node }: Identity): number | undefined {
    if (node !== undefined) return OWNER;
    return login ?? (user === undefined ? undefined : this.#users.get(user)?.id);
  }

  /** The failure that names the first missing right, if the login may not send this request. */
  refusal(login: number | undefined, request: Request | ChangeRequest): Failure | undefined {
    if (!this.#isOn) return undefined;
    const right = RIGHTS.get(request.op);
    if (right === 'none') return undefined;
    const rights = this.rightsOf(login);
    if (rights === undefined) return notLoggedIn(login !== undefined);
    if (rights.all || right === 'login') return undefined;
    const missing = missingFor(rights, right ?? 'all', request);
    return missing && denied(this.nameOf(login) ?? '', request.op, missing);
  }

  /** What `whoami` answers. */
  describe(login: number | undefined): object {
    const user = this.nameOf(login) ?? null;
    const roles = user === null ? [] : (this.#users.get(user)?.roles ?? []);
    const limits = Object.entries(this.limitsOf(login) ?? {}).map(([name, { most }]) => [name, most]);
    const rights = { access: this.#isOn, user, roles, ...(this.rightsOf(login) ?? NO_ROLE) };
    return limits.length === 0 ? rights : { ...rights, limits: Object.fromEntries(limits) };
  }

  /** Whether a login may use a lease or a session. It belongs to the user who opened it. */
  mayUse(login: number | undefined, owner: number | undefined): boolean {
    if (!this.#isOn) return true;
    return this.rightsOf(login)?.all === true || (owner !== undefined && this.idOf(login) === owner);
  }

  /** The new `Access` after a change that a login requests, or the reason why the change is refused. */
  changed(request: AccessRequest, login: number | undefined): Access | Rejection {
    const next = new Access(this);
    return next.#apply(request) ?? (next.#isOn ? next.#lockOut(login) : undefined) ?? next;
  }

  #apply(request: AccessRequest): Rejection | undefined {
    switch (request.op) {
      case 'set-user':
        return this.#setUser(request);
      case 'remove-user': {
        const { user } = request;
        if (!this.#users.has(user)) return absent('user', user);
        this.restoreUser(user, undefined);
        return undefined;
      }
      case 'set-role': {
        const { role } = request;
        const before = this.#roles.get(role);
        if (before === undefined && this.#roles.size >= MOST_ROLES) return clusterFull('roles', MOST_ROLES);
        this.restoreRole(role, changedRole(before, request));
        return undefined;
      }
      case 'remove-role': {
        const { role } = request;
        if (!this.#roles.has(role)) return absent('role', role);
        this.restoreRole(role, undefined);
        // If a role with this name is created later, the users of the removed role must not get it.
        for (const [name, user] of [...this.#users.entries()]) {
          if (!user.roles.includes(role)) continue;
          this.restoreUser(name, { ...user, roles: user.roles.filter(each => each !== role) });
        }
        return undefined;
      }
      case 'access':
        this.#isOn = request.on;
        return undefined;
    }
  }

  #setUser({ user: name, hash, roles, all }: RequestOf<'set-user'>): Rejection | undefined {
    const unknown = roles?.find(role => !this.#roles.has(role));
    if (unknown !== undefined) return absent('role', unknown);
    const before = this.#users.get(name);
    if (before === undefined && this.#users.size >= MOST_USERS) return clusterFull('users', MOST_USERS);
    const id = before?.id ?? this.#next();
    const login = hash === undefined ? (before?.login ?? 0) : this.#next();
    const isSame = roles === undefined && all === undefined;
    this.restoreUser(name, {
      id,
      login,
      hash: hash ?? before?.hash ?? '',
      roles: (isSame ? before?.roles : roles) ?? [],
      all: (isSame ? before?.all : all) ?? false,
    });
    return undefined;
  }

  #next(): number {
    this.#last += 1;
    return this.#last;
  }

  /** The failure if nobody could manage users after this change. The login can come from a certificate, too. */
  #lockOut(login: number | undefined): Rejection | undefined {
    if (login !== undefined && login !== OWNER && this.rightsOf(login)?.all === true) return undefined;
    for (const [, { hash, roles, all }] of this.#users.entries()) {
      const mayAll = all || roles.some(role => this.#roles.get(role)?.all === true);
      if (mayAll && hash !== '') return undefined;
    }
    return rejection('BAD_REQUEST', 'noAdministrator', {});
  }

  /** Replaces or removes a user. Also called when the state is restored from a snapshot. */
  restoreUser(name: string, user: User | undefined): void {
    const before = this.#users.get(name);
    if (before !== undefined) {
      this.#digest.toggle(fingerprintOf([name, before]));
      for (const login of [before.id, before.login]) this.#logins.delete(login);
      this.#users.delete(name);
    }
    if (user === undefined) return;
    this.#digest.toggle(fingerprintOf([name, user]));
    this.#users.set(name, user);
    for (const login of [user.id, user.login]) if (login > 0) this.#logins.set(login, name);
  }

  /** Replaces or removes a role. Also called when the state is restored from a snapshot. */
  restoreRole(name: string, role: AccessRole | undefined): void {
    const before = this.#roles.get(name);
    if (before !== undefined) this.#digest.toggle(fingerprintOf({ [name]: before }));
    this.#roles.delete(name);
    if (role === undefined) return;
    this.#digest.toggle(fingerprintOf({ [name]: role }));
    this.#roles.set(name, role);
  }

  /** Restores the last number, and whether access control is on, from a snapshot. */
  restoreLast(last: number, isOn: boolean): void {
    this.#last = last;
    this.#isOn = isOn;
  }
}

/**
 * A role after a `set-role`. The rights are replaced together, and each limit by itself. A request that only has limits
 * leaves the rights as they are. gRPC does not distinguish an empty list from an absent one, so neither counts.
 */
function changedRole(before: AccessRole | undefined, request: RequestOf<'set-role'>): AccessRole {
  const { read = [], write = [], cluster, backup, all, limits: changes } = request;
  const hasRights =
    read.length + write.length > 0 || [cluster, backup, all].some(right => right !== undefined);
  const { limits: earlier, ...kept } = before ?? NO_ROLE;
  const given = { read, write, cluster: cluster ?? false, ...(backup && { backup }), all: all ?? false };
  const rights = hasRights || changes === undefined ? given : kept;
  const limits = Object.entries({ ...earlier, ...changes }).filter(([, most]) => most > 0);
  return limits.length === 0 ? rights : { ...rights, limits: Object.fromEntries(limits) };
}

/** The limits of a user with these roles: of each limit the largest. A role that does not set it has no say. */
function largest(roles: readonly (readonly [name: string, AccessRole])[]): UserLimits | undefined {
  const limits: Record<string, { readonly most: number; readonly role: string }> = {};
  for (const [role, { limits: own = {} }] of roles) {
    for (const [name, most] of Object.entries(own))
      if (most > (limits[name]?.most ?? 0)) limits[name] = { most, role };
  }
  return Object.keys(limits).length === 0 ? undefined : limits;
}

function united(roles: readonly Rights[]): Rights {
  return {
    read: roles.flatMap(({ read }) => read),
    write: roles.flatMap(({ write }) => write),
    cluster: roles.some(({ cluster }) => cluster),
    ...(roles.some(({ backup }) => backup) && { backup: true }),
    all: roles.some(({ all }) => all),
  };
}

/** A missing right, and the keys that it is missing for. */
interface Missing extends KeyTarget {
  readonly right: 'read' | 'write' | 'cluster' | 'backup' | 'all';
}

/** The fields of a request, or of an operation in a transaction, that name keys. */
interface Part extends KeyTarget {
  readonly if?: readonly Condition[];
}

function missingFor(rights: Rights, right: Right, request: Request | ChangeRequest): Missing | undefined {
  switch (right) {
    case 'none':
    case 'login':
      return undefined;
    case 'cluster':
      return rights.cluster ? undefined : { right };
    case 'backup':
      return rights.backup ? undefined : { right };
    case 'all':
      return { right };
    case 'parts':
      return missingForTransaction(rights, request as RequestOf<'txn'>);
    default:
      // Every user may know the leader and the members.
      if (request.op === 'watch' && request.cluster === true) return undefined;
      // Every user may see the own leases, and `leases` shows no others.
      if (request.op === 'leases' && request.lease !== undefined) return undefined;
      return missingForPart(rights, right, request as Part);
  }
}

function missingForTransaction(
  rights: Rights,
  { if: conditions, ...branches }: Branches,
): Missing | undefined {
  for (const { key = '', to } of conditions ?? []) {
    const tested = { key, to };
    if (!covers(rights, 'read', tested)) return { right: 'read', ...tested };
  }
  // The rights for `else` are needed as well: they must not depend on whether the conditions hold.
  for (const ops of [branches.then, branches.else ?? []]) {
    for (const op of ops) {
      const missing =
        op.op === 'txn'
          ? missingForTransaction(rights, op)
          : missingForPart(rights, KEY_OPS[op.op].right, op);
      if (missing !== undefined) return missing;
    }
  }
  return undefined;
}

/** A right has to cover the whole prefix or range. Otherwise a list would show a part of the keys, and look complete. */
function missingForPart(
  rights: Rights,
  right: 'read' | 'write',
  { key, to, prefix, if: conditions }: Part,
): Missing | undefined {
  if (!covers(rights, right, { key, to, prefix }))
    return key === undefined ? { right, prefix: prefix ?? '' } : { right, key, to };
  if (conditions === undefined) return undefined;
  for (const condition of conditions) {
    const tested = condition.key ?? key ?? '';
    if (!covers(rights, 'read', { key: tested })) return { right: 'read', key: tested };
  }
  return undefined;
}

function covers({ read, write }: Rights, right: 'read' | 'write', target: KeyTarget): boolean {
  const text = target.key ?? target.prefix ?? '';
  const range = target.to === undefined ? undefined : rangeOf(target);
  const isCovered = (prefix: string) =>
    range === undefined ? text.startsWith(prefix) : isBelow(range, prefix);
  return write.some(isCovered) || (right === 'read' && read.some(isCovered));
}

/** The rejection for a user who has reached a limit. `access` names the user. */
export function quotaExceeded(
  access: Access,
  login: number | undefined,
  resource: keyof RoleLimits,
): Rejection {
  const { most = 0, role = '' } = access.limitsOf(login)?.[resource] ?? {};
  const facts = { user: access.nameOf(login) ?? '', role, resource, limit: most };
  return rejection('LIMIT_REACHED', 'quotaExceeded', facts, facts);
}

/** The error for a limit that each node enforces by itself. */
export function limitReached(
  access: Access,
  login: number | undefined,
  resource: 'watches' | 'rate',
  details: { readonly retry?: true; readonly wait?: number } = {},
): Failure {
  return { ...failureOf(quotaExceeded(access, login, resource)), ...details };
}

function denied(user: string, op: string, missing: Missing): Failure {
  const { right, key, to, prefix } = missing;
  const flag = right === 'read' || right === 'write' ? `--${right} PREFIX` : `--${right}`;
  const what =
    key !== undefined
      ? `${right} ${to === undefined ? '' : 'all keys from '}${shortened(key)}${to ? ` to ${shortened(to)}` : ''}`
      : prefix === undefined
        ? `use ${op}`
        : `${right} ${prefix === '' ? 'all keys' : `all of ${shortened(prefix)}`}`;
  const words = `${user} may not ${what}; a role can allow it (raftline role set … ${flag})`;
  return failure('DENIED', words, { user, ...missing });
}

/** `hadLogin`: the connection had logged in, but its login has ended. */
function notLoggedIn(hadLogin: boolean): Failure {
  const why = hadLogin
    ? 'the login of this connection has ended: its user was removed or has a new password'
    : 'this connection has not logged in';
  const remedy =
    'send {"op":"auth","user":"…","password":"…"} first, or give the client a user (--user, RAFTLINE_USER)';
  return failure('UNAUTHENTICATED', `${why}: ${remedy}`);
}

function absent(kind: 'user' | 'role', name: string): Rejection {
  return rejection('BAD_REQUEST', 'unknownAccount', { kind, name }, { field: kind });
}

/** The rejection when the whole cluster has the maximum number of something. */
export function clusterFull(resource: Facts['clusterFull']['resource'], limit: number): Rejection {
  return rejection('BUSY', 'clusterFull', { resource, limit }, { limit });
}
