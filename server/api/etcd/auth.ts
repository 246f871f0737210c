import { byCodePoint, prefixEnd } from '../../../src/wire/key-order.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { UserStatus as User } from '../../../src/wire/replies.ts';
import { SerialQueue } from '../../net/serial-queue.ts';
import type { Access, AccessRequest, AccessRole } from '../../state/access.ts';
import { type Call, catchUp, type EtcdNode, type UnaryMethod, withNodeIdentity } from './call.ts';
import { decodeKey } from './entries.ts';
import { EtcdError, errorFromFailure, failureCodeOf, unimplemented } from './errors.ts';
import { Listings } from './listings.ts';
import type { Bytes, Empty, WithHeader } from './schema.ts';

type Grants = Pick<User, 'roles' | 'all'>;

/** etcd's superuser role. Here it is an ordinary role with all permissions. */
const ROOT_NAME = 'root';

/** The etcd errors that are specific to the Auth service. */
const AUTH_ERRORS = {
  notEnabled: ['FAILED_PRECONDITION', 'authentication is not enabled'],
  wrongPassword: ['INVALID_ARGUMENT', 'authentication failed, invalid user ID or password'],
  noRootUser: ['FAILED_PRECONDITION', 'root user does not exist'],
  noRootRole: ['FAILED_PRECONDITION', 'root user does not have root role'],
  emptyUser: ['INVALID_ARGUMENT', 'user name is empty'],
  userExists: ['FAILED_PRECONDITION', 'user name already exists'],
  noUser: ['FAILED_PRECONDITION', 'user name not found'],
  emptyRole: ['INVALID_ARGUMENT', 'role name is empty'],
  roleExists: ['FAILED_PRECONDITION', 'role name already exists'],
  noRole: ['FAILED_PRECONDITION', 'role name not found'],
  roleNotGranted: ['FAILED_PRECONDITION', 'role is not granted to the user'],
  noPermission: ['INVALID_ARGUMENT', 'permission not given'],
  permissionNotGranted: ['FAILED_PRECONDITION', 'permission is not granted to the role'],
  lockOut: ['INVALID_ARGUMENT', 'invalid auth management'],
} as const;

function authError(name: keyof typeof AUTH_ERRORS): EtcdError {
  const [code, text] = AUTH_ERRORS[name];
  return new EtcdError(code, `etcdserver: ${text}`);
}

/** A role in the reply to the `roles` operation. */
type Role = AccessRole & { readonly role: string };

/** Makes a write conditional: it fails if any user or role has changed after revision `seen`. */
type RevisionGuard = Pick<RequestOf<'set-role'>, 'seen'>;

const PERMISSION = { READ: 0, WRITE: 1, READWRITE: 2 } as const;

export interface Permission<Key extends Bytes = Bytes> {
  readonly permType: number;
  readonly key: Key;
  readonly rangeEnd: Key;
}

type AuthService = {
  AuthEnable: UnaryMethod<Empty, WithHeader>;
  AuthDisable: UnaryMethod<Empty, WithHeader>;
  AuthStatus: UnaryMethod<Empty, WithHeader<{ enabled: boolean; authRevision: number }>>;
  Authenticate: UnaryMethod<{ name: string; password: string }, WithHeader<{ token: string }>>;
  UserAdd: UnaryMethod<
    { name: string; password: string; options: { noPassword: boolean } | null },
    WithHeader
  >;
  UserGet: UnaryMethod<{ name: string }, WithHeader<{ roles: readonly string[] }>>;
  UserList: UnaryMethod<Empty, WithHeader<{ users: readonly string[] }>>;
  UserDelete: UnaryMethod<{ name: string }, WithHeader>;
  UserChangePassword: UnaryMethod<{ name: string; password: string }, WithHeader>;
  UserGrantRole: UnaryMethod<{ user: string; role: string }, WithHeader>;
  UserRevokeRole: UnaryMethod<{ name: string; role: string }, WithHeader>;
  RoleAdd: UnaryMethod<{ name: string }, WithHeader>;
  RoleGet: UnaryMethod<{ role: string }, WithHeader<{ perm: readonly Permission[] }>>;
  RoleList: UnaryMethod<Empty, WithHeader<{ roles: readonly string[] }>>;
  RoleDelete: UnaryMethod<{ role: string }, WithHeader>;
  RoleGrantPermission: UnaryMethod<{ name: string; perm: Permission<Buffer> | null }, WithHeader>;
  RoleRevokePermission: UnaryMethod<{ role: string; key: Buffer; rangeEnd: Buffer }, WithHeader>;
};

/**
 * etcd's Auth service, mapped onto raftline's users and roles. A permission that a raftline role cannot express is
 * rejected, since an approximation would be a security hole.
 */
export function createAuthService(node: EtcdNode): AuthService {
  const { service } = node.server;
  const listings = new Listings();
  const writes = new SerialQueue();

  /**
   * Serialises this node's writes to users and roles, since each is a read-modify-write. The handler adds `guard` to its
   * write, which then fails if another node has written since the read, and the handler runs again.
   */
  function serialized<Request>(
    handler: (request: Request, call: Call, guard: RevisionGuard) => Promise<WithHeader>,
  ): UnaryMethod<Request, WithHeader> {
    const attempt = async (request: Request, call: Call): Promise<WithHeader> => {
      const guard = { seen: (await node.send({ op: 'roles', limit: 1 }, call)).rev };
      try {
        return await handler(request, call, guard);
      } catch (error) {
        if (failureCodeOf(error) === 'CONFLICT') return attempt(request, call);
        throw error;
      }
    };
    return (request, call) => writes.run(() => attempt(request, call));
  }

  /** Waits until this node has applied the write, so that the next call is checked against the new permissions. */
  async function writeAccess(request: AccessRequest, call: Call): Promise<WithHeader> {
    const { rev } = await node.send(request, call);
    await service.catchUp();
    return { header: node.header(rev) };
  }

  /**
   * Reads all users or roles, with the header of the last page. Only what `select` returns for each is kept, since many
   * calls may be reading at once.
   */
  async function listAll<Item, Selected>(
    op: 'users' | 'roles',
    call: Call,
    select: (item: Item) => Selected | undefined,
  ): Promise<WithHeader<{ items: readonly Selected[] }>> {
    const { rev, items } = await listings.read(call, async (after: string | null, caller) => {
      const page = await node.send({ op, ...(after !== null && { after }) }, caller);
      const selected = (page[op] as Item[]).map(select).filter(item => item !== undefined);
      return { rev: page.rev, items: selected, next: page.next };
    });
    return { header: node.header(rev), items };
  }

  /** No request reads one account by name. A page of one checks the permission, and brings this node's store up to date. */
  async function readAccess(op: 'users' | 'roles', call: Call): Promise<Access> {
    await node.send({ op, limit: 1 }, call);
    return service.store.access;
  }

  async function findUser(name: string, call: Call): Promise<Grants | undefined> {
    const [first] = (await readAccess('users', call)).users(name);
    return first?.[0] === name ? first[1] : undefined;
  }

  async function findRole(name: string, call: Call): Promise<Role | undefined> {
    const [first] = (await readAccess('roles', call)).roles(name);
    return first?.[0] === name ? { role: name, ...first[1] } : undefined;
  }

  async function requireUser(name: string, call: Call): Promise<Grants> {
    const user = await findUser(name, call);
    if (user === undefined) throw authError('noUser');
    return user;
  }

  async function requireRole(name: string, call: Call): Promise<Role> {
    const role = await findRole(name, call);
    if (role === undefined) throw authError('noRole');
    return role;
  }

  return {
    AuthEnable: async (_request, call) => {
      const { items: adminRoles } = await listAll('roles', call, ({ role, all }: Role) =>
        all ? role : undefined,
      );
      const isAdministrator = ({ all, roles, password }: User) =>
        password && (all || adminRoles.some(role => roles.includes(role)));
      const { items: users } = await listAll('users', call, (user: User) =>
        isAdministrator(user) || user.user === ROOT_NAME ? user : undefined,
      );
      if (!users.some(isAdministrator)) throw authError(users.length > 0 ? 'noRootRole' : 'noRootUser');
      return writeAccess({ op: 'access', on: true }, call);
    },

    AuthDisable: (_request, call) => writeAccess({ op: 'access', on: false }, call),

    AuthStatus: async (_request, call) => {
      await catchUp(node);
      const { rev, access } = await node.send({ op: 'whoami' }, call);
      return { header: node.header(rev), enabled: access === true, authRevision: rev };
    },

    /** Returns a token that every node accepts. Wrong passwords are throttled, as on the other ports. */
    Authenticate: async ({ name, password }, call) => {
      if (!service.isAccessControlOn) await catchUp(node);
      if (!service.isAccessControlOn) throw authError('notEnabled');
      const { rev } = await node.send({ op: 'ping' }, call);
      const basicAuth = `Basic ${Buffer.from(`${name}:${password}`).toString('base64')}`;
      const loginResult = await call.connection.identify(basicAuth);
      if ('code' in loginResult && loginResult.code !== 'UNAUTHENTICATED')
        throw errorFromFailure(loginResult);
      const login = 'code' in loginResult ? undefined : loginResult.login;
      const token = login === undefined ? undefined : await service.tokens.issue(login);
      if (token === undefined) throw authError('wrongPassword');
      if (typeof token !== 'string') throw errorFromFailure(token);
      return { header: node.header(rev), token };
    },

    UserAdd: serialized(async ({ name: user, password, options }, call, guard) => {
      if (user === '') throw authError('emptyUser');
      if ((await findUser(user, call)) !== undefined) throw authError('userExists');
      const passwordField = options?.noPassword !== true && { password };
      return writeAccess({ op: 'set-user', user, ...passwordField, ...guard }, call);
    }),

    UserGet: async ({ name }, call) => {
      const { rev, user, roles, all: isAdmin } = await node.send({ op: 'whoami' }, call);
      // Users may look up themselves; administrators may look up anyone.
      if (user === name && isAdmin !== true) return { header: node.header(rev), roles };
      return { header: node.header(rev), roles: rolesOf(await requireUser(name, call)) };
    },

    UserList: async (_request, call) => {
      const { header, items } = await listAll('users', call, ({ user }: User) => user);
      return { header, users: items };
    },

    UserDelete: serialized(async ({ name: user }, call) => {
      await requireUser(user, call);
      // `requireUser` made a linearizable read, so `isAccessControlOn` is not stale.
      if (service.isAccessControlOn && user === ROOT_NAME) throw authError('lockOut');
      return writeAccess({ op: 'remove-user', user }, call);
    }),

    UserChangePassword: serialized(async ({ name: user, password }, call, guard) => {
      await requireUser(user, call);
      return writeAccess({ op: 'set-user', user, password, ...guard }, call);
    }),

    UserGrantRole: serialized(async ({ user: name, role }, call, guard) => {
      const user = await requireUser(name, call);
      const existingRole = await findRole(role, call);
      if (existingRole === undefined && role !== ROOT_NAME) throw authError('noRole');
      // etcd lets the root role be granted before it has been added.
      if (existingRole === undefined) await writeAccess({ op: 'set-role', role, all: true, ...guard }, call);
      const roles = [...new Set([...user.roles, role])];
      return writeAccess({ op: 'set-user', user: name, roles, all: user.all, ...guard }, call);
    }),

    UserRevokeRole: serialized(async ({ name, role }, call, guard) => {
      const user = await requireUser(name, call);
      if (service.isAccessControlOn && name === ROOT_NAME && role === ROOT_NAME) throw authError('lockOut');
      if (!rolesOf(user).includes(role)) throw authError('roleNotGranted');
      const roles = user.roles.filter(name => name !== role);
      const all = user.all && role !== ROOT_NAME;
      return writeAccess({ op: 'set-user', user: name, roles, all, ...guard }, call);
    }),

    RoleAdd: serialized(async ({ name: role }, call, guard) => {
      if (role === '') throw authError('emptyRole');
      if ((await findRole(role, call)) !== undefined) throw authError('roleExists');
      return writeAccess({ op: 'set-role', role, all: role === ROOT_NAME, ...guard }, call);
    }),

    RoleGet: async ({ role }, call) => {
      const { rev, roles } = await node.send({ op: 'whoami' }, call);
      // Users may see their own roles. Listing roles needs an administrator, so this uses the node's own identity.
      const isOwnRole = roles.includes(role);
      const caller = isOwnRole ? withNodeIdentity(call) : call;
      return { header: node.header(rev), perm: permissionsOf(await requireRole(role, caller)) };
    },

    RoleList: async (_request, call) => {
      const { header, items } = await listAll('roles', call, ({ role }: Role) => role);
      return { header, roles: items };
    },

    RoleDelete: serialized(async ({ role }, call) => {
      await requireRole(role, call);
      if (service.isAccessControlOn && role === ROOT_NAME) throw authError('lockOut');
      return writeAccess({ op: 'remove-role', role }, call);
    }),

    RoleGrantPermission: serialized(async ({ name, perm }, call, guard) => {
      if (perm === null) throw authError('noPermission');
      const prefix = prefixOf(perm);
      if (perm.permType === PERMISSION.WRITE)
        throw unimplemented('write-only permissions', 'write access implies read access; grant readwrite');
      const permission = perm.permType === PERMISSION.READ ? 'read' : 'write';
      const role = withoutPrefix(prefix, await requireRole(name, call));
      const prefixes = [...role[permission], prefix];
      return writeAccess({ op: 'set-role', ...role, [permission]: prefixes, ...guard }, call);
    }),

    RoleRevokePermission: serialized(async (request, call, guard) => {
      const prefix = prefixOf(request);
      const role = await requireRole(request.role, call);
      if (![...role.read, ...role.write].includes(prefix)) throw authError('permissionNotGranted');
      return writeAccess({ op: 'set-role', ...withoutPrefix(prefix, role), ...guard }, call);
    }),
  };
}

/** A user with `all` permissions is reported as having etcd's `root` role. */
function rolesOf({ roles, all }: Grants): readonly string[] {
  return all && !roles.includes(ROOT_NAME) ? [...roles, ROOT_NAME].sort() : roles;
}

/** Removes a prefix from a role. `limits` is omitted, which leaves the role's limits unchanged. */
function withoutPrefix(prefix: string, { limits, ...role }: Role): Omit<Role, 'limits'> {
  const isOtherPrefix = (name: string) => name !== prefix;
  return { ...role, read: role.read.filter(isOtherPrefix), write: role.write.filter(isOtherPrefix) };
}

const ALL_KEYS_END = Buffer.alloc(1);

/**
 * Converts a permission's range to a prefix. A single key or any other range is rejected, since the role would allow
 * more or less than was requested.
 */
function prefixOf({ key, rangeEnd }: { readonly key: Buffer; readonly rangeEnd: Buffer }): string {
  if (rangeEnd.equals(ALL_KEYS_END) && (key.length === 0 || key.equals(ALL_KEYS_END))) return '';
  const hint = 'permissions apply to prefixes; grant it with --prefix';
  if (rangeEnd.length === 0) throw unimplemented('permissions for a single key', hint);
  const prefix = decodeKey(key);
  // A longer prefix is rejected for its length.
  if (key.length <= LIMITS.key && decodeKey(rangeEnd) !== prefixRangeEnd(prefix))
    throw unimplemented('permissions for a range that is not a prefix', hint);
  return prefix;
}

/** etcd's `range_end` for a prefix. A zero byte means no upper bound. */
function prefixRangeEnd(prefix: string): string {
  return prefixEnd(prefix) ?? '\0';
}

/** The permissions of a role, in the order of their keys. */
function permissionsOf({ read, write, all }: Role): Permission[] {
  if (all) return [{ permType: PERMISSION.READWRITE, key: '', rangeEnd: ALL_KEYS_END }];
  const readOnly = read.filter(prefix => !write.includes(prefix));
  return [...write, ...readOnly].sort(byCodePoint).map(prefix => ({
    permType: write.includes(prefix) ? PERMISSION.READWRITE : PERMISSION.READ,
    ...(prefix === ''
      ? { key: ALL_KEYS_END, rangeEnd: ALL_KEYS_END }
      : { key: prefix, rangeEnd: prefixRangeEnd(prefix) }),
  }));
}
