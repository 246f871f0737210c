import { expect } from 'chai';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { reload } from './reload.ts';
import { ANN, read, set, storeAfter, storeWithAnn, write } from './stores.ts';

const recordsOf = (store: Store): object[] => JSON.parse(JSON.stringify([...serializeStore(store)]));

function load(records: readonly unknown[]): Store {
  const reader = new ImageReader();
  for (const record of records) reader.addRecord(record);
  return reader.finish();
}

describe('the optional fields of a snapshot', () => {
  it('the header has the last backup, the ancestors and the token key, if there are any', () => {
    const fields = { lastBackupAt: 0, ancestors: ['old'], tokenKey: 'secret' };
    expect(reload(Object.assign(storeAfter(), fields))).to.deep.include(fields);
    const [header] = serializeStore(storeAfter());
    expect(header).to.not.have.any.keys('backedUp', 'ancestors', 'tokenKey');
  });

  it('an optional header field of the wrong type is ignored', () => {
    const [header, ...rest] = recordsOf(new Store());
    const invalid = { backedUp: -1, ancestors: 'old', quickAfter: 'x', tokenKey: 7 };
    expect(load([{ ...header, ...invalid }, ...rest])).to.deep.include({
      lastBackupAt: undefined,
      ancestors: [],
      fastHashAfterRev: Number.POSITIVE_INFINITY,
      tokenKey: undefined,
    });
  });

  it('the owner of a key, a lease or a session is written only if there is one', () => {
    const writesOf = (key: string, fields: object) => [
      { op: 'grant', ttl: 5, ...fields },
      { op: 'session', ttl: 5, ...fields },
      set(key, 'x', fields),
      set(`${key}/leased`, 'x', { lease: 1, ...fields }),
    ];
    const store = storeWithAnn({}, ...writesOf('/a', {}), ...writesOf('/b', { by: ANN }));
    const records = recordsOf(store);
    expect(records.slice(1, 6)).to.deep.equal([
      { lease: [1, 5, 5_000] },
      { lease: [2, 5, 5_000, ANN] },
      { session: [1, 5, 0, 0] },
      { session: [2, 5, 0, 0, ANN] },
      { access: [3, 1] },
    ]);
    expect(records.filter(Array.isArray).map(record => record.slice(5))).to.deep.equal([
      [],
      [1],
      [0, ANN],
      [1, ANN],
    ]);
    expect([...reload(store).ownedEntries()]).to.deep.equal([...store.ownedEntries()]);
  });

  it('the last user id is written if there are roles, or if there ever was a user', () => {
    const removedUser = storeAfter({ op: 'set-user', user: 'u' }, { op: 'remove-user', user: 'u' });
    expect(recordsOf(removedUser)[1]).to.deep.equal({ access: [1, 0] });
    expect(recordsOf(storeAfter({ op: 'set-role', role: 'r' }))[1]).to.deep.equal({ access: [0, 0] });
  });

  it('a negative lease id is restored, provided that it is an integer', () => {
    const store = storeAfter({ op: 'grant', ttl: 5, lease: -3 }, set('/a', 'x', { lease: -3 }));
    expect(reload(store).get('/a')).to.include({ lease: -3 });
    expect(() => load([recordsOf(store)[0], { lease: [-1.5, 5, 0] }])).to.throw('not a non-negative integer');
  });

  it('a previous entry is restored, even if it has the revision or the value of the key’s last event', () => {
    const store = write(new Store(), set('/a', 'x'), set('/a', 'y'));
    const prevAfter = (prev: unknown[]) =>
      load([...recordsOf(store).slice(0, -1), { prev }]).history.at(2)?.[0]?.prev;
    expect(prevAfter(['other', 1, 1, 1])).to.include({ value: 'other' });
    expect(prevAfter(['x', 1, 0, 1])).to.include({ mod: 0 });
  });

  it('a removed key has no entry to which a later event could refer', () => {
    const records = recordsOf(storeAfter(set('/a'), { op: 'remove', key: '/a' }, set('/a')));
    expect(() => load([...records, { prev: true }])).to.throw('unknown record type');
  });

  it('revisions keep their user and message, and have no message field without one', () => {
    const authors = [{ who: 'ann', message: 'why' }, {}, { who: 'bob' }, { who: 'ann' }];
    const store = storeAfter(...authors.map(fields => set('/a', 'x', fields)));
    const attributionsOf = ({ history }: Store) =>
      authors.map((_, index) => history.attributionOf(index + 1));
    expect(attributionsOf(reload(store))).to.deep.equal(attributionsOf(store));
  });

  it('a revision without a date counts as being as old as the snapshot', () => {
    const writes = Array.from({ length: 40 }, () => set('/a'));
    const { history } = reload(storeAfter(...writes, { op: 'time', at: 9_000, epoch: 0 }));
    history.setBounds({ revisions: 1, characters: 1_000_000, time: 1 });
    expect(history.compacted).to.equal(0);
  });

  it('the kept versions of a key are restored with their authors, deletion and trimming', () => {
    const store = storeAfter(
      { op: 'set-policy', prefix: '/', keepVersions: 2 },
      ...[set('/a'), set('/a', 'y', { who: 'ann', message: 'why' }), { op: 'remove', key: '/a' }, set('/b')],
      { op: 'compact', rev: 5 },
    );
    const copy = reload(store);
    expect(read(copy, { op: 'changes', prefix: '/' }).oldest).to.deep.equal({ rev: 2 });
    for (const key of ['/a', '/b'])
      expect(copy.versions.get(key)?.changes).to.deep.equal(store.versions.get(key)?.changes);
    expect(copy.memory.versions).to.equal(store.memory.versions);
  });

  it('a kept change beyond the announced number is rejected', () => {
    const records = recordsOf(storeAfter({ op: 'set-policy', prefix: '/', keepVersions: 2 }, set('/a')));
    expect(() => load([...records, records.find(record => 'change' in record)])).to.throw('without a key');
  });

  it('long strings in retained results are restored exactly, even if they have the same length', () => {
    const store = storeAfter({ op: 'session', at: 0 });
    const values = [40, 16_384].flatMap(length => ['a', 'b', 'a'].map(start => start.padEnd(length, 'x')));
    for (const [index, value] of values.entries())
      write(store, set('/a', value, { prev: true, session: 1, seq: index + 1 }));
    expect(recordsOf(reload(store))).to.deep.equal(recordsOf(store));
  });
});
