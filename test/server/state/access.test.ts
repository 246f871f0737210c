import { expect } from 'chai';
import { Access, type AccessRequest, OWNER_LOGIN } from '../../../server/state/access.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { reload } from './reload.ts';
import { ANN, attempt, set, storeAfter, storeWithAnn, txn } from './stores.ts';

const accessAfter = (...commands: object[]) => storeAfter(...commands).access;
const role = (name: string, fields: object = {}) => ({ op: 'set-role', role: name, ...fields });
const user = (name: string, fields: object = {}) => ({ op: 'set-user', user: name, ...fields });

function codeOf(access: Access, request: object, login?: number): string {
  const next = access.withChange(request as AccessRequest, login);
  return next instanceof Access ? 'ok' : next.code;
}

describe('the table of users and roles', () => {
  long.unless(IS_MUTATION_RUN)(
    'at the limit of 10,000 users, existing users can be changed but none added',
    () => {
      const access = new Access();
      const add = (id: number) =>
        access.restoreUser(`${id}`, { id, login: 0, hash: '', roles: [], all: false });
      for (let id = 1; id < 10_000; id += 1) add(id);
      expect(codeOf(access, user('new'))).to.equal('ok');
      add(10_000);
      expect(['1', 'new'].map(name => codeOf(access, user(name)))).to.deep.equal(['ok', 'BUSY']);
    },
  );

  it('a new table is empty and off', () => {
    expect(new Access()).to.include({ isOn: false, lastId: 0, hasRoles: false });
    expect(String(new Access().digest)).to.equal('0'.repeat(16));
  });

  it('only a user with a password has a login besides the id, and the owner login has no user', () => {
    const access = accessAfter(user('ann'), user('bob', { hash: 'h' }));
    const logins = [undefined, OWNER_LOGIN, 1, 2, 3, 4];
    expect(logins.map(login => access.nameOf(login) ?? '-').join(' ')).to.equal('- - ann bob bob -');
    expect(logins.map(login => access.idOf(login) ?? '-').join(' ')).to.equal('- - 1 2 2 -');
    expect(logins.map(login => access.idOf(login) ?? '-').join(' '), 'cached').to.equal('- - 1 2 2 -');
  });

  it('the permissions of a login are merged once, and then reused', () => {
    const access = accessAfter(role('r', { read: ['/a'] }), user('ann', { roles: ['r'] }), user('bob'));
    const [first, , second] = [1, 2, 1].map(login => access.permissionsOf(login));
    expect(second)
      .to.equal(first)
      .and.deep.equal({ read: ['/a'], write: [], cluster: false, all: false });
  });

  it('a set-user without roles and `all` keeps both, and one with either replaces both', () => {
    const stateAfter = (fields: object) => {
      const access = accessAfter(role('r'), user('ann', { roles: ['r'], all: true }), user('ann', fields));
      const { roles, all } = access.user('ann') ?? {};
      return [roles, all];
    };
    expect([{ hash: 'h' }, { roles: ['r'] }, { all: true }].map(stateAfter)).to.deep.equal([
      [['r'], true],
      [['r'], false],
      [[], true],
    ]);
  });

  it('a set-user names the first of its roles that does not exist', () => {
    const { error } = attempt(storeAfter(role('r')), user('ann', { roles: ['r', 'first', 'second'] }));
    expect(error.message).to.include('first').and.not.include('second');
  });

  it('a set-role with a quota and any permission replaces all permissions', () => {
    const none = { read: [], write: [], cluster: false, all: false };
    const limits = { keys: 1 };
    const stateAfter = (fields: object) => [
      ...accessAfter(role('r', { read: ['/old'] }), role('r', { ...fields, limits })).roles(),
    ];
    const changes = [{ read: ['/a'] }, { write: ['/a'] }, { read: ['/a'], write: ['/b'] }];
    for (const fields of [...changes, { cluster: false }, { backup: true }, { all: true }])
      expect(stateAfter(fields)).to.deep.equal([['r', { ...none, ...fields, limits }]]);
    expect(stateAfter({ read: [] })).to.deep.equal([['r', { ...none, read: ['/old'], limits }]]);
  });

  it('a user has every permission of any role, and of equal quotas that of the first role', () => {
    const access = accessAfter(
      role('a', { cluster: true, limits: { keys: 2 } }),
      role('b', { backup: true, limits: { keys: 2 } }),
      role('c', { all: true }),
      user('ann', { hash: 'h', roles: ['a', 'b', 'c'] }),
      user('bob'),
      { op: 'access', on: true },
    );
    expect(access.permissionsOf(1)).to.include({ cluster: true, backup: true, all: true });
    expect(access.limitsOf(1)).to.deep.equal({ keys: { max: 2, role: 'a' } });
    expect([access.limitsOf(3), access.limitsOf(undefined)]).to.deep.equal([undefined, undefined]);
    expect(access.describe(OWNER_LOGIN)).to.deep.include({ user: null, roles: [], cluster: true, all: true });
  });

  it('removing a role leaves its users their other roles', () => {
    const commands = [
      role('a'),
      role('b'),
      user('ann', { roles: ['a', 'b'] }),
      user('bob', { roles: ['b'] }),
    ];
    const store = storeAfter(...commands, { op: 'remove-role', role: 'a' });
    expect([...store.access.users()].map(([, { roles }]) => roles)).to.deep.equal([['b'], ['b']]);
    expect(reload(store).hash).to.equal(store.hash);
  });

  it('the digest covers each user, each role and the switch, but not how they came about', () => {
    const digestOf = (...commands: object[]) =>
      String(accessAfter(user('root', { hash: 'h', all: true }), user('ann'), role('r'), ...commands).digest);
    const changes = [user('ann', { all: true }), role('r', { all: true }), { op: 'access', on: true }];
    expect(new Set([digestOf(), ...changes.map(change => digestOf(change))]).size).to.equal(4);
    const undo = [{ op: 'access', on: false, by: OWNER_LOGIN }, user('ann', { all: false }), role('r')];
    expect(digestOf(...changes, ...undo)).to.equal(digestOf());
  });

  it('the last administrator with a password may be removed only by one who stays an administrator', () => {
    const { access } = storeWithAnn({ all: true });
    const removeRoot = (login?: number) => codeOf(access, { op: 'remove-user', user: 'root' }, login);
    expect([ANN, OWNER_LOGIN, undefined].map(removeRoot)).to.deep.equal(['ok', 'BAD_REQUEST', 'BAD_REQUEST']);
  });

  it('while access control is on, only the owner of a lease and administrators may use it', () => {
    const { access } = storeWithAnn({});
    const mayUse = (login?: number) => [ANN, 9, undefined].map(owner => access.mayUse(login, owner));
    expect(mayUse(ANN)).to.deep.equal([true, false, false]);
    expect(mayUse(undefined)).to.deep.equal([false, false, false]);
    expect(mayUse(OWNER_LOGIN)).to.deep.equal([true, true, true]);
    expect(new Access().mayUse(undefined, ANN)).to.equal(true);
  });
});

describe('the permission that a request lacks', () => {
  const cases: [request: object, missing: object | undefined][] = [
    [{ op: 'get', key: '/r/a' }, undefined],
    [
      { op: 'watch', key: '/b', cluster: false },
      { right: 'read', key: '/b' },
    ],
    [
      { op: 'get', key: '/b', cluster: true },
      { right: 'read', key: '/b' },
    ],
    [set('/b', 'x', { lease: 1 }), { right: 'write', key: '/b' }],
    [set('/r/a'), { right: 'write', key: '/r/a' }],
    [set('/w/a', 'x', { if: [{ mod: 1 }, { key: '/r/a' }] }), undefined],
    [
      { op: 'remove', prefix: '/b' },
      { right: 'write', prefix: '/b' },
    ],
    [txn(set('/w/a'), txn(set('/w/b')), set('/b')), { right: 'write', key: '/b' }],
    [
      { op: 'range', key: 'п', to: 'р' },
      { right: 'read', key: 'п', to: 'р' },
    ],
    [{ op: 'backup' }, { right: 'backup' }],
    [{ op: 'remove-node' }, { right: 'cluster' }],
  ];
  for (const [request, missing] of cases) {
    it(`${JSON.stringify(request)} lacks ${JSON.stringify(missing) ?? 'nothing'}`, () => {
      const { access } = storeWithAnn({ read: ['п', '/r/'], write: ['/other/', '/w/'] });
      const denial = access.checkPermission(ANN, request as Request);
      if (missing === undefined) expect(denial).to.equal(undefined);
      else expect(denial).to.include({ code: 'DENIED', user: 'ann', ...missing });
    });
  }
});
