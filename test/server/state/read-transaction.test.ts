import { expect } from 'chai';
import { readRangeInSteps } from '../../../server/state/queries.ts';
import type { ReadTxn } from '../../../server/state/read-transaction.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { ANN, fill, read, set, storeAfter, storeWithAnn, write, yieldsOf } from './stores.ts';

/** What an entry with a two-letter key and a one-letter value counts against the size of a reply. */
const ENTRY_CHARACTERS = 67;
const ALL = { op: 'range', key: '/', to: '0' };
const get = (key: string) => ({ op: 'get', key });
const txnOf = (then: object[], fields = {}) => ({ op: 'txn', isReadOnly: true, then, ...fields }) as ReadTxn;

describe('a read-only transaction', () => {
  withThresholds({ visitsPerStep: 1_024 });

  it('it takes the branches that its conditions select, and each result is that of a separate read', () => {
    const store = storeAfter(set('/a', '1'), set('/a', '2'), set('/b'));
    const reads = [get('/a'), get('/absent'), ALL, { ...ALL, rev: 1 }];
    const nested = { op: 'txn', if: [{ key: '/', to: '0', version: 2 }], then: [], else: reads };
    expect(read(store, txnOf([nested], { if: [{ key: '/a', value: '2' }], else: [ALL] }))).to.deep.equal({
      ok: true,
      rev: 3,
      succeeded: true,
      results: [{ ok: true, rev: 3, succeeded: false, results: reads.map(query => read(store, query)) }],
    });
  });

  it('a range whose revision is unavailable fails alone', () => {
    const { results } = read(storeAfter(set('/a')), txnOf([{ ...ALL, rev: 9 }, get('/a')]));
    expect([results[0].error.code, results[1].value]).to.deep.equal(['FUTURE_REV', 'x']);
  });

  it('its results share one size limit, and only their own limit truncates its ranges', () => {
    const store = storeAfter(set('/a'), set('/b'));
    const codeOf = (ops: object[], entries: number) =>
      read(store, txnOf(ops), undefined, entries * ENTRY_CHARACTERS).error?.code;
    const ops = [get('/a'), get('/absent'), { ...ALL, limit: 1 }, ALL];
    expect([4, 3.9, 3, 1].map(entries => codeOf(ops, entries))).to.deep.equal([
      undefined,
      ...Array(3).fill('TOO_LARGE'),
    ]);
    expect([codeOf([{ ...ALL, limit: 2 }], 1), codeOf([get('/a')], 0.9)]).to.deep.equal([
      'TOO_LARGE',
      'TOO_LARGE',
    ]);
  });

  it('it needs permission for every condition and both branches, at any depth', () => {
    const store = storeWithAnn({ read: ['/a'] }, set('/a'));
    const codeOf = (fields: object, login = ANN) =>
      read(store, txnOf([{ op: 'txn', then: [], ...fields }]), login).error?.code;
    expect(codeOf({ if: [{ key: '/a', exists: true }], else: [get('/a')] })).to.equal(undefined);
    for (const fields of [{ if: [{ key: '/b', exists: true }] }, { else: [get('/b')] }, { else: [ALL] }])
      expect(codeOf(fields)).to.equal('DENIED');
    expect(read(store, txnOf([])).error.code).to.equal('UNAUTHENTICATED');
  });

  it('a past range may exceed the permitted prefix only if the excess was empty at its revision', () => {
    const store = storeWithAnn({ read: ['п'] }, set('п'));
    const before = store.rev;
    write(store, set('\udcd0\udcc0', 'x', { by: 2 }));
    const readAt = (rev: number) => read(store, txnOf([{ op: 'range', key: 'п', to: 'р', rev }]), ANN);
    expect(readAt(before).results[0].count).to.equal(1);
    expect(readAt(store.rev).error.code).to.equal('DENIED');
    expect(readAt(store.rev + 1).results[0].error.code).to.equal('FUTURE_REV');
  });

  it('the work of its small ranges adds up to steps', () => {
    const store = fill(storeAfter(), 496);
    const yieldsFor = (fields: object, count: number) =>
      yieldsOf(readRangeInSteps(store, txnOf(Array(count).fill({ ...ALL, ...fields }))));
    expect([31, 32].map(count => yieldsFor({ only: 'count' }, count))).to.deep.equal([0, 1]);
    expect([1, 2].map(count => yieldsFor({ minMod: 9 }, count))).to.deep.equal([0, 1]);
  });

  it('clients cannot send it', () => {
    expect(() => checkRequest(txnOf([]), 8)).to.throw('isReadOnly');
  });
});
