import { expect } from 'chai';
import { featureLevelOfImage, ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { reload } from './reload.ts';
import { set, storeAfter, write } from './stores.ts';

const HEAD = { rev: 0, keys: 0, hash: new Store().hash, time: 0, leases: 0, sessions: 0 };
const SESSION = { session: [1, 60, 0, 0] };
const OK = { ok: true, rev: 0 };
const REVISION = [{ history: 0 }, { revision: 1 }];
const SET = { set: ['/a', 'x', 1, 1, 1] };
const STRING_LEASE = '9007199254740993';

function readerAfter(records: readonly unknown[]): ImageReader {
  const reader = new ImageReader();
  for (const record of records) reader.addRecord(structuredClone(record));
  return reader;
}

describe('malformed records of a snapshot', () => {
  /** Each case has the expected error, the valid records to load first, and the records that cause the error. */
  const cases: [error: string, before: readonly unknown[], malformed: readonly unknown[]][] = [
    [
      'malformed header record',
      [],
      [null, { ...HEAD, hash: 1 }, { ...HEAD, rev: -1 }, { ...HEAD, time: 0.5 }],
    ],
    [
      'malformed key record',
      [HEAD],
      [
        [1, 'x', 1, 1, 1],
        ['/a', 1, 1, 1, 1],
        ['/a', 'x', -1, 1, 1],
        ['/a', 'x', 1, '1', 1],
        ['/a', 'x', 1, 1, 1.5],
        ['/a', 'x', 1, 1, 1, 1, 1, 1],
      ],
    ],
    [
      'wrong number of fields',
      [HEAD],
      [{ access: [1] }, { access: [1, 1, 1] }, { access: '11' }, { lease: 'abc' }],
    ],
    [
      'not a non-negative integer',
      [HEAD, { history: 0 }],
      [{ lease: ['12', 1, 1] }, { lease: [[STRING_LEASE], 1, 1] }, { revision: 1, date: 'noon' }],
    ],
    [
      'malformed session result record',
      [HEAD, SESSION],
      [
        'abcde',
        [1, 1, 0, 0, OK, 0],
        [1, 1, 0.5, 0, OK],
        [1, 1, 0, 0.5, OK],
        ...[null, 'ok', {}, { ok: 1 }].map(outcome => [1, 1, 0, 0, outcome]),
      ].map(result => ({ result })),
    ],
    ['there is no session 2', [HEAD, SESSION], [{ result: [2, 1, 0, 0, OK] }]],
    ['appears twice', [HEAD, SESSION, { result: [1, 1, 0, 0, OK] }], [{ result: [1, 1, 0, 0, OK] }]],
    ['duplicate session 1', [HEAD, SESSION], [SESSION]],
    ['duplicate lease 1', [HEAD, { lease: [1, 1, 1] }], [{ lease: [1, 1, 1] }]],
    ['revision 3 follows 1', [HEAD, ...REVISION, SET], [{ revision: 3 }]],
    ['unknown record type', [HEAD, ...REVISION], [null, { removed: 1 }, { prev: ['x', 1, 1, 1] }]],
    ['unknown record type', [HEAD, ...REVISION, SET], [{ prev: true }]],
    [
      'unknown record type',
      [HEAD, ...REVISION, SET, { revision: 2 }, SET],
      [{ prev: 1 }, { other: true }, { other: [] }],
    ],
    ['unknown record type', [HEAD, ...REVISION, SET, SET, { revision: 2 }], [{ prev: true }]],
  ];
  for (const [error, before, malformed] of cases) {
    it(`${JSON.stringify(malformed[0])} and similar records are rejected with "${error}"`, () => {
      for (const record of malformed) {
        const reader = readerAfter(before);
        expect(() => reader.addRecord(record), JSON.stringify(record)).to.throw(error);
      }
    });
  }

  it('a snapshot without records, or whose history ends early, is rejected', () => {
    expect(() => readerAfter([]).finish()).to.throw('the snapshot has no records');
    const records = [...serializeStore(storeAfter(set('/a')))].slice(0, -2);
    expect(() => readerAfter(records).finish()).to.throw('its history ends at 0 instead of 1');
  });
});

describe('the records of a snapshot', () => {
  it('a snapshot at feature level 1 contains only fields that the first release knows', () => {
    const store = write(new Store(), set('/a'), set('/a', 'y'));
    const records = [...serializeStore(store)];
    expect(records).to.deep.equal([
      { ...HEAD, rev: 2, keys: 1, hash: store.hash },
      ['/a', 'y', 1, 2, 2],
      ...REVISION,
      SET,
      { revision: 2 },
      { set: ['/a', 'y', 1, 2, 2] },
      { prev: ['x', 1, 1, 1] },
    ]);
    expect([featureLevelOfImage(records[0]), featureLevelOfImage({ level: 5 })]).to.deep.equal([1, 5]);
  });

  it('a revision’s timestamp is written only if it differs from that of the previous revision', () => {
    const timedSet = (key: string, time: number) => set(key, 'x', { at: time, epoch: 5_000 });
    const records = [
      ...serializeStore(storeAfter(timedSet('/a', 100), timedSet('/b', 150), timedSet('/c', 200))),
    ];
    expect(JSON.parse(JSON.stringify(records.slice(4)))).to.deep.equal([
      { history: 0, epoch: 5_000, access: { rights: [], logins: [] } },
      { revision: 1, date: 5_100 },
      { set: '/a' },
      { revision: 2 },
      { set: '/b' },
      { revision: 3, date: 5_200 },
      { set: '/c' },
    ]);
  });

  it('the revisions of a loaded history keep their age', () => {
    const store = storeAfter();
    for (let index = 1; index <= 96; index += 1)
      write(store, set('/a', 'x', { at: index * 1_000, epoch: 500_000 }));
    const { history } = reload(store);
    history.setBounds({ revisions: 1, characters: 1_000_000, time: 40_000 });
    expect(history.compacted).to.equal(32);
  });

  it('a loaded history shares entry objects between its events and the current keys', () => {
    const store = reload(write(new Store(), set('/a'), set('/a'), { op: 'remove', key: '/a' }, set('/a')));
    const [first, second, third, fourth] = [1, 2, 3, 4].map(rev => store.history.at(rev)?.[0]);
    expect(second?.prev).to.equal(first?.entry).and.include({ mod: 1 });
    expect(third?.prev).to.equal(second?.entry).and.include({ mod: 2 });
    expect(fourth?.entry).to.equal(store.get('/a'));
  });

  it('loading exempts previous values that predate the history from its size in characters', () => {
    const value = 'x'.repeat(600);
    const store = storeAfter(
      set('/a', value),
      set('/b', value),
      { op: 'compact', rev: 2 },
      set('/a'),
      set('/b'),
    );
    const { history } = readerAfter(JSON.parse(JSON.stringify([...serializeStore(store)]))).finish();
    expect(history.characters).to.equal(store.history.characters - 1_200);
  });
});
