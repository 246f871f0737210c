import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { EXPIRY_SLACK_MS } from '../../../server/state/deadlines.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { readStore } from '../../../server/state/queries.ts';
import { Store } from '../../../server/state/store.ts';
import type { LeaseId } from '../../../src/wire/fields.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

const SECOND = 1_000;

/** A store with lease 1 of ten seconds, granted at 0. */
function populatedStore(): Store {
  const store = new Store();
  expect(apply(store, { op: 'grant', ttl: 10, at: 0 })).to.deep.equal({
    ok: true,
    rev: 0,
    lease: 1,
    ttl: 10,
  });
  return store;
}

const set = (key: string, lease?: LeaseId): Command =>
  lease === undefined ? { op: 'set', key, value: '' } : { op: 'set', key, value: '', lease };

function txn(ops: readonly KeyOp[]): Command {
  return { op: 'txn', then: ops };
}

function codeOf(outcome: Outcome): string {
  return outcome.ok ? 'ok' : outcome.error.code;
}

function keysOf(store: Store): string[] {
  return [...store.entries('')].map(([key]) => key);
}

function restored(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(new Store(store))) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}

describe('leases', () => {
  it('a key reports its lease, and is detached from the lease by a set without a lease', () => {
    const store = populatedStore();
    apply(store, set('/a', 1));
    apply(store, set('/b', 1));
    expect(readStore(store, { op: 'get', key: '/a' })).to.include({ lease: 1 });
    const { entries } = readStore(store, { op: 'list', values: true }) as unknown as { entries: object[] };
    expect(entries[0]).to.deep.equal({ key: '/a', value: '', create: 1, mod: 1, version: 1, lease: 1 });
    apply(store, set('/a'));
    expect(readStore(store, { op: 'get', key: '/a' })).to.not.have.property('lease');
    expect(store.leases.keysOf(1, 10)).to.deep.equal(['/b']);
    expect(store.leases.get(1)).to.include({ keys: 1 });
    apply(store, { op: 'remove', key: '/b' });
    expect(store.leases.get(1)).to.include({ keys: 0 });
  });

  it('a write with an unknown lease is rejected', () => {
    const store = populatedStore();
    const outcome = apply(store, set('/a', 2));
    expect(codeOf(outcome)).to.equal('LEASE_NOT_FOUND');
    if (!outcome.ok) expect(outcome.error).to.include({ lease: 2, definite: true });
    for (const op of ['renew', 'revoke'] as const) {
      expect(codeOf(apply(store, { op, lease: 2, at: 0 }))).to.equal('LEASE_NOT_FOUND');
    }
    expect(store.rev).to.equal(0);
  });

  it('generated lease ids skip those that clients have chosen', () => {
    const store = populatedStore();
    for (const lease of [2, 3, '9223372036854775807']) apply(store, { op: 'grant', ttl: 10, lease, at: 0 });
    const count = { op: 'add', key: '/a', by: 1, ttl: 5 } as const;
    const failingTxn = txn([count, { op: 'get', key: '/a' }, { ...count, key: '/b', if: [{ mod: 7 }] }]);
    expect(codeOf(apply(store, failingTxn))).to.equal('CONFLICT');
    expect([...store.leases.entries(0)].map(({ id }) => id)).to.deep.equal([1, 2, 3, '9223372036854775807']);
    expect(apply(store, { op: 'grant', ttl: 10, at: 0 })).to.include({ lease: 4 });
  });

  it('a 63-bit lease id is restored exactly', () => {
    const store = populatedStore();
    apply(store, { op: 'upgrade', level: 5, version: '0.3.0' });
    const lease = '9223372036854775807';
    apply(store, { op: 'grant', ttl: 10, lease, at: 0 });
    for (const id of [1, lease]) apply(store, set(`/${id}`, id));
    const copy = restored(store);
    expect(copy.hash).to.equal(store.hash);
    expect(copy.get(`/${lease}`)).to.include({ lease });
    expect(apply(copy, { op: 'time', at: 11_000 })).to.deep.equal(apply(store, { op: 'time', at: 11_000 }));
    expect([copy.size, copy.hash]).to.deep.equal([0, store.hash]);
  });

  it('revoking a lease removes its keys in one revision', () => {
    const store = populatedStore();
    for (const key of ['/b', '/a', '/c']) apply(store, set(key, 1));
    apply(store, set('/kept'));
    expect(apply(store, { op: 'revoke', lease: 1 })).to.deep.equal({
      ...{ ok: true, rev: 5, lease: 1, ttl: 10, removed: 3 },
    });
    expect(keysOf(store)).to.deep.equal(['/kept']);
    const events = store.history.at(5)?.map(({ key, entry, prev }) => [key, entry, prev?.lease]);
    expect(events).to.deep.equal(['/a', '/b', '/c'].map(key => [key, undefined, 1]));
    expect(store.leases.size).to.equal(0);
    expect(store.leases.nextExpiry).to.equal(undefined);
  });

  it('revoking a lease without keys does not advance the revision', () => {
    const store = populatedStore();
    expect(apply(store, { op: 'revoke', lease: 1 })).to.include({ rev: 0, removed: 0 });
  });

  it('a lease expires only when an entry in the log says that its TTL has elapsed', () => {
    const store = populatedStore();
    apply(store, set('/a', 1));
    apply(store, { op: 'time', at: 10 * SECOND + EXPIRY_SLACK_MS - 1 });
    expect(keysOf(store)).to.deep.equal(['/a']);
    apply(store, { op: 'time', at: 10 * SECOND + EXPIRY_SLACK_MS });
    expect(keysOf(store)).to.deep.equal([]);
    expect(store.rev).to.equal(2);
    expect(codeOf(apply(store, { op: 'renew', lease: 1, at: 11 * SECOND }))).to.equal('LEASE_NOT_FOUND');
  });

  it('renewing a lease restarts its TTL', () => {
    const store = populatedStore();
    apply(store, set('/a', 1));
    expect(apply(store, { op: 'renew', lease: 1, at: 8 * SECOND })).to.deep.equal({
      ...{ ok: true, rev: 1, lease: 1, ttl: 10 },
    });
    apply(store, { op: 'time', at: 18 * SECOND });
    expect(keysOf(store)).to.deep.equal(['/a']);
    apply(store, { op: 'time', at: 18 * SECOND + EXPIRY_SLACK_MS });
    expect(keysOf(store)).to.deep.equal([]);
  });

  it('a lease past its TTL can be renewed until a log entry expires it', () => {
    const store = populatedStore();
    apply(store, { op: 'session', at: 30 * SECOND });
    expect(codeOf(apply(store, { op: 'renew', lease: 1, at: 30 * SECOND }))).to.equal('ok');
  });

  it('cluster time never goes backwards, so an old timestamp does not shorten a lease', () => {
    const store = populatedStore();
    apply(store, { op: 'time', at: 5 * SECOND });
    apply(store, { op: 'time', at: 3 * SECOND });
    apply(store, { op: 'grant', ttl: 10, at: 2 * SECOND });
    expect([store.time, store.leases.get(2)?.deadline]).to.deep.equal([5 * SECOND, 15 * SECOND]);
  });

  it('leases that expire together are removed in deadline order, each in its own revision', () => {
    const store = populatedStore();
    apply(store, { op: 'grant', ttl: 5, at: 0 });
    apply(store, set('/ten', 1));
    apply(store, set('/five', 2));
    apply(store, { op: 'time', at: 60 * SECOND });
    expect(store.rev).to.equal(4);
    expect(store.history.at(3)?.[0]?.key).to.equal('/five');
    expect(store.history.at(4)?.[0]?.key).to.equal('/ten');
  });

  it('a time entry with a limit expires one batch of leases with all their keys, and the next entry continues', () => {
    const store = populatedStore();
    for (let lease = 2; lease <= 10; lease += 1) apply(store, { op: 'grant', ttl: 10, at: lease });
    for (let key = 0; key < 5; key += 1) apply(store, set(`/first/${key}`, 1));
    apply(store, set('/second', 2));
    apply(store, { op: 'session', ttl: 1, at: SECOND });
    const batch = { op: 'time', at: 60 * SECOND, most: 4 } as const;
    const remaining = [1, 2, 3].map(() => {
      apply(store, batch);
      return [store.leases.size, store.size, store.sessions.size];
    });
    expect(remaining).to.deep.equal([
      [9, 1, 1],
      [6, 0, 1],
      [2, 0, 1],
    ]);
    expect(codeOf(apply(store, { op: 'renew', lease: 9, at: 60 * SECOND })), 'until its turn').to.equal('ok');
    apply(store, batch);
    expect([store.leases.size, store.sessions.size, store.rev]).to.deep.equal([1, 0, 8]);
  });

  it('`leases` lists the remaining seconds of each lease, page by page', () => {
    const store = populatedStore();
    for (let ttl = 1; ttl <= 4; ttl += 1) apply(store, { op: 'grant', ttl, at: 500 });
    apply(store, set('/a', 1));
    expect(readStore(store, { op: 'leases', limit: 2 })).to.deep.equal({
      ok: true,
      rev: 1,
      leases: [
        { lease: 1, ttl: 10, left: 10, keys: 1 },
        { lease: 2, ttl: 1, left: 1, keys: 0 },
      ],
      next: 3,
    });
    expect(readStore(store, { op: 'leases', from: 3 }))
      .to.deep.include({ next: null })
      .and.property('leases')
      .length(3);
  });

  long.unless(IS_MUTATION_RUN)('a node restored from a snapshot has the same leases, after any history', () =>
    withSeed(random => {
      for (let round = 0; round < 40; round += 1) {
        let [first, other] = [new Store(), new Store()];
        let timeMs = 0;
        for (let step = 0; step < 150; step += 1) {
          timeMs += random.below(2 * SECOND);
          const lease = 1 + random.below(6);
          const key = random.pick(['/a', '/b', '/\uff5e', '/\u{1f600}', '/c']);
          const command = random.pick<Command>([
            { op: 'grant', ttl: 1 + random.below(10), at: timeMs },
            { op: 'renew', lease, at: timeMs },
            { op: 'revoke', lease },
            { op: 'time', at: timeMs },
            { op: 'set', key, value: '', lease },
            { op: 'set', key, value: '', lease },
            { op: 'set', key, value: '' },
            { op: 'remove', prefix: key },
            txn([
              { op: 'set', key, value: '', lease },
              { op: 'set', key: '/a', value: '', lease: 3 },
            ]),
          ]);
          expect(apply(first, command)).to.deep.equal(apply(other, structuredClone(command)));
          expect(first.hash).to.equal(other.hash);
          if (random.chance(0.1)) other = restored(other);
          if (random.chance(0.05)) first = new Store(first);
        }
        expect([...first.entries('')]).to.deep.equal([...other.entries('')]);
        const attached = [...first.entries('')].filter(([, entry]) => entry.lease !== undefined);
        for (const [key, { lease = 0 }] of attached)
          expect(first.leases.keysOf(lease, 1_000)).to.include(key);
        const counts = [...first.leases.entries(0)].reduce((sum, { keys }) => sum + keys, 0);
        expect(counts).to.equal(attached.length);
      }
    }),
  );
});
