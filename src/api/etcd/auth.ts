import { isUtf8 } from 'node:buffer';
import type { AccessRequest, AccessRole } from '../../state/access.ts';
import { OPS, type RequestOf } from '../../wire/ops.ts';
import { byCodePoint } from '../../wire/text.ts';
import { type Call, detached, type EtcdNode, type Unary } from './call.ts';
import { EtcdError, errorOf, unimplemented } from './errors.ts';
import {
  type AuthenticateRequest,
  type AuthenticateResponse,
  type AuthStatusResponse,
  type Empty,
  type HeaderOnly,
  type NameRequest,
  PERMISSION,
  type Permission,
  type RoleGetResponse,
  type RoleGrantPermissionRequest,
  type RoleRequest,
  type RoleRevokePermissionRequest,
  type RolesResponse,
  type UserAddRequest,
  type UserChangePasswordRequest,
  type UserGrantRoleRequest,
  type UserListResponse,
  type UserRevokeRoleRequest,
} from './schema.ts';

/** The role that may do everything in etcd. Here it is a role like others, with all rights. */
const ROOT = 'root';

/** The errors of etcd that only this service has. */
const ERRORS = {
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

function refusal(name: keyof typeof ERRORS): EtcdError {
  const [code, text] = ERRORS[name];
  return new EtcdError(code, `etcdserver: ${text}`);
}

/** A user, as the operation `users` lists it. */
interface User {
  readonly user: string;
  readonly roles: readonly string[];
  readonly all: boolean;
  readonly password: boolean;
}

/** A role, as the operation `roles` lists it. */
type Role = AccessRole & { readonly role: string };

/** The condition that no rights have changed since a change began to read them. */
type Since = Pick<RequestOf<'set-role'>, 'seen'>;

/**
 * The service Auth: the users and roles of raftline, as the clients of etcd see them. What means the same in both is carried
 * out. What a role of raftline cannot say is refused, since a right that is almost the same would be a hole.
 */
export function authOf(node: EtcdNode) {
  const { service } = node.server;
  let latest: Promise<unknown> = Promise.resolve();

  /**
   * Runs one change after the other, since each reads the rights first that it then replaces. If other nodes change rights
   * meanwhile, it begins again. Before the cluster has the level for that, the later change wins.
   */
  function inTurn<Request>(
    change: (request: Request, call: Call, since: Since) => Promise<HeaderOnly>,
  ): Unary<Request, HeaderOnly> {
    const attempt = async (request: Request, call: Call): Promise<HeaderOnly> => {
      const hasLevel = (node.status.level ?? 1) >= OPS['set-role'].optional.seen.level;
      const since = hasLevel ? { seen: (await node.send({ op: 'roles', limit: 1 }, call)).rev } : {};
      try {
        return await change(request, call, since);
      } catch (error) {
        if (error instanceof EtcdError && error.failure?.code === 'CONFLICT') return attempt(request, call);
        throw error;
      }
    };
    return (request, call) => {
      const result = latest.then(() => attempt(request, call));
      latest = result.catch(() => {});
      return result;
    };
  }

  /** Sends a change of rights, and waits until this node knows it, too. So the next call is judged by the new rights. */
  async function change(request: AccessRequest, call: Call): Promise<HeaderOnly> {
    const { rev } = await node.send(request, call);
    await service.catchUp?.();
    return { header: node.header(rev) };
  }

  /** All users or roles, with the header of the last page. */
  async function all<Item>(op: 'users' | 'roles', call: Call): Promise<HeaderOnly & { items: Item[] }> {
    const items: Item[] = [];
    for (let after: unknown = null; ; ) {
      const page = await node.send({ op, ...(typeof after === 'string' && { after }) }, call);
      items.push(...(page[op] as Item[]));
      after = page.next;
      if (after === null) return { header: node.header(page.rev), items };
    }
  }

  async function findUser(name: string, call: Call): Promise<User | undefined> {
    return (await all<User>('users', call)).items.find(({ user }) => user === name);
  }

  async function findRole(name: string, call: Call): Promise<Role | undefined> {
    return (await all<Role>('roles', call)).items.find(({ role }) => role === name);
  }

  async function userOf(name: string, call: Call): Promise<User> {
    const user = await findUser(name, call);
    if (user === undefined) throw refusal('noUser');
    return user;
  }

  async function roleOf(name: string, call: Call): Promise<Role> {
    const role = await findRole(name, call);
    if (role === undefined) throw refusal('noRole');
    return role;
  }

  /** Waits until this node knows all changes of rights so far. */
  async function catchUp(): Promise<void> {
    const lag = await service.catchUp?.();
    if (lag !== undefined) throw errorOf(lag);
  }

  const AuthEnable: Unary<Empty, HeaderOnly> = async (_request, call) => {
    const { items: users } = await all<User>('users', call);
    const { items: roles } = await all<Role>('roles', call);
    const isAdministrator = ({ all, roles: own, password }: User) =>
      password && (all || roles.some(role => role.all && own.includes(role.role)));
    if (!users.some(isAdministrator))
      throw refusal(users.some(({ user }) => user === ROOT) ? 'noRootRole' : 'noRootUser');
    return change({ op: 'access', on: true }, call);
  };

  const AuthDisable: Unary<Empty, HeaderOnly> = (_request, call) => change({ op: 'access', on: false }, call);

  const AuthStatus: Unary<Empty, AuthStatusResponse> = async (_request, call) => {
    await catchUp();
    const { rev, access } = await node.send({ op: 'whoami' }, call);
    return { header: node.header(rev), enabled: access === true, authRevision: rev };
  };

  /** Answers a token that every node accepts. A wrong password is slowed down, as at the other ports. */
  const Authenticate: Unary<AuthenticateRequest, AuthenticateResponse> = async ({ name, password }, call) => {
    if (!service.isGuarded) await catchUp();
    if (!service.isGuarded || service.identify === undefined) throw refusal('notEnabled');
    const { rev } = await node.send({ op: 'ping' }, call);
    const basic = `Basic ${Buffer.from(`${name}:${password}`).toString('base64')}`;
    const found = await call.connection.identify(basic);
    if ('code' in found && found.code !== 'UNAUTHENTICATED') throw errorOf(found);
    const login = 'code' in found ? undefined : found.login;
    const token = login === undefined ? undefined : service.tokenOf?.(login, password);
    if (token === undefined) throw refusal('wrongPassword');
    return { header: node.header(rev), token };
  };

  const UserAdd = inTurn<UserAddRequest>(async ({ name: user, password, options }, call, since) => {
    if (user === '') throw refusal('emptyUser');
    if ((await findUser(user, call)) !== undefined) throw refusal('userExists');
    return change(
      { op: 'set-user', user, ...(options?.noPassword !== true && { password }), ...since },
      call,
    );
  });

  const UserGet: Unary<NameRequest, RolesResponse> = async ({ name }, call) => {
    const { rev, user, roles, all: mayAll } = await node.send({ op: 'whoami' }, call);
    // Users may ask for themselves, and administrators for everybody.
    if (user === name && mayAll !== true) return { header: node.header(rev), roles: roles as string[] };
    return { header: node.header(rev), roles: rolesOf(await userOf(name, call)) };
  };

  const UserList: Unary<Empty, UserListResponse> = async (_request, call) => {
    const { header, items } = await all<User>('users', call);
    return { header, users: items.map(({ user }) => user) };
  };

  const UserDelete = inTurn<NameRequest>(async ({ name: user }, call) => {
    await userOf(user, call);
    // This node knows by now whether access control is on.
    if (service.isGuarded && user === ROOT) throw refusal('lockOut');
    return change({ op: 'remove-user', user }, call);
  });

  const UserChangePassword = inTurn<UserChangePasswordRequest>(
    async ({ name: user, password }, call, since) => {
      await userOf(user, call);
      return change({ op: 'set-user', user, password, ...since }, call);
    },
  );

  const UserGrantRole = inTurn<UserGrantRoleRequest>(async ({ user: name, role }, call, since) => {
    const user = await userOf(name, call);
    const known = await findRole(role, call);
    if (known === undefined && role !== ROOT) throw refusal('noRole');
    // In etcd, this role can be granted before anybody has added it.
    if (known === undefined) await change({ op: 'set-role', role, all: true, ...since }, call);
    const roles = [...new Set([...user.roles, role])];
    return change({ op: 'set-user', user: name, roles, all: user.all, ...since }, call);
  });

  const UserRevokeRole = inTurn<UserRevokeRoleRequest>(async ({ name, role }, call, since) => {
    const user = await userOf(name, call);
    if (service.isGuarded && name === ROOT && role === ROOT) throw refusal('lockOut');
    if (!rolesOf(user).includes(role)) throw refusal('roleNotGranted');
    const roles = user.roles.filter(each => each !== role);
    return change({ op: 'set-user', user: name, roles, all: user.all && role !== ROOT, ...since }, call);
  });

  const RoleAdd = inTurn<NameRequest>(async ({ name: role }, call, since) => {
    if (role === '') throw refusal('emptyRole');
    if ((await findRole(role, call)) !== undefined) throw refusal('roleExists');
    return change({ op: 'set-role', role, all: role === ROOT, ...since }, call);
  });

  const RoleGet: Unary<RoleRequest, RoleGetResponse> = async ({ role }, call) => {
    const { rev, roles } = await node.send({ op: 'whoami' }, call);
    // Users may see their own roles. Only an administrator may list them, so the node does it for them.
    const isOwn = (roles as readonly string[]).includes(role);
    const asker = isOwn ? { ...detached(call), identity: { node: '' } } : call;
    return { header: node.header(rev), perm: permissionsOf(await roleOf(role, asker)) };
  };

  const RoleList: Unary<Empty, RolesResponse> = async (_request, call) => {
    const { header, items } = await all<Role>('roles', call);
    return { header, roles: items.map(({ role }) => role) };
  };

  const RoleDelete = inTurn<RoleRequest>(async ({ role }, call) => {
    await roleOf(role, call);
    if (service.isGuarded && role === ROOT) throw refusal('lockOut');
    return change({ op: 'remove-role', role }, call);
  });

  const RoleGrantPermission = inTurn<RoleGrantPermissionRequest>(async ({ name, perm }, call, since) => {
    if (perm === null) throw refusal('noPermission');
    const prefix = prefixOf(perm);
    if (perm.permType === PERMISSION.WRITE) {
      const remedy = 'whoever may write keys may read them, too; grant readwrite';
      throw unimplemented('permission to write without reading', remedy);
    }
    const right = perm.permType === PERMISSION.READ ? 'read' : 'write';
    const role = without(prefix, await roleOf(name, call));
    return change({ op: 'set-role', ...role, [right]: [...role[right], prefix], ...since }, call);
  });

  const RoleRevokePermission = inTurn<RoleRevokePermissionRequest>(async (request, call, since) => {
    const prefix = prefixOf(request);
    const role = await roleOf(request.role, call);
    if (![...role.read, ...role.write].includes(prefix)) throw refusal('permissionNotGranted');
    return change({ op: 'set-role', ...without(prefix, role), ...since }, call);
  });

  return {
    ...{ AuthEnable, AuthDisable, AuthStatus, Authenticate },
    ...{ UserAdd, UserGet, UserList, UserDelete, UserChangePassword, UserGrantRole, UserRevokeRole },
    ...{ RoleAdd, RoleGet, RoleList, RoleDelete, RoleGrantPermission, RoleRevokePermission },
  };
}

/** The roles of a user. Whoever may do everything without a role has the role `root` in etcd. */
function rolesOf({ roles, all }: User): readonly string[] {
  return all && !roles.includes(ROOT) ? [...roles, ROOT].sort() : roles;
}

/** The rights of a role except those to a prefix. The limits of the role stay as they are, since they are left out. */
function without(prefix: string, { limits, ...role }: Role): Omit<Role, 'limits'> {
  const isOther = (each: string) => each !== prefix;
  return { ...role, read: role.read.filter(isOther), write: role.write.filter(isOther) };
}

/** The end of the range of all keys. */
const END = Buffer.alloc(1);

/**
 * The prefix of the keys that a permission is about. A permission for one key, or for a range that is no prefix, is refused:
 * a role would allow more or less than was asked for.
 */
function prefixOf({ key, rangeEnd }: { readonly key: Buffer; readonly rangeEnd: Buffer }): string {
  if (rangeEnd.equals(END) && (key.length === 0 || key.equals(END))) return '';
  const remedy = 'a role allows all keys with a prefix; grant it with --prefix';
  if (rangeEnd.length === 0) throw unimplemented('permission for a single key', remedy);
  if (!isUtf8(key) || !rangeEnd.equals(endOf(key)))
    throw unimplemented('permission for a range that is no prefix', remedy);
  return key.toString();
}

/** The first text after all that begin with a prefix. The last byte of UTF-8 is never the largest. */
function endOf(prefix: Buffer): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1;
  return end;
}

/** The permissions of a role, in the order of their keys. */
function permissionsOf({ read, write, all }: Role): Permission[] {
  if (all) return [{ permType: PERMISSION.READWRITE, key: '', rangeEnd: END }];
  const onlyRead = read.filter(prefix => !write.includes(prefix));
  return [...write, ...onlyRead].sort(byCodePoint).map(prefix => ({
    permType: write.includes(prefix) ? PERMISSION.READWRITE : PERMISSION.READ,
    ...(prefix === '' ? { key: END, rangeEnd: END } : { key: prefix, rangeEnd: endOf(Buffer.from(prefix)) }),
  }));
}
