import { expect } from 'chai';
import { createAuthService } from '../../../../server/api/etcd/auth.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import {
  type Any,
  callerOf,
  gate,
  HEADER,
  REV,
  RecordingCall,
  rejection,
  ScriptedNode,
} from './scripted-node.ts';

const user = (name: string, fields = {}) => ({
  user: name,
  roles: [],
  all: false,
  password: true,
  ...fields,
});
const role = (name: string, fields = {}) => ({ role: name, read: [], write: [], all: false, ...fields });
const precondition = (text: string) => `FAILED_PRECONDITION: etcdserver: ${text}`;
const invalid = (text: string) => `INVALID_ARGUMENT: etcdserver: ${text}`;
const [READ, READWRITE] = [0, 2];

describe(
  'the etcd Auth service on a scripted node',
  simulated(() => {
    let node: ScriptedNode;
    let auth: ReturnType<typeof callerOf>;
    const setUsers = (...users: object[]) => setAccounts('users', 'user', users);
    const setRoles = (...roles: object[]) => setAccounts('roles', 'role', roles);
    /** Puts the accounts into the node's store, and into its reply to `op`. */
    function setAccounts(op: 'users' | 'roles', field: string, accounts: readonly Any[]): void {
      node.on(op, { [op]: accounts, next: null });
      const entries = accounts.map(({ [field]: name, ...account }) => [name, account]);
      const access = {
        ...node.service.store.access,
        [op]: (from: string) => entries.filter(([name]) => name >= from).sort(),
      };
      node.service.store = { ...node.service.store, access };
    }
    /** Resolves with the writes that a successful call makes, or with its error. */
    async function writesOf(method: string, fields: object = {}): Promise<unknown> {
      node.requests.length = 0;
      const reply = await auth(method, fields);
      if (typeof reply === 'string') return reply;
      expect(reply).to.deep.equal({ header: HEADER });
      return node.requests
        .filter(({ op }) => op !== 'users' && op !== 'roles')
        .map(({ seen, ...write }) => {
          if (String(write.op).startsWith('set-')) expect(seen, 'the guard of the write').to.equal(REV);
          return write;
        });
    }

    beforeEach(() => {
      node = new ScriptedNode();
      auth = callerOf('etcdserverpb.Auth', createAuthService(node));
      setUsers(user('ann', { roles: ['web', 'db'] }), user('root', { all: true, roles: ['web'] }));
      setRoles(role('db'), role('web', { read: ['/r/', '/x/'], write: ['/w/'], limits: { keys: 1 } }));
    });

    it('a write is guarded, and is repeated if another node wrote in between', async () => {
      node.on('set-role', rejection('CONFLICT'), {});
      const write = { op: 'set-role', role: 'new', all: false };
      expect(await writesOf('RoleAdd', { name: 'new' })).to.deep.equal([write, write]);
      node.on('set-role', rejection('NO_SPACE'), new TypeError('bug'), {});
      expect(await writesOf('RoleAdd', { name: 'new' })).to.include('database space exceeded');
      expect(await writesOf('RoleAdd', { name: 'new' })).to.equal('TypeError: bug');
    });

    it('a write starts only after this node has applied the previous one', async () => {
      const { opened, open } = gate();
      node.service.catchUp = () => opened;
      const replies = Promise.all(['a', 'b'].map(name => auth('RoleAdd', { name })));
      await advance(1);
      expect(node.sent('set-role')).to.have.length(1);
      open();
      await replies;
      expect(node.sent('set-role')).to.have.length(2);
    });

    it('users and roles are listed across pages', async () => {
      node.on('users', { users: [user('a')], next: 'a' }, { users: [user('b')], next: null, rev: 9 });
      expect(await auth('UserList')).to.deep.equal({ header: { revision: 9 }, users: ['a', 'b'] });
      expect(node.requests).to.deep.equal([{ op: 'users' }, { op: 'users', after: 'a' }]);
      expect(await auth('RoleList')).to.deep.equal({ header: HEADER, roles: ['db', 'web'] });
    });

    it('one user or role is found without listing the others', async () => {
      node.on('whoami', { user: 'root', all: true, roles: [] });
      expect((await auth('UserGet', { name: 'ann' })).roles).to.deep.equal(['web', 'db']);
      expect((await auth('RoleGet', { role: 'web' })).perm).to.have.length(3);
      expect(node.requests.filter(({ op }) => op !== 'whoami')).to.deep.equal([
        { op: 'users', limit: 1 },
        { op: 'roles', limit: 1 },
      ]);
    });

    it('AuthEnable needs a user with a password and all permissions, directly or through a role', async () => {
      setRoles(role('admin', { all: true }), role('web'));
      const enableWith = (...users: object[]) => {
        setUsers(user('other'), ...users);
        return writesOf('AuthEnable');
      };
      for (const fields of [{ all: true }, { roles: ['admin'] }])
        expect(await enableWith(user('ann', fields))).to.deep.equal([{ op: 'access', on: true }]);
      for (const fields of [{ all: true, password: false }, { roles: ['web'] }])
        expect(await enableWith(user('root', fields))).to.equal(
          precondition('root user does not have root role'),
        );
      expect(await enableWith()).to.equal(precondition('root user does not exist'));
      expect(await writesOf('AuthDisable')).to.deep.equal([{ op: 'access', on: false }]);
    });

    it('AuthStatus says whether access control is on, and fails if the node cannot catch up', async () => {
      node.on('whoami', { access: true }, { access: false });
      for (const enabled of [true, false])
        expect(await auth('AuthStatus')).to.deep.equal({ header: HEADER, enabled, authRevision: REV });
      node.service.catchUp = async () => failure('NO_LEADER', 'why');
      expect(await auth('AuthStatus')).to.equal('UNAVAILABLE: etcdserver: no leader');
    });

    describe('Authenticate', () => {
      const logIn = (result: object) => {
        const call = new RecordingCall();
        call.connection.identify = async () => result;
        return auth('Authenticate', { name: 'ann', password: 'secret' }, call);
      };
      beforeEach(() => {
        Object.assign(node.service, {
          isAccessControlOn: true,
          tokens: { issue: async () => 'token' },
        });
      });

      it('it catches up with the leader only if this node thinks that access control is off', async () => {
        let catchUps = 0;
        node.service.isAccessControlOn = false;
        node.service.catchUp = async () => {
          catchUps += 1;
          node.service.isAccessControlOn = catchUps === 2;
        };
        expect(await logIn({ login: 1 })).to.equal(precondition('authentication is not enabled'));
        for (const _ of [1, 2])
          expect(await logIn({ login: 1 })).to.deep.equal({ header: HEADER, token: 'token' });
        expect(catchUps).to.equal(2);
      });

      it('it tells a wrong password from a failure to check it or to issue the token', async () => {
        for (const result of [failure('UNAUTHENTICATED', 'why'), {}])
          expect(await logIn(result)).to.equal(invalid('authentication failed, invalid user ID or password'));
        expect(await logIn(failure('BUSY', 'why'))).to.include('too many requests');
        node.service.tokens.issue = async () => failure('NO_LEADER', 'why');
        expect(await logIn({ login: 1 })).to.include('no leader');
      });
    });

    it('a user is added with a password unless the client asks for none', async () => {
      const write = { op: 'set-user', user: 'bob' };
      const request = { name: 'bob', password: 'p' };
      expect(await writesOf('UserAdd', request)).to.deep.equal([{ ...write, password: 'p' }]);
      expect(await writesOf('UserAdd', { ...request, options: { noPassword: true } })).to.deep.equal([write]);
      expect(await writesOf('UserChangePassword', { name: 'ann', password: 'p' })).to.deep.equal([
        { ...write, user: 'ann', password: 'p' },
      ]);
    });

    it('a request for a missing, duplicate or unnamed user or role gets etcd’s error', async () => {
      for (const [method, fields, error] of [
        ['UserAdd', {}, invalid('user name is empty')],
        ['UserAdd', { name: 'ann' }, precondition('user name already exists')],
        ['UserDelete', { name: 'bob' }, precondition('user name not found')],
        ['UserChangePassword', { name: 'bob' }, precondition('user name not found')],
        ['UserGrantRole', { user: 'ann', role: 'x' }, precondition('role name not found')],
        ['UserRevokeRole', { name: 'ann', role: 'root' }, precondition('role is not granted to the user')],
        ['RoleAdd', {}, invalid('role name is empty')],
        ['RoleAdd', { name: 'web' }, precondition('role name already exists')],
        ['RoleDelete', { role: 'x' }, precondition('role name not found')],
        ['RoleGrantPermission', { name: 'web' }, invalid('permission not given')],
        [
          'RoleRevokePermission',
          { role: 'web', key: 'a', rangeEnd: 'b' },
          precondition('permission is not granted to the role'),
        ],
      ] as const)
        expect(await auth(method, fields), method).to.equal(error);
    });

    it('a user with all permissions is shown with the role root, once and in order', async () => {
      node.on('whoami', { user: 'root', all: true, roles: ['web'] });
      expect((await auth('UserGet', { name: 'root' })).roles).to.deep.equal(['root', 'web']);
      expect((await auth('UserGet', { name: 'ann' })).roles).to.deep.equal(['web', 'db']);
      setUsers(user('root', { all: true, roles: ['root'] }));
      expect((await auth('UserGet', { name: 'root' })).roles).to.deep.equal(['root']);
    });

    it('users without permission to list see only themselves and their own roles', async () => {
      node.on('whoami', { user: 'ann', all: false, roles: ['db'] }).on('users', rejection('DENIED'));
      node.on('roles', (_: Any, { identity }: Any) =>
        'node' in identity ? { roles: [role('db')], next: null } : rejection('DENIED'),
      );
      expect(await auth('UserGet', { name: 'ann' })).to.deep.equal({ header: HEADER, roles: ['db'] });
      expect(await auth('RoleGet', { role: 'db' })).to.deep.equal({ header: HEADER, perm: [] });
      expect(await auth('UserGet', { name: 'root' })).to.include('permission denied');
      expect(await auth('RoleGet', { role: 'web' })).to.include('permission denied');
    });

    it('the user root and its role can be removed only while access control is off', async () => {
      setUsers(user('ann', { roles: ['root'] }), user('root', { all: true, roles: ['web'] }));
      setRoles(role('root'), role('web'));
      for (const isOn of [false, true]) {
        node.service.isAccessControlOn = isOn;
        for (const [method, fields, isLockOut, write] of [
          ['UserDelete', { name: 'root' }, true, { op: 'remove-user', user: 'root' }],
          ['UserDelete', { name: 'ann' }, false, { op: 'remove-user', user: 'ann' }],
          ['RoleDelete', { role: 'root' }, true, { op: 'remove-role', role: 'root' }],
          ['RoleDelete', { role: 'web' }, false, { op: 'remove-role', role: 'web' }],
          [
            'UserRevokeRole',
            { name: 'root', role: 'root' },
            true,
            { op: 'set-user', user: 'root', roles: ['web'], all: false },
          ],
          [
            'UserRevokeRole',
            { name: 'root', role: 'web' },
            false,
            { op: 'set-user', user: 'root', roles: [], all: true },
          ],
          [
            'UserRevokeRole',
            { name: 'ann', role: 'root' },
            false,
            { op: 'set-user', user: 'ann', roles: [], all: false },
          ],
        ] as const)
          expect(await writesOf(method, fields)).to.deep.equal(
            isOn && isLockOut ? invalid('invalid auth management') : [write],
          );
      }
    });

    it('the role root has all permissions, and is added when it is first granted', async () => {
      const addRoot = { op: 'set-role', role: 'root', all: true };
      const setRolesOfAnn = (...roles: string[]) => ({ op: 'set-user', user: 'ann', roles, all: false });
      expect(await writesOf('RoleAdd', { name: 'root' })).to.deep.equal([addRoot]);
      expect(await writesOf('UserGrantRole', { user: 'ann', role: 'root' })).to.deep.equal([
        addRoot,
        setRolesOfAnn('web', 'db', 'root'),
      ]);
      expect(await writesOf('UserGrantRole', { user: 'ann', role: 'db' })).to.deep.equal([
        setRolesOfAnn('web', 'db'),
      ]);
      expect(await writesOf('UserRevokeRole', { name: 'ann', role: 'db' })).to.deep.equal([
        setRolesOfAnn('web'),
      ]);
    });

    it('a grant replaces the permission for its prefix, and leaves the others and the limits alone', async () => {
      const grant = (permType: number, key: string, rangeEnd: string) =>
        writesOf('RoleGrantPermission', { name: 'web', perm: { permType, key, rangeEnd } });
      const write = (read: string[], write: string[]) => [
        { op: 'set-role', ...role('web', { read, write }) },
      ];
      expect(await grant(READWRITE, '/r/', '/r0')).to.deep.equal(write(['/x/'], ['/w/', '/r/']));
      expect(await grant(READ, '/w/', '/w0')).to.deep.equal(write(['/r/', '/x/', '/w/'], []));
      for (const key of ['', '\0'])
        expect(await grant(READWRITE, key, '\0')).to.deep.equal(write(['/r/', '/x/'], ['/w/', '']));
      expect(await grant(READWRITE, '\0', '\x01')).to.deep.equal(write(['/r/', '/x/'], ['/w/', '\0']));
      expect(await grant(READ, 'a', '\0')).to.include('not a prefix');
      expect(await grant(READ, '', '')).to.include('single key');
      expect(
        await writesOf('RoleRevokePermission', { role: 'web', key: '/x/', rangeEnd: '/x0' }),
      ).to.deep.equal(write(['/r/'], ['/w/']));
    });

    it('permissions are listed in key order, each prefix once', async () => {
      node.on('whoami', { roles: [] });
      setRoles(role('web', { read: ['b', ''], write: ['b'] }), role('root', { all: true }));
      const zero = Buffer.of(0);
      expect((await auth('RoleGet', { role: 'web' })).perm).to.deep.equal([
        { permType: READ, key: zero, rangeEnd: zero },
        { permType: READWRITE, key: 'b', rangeEnd: 'c' },
      ]);
      expect((await auth('RoleGet', { role: 'root' })).perm).to.deep.equal([
        { permType: READWRITE, key: '', rangeEnd: zero },
      ]);
    });
  }),
);
