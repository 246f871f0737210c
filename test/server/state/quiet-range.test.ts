import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { FrozenStore } from '../../../server/state/frozen-store.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { proveQuiet } from '../../../server/state/quiet-range.ts';
import { Store } from '../../../server/state/store.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { setThresholds } from '../../../src/tuning/thresholds.ts';
import { MAX_PROVEN_WATCH_KEYS } from '../../../src/wire/limits.ts';
import { slow } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';

const HISTORY = { revisions: 4, characters: 1e9 };

describe('the proof that a range did not change in the compacted revisions', () => {
  withThresholds({ visitsPerStep: 1_024, deletionSummaryEntries: 4_096 });

  let store: Store;

  beforeEach(() => {
    store = new Store(undefined, HISTORY);
  });

  function run(command: object): number {
    expect(apply(store, command as Command)).to.include({ ok: true });
    return store.rev;
  }
  const set = (key: string, fields = {}) => run({ op: 'set', key, value: '', ...fields });
  const remove = (key: string) => run({ op: 'remove', key });
  function compactAll(): void {
    for (let count = 0; count < HISTORY.revisions; count += 1) set('/other');
  }
  function prove(target: object = { prefix: '/app/' }) {
    const quiet = runToCompletion(proveQuiet(store, target));
    return quiet && { ...quiet, writes: quiet.writes.map(({ key }) => key) };
  }
  function load(records: Iterable<unknown>, omittedField?: string): void {
    const reader = new ImageReader();
    const omit = (name: string, value: unknown) => (name === omittedField ? undefined : value);
    for (const record of records) reader.addRecord(JSON.parse(JSON.stringify(record, omit)));
    store = reader.finish();
    store.history.setBounds(HISTORY);
  }

  it('it starts at the last compacted write, has all keys of that write, and reaches the present', () => {
    set('/app/a');
    const firstRev = run({
      op: 'txn',
      then: ['/app/b', '/app/c'].map(key => ({ op: 'set', key, value: '' })),
    });
    compactAll();
    expect(prove()).to.deep.equal({ firstRev, writes: ['/app/b', '/app/c'], nextRev: store.rev + 1 });
  });

  for (const [name, hide] of Object.entries({ write: set, deletion: remove }))
    it(`a retained ${name} does not hide a compacted write, and ends the proof`, () => {
      set('/app/a');
      const firstRev = set('/app/a');
      compactAll();
      const nextRev = hide('/app/a');
      set('/app/b');
      for (const target of [{ prefix: '/app/' }, { key: '/app/a' }])
        expect(prove(target)).to.deep.equal({ firstRev, writes: ['/app/a'], nextRev });
    });

  it('it starts after a key that came and went, also with its lease', () => {
    run({ op: 'grant', ttl: 5, at: 0 });
    set('/app/leased', { lease: 1 });
    const expiryRev = run({ op: 'time', at: 60_000 });
    set('/app/removed');
    const removalRev = remove('/app/removed');
    compactAll();
    expect(prove({ key: '/app/leased' })).to.deep.include({ firstRev: expiryRev + 1, writes: [] });
    expect(prove()).to.deep.include({ firstRev: removalRev + 1, writes: [] });
  });

  it('a deletion that was rolled back does not count', () => {
    const firstRev = set('/app/a');
    store.delete('/app/a');
    store.rollback();
    compactAll();
    compactAll();
    expect(prove()).to.include({ firstRev });
  });

  it('a single key that existed throughout needs no summary', () => {
    setThresholds({ deletionSummaryEntries: 1 });
    const firstRev = set('/app/a');
    for (const key of ['/x', '/y']) {
      set(key);
      remove(key);
    }
    const removalRev = store.rev;
    compactAll();
    expect(prove({ key: '/app/a' })).to.include({ firstRev });
    expect(prove()).to.include({ firstRev: removalRev + 1 });
  });

  it('it starts after a requested compaction, also after a restart', () => {
    set('/app/a');
    const rev = set('/other');
    run({ op: 'compact', rev });
    compactAll();
    compactAll();
    expect(prove({ key: '/app/a' })).to.deep.include({ firstRev: rev + 1, writes: [] });
    load(new FrozenStore(store).records());
    expect(prove({ key: '/app/a' })).to.deep.include({ firstRev: rev + 1, writes: [] });
  });

  it('a snapshot keeps it, and has the same hash with and without the summary', () => {
    set('/app/a');
    remove('/app/a');
    compactAll();
    const [before, { hash }] = [prove(), store];
    load(new FrozenStore(store).records());
    expect(prove()).to.deep.equal(before);
    load(serializeStore(store), 'deletions');
    expect(store.hash).to.equal(hash);
  });

  it('after a snapshot without a summary, it reaches back as far as the history of that snapshot', () => {
    set('/app/a');
    compactAll();
    set('/gone');
    const removalRev = remove('/gone');
    const { compacted } = store.history;
    load(serializeStore(store), 'deletions');
    compactAll();
    expect(prove()).to.include({ firstRev: compacted + 1 });
    expect(prove({ key: '/gone' })).to.include({ firstRev: removalRev + 1 });
  });

  it('a backup has no summary, and a restored cluster proves nothing about its predecessor', () => {
    set('/app/a');
    remove('/app/a');
    compactAll();
    const backup = new FrozenStore(store);
    backup.copy.prepareBackup();
    const records = [...backup.records(true)];
    expect(JSON.stringify(records)).not.to.include('deletions');
    load(records);
    rebaseForNewCluster(store);
    const { rev } = store;
    compactAll();
    expect(prove()).to.include({ firstRev: rev + 1 });
  });

  it('a store that was cleared for a snapshot proves nothing', () => {
    const rev = set('/app/a');
    store.clear();
    expect(prove()).to.include({ firstRev: rev + 1 });
  });

  it('the history is read only if it has an event of the range', () => {
    setThresholds({ visitsPerStep: 1 });
    compactAll();
    compactAll();
    const countSteps = () => [...proveQuiet(store, { prefix: '/app/' })].length;
    expect(countSteps()).to.equal(0);
    set('/app/a');
    expect(countSteps()).to.equal(1 + HISTORY.revisions);
  });

  slow.it('a range has no proof if it has too many keys, or had them at the last compacted revision', () => {
    for (let index = 0; index < MAX_PROVEN_WATCH_KEYS; index += 1) store.put(`/app/${index}`, '');
    store.commit();
    compactAll();
    expect(prove()).to.include({ firstRev: 1 });
    set('/app/last');
    compactAll();
    expect(prove()).to.equal(undefined);
    run({ op: 'remove', prefix: '/app/' });
    expect(prove()).to.equal(undefined);
  });
});
