import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import {
  binaryOverhang,
  isWithinPrefix,
  type KeyRange,
  type KeyTarget,
  rangeOf,
} from '../../src/kv/key-range.ts';
import { hasPrefix } from '../../src/wire/binary-key.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import type { RoleLimits } from '../../src/wire/fields.ts';
import { type Condition, KEY_OPS, type TxnBranches } from '../../src/wire/key-ops.ts';
import { MAX_ROLES, MAX_USERS } from '../../src/wire/limits.ts';
import type { Permission } from '../../src/wire/op-traits.ts';
import { OPS, type Request, type RequestOf, type WriteRequest } from '../../src/wire/ops.ts';
import { type Rejection, type RejectionFacts, rejection } from '../../src/wire/rejection.ts';
import { failureOf } from '../../src/wire/rejection-messages.ts';
import type { ReplyOf, RoleStatus } from '../../src/wire/replies.ts';
import { truncateText } from '../../src/wire/text.ts';
import { OBJECT_BYTES, stringBytes, valueBytes, WORD_BYTES } from '../memory/sizes.ts';
import { Digest, fingerprintOf, hashOfNumbers } from './digest.ts';

/** The client behind a connection: a login, a user named by a certificate, or another node. */
interface Identity {
  readonly login?: number | undefined;
  readonly user?: string | undefined;
  readonly node?: string | undefined;
}

/**
 * A role's permissions, and the quotas for each of its users. `backup` is omitted rather than false, so that a role
 * without it hashes as in older versions.
 */
export type AccessRole = Omit<RoleStatus, 'role'>;
export type AccessPermissions = Omit<AccessRole, 'limits'>;

/** The store's keys, as far as a permission check needs them. */
interface StoredKeys {
  isEmpty(range: KeyRange): boolean;
}

/** A user's quotas, each with the role that sets it. */
export type UserLimits = {
  readonly [Name in keyof RoleLimits]: { readonly max: number; readonly role: string };
};

export interface User {
  /** Never reused: a user who is removed and created again gets a new id. */
  readonly id: number;
  /** The login id of the current password; 0 without one. A new password gets a new id, invalidating earlier logins. */
  readonly login: number;
  /** The hash of the password; empty while there is none. */
  readonly hash: string;
  readonly roles: readonly string[];
  /** Whether everything is allowed, independently of the roles. */
  readonly all: boolean;
}

/**
 * The login of whoever owns a node's data directory, and can therefore read all data anyway. This login has all
 * permissions, so that access can be recovered when the last password is lost.
 */
export const OWNER_LOGIN = 0;

/** Consulted for every request, where a `Map` is faster than the large `OPS` object. */
const PERMISSION_BY_OP: ReadonlyMap<string, Permission> = new Map(
  Object.entries(OPS).map(([op, { right: permission }]) => [op, permission]),
);

/** A user with the permissions and quotas of all roles merged. */
interface Account {
  readonly login: number;
  readonly name: string;
  readonly id: number;
  readonly permissions: AccessPermissions;
  /** Undefined if no role sets a limit. */
  readonly limits: UserLimits | undefined;
}

/** The cache of accounts is emptied once their merged permissions list this many prefixes, at 8 bytes each. */
const MAX_CACHED_PREFIXES = 131_072;

const ALL_PERMISSIONS: AccessPermissions = { read: [], write: [], cluster: true, all: true };
const NO_ROLES: readonly string[] = [];
const EMPTY_ROLE: AccessRole = { read: [], write: [], cluster: false, all: false };

/** The writes to users, roles and the access control switch. */
export type AccessRequest =
  | RequestOf<'set-user'>
  | RequestOf<'remove-user'>
  | RequestOf<'set-role'>
  | RequestOf<'remove-role'>
  | RequestOf<'access'>;

/**
 * Users, roles, and whether access control is enabled. An `Access` is immutable: a log entry that changes permissions
 * creates a new one, so a permission is revoked at the same index on every node, and comparing objects detects a
 * change.
 *
 * Each request carries a *login*: the id of the password with which its connection authenticated, or the id of the user
 * named by its certificate. Both come from one counter and are never reused, so changing a password or removing a user
 * invalidates earlier logins on every node.
 */
export class Access {
  readonly #users: Tree<string, User>;
  readonly #roles: Tree<string, AccessRole>;
  /** The name of the user that each login belongs to. */
  readonly #logins: Tree<number, string>;
  readonly #digest: Digest;
  /** Caches the merged account of each login. */
  readonly #accounts = new Map<number, Account>();
  #cachedPrefixes = 0;
  /** A one-entry cache, since each write looks up its login several times. */
  #lastAccount: Account | undefined;
  #isOn: boolean;
  #lastId: number;
  #bytes: number;
  #hasDroppedRoles = false;

  /** Creates an empty table, or a copy of `source` in O(1). */
  constructor(source?: Access) {
    this.#users = source === undefined ? new BTree<string, User>() : source.#users.clone();
    this.#roles = source === undefined ? new BTree<string, AccessRole>() : source.#roles.clone();
    this.#logins = source === undefined ? new BTree<number, string>() : source.#logins.clone();
    this.#digest = new Digest(source === undefined ? undefined : source.#digest);
    this.#isOn = source === undefined ? false : source.#isOn;
    this.#lastId = source === undefined ? 0 : source.#lastId;
    this.#bytes = source === undefined ? 0 : source.#bytes;
  }

  /** Estimated memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The memory of the new lists that the users of a role get when it is removed, while their old ones still exist. */
  bytesToRemoveRole(role: string): number {
    let bytes = 0;
    for (const [, { roles }] of this.#usersWith(role))
      bytes += OBJECT_BYTES.account + WORD_BYTES * roles.length;
    return bytes;
  }

  /** Visits all users. An index would need memory for each role of each user, and only a removal would use it. */
  #usersWith(role: string): (readonly [name: string, User])[] {
    const users: [string, User][] = [];
    this.#users.forEachPair((name, user) => {
      if (user.roles.includes(role)) users.push([name, user]);
    });
    return users;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** The last id assigned to a user or a login. */
  get lastId(): number {
    return this.#lastId;
  }

  get digest(): Digest {
    const combined = new Digest(this.#digest);
    // Until the first user is created, the hash must match that of older versions.
    if (this.#lastId > 0) combined.toggle(hashOfNumbers(this.#lastId, Number(this.#isOn)));
    return combined;
  }

  get hasRoles(): boolean {
    return this.#roles.size > 0;
  }

  /** Whether this is a result of `withoutRoles`, so that a denial may be wrong. */
  get hasDroppedRoles(): boolean {
    return this.#hasDroppedRoles;
  }

  /** A small copy that still recognises each login, for a node that needs the memory to load a snapshot. */
  withoutRoles(): Access {
    const copy = new Access();
    for (const [name, user] of this.users()) copy.restoreUser(name, { ...user, roles: NO_ROLES });
    copy.restoreLastId(this.#lastId, this.#isOn);
    copy.#hasDroppedRoles = true;
    return copy;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** Iterates in name order, starting at `from`. */
  users(from = ''): Iterable<readonly [name: string, User]> {
    return this.#users.entries(from);
  }

  roles(from = ''): Iterable<readonly [name: string, AccessRole]> {
    return this.#roles.entries(from);
  }

  /** The user name for a login; undefined if the login is no longer valid. */
  nameOf(login: number | undefined): string | undefined {
    return login === undefined ? undefined : this.#accountOf(login)?.name;
  }

  /** The user id behind a login, under which keys, leases and sessions are owned; undefined if it has no user. */
  idOf(login: number | undefined): number | undefined {
    return login === undefined ? undefined : this.#accountOf(login)?.id;
  }

  /** The quotas for a login; undefined if there are none, or access control is disabled. */
  limitsOf(login: number | undefined): UserLimits | undefined {
    return this.#isOn && login !== undefined ? this.#accountOf(login)?.limits : undefined;
  }

  /** The merged permissions for a login; undefined if the login is no longer valid. */
  permissionsOf(login: number | undefined): AccessPermissions | undefined {
    if (login === undefined) return undefined;
    return login === OWNER_LOGIN ? ALL_PERMISSIONS : this.#accountOf(login)?.permissions;
  }

  #accountOf(login: number): Account | undefined {
    if (this.#lastAccount?.login === login) return this.#lastAccount;
    const cached = this.#accounts.get(login);
    if (cached !== undefined) {
      this.#lastAccount = cached;
      return cached;
    }
    const name = this.#logins.get(login) ?? '';
    const user = this.#users.get(name);
    if (user === undefined) return undefined;
    const roles = user.roles.map(role => [role, this.#roles.get(role) ?? EMPTY_ROLE] as const);
    const permissions = user.all ? ALL_PERMISSIONS : mergePermissions(roles.map(([, role]) => role));
    const account = { login, name, id: user.id, permissions, limits: mergeLimits(roles) };
    if (this.#cachedPrefixes >= MAX_CACHED_PREFIXES) {
      this.#accounts.clear();
      this.#cachedPrefixes = 0;
    }
    this.#cachedPrefixes += permissions.read.length + permissions.write.length;
    this.#accounts.set(login, account);
    return account;
  }

  /**
   * A password login takes precedence over a certificate. Peer nodes have all permissions, since they hold all data.
   */
  loginOf({ login, user, node }: Identity): number | undefined {
    if (node !== undefined) return OWNER_LOGIN;
    return login ?? (user === undefined ? undefined : this.#users.get(user)?.id);
  }

  /**
   * Returns an error that names the first missing permission, if any.
   *
   * A client that handles only text cannot always end a range exactly at the end of a prefix (see `binaryOverhang`).
   * Such a range is allowed if `keys` is given, and shows that no key lies between the two ends.
   */
  checkPermission(
    login: number | undefined,
    request: Request | WriteRequest,
    keys?: StoredKeys,
  ): Failure | undefined {
    if (!this.#isOn) return undefined;
    const permission = PERMISSION_BY_OP.get(request.op);
    if (permission === 'none') return undefined;
    const permissions = this.permissionsOf(login);
    if (permissions === undefined) return notLoggedIn(login !== undefined);
    if (permissions.all || permission === 'login') return undefined;
    const missing = findMissingPermission(permissions, permission ?? 'all', request, keys);
    return missing && permissionDenied(this.nameOf(login) ?? '', request.op, missing);
  }

  /** The reply to `whoami`. */
  describe(login: number | undefined): AccessRole & Pick<ReplyOf<'whoami'>, 'access' | 'user' | 'roles'> {
    const user = this.nameOf(login) ?? null;
    const roles = user === null ? [] : (this.#users.get(user)?.roles ?? []);
    const limits = Object.entries(this.limitsOf(login) ?? {}).map(([name, { max }]) => [name, max]);
    const permissions = { access: this.#isOn, user, roles, ...(this.permissionsOf(login) ?? EMPTY_ROLE) };
    return limits.length === 0 ? permissions : { ...permissions, limits: Object.fromEntries(limits) };
  }

  /** Whether a login may use a lease or session owned by user id `owner`. Only that user and administrators may. */
  mayUse(login: number | undefined, owner: number | undefined): boolean {
    if (!this.#isOn) return true;
    return this.permissionsOf(login)?.all === true || (owner !== undefined && this.idOf(login) === owner);
  }

  /** Returns a new `Access` with the request applied, or a rejection. */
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
        this.restoreRole(role, applyRoleChange(existing, request));
        return undefined;
      }
      case 'remove-role': {
        const { role } = request;
        if (!this.#roles.has(role)) return unknownAccount('role', role);
        this.restoreRole(role, undefined);
        // If a role with this name is created later, the users of the removed role must not get it.
        for (const [name, user] of this.#usersWith(role)) {
          // `slice` drops the spare capacity, since the old and new lists of all users exist at once.
          this.restoreUser(name, {
            ...user,
            roles: user.roles.filter(roleName => roleName !== role).slice(),
          });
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

  /** Rejects a change that leaves no administrator with a password, unless the requester remains an administrator. */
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
    this.#bytes += accountBytes(name, user) - accountBytes(name, existing);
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
    this.#bytes += accountBytes(name, role) - accountBytes(name, existing);
    if (existing !== undefined) this.#digest.toggle(fingerprintOf({ [name]: existing }));
    this.#roles.delete(name);
    if (role === undefined) return;
    this.#digest.toggle(fingerprintOf({ [name]: role }));
    this.#roles.set(name, role);
  }

  restoreLastId(lastId: number, isOn: boolean): void {
    this.#lastId = lastId;
    this.#isOn = isOn;
  }
}

function accountBytes(name: string, account: User | AccessRole | undefined): number {
  return account === undefined ? 0 : OBJECT_BYTES.account + stringBytes(name) + valueBytes(account);
}

/**
 * Applies a `set-role`. Permissions are replaced as a whole, and quotas one by one. A request with only quotas keeps
 * the permissions. An empty list counts as absent, since gRPC cannot distinguish an empty list from a missing one.
 */
function applyRoleChange(existing: AccessRole | undefined, request: RequestOf<'set-role'>): AccessRole {
  const { read = [], write = [], cluster, backup, all, limits: limitChanges } = request;
  const hasPermissions = read.length + write.length > 0 || (cluster ?? backup ?? all) !== undefined;
  const { limits: previousLimits, ...previousPermissions } = existing ?? EMPTY_ROLE;
  const requested = { read, write, cluster: cluster ?? false, ...(backup && { backup }), all: all ?? false };
  const permissions = hasPermissions || limitChanges === undefined ? requested : previousPermissions;
  const limits = Object.entries({ ...previousLimits, ...limitChanges }).filter(([, limit]) => limit > 0);
  return limits.length === 0 ? permissions : { ...permissions, limits: Object.fromEntries(limits) };
}

/** Takes the largest of each quota, among the roles that set it. */
function mergeLimits(roles: readonly (readonly [name: string, AccessRole])[]): UserLimits | undefined {
  const limits: Record<string, { readonly max: number; readonly role: string }> = {};
  for (const [role, { limits: roleLimits = {} }] of roles) {
    for (const [name, limit] of Object.entries(roleLimits))
      if (limit > (limits[name]?.max ?? 0)) limits[name] = { max: limit, role };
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

/** A missing permission, and the keys for which it is needed. */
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
  keys: StoredKeys | undefined,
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
      return missingForTransaction(permissions, request as RequestOf<'txn'>, keys);
    default:
      // Any user may watch the leader and the members.
      if (request.op === 'watch' && request.cluster === true) return undefined;
      // Users may look up their own leases; `leases` hides those of others.
      if (request.op === 'leases' && request.lease !== undefined) return undefined;
      return missingForOperation(permissions, permission, request as KeyOperation, keys);
  }
}

function missingForTransaction(
  permissions: AccessPermissions,
  { if: conditions, ...branches }: TxnBranches,
  keys: StoredKeys | undefined,
): MissingPermission | undefined {
  for (const { key = '', to } of conditions ?? [])
    if (!covers(permissions, 'read', { key, to }, keys)) return { right: 'read', key, to };
  // Both branches are checked, so that authorisation does not depend on the conditions.
  for (const ops of [branches.then, branches.else ?? []]) {
    for (const op of ops) {
      const missing =
        op.op === 'txn'
          ? missingForTransaction(permissions, op, keys)
          : missingForOperation(permissions, KEY_OPS[op.op].right, op, keys);
      if (missing !== undefined) return missing;
    }
  }
  return undefined;
}

/** One permitted prefix must cover the whole target. Filtering results instead would make them look complete. */
function missingForOperation(
  permissions: AccessPermissions,
  permission: 'read' | 'write',
  { key, to, prefix, if: conditions }: KeyOperation,
  keys: StoredKeys | undefined,
): MissingPermission | undefined {
  if (!covers(permissions, permission, { key, to, prefix }, keys))
    return key === undefined ? { right: permission, prefix: prefix ?? '' } : { right: permission, key, to };
  if (conditions === undefined) return undefined;
  for (const condition of conditions) {
    const target = { key: condition.key ?? key ?? '' };
    if (!covers(permissions, 'read', target)) return { right: 'read', ...target };
  }
  return undefined;
}

function covers(
  { read, write }: AccessPermissions,
  right: 'read' | 'write',
  target: KeyTarget,
  keys?: StoredKeys,
): boolean {
  const keyOrPrefix = target.key ?? target.prefix ?? '';
  const range = target.to === undefined ? undefined : rangeOf(target);
  const isCovered = (prefix: string) => {
    if (range === undefined) return hasPrefix(keyOrPrefix, prefix);
    if (isWithinPrefix(range, prefix)) return true;
    const overhang = binaryOverhang(range, prefix);
    return overhang !== undefined && keys?.isEmpty(overhang) === true;
  };
  return write.some(isCovered) || (right === 'read' && read.some(isCovered));
}

export function quotaExceeded(
  access: Access,
  login: number | undefined,
  resource: keyof RoleLimits,
): Rejection {
  const { max = 0, role = '' } = access.limitsOf(login)?.[resource] ?? {};
  const facts = { user: access.nameOf(login) ?? '', role, resource, limit: max };
  return rejection('LIMIT_REACHED', 'quotaExceeded', facts, facts);
}

/** The error for a quota that each node enforces locally. */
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

/** `hadLogin` is true if the connection's login has been invalidated. */
function notLoggedIn(hadLogin: boolean): Failure {
  const reason = hadLogin
    ? 'the login of this connection is no longer valid, because the user was removed or the password changed'
    : 'this connection has not logged in';
  const hint =
    'send {"op":"auth","user":"…","password":"…"} first, or give the client a user (--user, RAFTLINE_USER)';
  return failure('UNAUTHENTICATED', `${reason}: ${hint}`);
}

function unknownAccount(kind: 'user' | 'role', name: string): Rejection {
  return rejection('BAD_REQUEST', 'unknownAccount', { kind, name }, { field: kind });
}

/** The rejection for a cluster-wide limit. */
export function clusterFull(resource: RejectionFacts['clusterFull']['resource'], limit: number): Rejection {
  return rejection('BUSY', 'clusterFull', { resource, limit }, { limit });
}
