import { expect } from 'chai';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { Random } from '../../../tools/shared/random.ts';
import { reload } from './reload.ts';
import { ANN, attempt, read, set, storeAfter, storeWithAnn, txn, write } from './stores.ts';

const keep = (keepVersions: number) => ({ op: 'set-policy', prefix: '/p/', keepVersions });
const upgrade = (level: number) => ({ op: 'upgrade', level, version: 'test' });
const leased = (key: string, value = 'x', fields: object = {}) => set(key, value, { ttl: 60, ...fields });
const calls = (count: number) => Array(count).fill({ op: 'add', key: '/p/rate', by: 1, window: 60 });

/** The keys at a revision according to the kept versions, or the error code. */
function keptStateAt(store: Store, rev: number): string {
  write(store, { op: 'compact', rev: store.rev });
  const { entries, count, error } = read(store, { op: 'range', key: '/p/', to: '/p0', rev });
  if (error !== undefined) return error.code;
  expect(count).to.equal(entries.length);
  return entries.map(({ key, value }: { key: string; value: string }) => `${key}=${value}`).join(' ');
}

describe('kept versions and leased keys', () => {
  it('locks use neither memory nor quota once they are released', () => {
    const store = storeWithAnn({ write: ['/p/'], limits: { keys: 2 } }, keep(5));
    for (let index = 0; index < 5; index += 1) {
      const key = `/p/lock/${index}`;
      write(store, leased(key, 'me', { by: ANN }), { op: 'remove', key, by: ANN });
    }
    expect(store.memory.versions).to.equal(0);
    expect(store.quotaUsage.forUser(ANN)).to.include({ keys: 0, bytes: 0 });
  });

  it('a past state omits the leased keys that changed since, also after a restore', () => {
    const store = storeAfter(keep(2), set('/p/a', '1'), leased('/p/held'), ...calls(1));
    const { rev } = store;
    write(store, ...calls(60), set('/p/a', '2'), leased('/p/new'), set('/p/new'));
    expect(keptStateAt(store, rev)).to.equal('/p/a=1 /p/held=x');
    rebaseForNewCluster(store);
    expect(keptStateAt(reload(store), NEW_CLUSTER_OFFSET + rev)).to.equal('/p/a=1 /p/held=x');
  });

  it('a value that a leased one replaces is kept', () => {
    const store = storeAfter(set('/p/a', '1'), keep(3), leased('/p/a', '2'), { op: 'remove', key: '/p/a' });
    expect([2, 3].map(rev => keptStateAt(store, rev))).to.deep.equal(['/p/a=1', '/p/a=2']);
  });

  it('only the entries before and after a transaction decide whether it is kept', () => {
    const store = storeAfter(keep(3), leased('/p/a', '1'), txn(set('/p/b'), leased('/p/b')));
    expect(attempt(store, txn(set('/p/a'), set('/p/c', '', { keep: 'both' }))).ok).to.equal(false);
    expect(store.memory.versions).to.equal(0);
    write(store, txn(leased('/p/a', '2'), set('/p/a', '3')));
    expect(store.versions.get('/p/a')?.changes.map(({ prev }) => prev?.value)).to.deep.equal(['1']);
  });

  it('versions of leased keys from an earlier level stay, and no longer hide the past', () => {
    const store = write(new Store(), upgrade(FEATURE_LEVEL.policies), keep(3), set('/p/a', '1'), ...calls(5));
    write(store, leased('/p/lock'), { op: 'remove', key: '/p/lock' });
    expect(store.hash, 'as in release 0.5.0').to.equal('b58bc2d8d8f2054e-9');
    expect(keptStateAt(store, 2)).to.equal('COMPACTED');
    const { rev, memory } = store;
    expect(write(store, upgrade(FEATURE_LEVEL.unkeptLeasedKeys)).memory.versions).to.equal(memory.versions);
    write(store, ...calls(60), set('/p/a', '2'), keep(2));
    expect(keptStateAt(store, rev)).to.equal('/p/a=1');
    expect(store.versions.get('/p/lock')?.changes).to.have.length(2);
  });
});

describe('reads that may lack leased keys', () => {
  const keepLeased = (isKept: boolean, prefix = '/p/') => ({ op: 'set-policy', prefix, keepLeased: isKept });
  const compact = (store: Store) => write(store, { op: 'compact', rev: store.rev });
  /** Whether `range` and `changes` say so for a prefix and the revisions after `rev`. They must agree. */
  function omitsLeased(store: Store, rev: number, prefix = '/p/'): boolean {
    const range = read(store, { op: 'range', key: prefix, to: `${prefix.slice(0, -1)}0`, rev });
    const changes = read(store, { op: 'changes', prefix, from: rev + 1 });
    expect(range).to.include({ ok: true });
    expect(changes.omitsLeased).to.equal(range.omitsLeased);
    return range.omitsLeased === true;
  }

  it('a reply says so only beyond the history, and only for the keys and revisions concerned', () => {
    const store = storeAfter(keep(5), leased('/p/x/a', '1'));
    const { rev } = store;
    write(store, leased('/p/x/a', '2'), set('/p/y/b'));
    expect(omitsLeased(store, rev)).to.equal(false);
    for (const copy of [compact(store), reload(store)]) {
      expect([rev, rev + 1].map(past => omitsLeased(copy, past))).to.deep.equal([true, false]);
      expect(omitsLeased(copy, rev, '/p/y/')).to.equal(false);
    }
    rebaseForNewCluster(store);
    expect(omitsLeased(store, NEW_CLUSTER_OFFSET + rev)).to.equal(true);
  });

  it('many locks do not put the other directories in doubt', () => {
    const store = storeAfter(keep(5));
    const { rev } = store;
    for (let index = 0; index < 50; index += 1)
      write(store, leased(`/p/a/${index}`), leased(`/p/c/${index}`));
    compact(store);
    const found = ['/p/a/', '/p/b/', '/p/c/'].map(prefix => omitsLeased(store, rev, prefix));
    expect(found).to.deep.equal([true, false, true]);
  });

  it('a snapshot of 0.6.0 shows its gaps by its leased keys', () => {
    const store = compact(storeAfter(keep(5), leased('/p/a', '1'), leased('/p/a', '2')));
    const [header, ...records] = JSON.parse(JSON.stringify([...serializeStore(store)]));
    const reader = new ImageReader();
    for (const record of [{ ...header, gaps: undefined }, ...records]) reader.addRecord(record);
    expect(omitsLeased(reader.finish(), store.rev - 1)).to.equal(true);
  });

  it('keepLeased keeps them like other keys, unless a longer prefix turns it off', () => {
    const store = storeAfter(keep(5), keepLeased(true), keepLeased(false, '/p/locks/'), leased('/p/a', '1'));
    const { rev } = store;
    write(store, leased('/p/a', '2'), { op: 'remove', key: '/p/a' });
    expect([keptStateAt(store, rev), omitsLeased(store, rev)]).to.deep.equal(['/p/a=1', false]);
    write(store, leased('/p/locks/x'));
    expect(store.versions.get('/p/locks/x')).to.equal(undefined);
    expect(keptStateAt(write(store, keep(1)), rev)).to.equal('COMPACTED');
  });

  for (let seed = 1; seed <= 20; seed += 1)
    it(`a past state is exact, compacted, or marked as incomplete (seed ${seed})`, () => {
      const random = new Random(seed);
      const store = storeAfter(keep(3));
      const states = new Map<number, string>();
      for (let step = 0; step < 25; step += 1) {
        const key = `/p/${random.pick(['a', 'b'])}`;
        const changes = [
          leased(key, `${step}`),
          leased(key, `${step}`),
          set(key, `${step}`),
          { op: 'remove', key },
        ];
        const policies = [keepLeased(true), keepLeased(false), keep(2), keep(20)];
        write(store, random.pick([...changes, ...changes, ...policies]));
        states.set(store.rev, keptStateAt(store, store.rev));
      }
      for (const [rev, state] of states) {
        const found = keptStateAt(store, rev);
        if (found !== 'COMPACTED' && !omitsLeased(store, rev))
          expect(found, `revision ${rev}`).to.equal(state);
      }
    });
});
