import { expect } from 'chai';
import { readRangeInSteps } from '../../../server/state/queries.ts';
import { entriesWithin, rangeInTransaction } from '../../../server/state/ranges.ts';
import type { PageLimit } from '../../../server/state/result-budget.ts';
import type { Store } from '../../../server/state/store.ts';
import { MAX_VALUE_CHARACTERS, runToCompletion, WorkMeter } from '../../../server/state/work.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import { MAX_SCANNED_KEYS } from '../../../src/wire/limits.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { fill, read, set, storeAfter, yieldsOf } from './stores.ts';

const RANGE = { op: 'range', key: '/', to: '0' } as const;
const LINE: PageLimit = { maxBytes: MAX_PAGE_BYTES, isJson: true };
const UNLIMITED = Number.POSITIVE_INFINITY;

/** A store whose ranges repeat one key, since a real one of this size takes long to fill. */
function storeRepeating(count: number, value = ''): Store {
  const pair = ['/a', { value, create: 1, mod: 1, version: 1 }];
  return Object.assign(storeAfter(), { count: () => count, entriesInRange: () => Array(count).fill(pair) });
}

describe('the work that a range in a transaction is charged for', () => {
  withThresholds({ visitsPerStep: 1_024 });

  /** The reason for which a range over 32 keys of 10 characters fails, if only this much work is left. */
  function reasonWith(query: object, keysLeft: number, charactersLeft: number): string | undefined {
    const meter = new WorkMeter(true);
    meter.chargeKeys(MAX_SCANNED_KEYS - keysLeft);
    meter.chargeCharacters(MAX_VALUE_CHARACTERS - charactersLeft);
    const store = fill(storeAfter(), 32, '0123456789');
    const result = runToCompletion(rangeInTransaction(store, { ...RANGE, ...query }, LINE, meter));
    return result.ok ? undefined : result.reason;
  }

  const cases: [query: object, keys: number, characters: number][] = [
    [{}, 2, 0],
    [{ by: 'key', limit: 1 }, 2, 0],
    [{ only: 'count', by: 'value', minMod: 1 }, 2, 0],
    [{ maxCreate: 9, bytes: true }, 32, 0],
    [{ by: 'mod', bytes: true }, 32, 0],
    [{ by: 'value' }, 32, 320],
    [{ by: 'value', bytes: true }, 32, 8 * 320],
  ];
  for (const [query, keys, characters] of cases) {
    it(`${JSON.stringify(query)} over 32 keys costs ${keys} keys and ${characters} characters`, () => {
      expect(reasonWith(query, keys, characters)).to.equal(undefined);
      expect(reasonWith(query, keys - 1, characters)).to.equal('tooManyKeysScanned');
      if (characters > 0) expect(reasonWith(query, keys, characters - 1)).to.equal('tooMuchValueWork');
    });
  }

  it('counting 16,384 keys takes a step', () => {
    const yieldsFor = (count: number) =>
      yieldsOf(rangeInTransaction(storeRepeating(count), { ...RANGE, only: 'count' }, LINE, new WorkMeter()));
    expect([16_383, 16_384].map(yieldsFor)).to.deep.equal([0, 1]);
  });

  it('a range that its limit ends succeeds, but one that the size limit ends fails', () => {
    const run = (query: object) => {
      const pageLimit = { maxBytes: 2 * 71, isJson: false };
      return runToCompletion(
        rangeInTransaction(fill(storeAfter(), 3), { ...RANGE, ...query }, pageLimit, new WorkMeter()),
      );
    };
    expect(run({ limit: 2 })).to.include({ ok: true, more: true, count: 3 });
    expect(run({ only: 'count' })).to.include({ ok: true, more: false, count: 3 });
    expect(run({})).to.include({ ok: false, reason: 'rangeTooLarge' });
  });
});

describe('the pages of a large range', () => {
  withThresholds({ visitsPerStep: 1_024 });

  it('a page that is not sent as JSON is charged 64 characters for each entry, besides its key and value', () => {
    const store = fill(storeAfter(), 3, '\n'.repeat(30));
    const entriesFor = (maxBytes: number) =>
      runToCompletion(entriesWithin(store, { from: '/', to: '0' }, { maxBytes, isJson: false }))?.length;
    expect([299, 300].map(entriesFor)).to.deep.equal([undefined, 3]);
  });

  it('a reply of up to a line is measured as JSON, and a longer one in characters', () => {
    const store = storeRepeating(3, '\n'.repeat(200_000));
    const counts = [0, 1].map(extra => read(store, RANGE, undefined, MAX_PAGE_BYTES + extra).entries.length);
    expect(counts).to.deep.equal([2, 3]);
  });

  it('a page is filled exactly, wherever its estimated size first exceeds the limit', () => {
    const store = fill(storeAfter(), 12);
    const entryBytes = JSON.stringify(read(store, RANGE).entries[0]).length + 1;
    for (let count = 2; count <= 12; count += 1) {
      const sizes = [-1, 0].map(
        extra => read(store, RANGE, undefined, count * entryBytes + extra).entries.length,
      );
      expect(sizes).to.deep.equal([count - 1, count]);
    }
  });

  it('a filtered page that holds only its first key still reports that more follow', () => {
    expect(read(fill(storeAfter(), 3), { ...RANGE, minMod: 1 }, undefined, 47)).to.include({ more: true });
  });

  it('a filtered scan ends once it has more keys than fit on the page', () => {
    expect(
      yieldsOf(readRangeInSteps(storeRepeating(2_000), { ...RANGE, minMod: 1 }, undefined, 4_800)),
    ).to.equal(0);
  });

  it('decoding values to sort them by their bytes shortens the steps', () => {
    const store = storeRepeating(4, 'x'.repeat(2 ** 17));
    const yieldsFor = (bytes: boolean) =>
      yieldsOf(readRangeInSteps(store, { ...RANGE, by: 'value', only: 'keys', bytes }));
    expect([false, true].map(yieldsFor)).to.deep.equal([1, 2]);
  });

  it('long values do not shorten the steps of a sort by revision', () => {
    const store = storeRepeating(4, 'x'.repeat(2 ** 19));
    expect(yieldsOf(readRangeInSteps(store, { ...RANGE, by: 'mod', only: 'keys' }))).to.equal(0);
  });

  long.unless(IS_MUTATION_RUN)('a page takes a step for each 32,768 entries', () => {
    const yieldsFor = (count: number) =>
      yieldsOf(readRangeInSteps(storeRepeating(count), RANGE, undefined, UNLIMITED));
    expect([32_767, 32_768].map(yieldsFor)).to.deep.equal([0, 1]);
  });

  long.unless(IS_MUTATION_RUN)('a range whose reply is not a line sorts any number of keys', () => {
    const query = { ...RANGE, by: 'mod', limit: 1 };
    expect(read(storeRepeating(65_537), query, undefined, UNLIMITED)).to.include({ ok: true, count: 65_537 });
  });

  it('a range whose reply is not a line is filtered and sorted like any other', () => {
    const store = storeAfter(...[...'cabdb'].map((value, index) => set(`/${index}`, value)));
    for (const by of ['version', 'mod', 'value'])
      for (const desc of [false, true]) {
        const query = { ...RANGE, by, desc, bytes: true, minMod: 2, limit: 3 };
        expect(read(store, query, undefined, UNLIMITED)).to.deep.equal(read(store, query));
      }
  });

  long.unless(IS_MUTATION_RUN)('a range sorts at most 65,536 keys, and is not limited in key order', () => {
    const replyFor = (count: number, by: string) =>
      read(storeRepeating(count), { ...RANGE, by, minMod: 1, limit: 1 });
    expect([replyFor(65_536, 'mod').ok, replyFor(65_537, 'key').ok]).to.deep.equal([true, true]);
    expect(replyFor(65_537, 'mod').error).to.include({ code: 'TOO_LARGE', field: 'by', limit: 65_536 });
  });
});
