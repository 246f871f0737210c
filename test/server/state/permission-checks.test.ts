import { expect } from 'chai';
import { Access, OWNER_LOGIN } from '../../../server/state/access.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { storeAfter } from './stores.ts';

/** The user id of ann, and the login id that she gets by authenticating with her password. */
const [ANN_ID, ANN_LOGIN] = [3, 4];

/** The access control of a cluster in which ann has two roles: an empty one, and one with these permissions. */
function accessWith(permissions: object): Access {
  return storeAfter(
    { op: 'set-user', user: 'root', hash: 'h', all: true },
    { op: 'set-role', role: 'empty' },
    { op: 'set-role', role: 'r', ...permissions },
    { op: 'set-user', user: 'ann', hash: 'h', roles: ['empty', 'r'] },
    { op: 'access', on: true },
  ).access;
}

describe('permissions for requests that do not enter the log', () => {
  const requests: Record<string, object> = {
    hello: { op: 'hello' },
    status: { op: 'status' },
    'cluster watch': { op: 'watch', cluster: true },
    'key watch': { op: 'watch', key: '/a' },
    administration: { op: 'remove-node' },
    backup: { op: 'backup' },
    'one lease': { op: 'leases', lease: 1 },
    'all leases': { op: 'leases' },
  };
  const allowed = (permissions: object, login?: number) =>
    Object.keys(requests).filter(
      name => accessWith(permissions).checkPermission(login, requests[name] as Request) === undefined,
    );

  it('each role permission allows only the requests that it covers', () => {
    const basic = allowed({}, ANN_LOGIN);
    expect(basic).to.deep.equal(['hello', 'status', 'cluster watch', 'one lease']);
    const additionallyAllowed = (permissions: object) =>
      allowed(permissions, ANN_LOGIN).filter(name => !basic.includes(name));
    expect([{ read: ['/a'] }, { cluster: true }, { backup: true }].map(additionallyAllowed)).to.deep.equal([
      ['key watch'],
      ['administration'],
      ['backup'],
    ]);
    expect(allowed({ all: true }, ANN_LOGIN)).to.deep.equal(Object.keys(requests));
  });

  it('an unauthenticated connection may only send hello', () => {
    expect(allowed({ all: true })).to.deep.equal(['hello']);
  });

  it('a connection is authenticated as a peer node, as a logged-in user, or by its certificate', () => {
    const identities = [
      { node: 'n2', login: ANN_LOGIN },
      { login: ANN_LOGIN, user: 'root' },
      { user: 'ann' },
      { user: 'eve' },
      {},
    ];
    expect(identities.map(identity => accessWith({}).loginOf(identity))).to.deep.equal([
      OWNER_LOGIN,
      ANN_LOGIN,
      ANN_ID,
      undefined,
      undefined,
    ]);
  });

  it('a login is described with its roles, permissions and quotas', () => {
    const access = accessWith({ read: ['/a'], limits: { keys: 5 } });
    const anonymous = {
      access: true,
      user: null,
      roles: [],
      read: [],
      write: [],
      cluster: false,
      all: false,
    };
    expect(access.describe(undefined)).to.deep.equal(anonymous);
    expect(access.describe(ANN_LOGIN)).to.deep.equal({
      ...anonymous,
      user: 'ann',
      roles: ['empty', 'r'],
      read: ['/a'],
      limits: { keys: 5 },
    });
  });
});

describe('the number of users and roles', () => {
  const codeOf = (access: Access, request: Parameters<Access['withChange']>[0]) => {
    const next = access.withChange(request, undefined);
    return next instanceof Access ? 'ok' : next.code;
  };

  it('at the limit of 1,000 roles, existing roles can be changed but none can be added', () => {
    const access = new Access();
    for (let index = 0; index < 1_000; index += 1)
      access.restoreRole(`r${index}`, { read: [], write: [], cluster: false, all: false });
    expect(['r0', 'new'].map(role => codeOf(access, { op: 'set-role', role }))).to.deep.equal(['ok', 'BUSY']);
  });
});
