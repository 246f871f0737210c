import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import { IS_MUTATION_RUN, long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';

const NOON = Date.UTC(2026, 11, 22, 12);
const SECOND = 1_000;

// biome-ignore lint/suspicious/noExplicitAny: a test says what it expects of each field
type Item = Readonly<Record<string, any>>;
type Query = Readonly<Record<string, unknown>>;

/** A store with a known wall-clock time. Each write is made a second after the previous one. */
class TimedStore {
  readonly store: Store;
  #seconds = 0;

  constructor(bounds?: ConstructorParameters<typeof Store>[1]) {
    this.store = new Store(undefined, bounds);
    apply(this.store, { op: 'upgrade', level: 4, version: '0.3.0' });
  }

  do(...commands: object[]): void {
    for (const command of commands) {
      this.#seconds += 1;
      const outcome = apply(this.store, { ...command, at: this.#seconds * SECOND, epoch: NOON } as Command);
      expect(outcome.ok, JSON.stringify([command, outcome])).to.equal(true);
    }
  }

  page(query: Query = {}, login?: number): Item {
    return readStore(this.store, { op: 'changes', ...query }, login) as unknown as Item;
  }

  /** All pages together. */
  list(query: Query = {}, login?: number): Item[] {
    const items: Item[] = [];
    for (let after: unknown; after !== null;) {
      const page = this.page({ ...query, ...(after !== undefined && { after }) }, login);
      items.push(...page.changes);
      after = page.next;
    }
    return items;
  }
}

const set = (key: string, value = 'x') => ({ op: 'set', key, value });
const revs = (items: readonly Item[]) => items.map(({ rev }) => rev);

describe('the list of changes', () => {
  it('the list includes every key change, removals too, with its time and previous value', () => {
    const timed = new TimedStore();
    timed.do(set('/a/1', 'old'), set('/b'), set('/a/1', 'new'), { op: 'remove', prefix: '/' });
    expect(timed.list({ prefix: '/a/' })).to.deep.equal([
      {
        ...{ rev: 1, time: '2026-12-22T12:00:01.000Z', type: 'set', key: '/a/1', value: 'old' },
        ...{ create: 1, mod: 1, version: 1, prev: null },
      },
      {
        ...{ rev: 3, time: '2026-12-22T12:00:03.000Z', type: 'set', key: '/a/1', value: 'new' },
        ...{ create: 1, mod: 3, version: 2, prev: { value: 'old', create: 1, mod: 1, version: 1 } },
      },
      {
        ...{ rev: 4, time: '2026-12-22T12:00:04.000Z', type: 'remove', key: '/a/1' },
        prev: { value: 'new', create: 1, mod: 3, version: 2 },
      },
    ]);
    expect(revs(timed.list({ key: '/b' }))).to.deep.equal([2, 4]);
  });

  it('the list starts at a time or at a revision, and reports what was compacted', () => {
    const timed = new TimedStore({ revisions: 64, characters: 1_000_000 });
    for (let count = 0; count < 100; count += 1) timed.do(set('/a'));
    const since = (second: number) => new Date(NOON + second * SECOND).toISOString();
    expect(revs(timed.list({ since: since(98) }))).to.deep.equal([98, 99, 100]);
    expect(timed.page({ since: since(98) }).before).to.deep.equal({ rev: 97, time: since(97) });
    expect(timed.list({ since: since(1_000) })).to.deep.equal([]);
    expect(revs(timed.list({ from: 99 }))).to.deep.equal([99, 100]);
    const { oldest, before } = timed.page({ since: since(1) });
    expect([oldest, before]).to.deep.equal([
      { rev: 36, time: since(36) },
      { rev: 36, time: since(36) },
    ]);
  });

  slow.it('pagination returns every change exactly once, at any page size', () => {
    const timed = new TimedStore();
    timed.do(
      { op: 'txn', then: ['/a', '/b', '/c', '/d'].map(key => set(key)) },
      { op: 'set-user', user: 'ann', hash: cheapHash('ann') },
      { op: 'remove', prefix: '/' },
      {
        op: 'refused',
        logins: [
          ['ann', 1, ''],
          ['', 1, ''],
        ],
      },
    );
    const allChanges = timed.list();
    expect(allChanges.map(({ type, key, name }) => `${type} ${key ?? name}`)).to.deep.equal([
      ...['set /a', 'set /b', 'set /c', 'set /d', 'access ann'],
      ...['remove /a', 'remove /b', 'remove /c', 'remove /d', 'access ann', 'access undefined'],
    ]);
    for (const limit of [1, 2, 3, 5])
      expect(timed.list({ limit }), `${limit} a page`).to.deep.equal(allChanges);
    const largeStore = new TimedStore();
    for (let count = 0; count < 5; count += 1) largeStore.do(set('/a', `${count}`.padEnd(400_000)));
    expect(largeStore.page().changes.length).to.be.within(1, 2);
    expect(revs(largeStore.list())).to.deep.equal([1, 2, 3, 4, 5]);
  });

  it('users see changes to keys they may read, and only users with all permissions see permission changes', () => {
    const timed = new TimedStore();
    timed.do(
      { op: 'set-role', role: 'web', read: ['/app/'] },
      { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
      { op: 'set-user', user: 'app', hash: cheapHash('app'), roles: ['web'] },
      { op: 'access', on: true },
    );
    const [root, app] = ['root', 'app'].map(user => timed.store.access.user(user)?.login);
    timed.do({ ...set('/app/a'), by: root });
    expect(timed.page({ prefix: '/' }, app).error.code).to.equal('DENIED');
    expect(timed.page({ prefix: '/app/' }).error.code).to.equal('UNAUTHENTICATED');
    expect(timed.list({ prefix: '/app/' }, app).map(({ type, user }) => [type, user])).to.deep.equal([
      ['set', 'root'],
    ]);
    const visible = timed.list({ prefix: '/app/' }, root);
    expect(visible.slice(0, -1).map(({ op, name, about }) => [op, name, about])).to.deep.equal([
      ['set-role', 'web', 'read /app/'],
      ['set-user', 'root', 'a new password, all'],
      ['set-user', 'app', 'a new password, roles web'],
      ['access', undefined, 'on'],
    ]);
    expect(JSON.stringify(visible)).not.to.include('scrypt');
  });

  long.unless(IS_MUTATION_RUN)(
    'rejected logins of one user within a minute are merged into one record, and many users cannot evict permission changes',
    () => {
      const timed = new TimedStore();
      timed.do({ op: 'set-role', role: 'web' });
      const rejectedLogins = (user: string, count: number) => ({
        op: 'refused',
        logins: [[user, count, '10.0.0.7']],
      });
      timed.do(rejectedLogins('ann', 2), rejectedLogins('bob', 1), rejectedLogins('ann', 3));
      expect(timed.list().slice(1)).to.deep.equal([
        {
          rev: 1,
          time: '2026-12-22T12:00:02.000Z',
          type: 'access',
          op: 'auth',
          name: 'ann',
          address: '10.0.0.7',
          count: 5,
        },
        {
          rev: 1,
          time: '2026-12-22T12:00:03.000Z',
          type: 'access',
          op: 'auth',
          name: 'bob',
          address: '10.0.0.7',
          count: 1,
        },
      ]);
      for (let count = 0; count < 3_000; count += 1) timed.do(rejectedLogins(`user-${count}`, 1));
      const items = timed.list();
      expect(items).to.have.length(1_001);
      expect(items[0]).to.include({ op: 'set-role' });
    },
  );
});
