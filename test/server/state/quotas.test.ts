import { expect } from 'chai';
import { RateLimiter } from '../../../server/net/request-rates.ts';
import {
  type Command,
  loginField,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
} from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import type { RoleLimits } from '../../../src/wire/fields.ts';
import { OPS, type Request } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

/**
 * A store with access control, a user with all permissions, and two users who may write all keys. `noisy` has quotas.
 */
class StoreWithQuotas {
  store = new Store();

  constructor(limits: RoleLimits = {}, level = MAX_FEATURE_LEVEL) {
    for (const command of [
      { op: 'upgrade', level, version: '' },
      { op: 'set-role', role: 'writer', write: [''] },
      { op: 'set-role', role: 'limited', limits },
      { op: 'set-user', user: 'root', hash: 'root', all: true },
      { op: 'set-user', user: 'noisy', hash: 'noisy', roles: ['writer', 'limited'] },
      { op: 'set-user', user: 'calm', hash: 'calm', roles: ['writer'] },
      { op: 'access', on: true },
    ])
      expect(apply(this.store, command as Command), JSON.stringify(command)).to.include({ ok: true });
  }

  as(user: string, command: object): Outcome {
    const login = this.store.access.user(user)?.login;
    const { op } = command as Command;
    return apply(this.store, { ...(command as Command), [loginField(op)]: login } as Command);
  }

  /** The outcome of a command: `ok`, or the code and the resource whose quota is reached. */
  summaryAs(user: string, command: object): string {
    const outcome = this.as(user, command);
    if (outcome.ok) return 'ok';
    return [outcome.error.code, outcome.error.resource].filter(Boolean).join(' ');
  }

  set(user: string, key: string, value = 'x'): string {
    return this.summaryAs(user, { op: 'set', key, value });
  }

  holds(user: string): object {
    return { ...this.store.quotaUsage.forUser(this.store.access.user(user)?.id) };
  }
}

const KEY_QUOTA_ERROR = 'LIMIT_REACHED keys';

describe('the quotas of a role', () => {
  it('a user who reaches a quota gets an error that names the quota, and other users can still write', () => {
    const fixture = new StoreWithQuotas({ keys: 2 });
    expect([1, 2].map(key => fixture.set('noisy', `/noisy/${key}`))).to.deep.equal(['ok', 'ok']);
    const { hash } = fixture.store;
    const rejected = fixture.as('noisy', { op: 'set', key: '/noisy/3', value: 'x' });
    if (rejected.ok) throw new Error('expected a rejection');
    const { message, ...error } = rejected.error;
    expect(error).to.deep.equal({
      ...{ code: 'LIMIT_REACHED', definite: true, retry: false },
      ...{ user: 'noisy', role: 'limited', resource: 'keys', limit: 2 },
    });
    expect(message)
      .to.include('role limited limits noisy to 2 keys')
      .and.include('raftline role set limited --max-keys');
    expect(fixture.store.hash, 'nothing is changed').to.equal(hash);
    for (const user of ['calm', 'root']) expect(fixture.set(user, `/${user}`)).to.equal('ok');
  });

  it('a user at a quota can still remove keys and overwrite existing ones', () => {
    const fixture = new StoreWithQuotas({ keys: 2, bytes: 20 });
    for (const key of ['/a', '/b']) fixture.set('noisy', key, '12345678');
    expect(fixture.set('noisy', '/a', '87654321')).to.equal('ok');
    expect(fixture.set('noisy', '/a', '123456789')).to.equal('LIMIT_REACHED bytes');
    expect(fixture.summaryAs('noisy', { op: 'add', key: '/c', by: 1 })).to.equal(KEY_QUOTA_ERROR);
    expect(fixture.summaryAs('noisy', { op: 'remove', prefix: '/a' })).to.equal('ok');
    expect(fixture.summaryAs('noisy', { op: 'add', key: '/c', by: 1 })).to.equal('ok');
  });

  it('a user’s byte usage is the UTF-8 size of their keys and values', () => {
    const fixture = new StoreWithQuotas({ bytes: 12 });
    expect(fixture.set('noisy', '/ä', '€😀')).to.equal('ok');
    expect(fixture.holds('noisy')).to.deep.equal({ keys: 1, bytes: 10, leases: 0, sessions: 0 });
    expect(fixture.set('noisy', '/ä', '😀€€'), 'one character more, and three bytes').to.equal(
      'LIMIT_REACHED bytes',
    );
    expect(fixture.set('noisy', '/ä', 'abc')).to.equal('ok');
    expect(fixture.holds('noisy')).to.deep.equal({ keys: 1, bytes: 6, leases: 0, sessions: 0 });
  });

  it('a key is charged to its last writer, so nobody can use up another user’s quota', () => {
    const fixture = new StoreWithQuotas({ keys: 1 });
    fixture.set('noisy', '/a', 'short');
    fixture.set('calm', '/a', 'much longer than before');
    expect(fixture.holds('noisy')).to.deep.equal({ keys: 0, bytes: 0, leases: 0, sessions: 0 });
    expect(fixture.set('noisy', '/b')).to.equal('ok');
    expect(fixture.set('noisy', '/a'), 'it would be a second key').to.equal(KEY_QUOTA_ERROR);
    expect(fixture.holds('calm')).to.deep.equal({ keys: 1, bytes: 25, leases: 0, sessions: 0 });
  });

  it('a transaction is charged as a whole, and rolled back as a whole', () => {
    const fixture = new StoreWithQuotas({ keys: 1, leases: 1 });
    fixture.set('noisy', '/a');
    const txn = (...ops: object[]) => fixture.summaryAs('noisy', { op: 'txn', then: ops, at: 1_000 });
    const move = [
      { op: 'set', key: '/b', value: 'x' },
      { op: 'remove', key: '/a' },
    ];
    expect(txn(...move)).to.equal('ok');
    const { hash } = fixture.store;
    const before = fixture.holds('noisy');
    expect(txn({ op: 'add', key: '/c', by: 1, ttl: 5 })).to.equal(KEY_QUOTA_ERROR);
    expect(txn(...[1, 2].map(key => ({ op: 'add', key: `/${key}`, by: 1, ttl: 5 })))).to.equal(
      KEY_QUOTA_ERROR,
    );
    expect(fixture.holds('noisy')).to.deep.equal(before);
    expect(fixture.store.hash).to.equal(hash);
  });

  it('a lease and its keys count towards the quota until the lease ends', () => {
    const fixture = new StoreWithQuotas({ keys: 1, leases: 1 });
    const grant = { op: 'grant', ttl: 1, at: 1_000 };
    const granted = fixture.as('noisy', grant);
    expect(fixture.summaryAs('noisy', grant)).to.equal('LIMIT_REACHED leases');
    expect(fixture.summaryAs('calm', grant)).to.equal('ok');
    const { lease } = granted as unknown as { lease: number };
    expect(fixture.summaryAs('noisy', { op: 'set', key: '/a', value: 'x', lease })).to.equal('ok');
    expect(fixture.summaryAs('noisy', { op: 'renew', lease, at: 1_500 })).to.equal('ok');
    apply(fixture.store, { op: 'time', at: 9_000 });
    expect(fixture.holds('noisy')).to.deep.equal({ keys: 0, bytes: 0, leases: 0, sessions: 0 });
    expect(fixture.summaryAs('noisy', { ...grant, at: 9_000 })).to.equal('ok');
    expect(fixture.set('noisy', '/b')).to.equal('ok');
  });

  it('a session counts towards the quota until it ends, and other users can still open sessions', () => {
    const fixture = new StoreWithQuotas({ sessions: 2 });
    const open = { op: 'session', ttl: 1, at: 1_000 };
    const opened = [1, 2, 3].map(() => fixture.summaryAs('noisy', open));
    expect(opened).to.deep.equal(['ok', 'ok', 'LIMIT_REACHED sessions']);
    expect(fixture.summaryAs('calm', open)).to.equal('ok');
    const copy = restored(fixture.store);
    for (const store of [fixture.store, copy]) {
      fixture.store = store;
      expect(fixture.holds('noisy')).to.include({ sessions: 2 });
      apply(store, { op: 'time', at: 9_000 });
      expect(fixture.holds('noisy')).to.include({ sessions: 0 });
      expect(fixture.summaryAs('noisy', { ...open, at: 9_000 })).to.equal('ok');
    }
    rebaseForNewCluster(copy);
    expect(fixture.holds('noisy'), 'a new cluster has no session').to.include({ sessions: 0 });
  });

  it('a new quota counts existing usage, and a lowered quota only forbids growth', () => {
    const fixture = new StoreWithQuotas();
    for (const key of ['/a', '/b', '/c']) fixture.set('noisy', key);
    fixture.as('root', { op: 'set-role', role: 'limited', limits: { keys: 2 } });
    expect(fixture.set('noisy', '/d')).to.equal(KEY_QUOTA_ERROR);
    expect(fixture.set('noisy', '/a', 'another')).to.equal('ok');
    fixture.as('root', { op: 'set-role', role: 'limited', limits: { keys: 0 } });
    expect(fixture.set('noisy', '/d'), 'no limit any more').to.equal('ok');
  });

  it('a role’s permissions and each of its quotas can be changed independently', () => {
    const fixture = new StoreWithQuotas({ keys: 2, leases: 3 });
    const role = () => {
      const login = fixture.store.access.user('root')?.login;
      const { roles } = readStore(fixture.store, { op: 'roles' }, login) as unknown as { roles: object[] };
      return roles[0];
    };
    const set = (fields: object) => fixture.as('root', { op: 'set-role', role: 'limited', ...fields });
    set({ read: ['/app/'] });
    set({ limits: { keys: 5, rate: 7 } });
    const permissions = { role: 'limited', read: ['/app/'], write: [], cluster: false, all: false };
    expect(role()).to.deep.equal({ ...permissions, limits: { keys: 5, leases: 3, rate: 7 } });
    set({ limits: { keys: 0, leases: 0, rate: 0 } });
    expect(role()).to.deep.equal(permissions);
  });

  it('the largest quota among a user’s roles applies, and roles without that quota are ignored', () => {
    const fixture = new StoreWithQuotas({ keys: 1 });
    fixture.as('root', { op: 'set-role', role: 'generous', limits: { keys: 2 } });
    fixture.as('root', { op: 'set-user', user: 'root', roles: ['limited', 'generous'], all: true });
    for (const key of ['/a', '/b']) expect(fixture.set('root', key), key).to.equal('ok');
    const rejected = fixture.as('root', { op: 'set', key: '/c', value: 'x' });
    expect(rejected).to.have.property('error').that.includes({ role: 'generous', limit: 2 });
    fixture.as('root', { op: 'set-user', user: 'root', all: true });
    expect(fixture.set('root', '/c'), 'all permissions, and no role').to.equal('ok');
  });

  it('the keys of a removed user stay, and are charged to nobody', () => {
    const fixture = new StoreWithQuotas({ keys: 1 });
    fixture.set('noisy', '/a');
    fixture.as('root', { op: 'remove-user', user: 'noisy' });
    fixture.as('root', { op: 'set-user', user: 'noisy', hash: 'noisy', roles: ['writer', 'limited'] });
    expect(fixture.set('noisy', '/b')).to.equal('ok');
    expect(fixture.store.get('/a')).to.include({ value: 'x' });
  });

  it('no quota applies while access control is off', () => {
    const fixture = new StoreWithQuotas({ keys: 1 });
    fixture.as('root', { op: 'access', on: false });
    for (const key of ['/a', '/b']) expect(fixture.set('noisy', key), key).to.equal('ok');
    fixture.as('root', { op: 'access', on: true });
    expect(fixture.set('noisy', '/c')).to.equal(KEY_QUOTA_ERROR);
  });

  slow.it('quota usage is the same on every node after a snapshot', () => {
    return withSeed(random => {
      const fixture = new StoreWithQuotas({ keys: 8, bytes: 60, leases: 4 });
      let time = 1_000;
      const key = () => `/${random.below(16)}`;
      const op = () =>
        random.pick([
          { op: 'set', key: key(), value: random.pick(['v', 'é', '😀']).repeat(random.below(5)) },
          { op: 'set', key: key(), value: 'leased', lease: 1 + random.below(8) },
          { op: 'add', key: `/n${key()}`, by: 1, ttl: 3 },
          { op: 'remove', key: key() },
          { op: 'remove', prefix: `/${random.below(2)}` },
        ]);
      for (let step = 0; step < 150; step += 1) {
        time += random.below(300);
        const user = random.pick(['noisy', 'calm']);
        const txn = { op: 'txn', then: [op(), op(), op()] };
        const command = random.pick([
          ...[op(), op(), txn, { op: 'grant', ttl: 2 }],
          { op: 'revoke', lease: 1 + random.below(8) },
        ]);
        fixture.as(user, { ...command, at: time });
        if (random.chance(0.2)) apply(fixture.store, { op: 'time', at: time });
        if (random.chance(0.1)) {
          const copy = restored(fixture.store);
          expect(copy.hash).to.equal(fixture.store.hash);
          const before = ['noisy', 'calm'].map(name => fixture.holds(name));
          // Writes to the copy must not affect the original.
          const previousStore = fixture.store;
          fixture.store = random.chance(0.5) ? copy : new Store(previousStore);
          expect(['noisy', 'calm'].map(name => fixture.holds(name))).to.deep.equal(before);
          apply(previousStore, { op: 'remove', prefix: '' });
          expect(['noisy', 'calm'].map(name => fixture.holds(name))).to.deep.equal(before);
        }
      }
      expect(fixture.holds('noisy')).to.satisfy(
        ({ keys, bytes, leases }: Required<RoleLimits>) => keys <= 8 && bytes <= 60 && leases <= 4,
      );
    });
  });

  it('below the feature level for quotas, set-role limits are unsupported and key ownership is not tracked', () => {
    const { level } = OPS['set-role'].optional.limits;
    const fixture = new StoreWithQuotas({}, level - 1);
    expect(requiredFeatureLevel({ op: 'set-role', role: 'web', limits: { keys: 1 } })).to.equal(level);
    expect(requiredFeatureLevel({ op: 'set-role', role: 'web', limits: { unheardOf: 1 } })).to.be.above(
      MAX_FEATURE_LEVEL,
    );
    fixture.set('noisy', '/a');
    expect(fixture.holds('noisy')).to.deep.equal({ keys: 0, bytes: 0, leases: 0, sessions: 0 });
    const records = [...serializeStore(fixture.store)].filter(Array.isArray);
    expect(records).to.deep.equal([['/a', 'x', 7, 7, 1]]);
  });
});

describe('the per-user rate limit of a node', () => {
  const request = { op: 'get', key: '/a' } as const;

  /** The retry delays of requests at these times, or 0 for those that are accepted. */
  function waitTimes(rate: number, times: readonly number[]): unknown[] {
    const { store } = new StoreWithQuotas({ rate });
    const rates = new RateLimiter();
    const login = store.access.user('noisy')?.login;
    return times.map(now => rates.checkRate(store.access, login, request, now)?.wait ?? 0);
  }

  it('a user’s requests per second are limited, and each rejected request gets its own retry time', () => {
    expect(waitTimes(4, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0])).to.deep.equal([
      ...[0, 0, 0, 0],
      ...[250, 500, 750, 1_000, 1_000, 1_000],
    ]);
  });

  it('a rejected request is accepted at its retry time', () => {
    expect(waitTimes(4, [0, 0, 0, 0, 0, 0, 250, 500])).to.deep.equal([0, 0, 0, 0, 250, 500, 0, 0]);
    expect(waitTimes(2, [0, 0, 0, 60_000, 60_000, 60_000]), 'after a long pause').to.deep.equal([
      ...[0, 0, 500],
      ...[0, 0, 500],
    ]);
  });

  it('node information requests, lease renewals and users without a limit are never rate-limited', () => {
    const { store } = new StoreWithQuotas({ rate: 1 });
    const rates = new RateLimiter();
    const rejections = (user: string, op: 'status' | 'renew' | 'get') =>
      [1, 2, 3].filter(now =>
        rates.checkRate(store.access, store.access.user(user)?.login, { ...request, op } as Request, now),
      ).length;
    expect([rejections('noisy', 'status'), rejections('noisy', 'renew')]).to.deep.equal([0, 0]);
    expect([rejections('calm', 'get'), rejections('root', 'get')]).to.deep.equal([0, 0]);
    expect(rejections('noisy', 'get')).to.equal(2);
  });
});

function restored(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(store)) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}
