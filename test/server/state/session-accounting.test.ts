import { expect } from 'chai';
import { QuotaUsage } from '../../../server/state/quota-usage.ts';
import { Session, Sessions, type WriteResult } from '../../../server/state/sessions.ts';
import { Store } from '../../../server/state/store.ts';
import { failure } from '../../../src/wire/errors.ts';
import { encodeReply, failed } from '../../../src/wire/reply.ts';
import { set, storeAfter, write } from './stores.ts';

const fingerprint = { high: 1, low: 2 };

/** A successful result whose reply has this many characters. */
function resultOf(characters: number): WriteResult {
  const overhead = encodeReply(undefined, { ok: true, rev: 1, value: '' }).length;
  return { fingerprint, outcome: { ok: true, rev: 1, value: 'x'.repeat(characters - overhead) } };
}

function sessionWith(...results: WriteResult[]): Session {
  const session = new Session({}, { id: 1, ttl: 60, used: 0, floor: 0 });
  for (const [index, result] of results.entries()) session.retainResult(index + 1, result);
  return session;
}

describe('the size of the results that a session retains', () => {
  it('only successful results of more than 512 characters can be evicted', () => {
    const conflict: WriteResult = { fingerprint, outcome: failed(failure('CONFLICT', 'x'.repeat(600))) };
    expect(sessionWith(resultOf(512), resultOf(513), conflict).evictableCharacters).to.equal(513);
  });

  it('the size totals track replaced and dropped results, independently in each copy', () => {
    const session = sessionWith(resultOf(100), resultOf(600), resultOf(700), resultOf(800));
    const copy = session.copyFor({});
    session.retainResult(3, resultOf(50));
    expect(session).to.include({ characters: 1_550, evictableCharacters: 1_400 });
    session.dropOldestResult();
    expect(session).to.include({ characters: 1_450, evictableCharacters: 1_400, floor: 1 });
    session.dropResultsThrough(2);
    expect(session).to.include({
      characters: 850,
      evictableCharacters: 800,
      floor: 2,
      bytes: 400 + 2 * 220 + 850,
    });
    expect(copy).to.include({ characters: 2_200, evictableCharacters: 2_100, bytes: 400 + 4 * 220 + 2_200 });
  });

  it('a result restored from a snapshot is accounted for like a newly cached result', () => {
    const [live, restored] = [new Sessions(new QuotaUsage()), new Sessions(new QuotaUsage())];
    live.retainResult(live.open(60, 0), 1, resultOf(600), 0, 7);
    restored.restore({ id: 1, ttl: 60, used: 0, floor: 0 });
    restored.restoreResult(1, 1, resultOf(600));
    expect([restored.bytes, String(restored.digest)]).to.deep.equal([live.bytes, String(live.digest)]);
  });
});

describe('copies of a store', () => {
  const BY_ANN = { by: 1, at: 0 };
  const original = () =>
    storeAfter(
      { op: 'set-user', user: 'ann', hash: 'h', all: true },
      { op: 'access', on: true },
      { op: 'session', ...BY_ANN },
      { op: 'grant', ttl: 5, ...BY_ANN },
      set('/a', 'x', { ...BY_ANN, session: 1, seq: 1, epoch: 1_000 }),
      { op: 'note-backup', ...BY_ANN },
    );
  const observe = (store: Store) => ({
    hash: store.hash,
    memory: store.memory,
    results: store.sessions.get(1)?.results.map(({ seq }) => seq),
    usage: { ...store.quotaUsage.forUser(1) },
    due: [store.leases.nextExpiry, store.sessions.nextExpiry],
    dates: [store.epoch, store.lastBackupAt, store.attribution],
  });

  it('a write to a store does not affect its copy, and vice versa', () => {
    const expected = observe(original());
    expect(expected).to.deep.include({
      due: [5_250, 3_600_250],
      usage: { keys: 1, bytes: 3, leases: 1, sessions: 1 },
    });
    for (const isCopyWritten of [false, true]) {
      const store = original();
      const copy = new Store(store);
      const [written, other] = isCopyWritten ? [copy, store] : [store, copy];
      write(written, set('/b', 'y', { by: 1, at: 500, session: 1, seq: 2, answered: 1 }), {
        op: 'time',
        at: 9_000_000,
      });
      expect(observe(other)).to.deep.equal(expected);
      expect(observe(written).due).to.deep.equal([undefined, undefined]);
    }
  });

  it('replacing the state of a store also replaces its timestamps and audit log', () => {
    const [store, other] = [new Store(), original()];
    store.replaceWith(other);
    expect(store).to.include({ epoch: 1_000, lastBackupAt: 1_000, accessLog: other.accessLog });
  });
});
