import { BTree, type Tree } from '../kv/b-tree.ts';
import { isWithinPrefix, type KeyTarget, rangeOf } from '../kv/key-range.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { RoleLimits } from '../wire/fields.ts';
import { type Condition, KEY_OPS, type TxnBranches } from '../wire/key-ops.ts';
import { OPS, type Permission, type Request, type RequestOf, type WriteRequest } from '../wire/ops.ts';
import { type Rejection, type RejectionFacts, rejection } from '../wire/rejection.ts';
import { failureOf } from '../wire/rejection-messages.ts';
import { truncateText } from '../wire/text.ts';
import { Digest, fingerprintOf, hashOfNumbers } from './digest.ts';

/** Who sends the requests of a connection: a login, the user of a certificate, or another node. */
interface Identity {
  readonly login?: number | undefined;
  readonly user?: string | undefined;
  readonly node?: string | undefined;
}

/** What a role allows. Each text is a prefix of keys; the empty prefix stands for all keys. */
export interface AccessPermissions {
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
export interface AccessRole extends AccessPermissions {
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
export const OWNER_LOGIN = 0;

/** The right that each operation needs. This is looked up for each request, and a map is faster than the large `OPS`. */
const PERMISSION_BY_OP: ReadonlyMap<string, Permission> = new Map(
  Object.entries(OPS).map(([op, { right: permission }]) => [op, permission]),
);

/** A user, as the requests of a login need it. */
interface Account {
  readonly login: number;
  readonly id: number;
  readonly rights: AccessPermissions;
  /** Undefined if no role sets a limit. */
  readonly limits: UserLimits | undefined;
}

const ALL_PERMISSIONS: AccessPermissions = { read: [], write: [], cluster: true, all: true };
const EMPTY_ROLE: AccessRole = { read: [], write: [], cluster: false, all: false };

/** The most users and roles, since each takes memory on every node. */
const MAX_USERS = 10_000;
const MAX_ROLES = 1_000;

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
  #lastAccount: Account | undefined;
  #isOn: boolean;
  #lastId: number;

  /** Without `from` there are no users and roles. With it, this is a copy, made in O(1). */
  constructor(source?: Access) {
    this.#users = source === undefined ? new BTree<string, User>() : source.#users.clone();
    this.#roles = source === undefined ? new BTree<string, AccessRole>() : source.#roles.clone();
    this.#logins = source === undefined ? new BTree<number, string>() : source.#logins.clone();
    this.#digest = new Digest(source === undefined ? undefined : source.#digest);
    this.#isOn = source === undefined ? false : source.#isOn;
    this.#lastId = source === undefined ? 0 : source.#lastId;
  }

  /** Whether access control is on. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /** The last number that was given to a user or a login. */
  get lastId(): number {
    return this.#lastId;
  }

  get digest(): Digest {
    const combined = new Digest(this.#digest);
    // Before the first user or role, the hash must be the one that earlier versions compute.
    if (this.#lastId > 0) combined.toggle(hashOfNumbers(this.#lastId, Number(this.#isOn)));
    return combined;
  }

  /** The lowest level (see `command-levels.ts`) at which users and roles like these can exist. */
  get minFeatureLevel(): number {
    const { level, optional } = OPS['set-role'];
    for (const [, { backup, limits }] of this.roles()) {
      if (backup) return optional.backup.level;
      if (limits !== undefined) return optional.limits.level;
    }
    return this.#lastId > 0 || this.hasRoles ? level : 1;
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
  permissionsOf(login: number | undefined): AccessPermissions | undefined {
    if (login === undefined) return undefined;
    return login === OWNER_LOGIN ? ALL_PERMISSIONS : this.#accountOf(login)?.rights;
  }

  #accountOf(login: number): Account | undefined {
    if (this.#lastAccount?.login === login) return this.#lastAccount;
    const cached = this.#accounts.get(login);
    if (cached !== undefined) {
      this.#lastAccount = cached;
      return cached;
    }
    const user = this.#users.get(this.#logins.get(login) ?? '');
    if (user === undefined) return undefined;
    const roles = user.roles.map(role => [role, this.#roles.get(role) ?? EMPTY_ROLE] as const);
    const permissions = user.all ? ALL_PERMISSIONS : mergePermissions(roles.map(([, role]) => role));
    const account = { login, id: user.id, rights: permissions, limits: mergeLimits(roles) };
    this.#accounts.set(login, account);
    return account;
  }

  /**
   * The login for the requests of a connection: what it has logged in with, or the user that its certificate names.
   * Another node of the cluster has all rights, since it holds all data.
   */
  loginOf({ login, user, node }: Identity): number | undefined {
    if (node !== undefined) return OWNER_LOGIN;
    return login ?? (user === undefined ? undefined : this.#users.get(user)?.id);
  }

  /** The failure that names the first missing right, if the login may not send this request. */
  checkPermission(login: number | undefined, request: Request | WriteRequest): Failure | undefined {
    if (!this.#isOn) return undefined;
    const permission = PERMISSION_BY_OP.get(request.op);
    if (permission === 'none') return undefined;
    const permissions = this.permissionsOf(login);
    if (permissions === undefined) return notLoggedIn(login !== undefined);
    if (permissions.all || permission === 'login') return undefined;
    const missing = findMissingPermission(permissions, permission ?? 'all', request);
    return missing && permissionDenied(this.nameOf(login) ?? '', request.op, missing);
  }

  /** What `whoami` answers. */
  describe(login: number | undefined): object {
    const user = this.nameOf(login) ?? null;
    const roles = user === null ? [] : (this.#users.get(user)?.roles ?? []);
    const limits = Object.entries(this.limitsOf(login) ?? {}).map(([name, { most }]) => [name, most]);
    const permissions = { access: this.#isOn, user, roles, ...(this.permissionsOf(login) ?? EMPTY_ROLE) };
    return limits.length === 0 ? permissions : { ...permissions, limits: Object.fromEntries(limits) };
  }

  /** Whether a login may use a lease or a session. It belongs to the user who opened it. */
  mayUse(login: number | undefined, owner: number | undefined): boolean {
    if (!this.#isOn) return true;
    return this.permissionsOf(login)?.all === true || (owner !== undefined && this.idOf(login) === owner);
  }

  /** The new `Access` after a change that a login requests, or the reason why the change is refused. */
  withChange(request: AccessRequest, login: number | undefined): Access | Rejection {
    const next = new Access(this);
    return next.#apply(request) ?? (next.#isOn ? next.#checkLockout(login) : undefined) ?? next;
  }

  #apply(request: AccessRequest): Rejection | undefined {
    switch (request.op) {
      case 'set-user':
        return this.#setUser(request);
      case 'remove-user': {
        const { user } = request;
        if (!this.#users.has(user)) return unknownAccount('user', user);
        this.restoreUser(user, undefined);
        return undefined;
      }
      case 'set-role': {
        const { role } = request;
        const existing = this.#roles.get(role);
        if (existing === undefined && this.#roles.size >= MAX_ROLES) return clusterFull('roles', MAX_ROLES);
        this.restoreRole(role, changedRole(existing, request));
        return undefined;
      }
      case 'remove-role': {
        const { role } = request;
        if (!this.#roles.has(role)) return unknownAccount('role', role);
        this.restoreRole(role, undefined);
        // If a role with this name is created later, the users of the removed role must not get it.
        for (const [name, user] of [...this.#users.entries()]) {
          if (!user.roles.includes(role)) continue;
          this.restoreUser(name, { ...user, roles: user.roles.filter(roleName => roleName !== role) });
        }
        return undefined;
      }
      case 'access':
        this.#isOn = request.on;
        return undefined;
    }
  }

  #setUser({ user: name, hash, roles, all }: RequestOf<'set-user'>): Rejection | undefined {
    const unknownRole = roles?.find(role => !this.#roles.has(role));
    if (unknownRole !== undefined) return unknownAccount('role', unknownRole);
    const existing = this.#users.get(name);
    if (existing === undefined && this.#users.size >= MAX_USERS) return clusterFull('users', MAX_USERS);
    const id = existing?.id ?? this.#nextId();
    const login = hash === undefined ? (existing?.login ?? 0) : this.#nextId();
    const keepsPermissions = roles === undefined && all === undefined;
    this.restoreUser(name, {
      id,
      login,
      hash: hash ?? existing?.hash ?? '',
      roles: (keepsPermissions ? existing?.roles : roles) ?? [],
      all: (keepsPermissions ? existing?.all : all) ?? false,
    });
    return undefined;
  }

  #nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  /** The failure if nobody could manage users after this change. The login can come from a certificate, too. */
  #checkLockout(login: number | undefined): Rejection | undefined {
    if (login !== undefined && login !== OWNER_LOGIN && this.permissionsOf(login)?.all === true)
      return undefined;
    for (const [, { hash, roles, all }] of this.#users.entries()) {
      const isAdministrator = all || roles.some(role => this.#roles.get(role)?.all === true);
      if (isAdministrator && hash !== '') return undefined;
    }
    return rejection('BAD_REQUEST', 'noAdministrator', {});
  }

  /** Replaces or removes a user. Also called when the state is restored from a snapshot. */
  restoreUser(name: string, user: User | undefined): void {
    const existing = this.#users.get(name);
    if (existing !== undefined) {
      this.#digest.toggle(fingerprintOf([name, existing]));
      for (const login of [existing.id, existing.login]) this.#logins.delete(login);
      this.#users.delete(name);
    }
    if (user === undefined) return;
    this.#digest.toggle(fingerprintOf([name, user]));
    this.#users.set(name, user);
    for (const login of [user.id, user.login]) if (login > 0) this.#logins.set(login, name);
  }

  /** Replaces or removes a role. Also called when the state is restored from a snapshot. */
  restoreRole(name: string, role: AccessRole | undefined): void {
    const existing = this.#roles.get(name);
    if (existing !== undefined) this.#digest.toggle(fingerprintOf({ [name]: existing }));
    this.#roles.delete(name);
    if (role === undefined) return;
    this.#digest.toggle(fingerprintOf({ [name]: role }));
    this.#roles.set(name, role);
  }

  /** Restores the last number, and whether access control is on, from a snapshot. */
  restoreLastId(lastId: number, isOn: boolean): void {
    this.#lastId = lastId;
    this.#isOn = isOn;
  }
}

/**
 * A role after a `set-role`. The rights are replaced together, and each limit by itself. A request that only has limits
 * leaves the rights as they are. gRPC does not distinguish an empty list from an absent one, so neither counts.
 */
function changedRole(existing: AccessRole | undefined, request: RequestOf<'set-role'>): AccessRole {
  const { read = [], write = [], cluster, backup, all, limits: limitChanges } = request;
  const hasPermissions =
    read.length + write.length > 0 || [cluster, backup, all].some(permission => permission !== undefined);
  const { limits: previousLimits, ...previousPermissions } = existing ?? EMPTY_ROLE;
  const requestedPermissions = {
    read,
    write,
    cluster: cluster ?? false,
    ...(backup && { backup }),
    all: all ?? false,
  };
  const permissions =
    hasPermissions || limitChanges === undefined ? requestedPermissions : previousPermissions;
  const limits = Object.entries({ ...previousLimits, ...limitChanges }).filter(([, most]) => most > 0);
  return limits.length === 0 ? permissions : { ...permissions, limits: Object.fromEntries(limits) };
}

/** The limits of a user with these roles: of each limit the largest. A role that does not set it has no say. */
function mergeLimits(roles: readonly (readonly [name: string, AccessRole])[]): UserLimits | undefined {
  const limits: Record<string, { readonly most: number; readonly role: string }> = {};
  for (const [role, { limits: roleLimits = {} }] of roles) {
    for (const [name, most] of Object.entries(roleLimits))
      if (most > (limits[name]?.most ?? 0)) limits[name] = { most, role };
  }
  return Object.keys(limits).length === 0 ? undefined : limits;
}

function mergePermissions(roles: readonly AccessPermissions[]): AccessPermissions {
  return {
    read: roles.flatMap(({ read }) => read),
    write: roles.flatMap(({ write }) => write),
    cluster: roles.some(({ cluster }) => cluster),
    ...(roles.some(({ backup }) => backup) && { backup: true }),
    all: roles.some(({ all }) => all),
  };
}

/** A missing right, and the keys that it is missing for. */
interface MissingPermission extends KeyTarget {
  readonly right: 'read' | 'write' | 'cluster' | 'backup' | 'all';
}

/** The fields of a request, or of an operation in a transaction, that name keys. */
interface KeyOperation extends KeyTarget {
  readonly if?: readonly Condition[];
}

function findMissingPermission(
  permissions: AccessPermissions,
  permission: Permission,
  request: Request | WriteRequest,
): MissingPermission | undefined {
  switch (permission) {
    case 'none':
    case 'login':
      return undefined;
    case 'cluster':
      return permissions.cluster ? undefined : { right: permission };
    case 'backup':
      return permissions.backup ? undefined : { right: permission };
    case 'all':
      return { right: permission };
    case 'parts':
      return missingForTransaction(permissions, request as RequestOf<'txn'>);
    default:
      // Every user may know the leader and the members.
      if (request.op === 'watch' && request.cluster === true) return undefined;
      // Every user may see the own leases, and `leases` shows no others.
      if (request.op === 'leases' && request.lease !== undefined) return undefined;
      return missingForOperation(permissions, permission, request as KeyOperation);
  }
}

function missingForTransaction(
  permissions: AccessPermissions,
  { if: conditions, ...branches }: TxnBranches,
): MissingPermission | undefined {
  for (const { key = '', to } of conditions ?? []) {
    const conditionTarget = { key, to };
    if (!covers(permissions, 'read', conditionTarget)) return { right: 'read', ...conditionTarget };
  }
  // The rights for `else` are needed as well: they must not depend on whether the conditions hold.
  for (const ops of [branches.then, branches.else ?? []]) {
    for (const op of ops) {
      const missing =
        op.op === 'txn'
          ? missingForTransaction(permissions, op)
          : missingForOperation(permissions, KEY_OPS[op.op].right, op);
      if (missing !== undefined) return missing;
    }
  }
  return undefined;
}

/** A right has to cover the whole prefix or range. Otherwise a list would show a part of the keys, and look complete. */
function missingForOperation(
  permissions: AccessPermissions,
  permission: 'read' | 'write',
  { key, to, prefix, if: conditions }: KeyOperation,
): MissingPermission | undefined {
  if (!covers(permissions, permission, { key, to, prefix }))
    return key === undefined ? { right: permission, prefix: prefix ?? '' } : { right: permission, key, to };
  if (conditions === undefined) return undefined;
  for (const condition of conditions) {
    const conditionTarget = condition.key ?? key ?? '';
    if (!covers(permissions, 'read', { key: conditionTarget }))
      return { right: 'read', key: conditionTarget };
  }
  return undefined;
}

function covers(
  { read, write }: AccessPermissions,
  permission: 'read' | 'write',
  target: KeyTarget,
): boolean {
  const keyOrPrefix = target.key ?? target.prefix ?? '';
  const range = target.to === undefined ? undefined : rangeOf(target);
  const isCovered = (prefix: string) =>
    range === undefined ? keyOrPrefix.startsWith(prefix) : isWithinPrefix(range, prefix);
  return write.some(isCovered) || (permission === 'read' && read.some(isCovered));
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

function permissionDenied(user: string, op: string, missing: MissingPermission): Failure {
  const { right: permission, key, to, prefix } = missing;
  const flag = permission === 'read' || permission === 'write' ? `--${permission} PREFIX` : `--${permission}`;
  const action =
    key !== undefined
      ? `${permission} ${to === undefined ? '' : 'all keys from '}${truncateText(key)}${to ? ` to ${truncateText(to)}` : ''}`
      : prefix === undefined
        ? `use ${op}`
        : `${permission} ${prefix === '' ? 'all keys' : `all of ${truncateText(prefix)}`}`;
  const message = `${user} may not ${action}; a role can allow it (raftline role set … ${flag})`;
  return failure('DENIED', message, { user, ...missing });
}

/** `hadLogin`: the connection had logged in, but its login has ended. */
function notLoggedIn(hadLogin: boolean): Failure {
  const reason = hadLogin
    ? 'the login of this connection has ended: its user was removed or has a new password'
    : 'this connection has not logged in';
  const hint =
    'send {"op":"auth","user":"…","password":"…"} first, or give the client a user (--user, RAFTLINE_USER)';
  return failure('UNAUTHENTICATED', `${reason}: ${hint}`);
}

function unknownAccount(kind: 'user' | 'role', name: string): Rejection {
  return rejection('BAD_REQUEST', 'unknownAccount', { kind, name }, { field: kind });
}

/** The rejection when the whole cluster has the maximum number of something. */
export function clusterFull(resource: RejectionFacts['clusterFull']['resource'], limit: number): Rejection {
  return rejection('BUSY', 'clusterFull', { resource, limit }, { limit });
}
