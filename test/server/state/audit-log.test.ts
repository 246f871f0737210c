import { expect } from 'chai';
import type { AccessRequest } from '../../../server/state/access.ts';
import { AccessLog } from '../../../server/state/access-log.ts';
import { UNATTRIBUTED } from '../../../server/state/history.ts';
import type { Store } from '../../../server/state/store.ts';
import { fill, read, set, storeAfter, txn } from './stores.ts';

const withChange = (log: AccessLog, request: object, rev = 1) =>
  log.withAccessChange(request as AccessRequest, rev, UNATTRIBUTED);

describe('the audit log of permission changes', () => {
  const cases: [request: object, name: string | undefined, about: string | undefined][] = [
    [
      { op: 'set-user', user: 'u', hash: 'h', roles: ['a', 'b'], all: true },
      'u',
      'a new password, roles a,b, all',
    ],
    [{ op: 'set-user', user: 'u', roles: [], all: false }, 'u', undefined],
    [{ op: 'set-user', user: 'u', read: ['/a'] }, 'u', undefined],
    [{ op: 'set-role', role: 'r', read: ['', '/a'], write: [], backup: true }, 'r', "read '',/a, backup"],
    [
      { op: 'set-role', role: 'r', write: ['/b'], cluster: true, limits: { keys: 5 } },
      'r',
      'write /b, cluster, max-keys 5',
    ],
    [{ op: 'remove-role', role: 'r' }, 'r', undefined],
    [{ op: 'access', on: true }, undefined, 'on'],
    [{ op: 'access', on: false }, undefined, 'off'],
  ];
  for (const [request, name, description] of cases) {
    it(`${JSON.stringify(request)} is recorded as ${description ?? 'granting nothing'}`, () => {
      expect(withChange(new AccessLog(), request).rights[0]).to.include({ name, about: description });
    });
  }

  it('the audit log keeps the latest 1,000 records, or fewer if they are large', () => {
    const retentionOf = (description: string | undefined) => {
      const notes = Array.from(
        { length: 1_200 },
        (_, rev) => ({ ...UNATTRIBUTED, rev, op: 'access', name: 'n', about: description }) as const,
      );
      return withChange(new AccessLog(notes), { op: 'remove-user', user: 'u' }).rights.length;
    };
    // Of the 480,000-byte budget, each record is charged 256 bytes plus 6 per character of its description.
    expect([retentionOf(undefined), retentionOf('x'.repeat(124))]).to.deep.equal([1_000, 480]);
  });

  it('a user’s rejected logins are merged into one record for a minute after the first', () => {
    const attempts: [user: string, date: number | undefined][] = [
      ['ann', 1_000_000],
      ['', 1_000_001],
      ['ann', 1_059_999],
      ['ann', 1_060_000],
      ['ann', 1_060_001],
      ['ann', undefined],
      ['ann', 1_060_002],
    ];
    const log = attempts.reduce(
      (before, [user, date], index) => before.withFailedLogins([[user, 2, `host${index}`]], index, date),
      new AccessLog(),
    );
    expect(log.logins.map(({ name, count, address }) => `${name} ${count} ${address}`)).to.deep.equal([
      'ann 4 host2',
      'undefined 2 host1',
      'ann 4 host4',
      'ann 2 host5',
      'ann 2 host6',
    ]);
  });

  it('audit records are ordered by revision and date, and their revisions are rebased on restore', () => {
    const recordAt = (rev: number, date: number) =>
      ({ rev, date, user: undefined, op: 'auth', name: 'n' }) as const;
    const log = new AccessLog(
      [recordAt(1, 50), recordAt(2, 20)],
      [recordAt(1, 40), recordAt(1, 60), recordAt(3, 10)],
    );
    expect(log.rebase(100).records).to.deep.equal([
      recordAt(101, 40),
      recordAt(101, 50),
      recordAt(101, 60),
      recordAt(102, 20),
      recordAt(103, 10),
    ]);
  });
});

describe('pagination of changes', () => {
  const EPOCH = Date.UTC(2026, 0, 1);
  const atSecond = (second: number) => ({ at: second * 1_000, epoch: EPOCH });
  const rejected = (user: string, second: number) => ({
    op: 'refused',
    logins: [[user, 1, 'host']],
    ...atSecond(second),
  });

  /** Revisions 1, 3 and 4 change keys, revision 2 changes a role, and logins are rejected in between. */
  const auditedStore = () =>
    storeAfter(
      set('/a', 'x', atSecond(1)),
      rejected('ann', 2),
      rejected('bob', 3),
      { op: 'set-role', role: 'r', ...atSecond(4) },
      { ...txn(set('/b'), set('/c')), ...atSecond(5) },
      rejected('cat', 6),
      set('/d', 'x', atSecond(7)),
    );

  /** Each page as the keys and names in it, followed by its cursor. */
  function pagesOf(store: Store, query: object): string[] {
    const pages: string[] = [];
    for (let after: string | null | undefined; after !== null;) {
      const { changes, next } = read(store, { op: 'changes', ...query, after });
      pages.push(
        [...changes.map(({ key, name }: Record<string, string>) => key ?? name), next].join(' ').trim(),
      );
      after = next;
    }
    return pages;
  }

  it('audit records follow the events of their revision, and a page can start at any of them', () => {
    expect(pagesOf(auditedStore(), {})).to.deep.equal(['/a ann bob r /b /c cat /d']);
    expect(pagesOf(auditedStore(), { limit: 1 })).to.deep.equal([
      '/a 1.1000000000',
      'ann 1.1000000001',
      'bob 2.1000000000',
      'r 3.0',
      '/b 3.1',
      '/c 3.1000000000',
      'cat 4.0',
      '/d',
    ]);
  });

  it('audit records before the requested revision or time are left out', () => {
    expect(pagesOf(auditedStore(), { from: 2 })).to.deep.equal(['r /b /c cat /d']);
    expect(pagesOf(auditedStore(), { since: new Date(EPOCH + 3_000).toISOString() })).to.deep.equal([
      'bob r /b /c cat /d',
    ]);
  });

  it('a page stays within the maximum line length, but has at least one change', () => {
    const store = storeAfter(
      ...['/a', '/b', '/c'].map(key => set(key, 'x'.repeat(400_000))),
      set('/c', 'y'.repeat(900_000)),
    );
    expect(pagesOf(store, {})).to.deep.equal(['/a /b 3.0', '/c 4.0', '/c']);
  });

  it('a page examines at most 32,768 events, even if none matches', () => {
    const store = storeAfter();
    store.history.add(Array(32_770).fill({ key: '/other', entry: undefined, prev: undefined }), 0, 0);
    expect(pagesOf(store, { key: '/a' })).to.deep.equal(['1.32768', '']);
  });

  it('an event omits its lease, time and user fields when they have no value', () => {
    const store = fill(storeAfter({ op: 'grant', ttl: 5, at: 0 }, set('/a')), 1, 'x', 1);
    const event = { type: 'set', value: 'x', version: 1, prev: null };
    expect(read(store, { op: 'changes' }).changes).to.deep.equal([
      { ...event, rev: 1, key: '/a', create: 1, mod: 1 },
      { ...event, rev: 2, key: '/00000', create: 2, mod: 2, lease: 1 },
    ]);
  });
});
