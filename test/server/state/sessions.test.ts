import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { EXPIRY_SLACK_MS } from '../../../server/state/deadlines.ts';
import { DEFAULT_HISTORY } from '../../../server/state/history.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

const SECOND = 1_000;
const TTL_SECONDS = 60;

/** A store with a session of a minute, opened at 0. */
function populatedStore(): Store {
  const store = new Store();
  expect(apply(store, { op: 'session', ttl: TTL_SECONDS, at: 0 })).to.deep.equal({
    ok: true,
    rev: 0,
    session: 1,
    ttl: TTL_SECONDS,
  });
  return store;
}

function set(seq: number, extraFields: object = {}): Command {
  return { op: 'set', key: '/a', value: String(seq), session: 1, seq, at: 0, ...extraFields };
}

function codeOf(outcome: Outcome): string {
  return outcome.ok ? 'ok' : outcome.error.code;
}

/** The same state, as a node that was restored from a snapshot has it. */
function restored(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(new Store(store))) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}

describe('sessions', () => {
  it('a session lasts an hour after its last use by default, and has a unique id', () => {
    const store = populatedStore();
    expect(apply(store, { op: 'session', at: 5 })).to.deep.equal({
      ok: true,
      rev: 0,
      session: 2,
      ttl: 3_600,
    });
  });

  long.unless(IS_MUTATION_RUN)(
    'a temporary rejection is not cached, so a retry of the write can succeed',
    () => {
      const store = populatedStore();
      while (apply(store, { op: 'session', ttl: 1, at: 0 }).ok) {
        // until the store reaches its session limit
      }
      const another: Command = { op: 'session', session: 1, seq: 1, at: 0 };
      const rejected = apply(store, another);
      expect(rejected)
        .to.have.property('error')
        .that.includes({ code: 'BUSY', definite: true, limit: 100_000 });
      expect(codeOf(apply(store, another))).to.equal('BUSY');
      apply(store, { op: 'time', at: 30 * SECOND });
      const done = apply(store, another);
      expect(done.ok).to.equal(true);
      expect(apply(store, another)).to.deep.equal(done);
    },
  );

  it('a retried write is applied once, and gets the first result again', () => {
    const store = populatedStore();
    const first = apply(store, set(1, { prev: true }));
    apply(store, { op: 'set', key: '/a', value: 'another' });
    for (let time = 0; time < 3; time += 1) {
      expect(apply(store, set(1, { prev: true, at: time }))).to.deep.equal(first);
    }
    expect([store.rev, store.get('/a')?.value]).to.deep.equal([2, 'another']);
  });

  it('a retried write is recognised whatever the order of its fields', () => {
    const store = populatedStore();
    const first = apply(store, set(1, { if: [{ absent: true, mod: 0 }], prev: true }));
    const retry = {
      at: 3,
      seq: 1,
      prev: true,
      if: [{ mod: 0, absent: true }],
      session: 1,
      value: '1',
      key: '/a',
    };
    expect(apply(store, { ...retry, op: 'set' } as Command)).to.deep.equal(first);
  });

  it('a different write with a used sequence number is rejected', () => {
    const store = populatedStore();
    apply(store, set(1));
    for (const other of [
      set(1, { value: '2' }),
      set(1, { key: '/b' }),
      set(1, { prev: true }),
      set(1, { if: [{ mod: 1 }] }),
      { op: 'remove', key: '/a', session: 1, seq: 1, at: 0 } as const,
    ]) {
      const outcome = apply(store, other);
      expect(codeOf(outcome), JSON.stringify(other)).to.equal('BAD_REQUEST');
      if (!outcome.ok) expect(outcome.error).to.include({ definite: true, field: 'seq' });
    }
    expect([store.rev, store.get('/a')?.value]).to.deep.equal([1, '1']);
  });

  it('a CONFLICT result is cached, so a retry of the write is not applied either', () => {
    const store = populatedStore();
    const conflicting = set(1, { if: [{ exists: true }] });
    const first = apply(store, conflicting);
    expect(codeOf(first)).to.equal('CONFLICT');
    apply(store, { op: 'set', key: '/a', value: 'there' });
    expect(apply(store, conflicting)).to.deep.equal(first);
    expect(store.get('/a')?.value).to.equal('there');
  });

  it('sessions cover every kind of write', () => {
    const store = populatedStore();
    const commands: Command[] = [
      { op: 'txn', then: [{ op: 'set', key: '/t', value: '' }], session: 1, seq: 1, at: 0 },
      { op: 'grant', ttl: 5, session: 1, seq: 2, at: 0 },
      { op: 'renew', lease: 1, session: 1, seq: 3, at: 0 },
      { op: 'revoke', lease: 1, session: 1, seq: 4, at: 0 },
      { op: 'session', ttl: 7, session: 1, seq: 5, at: 0 },
      { op: 'remove', prefix: '/', session: 1, seq: 6, at: 0 },
    ];
    const first = commands.map(command => apply(store, command));
    expect(first.map(codeOf)).to.deep.equal(commands.map(() => 'ok'));
    const { rev } = store;
    expect(commands.map(command => apply(store, command))).to.deep.equal(first);
    expect([store.rev, store.leases.lastId, store.sessions.lastId]).to.deep.equal([rev, 1, 2]);
  });

  it('a session accepts sequence numbers in any order, and retains the latest 1,024 results', () => {
    const store = populatedStore();
    for (const seq of [5, 3, 4, 1, 2]) expect(codeOf(apply(store, set(seq)))).to.equal('ok');
    for (let seq = 6; seq <= 1_024; seq += 1) apply(store, set(seq));
    expect(apply(store, set(1))).to.include({ mod: 4 });
    const { rev } = store;
    apply(store, set(2_000));
    const evictedOutcome = apply(store, set(1));
    expect(codeOf(evictedOutcome)).to.equal('SESSION_EXPIRED');
    expect(apply(store, set(2))).to.include({ mod: 5 });
    // A late write in a gap between the retained sequence numbers cannot have been applied yet.
    expect(codeOf(apply(store, set(1_500)))).to.equal('ok');
    expect(codeOf(apply(store, set(2)))).to.equal('SESSION_EXPIRED');
    expect(store.rev).to.equal(rev + 2);
  });

  long.unless(IS_MUTATION_RUN)(
    'large results are evicted, but their writes are still not applied again',
    () => {
      const store = populatedStore();
      apply(store, { op: 'set', key: '/a', value: 'x'.repeat(500_000) });
      const largeWrite = (seq: number) => set(seq, { value: 'x'.repeat(500_000), prev: true });
      for (let seq = 2; seq <= 40; seq += 1) expect(codeOf(apply(store, largeWrite(seq)))).to.equal('ok');
      expect(store.sessions.get(1)?.characters).to.be.lessThan(9_000_000);
      expect(codeOf(apply(store, largeWrite(40)))).to.equal('ok');
      for (const target of [store, restored(store)]) {
        const retried = apply(target, largeWrite(2));
        expect(retried.ok ? undefined : retried.error).to.include({
          ...{ code: 'SESSION_EXPIRED', definite: false, retry: false, done: true, rev: 2 },
        });
        expect(target.rev).to.equal(40);
      }
      // A late write with a lower sequence number is still a first attempt.
      expect(codeOf(apply(store, largeWrite(1)))).to.equal('ok');
      expect(store.rev).to.equal(41);
      expect(store.sessions.get(1)?.floor).to.equal(0);
      // A copy retains the same results, whatever their sizes and order of arrival.
      for (const seq of [60, 50, 70, 45, 65]) {
        apply(store, { op: 'set', key: '/a', value: 'y'.repeat(seq * 7_001) });
        apply(store, largeWrite(seq));
      }
      expect(restored(store).hash).to.equal(store.hash);
    },
  );

  it('a session evicts the results that its client has acknowledged, and still rejects retries of those writes', () => {
    const store = populatedStore();
    const empty = store.memory.sessions;
    for (let seq = 1; seq <= 100; seq += 1) apply(store, set(seq));
    const { sessions: full } = store.memory;
    const first = apply(store, set(101, { answered: 98 }));
    expect(store.sessions.get(1)?.results.map(({ seq }) => seq)).to.deep.equal([99, 100, 101]);
    expect(store.memory.sessions - empty).to.be.lessThan((full - empty) / 20);
    expect(apply(store, set(101)), 'the same change, whatever it says').to.deep.equal(first);
    expect(codeOf(apply(store, set(99, { answered: 98 })))).to.equal('ok');
    expect(codeOf(apply(store, set(98)))).to.equal('SESSION_EXPIRED');
    expect([store.rev, restored(store).hash]).to.deep.equal([101, store.hash]);
  });

  it('a write in an unknown session is rejected', () => {
    const store = populatedStore();
    expect(codeOf(apply(store, set(1, { session: 2 })))).to.equal('SESSION_EXPIRED');
    expect(store.rev).to.equal(0);
  });

  it('a session expires only when an entry in the log says that its TTL has elapsed', () => {
    const store = populatedStore();
    apply(store, set(1, { at: 50 * SECOND }));
    const end = 50 * SECOND + TTL_SECONDS * SECOND + EXPIRY_SLACK_MS;
    apply(store, { op: 'time', at: end - 1 });
    expect(store.sessions.size).to.equal(1);
    apply(store, { op: 'time', at: end });
    expect(store.sessions.size).to.equal(0);
    const outcome = apply(store, set(1, { at: end }));
    expect(codeOf(outcome)).to.equal('SESSION_EXPIRED');
    expect(store.rev).to.equal(1);
    expect([...serializeStore(store)].filter(record => 'result' in Object(record))).to.deep.equal([]);
    expect(apply(store, { op: 'session', at: end })).to.include({ session: 2 });
  });

  it('a retried write keeps its session alive', () => {
    const store = populatedStore();
    apply(store, set(1));
    apply(store, set(1, { at: 40 * SECOND }));
    apply(store, { op: 'time', at: 90 * SECOND });
    expect(store.sessions.size).to.equal(1);
  });

  it('the state hash of a store with sessions is stable across versions', () => {
    const store = populatedStore();
    apply(store, { op: 'grant', ttl: TTL_SECONDS, at: 0 });
    apply(store, set(1, { lease: 1 }));
    apply(store, set(2, { prev: true }));
    apply(store, { op: 'remove', key: '/a', session: 1, seq: 3, at: 0 });
    apply(store, set(5));
    const list = { op: 'list', prefix: '/', values: true } as const;
    const leased = { op: 'set', key: '/b', value: 'é', lease: 1 } as const;
    apply(store, { op: 'txn', then: [leased, list], session: 1, seq: 4, at: SECOND });
    expect(store.hash).to.equal('f07e2da350a11c8f-5');
    expect(restored(store).hash).to.equal(store.hash);
  });

  long.unless(IS_MUTATION_RUN)('copies of a store have independent sessions', () =>
    withSeed(random => {
      const stores = [populatedStore()];
      for (let round = 0; round < 200; round += 1) {
        const images = stores.map(store => [...serializeStore(store)]);
        const storeIndex = random.below(stores.length);
        const store = stores[storeIndex] as Store;
        const seq = 1 + random.below(2_000);
        for (let extra = random.below(3); extra >= 0; extra -= 1) apply(store, set(seq + extra));
        for (const [index, image] of images.entries())
          if (index !== storeIndex) expect([...serializeStore(stores[index] as Store)]).to.deep.equal(image);
        if (random.chance(0.1) && stores.length < 6) stores.push(new Store(store));
      }
    }),
  );

  long.unless(IS_MUTATION_RUN)('the state hash does not depend on how often it was read, or on copies', () =>
    withSeed(random => {
      const full = populatedStore();
      for (let seq = 1; seq <= 1_024; seq += 1) apply(full, set(seq));
      const stores = [full];
      let seq = 1_024;
      for (let step = 0; step < 2_000; step += 1) {
        const store = random.pick(stores);
        if (random.chance(0.9)) seq += 1;
        // At first each result evicts the oldest. Later the client acknowledges those that it has received.
        const ackField = step < 1_000 ? {} : { answered: seq - 1 - random.below(50) };
        apply(store, set(seq, { ...ackField, at: step }));
        if (random.chance(0.01)) expect(store.hash).to.equal(restored(store).hash);
        if (random.chance(0.01) && stores.length < 4) stores.push(new Store(store));
      }
      for (const store of stores) expect(store.hash).to.equal(restored(store).hash);
    }),
  );

  long.unless(IS_MUTATION_RUN)(
    'an acknowledged write retains no memory for its long strings, even if the state hash is never read',
    () => {
      setFlagsFromString('--expose-gc');
      const heap = () => {
        (runInNewContext('gc') as () => void)();
        return process.memoryUsage().heapUsed;
      };
      const store = new Store(undefined, { ...DEFAULT_HISTORY, characters: 0 });
      apply(store, { op: 'session', ttl: TTL_SECONDS, at: 0 });
      const before = heap();
      for (let seq = 1; seq <= 200; seq += 1) {
        const value = Buffer.alloc(400_000, `${seq} `).toString('latin1');
        const extraFields = seq % 2 === 0 ? { if: [{ value }] } : { value, prev: true };
        apply(store, set(seq, { ...extraFields, answered: seq - 1 }));
      }
      expect(heap() - before).to.be.below(20_000_000);
    },
  );

  long.unless(IS_MUTATION_RUN)(
    'a node restored from a snapshot has the same sessions, after any history',
    () =>
      withSeed(random => {
        for (let round = 0; round < 40; round += 1) {
          let [first, other] = [new Store(), new Store()];
          let index = 0;
          for (let step = 0; step < 120; step += 1) {
            index += random.below(3 * SECOND);
            const session = 1 + random.below(4);
            const seq = 1 + random.below(20);
            const ackField = seq > 1 && random.chance(0.2) ? { answered: 1 + random.below(seq - 1) } : {};
            const command = random.pick<Command>([
              { op: 'session', ttl: 1 + random.below(20), at: index },
              { op: 'time', at: index },
              { op: 'set', key: '/a', value: String(random.below(2)), session, seq, ...ackField, at: index },
              { op: 'remove', key: '/a', session, seq, at: index },
            ]);
            expect(apply(first, command)).to.deep.equal(apply(other, structuredClone(command)));
            expect(first.hash).to.equal(other.hash);
            expect(first.bytes).to.equal(other.bytes);
            if (random.chance(0.1)) other = restored(other);
            if (random.chance(0.05)) first = new Store(first);
          }
          expect([...serializeStore(first)]).to.deep.equal([...serializeStore(other)]);
        }
      }),
  );
});
