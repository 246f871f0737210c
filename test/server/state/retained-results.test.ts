import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { MAX_EVICTABLE_CHARACTERS } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { reload } from './reload.ts';

const VALUE = 'x'.repeat(1_000_000);
/** The number of results with that value that all sessions together can retain. */
const CAPACITY = Math.floor(MAX_EVICTABLE_CHARACTERS / VALUE.length);

/** A write with a large result. */
function increment(session: number, time: number): Command {
  const then = [
    { op: 'add', key: '/count', by: 1 },
    { op: 'get', key: '/big' },
  ] as const;
  return { op: 'txn', then, session, seq: 1, at: time };
}

describe('the total size of cached session results', function () {
  this.timeout(300_000);

  long.it(
    'from feature level 7 on, large results are evicted from least recently used sessions, and no write is reapplied',
    () => {
      const store = new Store();
      apply(store, { op: 'upgrade', level: 6, version: '' });
      apply(store, { op: 'set', key: '/big', value: VALUE });
      const count = CAPACITY + 2;
      for (let session = 1; session <= count + 1; session += 1) apply(store, { op: 'session' });
      for (let session = 1; session <= count; session += 1) apply(store, increment(session, session));
      expect(apply(store, increment(1, 1_000)).ok, 'level 6 has no such limit').to.equal(true);
      apply(store, { op: 'upgrade', level: FEATURE_LEVEL.boundedSessionResults, version: '' });
      const loaded = reload(store);
      for (const copy of [store, loaded]) {
        expect(apply(copy, increment(count + 1, 1_001)).ok).to.equal(true);
        const evicted = apply(copy, increment(2, 1_002));
        expect(evicted.ok || evicted.error).to.include({ code: 'SESSION_EXPIRED', done: true, rev: 3 });
        for (const session of [1, 4, count + 1])
          expect(apply(copy, increment(session, 1_003)).ok).to.equal(true);
        expect(copy.get('/count')?.value).to.equal(String(count + 1));
      }
      expect(loaded.hash).to.equal(store.hash);
    },
  );
});
