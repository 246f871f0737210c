import type { RoleLimits } from '../../src/wire/fields.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { ReadRequest, RequestOf, WriteRequest } from '../../src/wire/ops.ts';
import { bytesOfKey, type Selector, startsWithBytes } from './keys.ts';
import { Rejection } from './replies.ts';

export type AccountChange = Extract<
  WriteRequest,
  { op: 'set-user' | 'remove-user' | 'set-role' | 'remove-role' | 'access' }
>;

/** The login id that a command carries; undefined if the client is not authenticated. */
export type Login = number | undefined;

export interface ModelUser {
  readonly name: string;
  readonly id: number;
  /** The login id that belongs to the current password; 0 without a password. */
  readonly login: number;
  readonly roles: readonly string[];
  readonly all: boolean;
}

interface ModelRole {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly cluster: boolean;
  readonly backup?: true;
  readonly all: boolean;
  readonly limits?: RoleLimits;
}

/** The login of the data directory's owner, who has all permissions and is not a user. */
const OWNER_LOGIN = 0;
const NO_PERMISSIONS: ModelRole = { read: [], write: [], cluster: false, all: false };

/** Users, roles, and what they allow. */
export class Accounts {
  isOn = false;
  users = new Map<string, ModelUser>();
  roles = new Map<string, ModelRole>();
  #lastId = 0;

  /** Returns a copy with the change applied. */
  with(change: AccountChange, login: Login): Accounts {
    const next = new Accounts();
    next.isOn = this.isOn;
    next.users = new Map(this.users);
    next.roles = new Map(this.roles);
    next.#lastId = this.#lastId;
    next.#apply(change);
    const canManage = (user: ModelUser): boolean =>
      next.#hasAllPermissions(user) && (user.login > 0 || user.id === login);
    if (next.isOn && ![...next.users.values()].some(canManage)) throw new Rejection('BAD_REQUEST');
    return next;
  }

  /** Finds the user of a login id. A password has its own login id, and a certificate login uses the user's id. */
  userOf(login: Login): ModelUser | undefined {
    if (login === OWNER_LOGIN) return undefined;
    return [...this.users.values()].find(user => user.id === login || user.login === login);
  }

  /** Whether a login may use a lease or a session that belongs to the user `owner`. */
  canUse(login: Login, owner: number | undefined): boolean {
    return this.#isUnrestricted(login) || (owner !== undefined && this.userOf(login)?.id === owner);
  }

  readablePrefixes(login: Login): string[] {
    if (this.#isUnrestricted(login)) return [''];
    const roles = (this.userOf(login)?.roles ?? []).map(name => this.roles.get(name) ?? NO_PERMISSIONS);
    return roles.flatMap(({ read, write }) => [...read, ...write]);
  }

  /** Rejects a write if the resulting usage, `amount`, exceeds the highest quota among the user's roles. */
  checkQuota(login: Login, resource: keyof RoleLimits, amount: number): void {
    const user = this.userOf(login);
    if (!this.isOn || user === undefined) return;
    const limits = user.roles.map(role => this.roles.get(role)?.limits?.[resource] ?? 0);
    const limit = Math.max(0, ...limits);
    if (limit === 0 || amount <= limit) return;
    const role = user.roles[limits.indexOf(limit)];
    throw new Rejection('LIMIT_REACHED', { user: user.name, role, resource, limit });
  }

  /** Rejects a request with UNAUTHENTICATED or DENIED, unless its login has every permission that it needs. */
  authorize(login: Login, request: WriteRequest | ReadRequest | KeyOp): void {
    if (this.#isUnrestricted(login)) return;
    const user = this.userOf(login);
    if (user === undefined) throw new Rejection('UNAUTHENTICATED');
    const roles = user.roles.map(name => this.roles.get(name) ?? NO_PERMISSIONS);
    const requirePermission = (right: string, isGranted: boolean): void => {
      if (!isGranted) throw new Rejection('DENIED', { user: user.name, right });
    };
    const requireKeyPermission = (right: 'read' | 'write', keys: Selector): void => {
      const prefixes = roles.flatMap(({ read, write }) => (right === 'read' ? [...read, ...write] : write));
      requirePermission(
        right,
        prefixes.some(prefix => covers(prefix, keys)),
      );
    };
    switch (request.op) {
      case 'grant':
      case 'renew':
      case 'revoke':
      case 'session':
      case 'policies':
        return;
      case 'leases':
        if (request.lease === undefined) requireKeyPermission('read', { prefix: '' });
        return;
      case 'get':
      case 'list':
      case 'range':
      case 'changes':
      case 'validate':
        requireKeyPermission('read', request);
        return;
      case 'txn':
        for (const condition of request.if ?? []) requireKeyPermission('read', condition);
        for (const op of [...request.then, ...(request.else ?? [])]) this.authorize(login, op);
        return;
      case 'note-backup':
        requirePermission(
          'backup',
          roles.some(({ backup }) => backup),
        );
        return;
      case 'set-user':
      case 'remove-user':
      case 'set-role':
      case 'remove-role':
      case 'access':
      case 'users':
      case 'roles':
      case 'set-policy':
      case 'remove-policy':
      case 'purge':
      case 'compact':
        requirePermission('all', false);
        return;
      default:
        requireKeyPermission('write', request);
        for (const { key = request.key } of request.if ?? []) requireKeyPermission('read', { key });
    }
  }

  #isUnrestricted(login: Login): boolean {
    if (!this.isOn || login === OWNER_LOGIN) return true;
    const user = this.userOf(login);
    return user !== undefined && this.#hasAllPermissions(user);
  }

  #hasAllPermissions({ all, roles }: ModelUser): boolean {
    return all || roles.some(role => this.roles.get(role)?.all);
  }

  #apply(change: AccountChange): void {
    switch (change.op) {
      case 'access':
        this.isOn = change.on;
        return;
      case 'set-user':
        this.#setUser(change);
        return;
      case 'remove-user':
        if (!this.users.delete(change.user)) throw new Rejection('BAD_REQUEST', { field: 'user' });
        return;
      case 'set-role':
        this.#setRole(change);
        return;
      case 'remove-role':
        if (!this.roles.delete(change.role)) throw new Rejection('BAD_REQUEST', { field: 'role' });
        for (const [name, user] of this.users)
          this.users.set(name, { ...user, roles: user.roles.filter(role => role !== change.role) });
    }
  }

  #setUser({ user: name, hash, roles, all }: RequestOf<'set-user'>): void {
    if (roles?.some(role => !this.roles.has(role))) throw new Rejection('BAD_REQUEST', { field: 'role' });
    const user = this.users.get(name) ?? { name, id: this.#nextId(), login: 0, roles: [], all: false };
    this.users.set(name, {
      ...user,
      ...(hash !== undefined && { login: this.#nextId() }),
      ...((roles ?? all) !== undefined && { roles: roles ?? [], all: all ?? false }),
    });
  }

  #setRole({ role, read = [], write = [], cluster, backup, all, limits }: RequestOf<'set-role'>): void {
    const { limits: oldLimits, ...oldPermissions } = this.roles.get(role) ?? NO_PERMISSIONS;
    const setsPermissions = read.length > 0 || write.length > 0 || (cluster ?? backup ?? all) !== undefined;
    const permissions =
      limits !== undefined && !setsPermissions
        ? oldPermissions
        : { read, write, cluster: cluster === true, all: all === true, ...(backup && { backup }) };
    const remaining = Object.entries({ ...oldLimits, ...limits }).filter(([, limit]) => limit !== 0);
    this.roles.set(role, {
      ...permissions,
      ...(remaining.length > 0 && { limits: Object.fromEntries(remaining) }),
    });
  }

  #nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }
}

/** Whether every key that the selector could match starts with the `granted` prefix. */
export function covers(granted: string, { key, to, prefix = '' }: Selector): boolean {
  if (!startsWithBytes(key ?? prefix, granted)) return false;
  if (to === undefined || granted === '') return true;
  const increment = (_: string, last: string) => last && String.fromCharCode(last.charCodeAt(0) + 1);
  const end = bytesOfKey(granted).replace(/([^\xff]?)\xff*$/, increment);
  return end === '' || (to !== '' && bytesOfKey(to) <= end);
}
