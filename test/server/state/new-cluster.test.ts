import { expect } from 'chai';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { MAX_ABOVE_REV, rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { slow } from '../../shared/long.ts';

const MS_PER_DAY = 86_400_000;
const NOON = Date.UTC(2026, 0, 11, 12);

function load(records: Iterable<unknown>): Store {
  const reader = new ImageReader();
  for (const record of records) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}

function reload(store: Store): Store {
  return load(serializeStore(store, true));
}

function backupWithOneKey(): Store {
  const store = new Store();
  apply(store, { op: 'set', key: '/a', value: '1' });
  return store;
}

/** The state of a cluster that is restored from `backup`, and whose first leader starts at `date`. */
function restoreAt(backup: Store, date: number, aboveRev?: number): Store {
  const seed = new Store(backup);
  rebaseForNewCluster(seed, undefined, aboveRev);
  const store = reload(seed);
  apply(store, { op: 'time', at: store.time, epoch: date - store.time });
  return store;
}

describe('the start of a restored cluster', () => {
  it('skips all three counters to the day, the generation and the time of day, once', () => {
    const store = restoreAt(backupWithOneKey(), NOON);
    apply(store, { op: 'time', at: MS_PER_DAY });
    const start = 11 * NEW_CLUSTER_OFFSET + 10 ** 10 + 43_200 * 100_000;
    expect({ rev: store.rev, lease: store.leases.lastId, session: store.sessions.lastId }).to.deep.equal({
      rev: start,
      lease: start,
      session: start,
    });
    expect(store.get('/a')).to.include({ create: 1, mod: 1 });
  });

  for (const [later, delayMs] of Object.entries({ 'a second': 1_000, 'the next morning': 0.75 * MS_PER_DAY }))
    it(`is above 100,000 writes a second of an earlier restore, ${later} later`, () => {
      const backup = backupWithOneKey();
      expect(restoreAt(backup, NOON + delayMs).rev).to.be.at.least(
        restoreAt(backup, NOON).rev + 100 * delayMs,
      );
    });

  it('needs aboveRev for a file with one restore fewer, until two days have passed', () => {
    const older = backupWithOneKey();
    const running = restoreAt(restoreAt(older, NOON), NOON).rev;
    expect(restoreAt(older, NOON + MS_PER_DAY).rev).to.be.below(running);
    expect(restoreAt(older, NOON, running).rev).to.be.above(running);
    expect(restoreAt(older, NOON + 2 * MS_PER_DAY).rev).to.be.above(running);
  });

  slow.it(
    'lowers neither the revision nor its last twelve digits, whatever the clock says, in any generation',
    () => {
      let store = backupWithOneKey();
      const dates = [NOON, 0, Date.UTC(9_999, 0), NOON - MS_PER_DAY];
      for (let generation = 1; generation <= 110; generation += 1) {
        const { rev } = store;
        store = restoreAt(store, dates[generation % dates.length] as number);
        expect(store.rev).to.be.within(rev + NEW_CLUSTER_OFFSET, MAX_ABOVE_REV + 111 * NEW_CLUSTER_OFFSET);
        expect(store.rev % NEW_CLUSTER_OFFSET).to.be.above(rev % NEW_CLUSTER_OFFSET);
      }
    },
  );

  it('keeps the history through a snapshot, also one with the second history record of 0.15.0', () => {
    const first = restoreAt(backupWithOneKey(), NOON);
    apply(first, { op: 'set', key: '/a', value: '2' });
    const store = restoreAt(first, NOON);
    apply(store, { op: 'set', key: '/a', value: '3' });
    const records = [...serializeStore(store, true)] as { readonly revision?: number }[];
    expect([...serializeStore(reload(store), true)]).to.deep.equal(records);

    const skips = new Map(store.history.skipped.skips.map(([last, next]) => [last + 1, next]));
    const released = records.flatMap(record => {
      const next = skips.get(record.revision ?? 0);
      return next === undefined ? [record] : [record, { history: next - 1 }];
    });
    expect(released).to.have.length(records.length + 2);
    expect([...serializeStore(load(released), true)]).to.deep.equal(records);
  });
});
