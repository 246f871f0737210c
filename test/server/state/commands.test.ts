import { expect } from 'chai';
import { type Command, isCommand } from '../../../server/state/command-levels.ts';
import { needsTime, startLongCommand } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import {
  ANN,
  attempt,
  fakeSize,
  fill,
  set,
  storeAfter,
  storeWithAnn,
  txn,
  write,
  yieldsOf,
} from './stores.ts';

const SESSION = { op: 'session', ttl: 60, at: 0 };
const inSession = (seq: number, command: object) => ({ ...command, session: 1, seq });

describe('applying commands', () => {
  it('the first token key in the log stays in effect, and changes neither revision nor hash', () => {
    const store = storeAfter();
    const { hash } = store;
    for (const key of ['first', 'second']) {
      const command = { op: 'token-key', key, at: 0 };
      expect([isCommand(command), attempt(store, command)]).to.deep.equal([true, { ok: true, rev: 0 }]);
    }
    expect(store).to.include({ tokenKey: 'first', hash });
  });

  it('an epoch takes effect only with a timestamp, and stays until the next one', () => {
    const store = storeAfter(set('/a', 'x', { at: 1, epoch: 1_000 }), set('/a', 'x', { at: 2 }));
    expect(write(store, set('/a', 'x', { epoch: 5_000 }))).to.include({ epoch: 1_000, time: 2 });
  });

  it('the expiry of a lease is attributed to nobody, whoever wrote before', () => {
    const store = storeAfter(set('/a', 'x', { ttl: 1, at: 0, epoch: 0, who: 'ann', message: 'why' }));
    write(store, { op: 'time', at: 5_000 });
    expect(store.history.attributionOf(2)).to.deep.equal({ date: 5_000, user: undefined });
  });

  it('a write with a window is timestamped', () => {
    expect(needsTime({ op: 'add', key: '/a', by: 1, window: 5 } as WriteRequest)).to.equal(true);
  });

  it('a transaction is timestamped if any branch of a nested one has a TTL', () => {
    const expiring = set('/a', 'x', { ttl: 5 });
    const isTimestamped = (nested: object) => needsTime(txn(txn(nested)) as WriteRequest);
    expect({
      inThen: isTimestamped(txn(expiring)),
      inElse: isTimestamped({ ...txn(), else: [expiring] }),
      withoutTtl: isTimestamped(txn(set('/a', 'x'))),
    }).to.deep.equal({ inThen: true, inElse: true, withoutTtl: false });
  });

  it('the reply to a set-user says whether the user has a password', () => {
    const store = storeAfter();
    const replies = [{}, { hash: 'h' }, {}].map(fields =>
      attempt(store, { op: 'set-user', user: 'u', ...fields }),
    );
    expect(replies.map(({ password }) => password)).to.deep.equal([false, true, true]);
    expect(attempt(store, { op: 'set-role', role: 'r' })).to.deep.equal({ ok: true, rev: 4 });
  });

  it('a write over a quota also gives up the lease for its TTL', () => {
    const store = storeWithAnn({ write: [''], limits: { bytes: 1 } });
    const { hash } = store;
    expect(attempt(store, set('/a', 'x', { ttl: 5, by: ANN })).error.code).to.equal('LIMIT_REACHED');
    expect(store.hash).to.equal(hash);
  });

  it('a transaction that uses another user’s lease fails with the index of the outermost operation', () => {
    const store = storeWithAnn({ write: [''] }, { op: 'grant', ttl: 5, by: 2 });
    const attach = set('/a', 'x', { lease: 1 });
    for (const command of [txn(set('/b'), attach), { ...txn(), else: [set('/b'), txn(attach)] }])
      expect(attempt(store, { ...command, by: ANN }).error).to.include({ code: 'LEASE_NOT_FOUND', index: 1 });
  });

  it('a cluster has at most 1,000,000 leases, explicit or implicit', () => {
    for (const command of [
      { op: 'grant', ttl: 5 },
      set('/a', 'x', { ttl: 5 }),
      { op: 'add', key: '/n', by: 1, ttl: 5 },
    ]) {
      const store = storeAfter();
      fakeSize(store.leases, 1_000_000);
      expect(attempt(store, command).error).to.include({ code: 'BUSY', limit: 1_000_000 });
      fakeSize(store.leases, 999_999);
      write(store, command);
    }
  });
});

describe('writes in a session', () => {
  it('at the limit of 100,000 sessions, the rejection keeps its own session alive and is not retained', () => {
    const store = storeAfter(SESSION);
    const open = inSession(1, { op: 'session', at: 500 });
    fakeSize(store.sessions, 100_000);
    expect(attempt(store, open).error).to.include({ code: 'BUSY', limit: 100_000 });
    expect(store.sessions.get(1)?.used).to.equal(500);
    fakeSize(store.sessions, 99_999);
    expect(attempt(store, open)).to.include({ session: 2 });
  });

  it('a retry of an acknowledged write keeps its session alive', () => {
    const store = storeAfter(SESSION, inSession(2, set('/a', 'x', { answered: 1 })));
    expect(attempt(store, inSession(1, set('/a', 'x', { at: 500 }))).error.code).to.equal('SESSION_EXPIRED');
    expect(store.sessions.get(1)?.used).to.equal(500);
  });

  it('a write is a retry only if both halves of its fingerprint match', () => {
    const store = storeAfter(SESSION, inSession(1, set('/a')));
    const { high = 0, low = 0 } = store.sessions.get(1)?.resultOf(1)?.fingerprint ?? {};
    const fingerprints = [
      { high, low },
      { high: high ^ 1, low },
      { high, low: low ^ 1 },
    ];
    const replies = fingerprints.map((fingerprint, index) => {
      store.sessions.restoreResult(1, index + 2, { fingerprint, outcome: { ok: true, rev: 1 } });
      return attempt(store, inSession(index + 2, set('/a'))).ok;
    });
    expect(replies).to.deep.equal([true, false, false]);
  });

  it('a large write is fingerprinted at once, and a small one only on demand', () => {
    const [short, long] = ['x'.repeat(2_047), 'x'.repeat(2_048)];
    const isFingerprinted = (command: object) => {
      let wasRead = false;
      const get = () => {
        wasRead = true;
      };
      // Only the fingerprint reads fields that it does not know.
      attempt(
        storeAfter(SESSION),
        Object.defineProperty(inSession(1, command), 'probe', { enumerable: true, get }),
      );
      return wasRead;
    };
    const small = [
      set('/a', short),
      set('/a', 'x', { if: [{ value: short }] }),
      { op: 'add', key: '/a', by: 1 },
      { op: 'remove', key: '/a' },
    ];
    const large = [
      set('/a', long),
      set('/a', 'x', { if: [{ value: long }] }),
      set('/a', 'x', { if: [{ absent: true }, { value: short }] }),
      txn(),
    ];
    expect([...small, ...large].filter(isFingerprinted)).to.deep.equal(large);
  });

  it('a write without a sequence number is applied each time', () => {
    const command = set('/a', 'x', { session: 1 });
    expect(storeAfter(SESSION, command, command, set('/a', 'x', { seq: 1 })).rev).to.equal(3);
  });

  it('a write without a valid login does not touch its session', () => {
    const store = storeWithAnn({}, SESSION);
    expect(attempt(store, inSession(1, set('/a'))).error.code).to.equal('UNAUTHENTICATED');
  });
});

describe('long commands', () => {
  withThresholds({ longCommandItems: 2_048, removalsPerStep: 256 });

  it('a long command is invisible until its last step', () => {
    const store = fill(storeAfter(), 2_048);
    const work = startLongCommand(store, { op: 'remove', prefix: '/' });
    const sizes = new Set<number>();
    while (work?.next().done === false) sizes.add(store.size);
    expect([...sizes, store.size]).to.deep.equal([2_048, 0]);
  });

  it('the ranges of a transaction count together, and single keys do not count', () => {
    const store = fill(storeAfter(), 1_024);
    const isLong = (...ops: object[]) => startLongCommand(store, txn(...ops) as Command) !== undefined;
    const [all, allButOne] = ['/', '/00001'].map(key => ({ op: 'remove', key, to: '0' })) as [object, object];
    expect(isLong(all, all)).to.equal(true);
    expect(isLong(all, allButOne, { op: 'remove', key: '/00000' })).to.equal(false);
  });

  it('the implicit leases of removed keys are deleted 256 in a step', () => {
    const store = storeAfter(...Array.from({ length: 256 }, (_, key) => set(`/${key}`, 'x', { ttl: 5 })));
    const keepValue = set('keep', '', { keep: 'value' });
    const command = { ...txn({ op: 'remove', prefix: '/' }), else: [keepValue] } as Command;
    const withoutLeases = yieldsOf(startLongCommand(fill(new Store(), 256), command)) ?? 0;
    expect([yieldsOf(startLongCommand(store, command)), store.leases.size]).to.deep.equal([
      withoutLeases + 1,
      0,
    ]);
  });
});
