import { expect } from 'chai';
import type { ReplicaContext } from '../../../server/replica/context.ts';
import { type RequestHandlers, RequestRouter } from '../../../server/replica/request-router.ts';
import {
  type Command,
  loginField,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
} from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import type { ReadRequest } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { responderOf } from '../../shared/responders.ts';

/** An arbitrary password hash: the state machine never verifies it. */
const HASH = `$scrypt$ln=10,r=8,p=1$${'a'.repeat(22)}$${'b'.repeat(43)}`;

/** The outcome of a request: `ok`, or the code and the missing permission, as in `DENIED write /a`. */
function summarize(outcome: Outcome): string {
  if (outcome.ok) return 'ok';
  const { code, right = '', key, prefix } = outcome.error;
  return [code, right, key ?? prefix ?? ''].join(' ').trim();
}

/** A store with access control, a user who may do everything, and `app`, who has the role `web`. */
class StoreWithUsers {
  readonly store = new Store();
  readonly root: number;
  app: number;

  constructor() {
    this.expectOk({ op: 'set-role', role: 'web', read: ['/app/'], write: ['/app/web/', '/locks/web/'] });
    this.expectOk({ op: 'set-user', user: 'root', hash: HASH, all: true });
    this.expectOk({ op: 'set-user', user: 'app', hash: HASH, roles: ['web'] });
    this.expectOk({ op: 'access', on: true });
    this.root = this.loginOf('root');
    this.app = this.loginOf('app');
  }

  loginOf(user: string): number {
    return this.store.access.user(user)?.login ?? -1;
  }

  expectOk(command: Command): Outcome {
    const outcome = apply(this.store, command);
    expect(summarize(outcome), JSON.stringify(command)).to.equal('ok');
    return outcome;
  }

  asRoot(command: object): Outcome {
    return this.expectOk({ ...command, by: this.root } as Command);
  }

  asApp(command: object): string {
    const login = { [loginField((command as Command).op)]: this.app };
    return summarize(apply(this.store, { ...(command as Command), ...login }));
  }

  read(request: ReadRequest, login = this.app): string {
    return summarize(readStore(this.store, request, login));
  }
}

const EXPECTED: readonly [request: string, said: string][] = [
  ['{"op":"set","key":"/app/web/a","value":"1"}', 'ok'],
  ['{"op":"set","key":"/app/web","value":"1"}', 'DENIED write /app/web'],
  ['{"op":"set","key":"/app/db","value":"1"}', 'DENIED write /app/db'],
  ['{"op":"set","key":"/app/web/a","value":"1","if":[{"key":"/app/db","absent":true}]}', 'ok'],
  ['{"op":"set","key":"/app/web/a","value":"1","if":[{"key":"/b","absent":true}]}', 'DENIED read /b'],
  ['{"op":"add","key":"/app/web/a","by":1}', 'ok'],
  ['{"op":"add","key":"/app/db","by":1}', 'DENIED write /app/db'],
  ['{"op":"txn","then":[{"op":"add","key":"/app/db","by":1}]}', 'DENIED write /app/db'],
  ['{"op":"remove","key":"/app/web/a"}', 'ok'],
  ['{"op":"remove","prefix":"/app/web/"}', 'ok'],
  ['{"op":"remove","prefix":"/app/w"}', 'DENIED write /app/w'],
  ['{"op":"txn","then":[{"op":"get","key":"/app/db"}]}', 'ok'],
  ['{"op":"remove","key":"/app/web/a","to":"/app/web0"}', 'ok'],
  ['{"op":"remove","key":"/app/web/a","to":"/app/web1"}', 'DENIED write /app/web/a'],
  ['{"op":"txn","then":[{"op":"range","key":"/app/","to":"/app0"}]}', 'ok'],
  ['{"op":"txn","then":[{"op":"range","key":"/app/","to":""}]}', 'DENIED read /app/'],
  ['{"op":"txn","if":[{"key":"/app/","to":"/b","mod":1}],"then":[]}', 'DENIED read /app/'],
  ['{"op":"txn","then":[{"op":"txn","then":[],"else":[{"op":"get","key":"/b"}]}]}', 'DENIED read /b'],
  ['{"op":"txn","then":[{"op":"list"}]}', 'DENIED read'],
  ['{"op":"txn","if":[{"key":"/b","exists":true}],"then":[]}', 'DENIED read /b'],
  ['{"op":"txn","then":[],"else":[{"op":"remove","key":"/app/db"}]}', 'DENIED write /app/db'],
  [
    '{"op":"txn","then":[{"op":"remove","key":"/app/web/a","if":[{"key":"/b","absent":true}]}]}',
    'DENIED read /b',
  ],
  ['{"op":"grant","ttl":5}', 'ok'],
  ['{"op":"session"}', 'ok'],
  ['{"op":"set-user","user":"app","all":true}', 'DENIED all'],
  ['{"op":"set-role","role":"web","all":true}', 'DENIED all'],
  ['{"op":"remove-user","user":"root"}', 'DENIED all'],
  ['{"op":"remove-role","role":"web"}', 'DENIED all'],
  ['{"op":"access","on":false}', 'DENIED all'],
];

describe('users, roles and permissions', () => {
  for (const [line, expected] of EXPECTED) {
    it(`a user with permissions for /app/web/ gets ${expected} for ${line}`, () => {
      const fixture = new StoreWithUsers();
      const request = JSON.parse(line) as Command;
      const { hash } = fixture.store;
      expect(fixture.asApp(request)).to.equal(expected);
      if (expected !== 'ok') expect(fixture.store.hash, 'nothing is changed').to.equal(hash);
      expect(summarize(apply(fixture.store, request)), 'nobody').to.equal('UNAUTHENTICATED');
    });
  }

  it('write permission includes read, and a prefix request needs a permission that covers the whole prefix', () => {
    const fixture = new StoreWithUsers();
    expect(fixture.read({ op: 'get', key: '/app/db' })).to.equal('ok');
    expect(fixture.read({ op: 'get', key: '/locks/web/1' })).to.equal('ok');
    expect(fixture.read({ op: 'list', prefix: '/app/' })).to.equal('ok');
    expect(fixture.read({ op: 'list', prefix: '/app' })).to.equal('DENIED read /app');
    expect(fixture.read({ op: 'list' })).to.equal('DENIED read');
    expect(fixture.read({ op: 'leases' })).to.equal('DENIED read');
    expect(fixture.read({ op: 'users' })).to.equal('DENIED all');
    expect(fixture.read({ op: 'users' }, fixture.root)).to.equal('ok');
    expect(summarize(readStore(fixture.store, { op: 'get', key: '/app/db' }))).to.equal('UNAUTHENTICATED');
  });

  it('a login is invalidated when its user is removed or gets a new password, and a removed role grants nothing', () => {
    const fixture = new StoreWithUsers();
    const write = { op: 'set', key: '/app/web/a', value: '1' };
    fixture.asRoot({ op: 'set-user', user: 'app', hash: HASH });
    expect(fixture.asApp(write), 'a new password').to.equal('UNAUTHENTICATED');
    fixture.app = fixture.loginOf('app');
    expect(fixture.asApp(write)).to.equal('ok');
    fixture.asRoot({ op: 'remove-role', role: 'web' });
    fixture.asRoot({ op: 'set-role', role: 'web', all: true });
    expect(fixture.asApp(write), 'a recreated role is not granted to its former users').to.equal(
      'DENIED write /app/web/a',
    );
    fixture.asRoot({ op: 'set-user', user: 'app', roles: ['web'] });
    expect(fixture.asApp(write)).to.equal('ok');
    fixture.asRoot({ op: 'remove-user', user: 'app' });
    fixture.asRoot({ op: 'set-user', user: 'app', hash: HASH, all: true });
    expect(fixture.asApp(write), 'a recreated user has a new identity').to.equal('UNAUTHENTICATED');
  });

  it('a lease or session belongs to its user, even after a change of the password', () => {
    const fixture = new StoreWithUsers();
    const { store } = fixture;
    fixture.expectOk({ op: 'access', on: false, by: fixture.root });
    fixture.expectOk({ op: 'grant', ttl: 5 });
    fixture.expectOk({ op: 'access', on: true });
    fixture.expectOk({ op: 'grant', ttl: 5, by: fixture.app });
    fixture.expectOk({ op: 'session', by: fixture.app });
    fixture.asRoot({ op: 'set-user', user: 'other', hash: HASH, roles: ['web'] });
    fixture.asRoot({ op: 'set-user', user: 'app', hash: HASH });
    const other = fixture.loginOf('other');
    fixture.app = fixture.loginOf('app');
    const setWithLease = { op: 'set', key: '/app/web/a', value: '1', lease: 2 } as const;
    for (const change of [
      { op: 'renew', lease: 2 },
      { op: 'revoke', lease: 2 },
      setWithLease,
      { op: 'txn', then: [setWithLease] },
    ]) {
      expect(summarize(apply(store, { ...change, by: other } as Command))).to.equal('LEASE_NOT_FOUND');
    }
    expect(fixture.asApp({ op: 'renew', lease: 1 }), 'of nobody').to.equal('LEASE_NOT_FOUND');
    const write = { ...setWithLease, session: 1, seq: 1 };
    expect(summarize(apply(store, { ...write, by: other }))).to.equal('SESSION_EXPIRED');
    expect(fixture.asApp(write)).to.equal('ok');
    fixture.asRoot({ op: 'set-role', role: 'web' });
    expect(fixture.asApp(write), 'a retry gets the cached reply').to.equal('ok');
    expect(fixture.asApp({ ...write, seq: 2 })).to.equal('DENIED write /app/web/a');
    fixture.asRoot({ op: 'revoke', lease: 1 });
  });

  it('a user renews and sees only their own leases', () => {
    const fixture = new StoreWithUsers();
    const { store, app, root } = fixture;
    for (const login of [root, app]) fixture.expectOk({ op: 'grant', ttl: 5, by: login });
    expect(apply(store, { op: 'renew', leases: [1, 2, 3], by: app })).to.deep.include({ ttls: [0, 5, 0] });
    const leaseFor = (lease: number, login?: number) => readStore(store, { op: 'leases', lease }, login);
    expect(leaseFor(2, app)).to.deep.include({ leases: [{ lease: 2, ttl: 5, left: 5, keys: 0 }] });
    expect(leaseFor(1, app)).to.deep.include({ leases: [] });
    expect(leaseFor(2, root)).to.have.property('leases').with.length(1);
    expect(summarize(leaseFor(2))).to.equal('UNAUTHENTICATED');
    expect(summarize(apply(store, { op: 'grant', ttl: 5, lease: 1, by: app }))).to.equal('LEASE_EXISTS');
  });

  it('the lease of a new counter belongs to the user who created it', () => {
    const fixture = new StoreWithUsers();
    const add = { op: 'add', by: 1, ttl: 60, at: 0 };
    expect(fixture.asApp({ ...add, key: '/app/web/a' })).to.equal('ok');
    expect(fixture.asApp({ op: 'txn', then: [{ ...add, key: '/app/web/b', at: undefined }] })).to.equal('ok');
    const owner = fixture.store.access.user('app')?.id;
    expect([1, 2].map(lease => fixture.store.leases.get(lease)?.user)).to.deep.equal([owner, owner]);
    expect(fixture.asApp({ op: 'renew', lease: 1 })).to.equal('ok');
  });

  it('the last user who can change users and roles cannot be removed', () => {
    const fixture = new StoreWithUsers();
    const lockoutResult = (command: object) =>
      summarize(apply(fixture.store, { ...command, by: fixture.root } as Command));
    expect(lockoutResult({ op: 'remove-user', user: 'root' })).to.equal('BAD_REQUEST');
    expect(lockoutResult({ op: 'set-user', user: 'root', roles: ['web'] })).to.equal('BAD_REQUEST');
    fixture.asRoot({ op: 'set-role', role: 'admin', all: true });
    fixture.asRoot({ op: 'set-user', user: 'root', roles: ['admin'] });
    expect(lockoutResult({ op: 'remove-role', role: 'admin' })).to.equal('BAD_REQUEST');
    expect(lockoutResult({ op: 'set-role', role: 'admin', cluster: true })).to.equal('BAD_REQUEST');
    const emptyStore = new Store();
    expect(summarize(apply(emptyStore, { op: 'access', on: true }))).to.equal('BAD_REQUEST');
    apply(emptyStore, { op: 'set-user', user: 'root', all: true });
    expect(summarize(apply(emptyStore, { op: 'access', on: true })), 'no user has a password').to.equal(
      'BAD_REQUEST',
    );
  });

  it('users and roles are part of snapshots and of the state hash', () => {
    const fixture = new StoreWithUsers();
    fixture.expectOk({ op: 'grant', ttl: 5, by: fixture.app });
    fixture.expectOk({ op: 'session', by: fixture.app });
    const reader = new ImageReader();
    const lines = [...serializeStore(fixture.store)].map(record => JSON.stringify(record));
    for (const line of lines) reader.addRecord(JSON.parse(line));
    const copy = reader.finish();
    expect(copy.hash).to.equal(fixture.store.hash);
    const change: Command = { op: 'set-user', user: 'next', hash: HASH, by: fixture.root };
    for (const store of [copy, fixture.store]) apply(store, change);
    expect(copy.hash).to.equal(fixture.store.hash);
    expect(copy.access.user('next')).to.deep.equal(fixture.store.access.user('next'));
    const withoutUsers = new Store();
    apply(withoutUsers, { op: 'set', key: '/a', value: '1' });
    expect([...serializeStore(withoutUsers)].map(record => Object.keys(record ?? {})[0])).not.to.include(
      'access',
    );
  });

  it('commands that involve users need feature level 3', () => {
    for (const command of [
      { op: 'set', key: '/a', value: '1', by: 1 },
      { op: 'set-user', user: 'app', hash: HASH },
      { op: 'access', on: true },
    ]) {
      expect(requiredFeatureLevel(command)).to.equal(3);
    }
    expect(MAX_FEATURE_LEVEL).to.be.at.least(3);
  });

  it('the backup permission needs feature level 4, and is part of a snapshot', () => {
    expect(requiredFeatureLevel({ op: 'set-role', role: 'nightly', backup: true })).to.equal(4);
    const { store, ...logins } = new StoreWithUsers();
    apply(store, { op: 'upgrade', level: 4, version: '0.3.0' });
    const change = { op: 'set-role', role: 'nightly', by: logins.root } as const;
    apply(store, change);
    const { hash } = store;
    apply(store, { ...change, backup: false });
    expect(store.hash.split('-')[0], 'a role without it is as before').to.equal(hash.split('-')[0]);
    apply(store, { ...change, backup: true });
    const reader = new ImageReader();
    for (const record of serializeStore(store)) reader.addRecord(JSON.parse(JSON.stringify(record)));
    expect(reader.finish().hash).to.equal(store.hash);
  });

  it('an authorised leadership transfer is forwarded if the leader changed during the permission check', () => {
    const { store, root } = new StoreWithUsers();
    const state = { id: 'n1', role: 'leader', leader: 'n1', configuration: { nodes: { n2: 'n2:1' } } };
    const confirmations: (() => void)[] = [];
    const forwarded: string[] = [];
    const router = new RequestRouter(
      { store, state } as unknown as ReplicaContext,
      {
        reads: { confirm: (_: unknown, run: () => void) => void confirmations.push(run) },
        forwarding: { forward: (_: unknown, __: unknown, to: { id: string }) => void forwarded.push(to.id) },
      } as unknown as RequestHandlers,
    );
    router.route({ op: 'transfer-leader', to: 'n1' }, responderOf({ login: root, deadline: 1_000 }));
    Object.assign(state, { role: 'follower', leader: 'n2' });
    for (const run of confirmations) run();
    expect(forwarded).to.deep.equal(['n2']);
  });

  it('a node that cannot catch up fails a permission check with BUSY after a timeout', async () => {
    const timers: (() => void)[] = [];
    const clock = { now: () => 0, after: (_: number, run: () => void) => ({ stop: timers.push(run) }) };
    const router = new RequestRouter(
      { clock, leaderTimeout: 2_000 } as unknown as ReplicaContext,
      { reads: { confirm: () => {} } } as unknown as RequestHandlers,
    );
    const rejection = router.catchUpWithLeader();
    for (const run of timers) run();
    expect(await rejection).to.include({ code: 'BUSY', retry: true });
  });
});
