import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { hasForbiddenKeys, ownsLeaseOf } from '../../../server/state/lease-permissions.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { ANN, read, set, storeWithAnn, txn, write } from './stores.ts';

const UNOWNED = 1;
const OWNED = 2;

/** `ann` and `bob` may each write `/NAME/`. Two leases have keys of `ann`, who has granted only the second. */
function setUp(level: number = FEATURE_LEVEL.leasePermissions) {
  const store = write(new Store(), { op: 'upgrade', level, version: 'test' });
  write(store, { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
  for (const user of ['ann', 'bob'])
    write(
      store,
      { op: 'set-role', role: user, write: [`/${user}/`] },
      { op: 'set-user', user, roles: [user] },
    );
  const [ann, bob] = ['ann', 'bob'].map(user => store.access.user(user)?.id);
  write(store, { op: 'grant', ttl: 5 }, { op: 'grant', ttl: 5, by: ann }, { op: 'access', on: true });
  const asAdmin = (command: object) => write(store, { ...command, by: 0 });
  for (const lease of [UNOWNED, OWNED]) asAdmin(set(`/ann/${lease}`, 'x', { lease }));
  /** The distinct outcomes of all writes that use a lease. */
  const outcomesOf = (lease: number, by: number | undefined, key: string) => {
    const attach = set(key, 'x', { lease });
    const commands = [{ op: 'renew', lease }, attach, txn(txn(attach)), { op: 'revoke', lease }];
    const outcomes = commands.map(command => apply(new Store(store), { ...command, by } as Command));
    return [...new Set(outcomes.map(outcome => (outcome.ok ? 'ok' : outcome.error.code)))];
  };
  const renewBoth = (by: number | undefined) =>
    apply(store, { op: 'renew', leases: [UNOWNED, OWNED], by } as Command);
  return { store, ann, bob, asAdmin, outcomesOf, renewBoth };
}

describe('permissions for leases', () => {
  it('a lease without an owner can be used by the users who may write its keys', () => {
    const { store, ann, bob, outcomesOf, renewBoth } = setUp();
    expect(outcomesOf(UNOWNED, ann, '/ann/new')).to.deep.equal(['ok']);
    expect(outcomesOf(UNOWNED, bob, '/bob/new')).to.deep.equal(['DENIED']);
    expect(outcomesOf(UNOWNED, undefined, '/ann/new')).to.deep.equal(['UNAUTHENTICATED']);
    expect(renewBoth(ann)).to.deep.include({ ttls: [5, 5] });
    expect(renewBoth(bob)).to.deep.include({ ttls: [0, 0] });
    expect(read(store, { op: 'leases', lease: UNOWNED }, ann).keys).to.deep.equal(['/ann/1']);
    expect(read(store, { op: 'leases', lease: UNOWNED }, bob).error.code).to.equal('DENIED');
  });

  it('another user’s lease does not exist, even with the permissions for its keys', () => {
    const { store, bob, asAdmin, outcomesOf } = setUp();
    asAdmin({ op: 'set-user', user: 'bob', roles: ['ann'] });
    expect(outcomesOf(OWNED, bob, '/ann/new')).to.deep.equal(['LEASE_NOT_FOUND']);
    expect(read(store, { op: 'leases', lease: OWNED }, bob).leases).to.deep.equal([]);
  });

  for (const [kind, forbidden] of [
    ['text', '/р'],
    ['binary', '/\udcff'],
  ] as const)
    it(`a forbidden ${kind} key is found after a permitted prefix whose end is not valid UTF-8`, () => {
      const { store, ann, asAdmin } = setUp();
      // `п` is D0 BF, so the range of the prefix ends at D0 C0.
      asAdmin({ op: 'set-role', role: 'ann', write: ['/ann/', '/п'] });
      asAdmin(set('/п1', 'x', { lease: OWNED }));
      expect(hasForbiddenKeys(store, ann, OWNED, 'write')).to.equal(false);
      asAdmin(set(forbidden, 'x', { lease: OWNED }));
      expect(hasForbiddenKeys(store, ann, OWNED, 'write')).to.equal(true);
    });

  it('a user without roles cannot keep a key alive', () => {
    const { store, ann, asAdmin, outcomesOf, renewBoth } = setUp();
    asAdmin({ op: 'set-user', user: 'ann', roles: [] });
    write(store, { op: 'time', at: 4_000 });
    expect(outcomesOf(OWNED, ann, '/ann/new')).to.deep.equal(['DENIED']);
    expect(renewBoth(ann)).to.deep.include({ ttls: [0, 0] });
    expect(write(store, { op: 'time', at: 6_000 }).size).to.equal(0);
  });

  it('the owner of a lease can neither delete a forbidden key nor learn its name', () => {
    const { store, ann, asAdmin, outcomesOf } = setUp();
    asAdmin(set('/bob/secret', 'x', { lease: OWNED }));
    expect(outcomesOf(OWNED, ann, '/ann/new')).to.deep.equal(['DENIED']);
    const { error } = read(store, { op: 'leases', lease: OWNED }, ann);
    expect(error).to.include({ code: 'DENIED', right: 'read', lease: OWNED });
    expect(JSON.stringify(error)).not.to.include('secret');
  });

  it('below the feature level, only ownership decides a write', () => {
    const { ann, asAdmin, outcomesOf } = setUp(FEATURE_LEVEL.leasePermissions - 1);
    asAdmin(set('/bob/secret', 'x', { lease: OWNED }));
    expect(outcomesOf(OWNED, ann, '/ann/new')).to.deep.equal(['ok']);
    expect(outcomesOf(UNOWNED, ann, '/ann/new')).to.deep.equal(['LEASE_NOT_FOUND']);
  });
});

describe('the keys of a lease', () => {
  const GRANT = { op: 'grant', ttl: 5 };

  it('a user owns the lease of a key only if that user has granted it', () => {
    const grants = [{ ...GRANT, by: ANN }, { ...GRANT, by: 2 }, GRANT];
    const store = storeWithAnn(
      {},
      ...grants,
      ...[1, 2, 3].map(lease => set(`/${lease}`, 'x', { lease })),
      set('/4'),
    );
    const ownedBy = (login?: number) =>
      ['/1', '/2', '/3', '/4', '/5'].filter(key => ownsLeaseOf(store, login, key));
    expect([ownedBy(ANN), ownedBy(undefined)]).to.deep.equal([['/1'], []]);
  });

  it('every key of a lease needs the permission, and write permission includes read', () => {
    const forbidden = (role: object, login = ANN) => {
      const store = storeWithAnn(
        role,
        GRANT,
        ...['/a/1', '/a/2', '/b/1'].map(key => set(key, 'x', { lease: 1 })),
      );
      return (['read', 'write'] as const)
        .filter(permission => hasForbiddenKeys(store, login, 1, permission))
        .join(' ');
    };
    expect(forbidden({ write: ['/b/', '/a/'] })).to.equal('');
    expect(forbidden({ write: [''] })).to.equal('');
    expect(forbidden({ write: ['/a/'], read: ['/b/'] })).to.equal('write');
    expect(forbidden({ write: ['/a/1', '/b/'] })).to.equal('read write');
    expect([forbidden({ all: true }), forbidden({}, 99)]).to.deep.equal(['', '']);
  });

  it('no key is forbidden while access control is off', () => {
    const store = write(storeWithAnn({}, GRANT, set('/a', 'x', { lease: 1 })), {
      op: 'access',
      on: false,
      by: 0,
    });
    expect(hasForbiddenKeys(store, ANN, 1, 'write')).to.equal(false);
  });
});
