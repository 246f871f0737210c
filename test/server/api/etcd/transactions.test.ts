import { expect } from 'chai';
import { EntryConverter } from '../../../../server/api/etcd/large-replies.ts';
import { toCondition, toTxnOp, txnResponse } from '../../../../server/api/etcd/transactions.ts';
import { slow } from '../../../shared/long.ts';
import { type Any, requestOf } from './scripted-node.ts';

const txnOf = (fields: object) => requestOf('etcdserverpb.KV', 'Txn', fields);
const put = (key: string, fields = {}) => ({ requestPut: { key, ...fields } });
const remove = (key: string, rangeEnd = '') => ({ requestDeleteRange: { key, rangeEnd } });
const nested = (success: object[], failure: object[] = []) => ({ requestTxn: { success, failure } });
const gets = (length: number) => Array(length).fill({ requestRange: { key: 'a' } });
const converting =
  (...success: object[]) =>
  () =>
    toTxnOp(txnOf({ success }));

describe('the conversion of an etcd transaction', () => {
  it('a nested list may have 128 operations less the longest list of its parent', () => {
    expect(converting(nested(gets(127)))).to.not.throw();
    expect(converting(nested([], gets(128)))).to.throw('too many operations');
  });

  slow.it('a transaction has at most 1,024 operations in all', () => {
    const full = Array(10).fill(nested(gets(100)));
    expect(converting(...full, ...gets(14))).to.not.throw();
    expect(converting(...full, ...gets(15))).to.throw('too many operations');
  });

  it('an empty operation is rejected, and empty lists are omitted', () => {
    expect(converting({})).to.throw('etcdserver: key not found');
    expect(converting()()).to.have.all.keys('op', 'then');
  });

  it('no path may put a key twice, or put a key that it deletes', () => {
    for (const ops of [
      [put('a'), put('a')],
      [put('a'), remove('a')],
      [remove('x'), remove('b', 'd'), put('b')],
      [nested([], [put('a')]), put('a')],
      [nested([remove('a')]), nested([put('a')])],
    ]) {
      expect(converting(...ops)).to.throw('duplicate key');
      expect(() => toTxnOp(txnOf({ failure: ops }))).to.throw('duplicate key');
    }
    expect(converting(remove('b', 'd'), put('a'), put('d'), remove('e'), put('e\0'))).to.not.throw();
    expect(converting(nested([put('a')], [put('a')]), nested([remove('a')]))).to.not.throw();
  });

  it('a put keeps the value or the lease on request, provided that it does not give one', () => {
    const set = { op: 'set', key: 'a', value: '' };
    for (const [fields, op] of [
      [{}, set],
      [
        { ignoreValue: true, lease: 3 },
        { ...set, keep: 'value', lease: 3 },
      ],
      [
        { ignoreLease: true, value: 'v' },
        { ...set, keep: 'lease', value: 'v' },
      ],
      [
        { ignoreValue: true, ignoreLease: true, prevKv: true },
        { ...set, keep: 'both', prev: true },
      ],
    ] as const)
      expect(converting(put('a', fields))().then).to.deep.equal([op]);
    expect(converting(put(''))).to.throw('key is not provided');
    expect(converting(put('a', { ignoreValue: true, value: 'v' }))).to.throw('value is provided');
    expect(converting(put('a', { ignoreLease: true, lease: 1 }))).to.throw('lease is provided');
  });

  it('values are ordered as bytes, and a negative revision makes a comparison constant', () => {
    const conditionOf = (fields: object) =>
      toCondition(txnOf({ compare: [{ key: 'a', ...fields }] }).compare[0]);
    for (const [result, is] of ['=', '>', '<', '!='].entries()) {
      const bytes = ['<', '>'].includes(is) ? { bytes: true } : {};
      const version = ['>', '!='].includes(is) ? Number.MAX_SAFE_INTEGER : 0;
      expect(conditionOf({ result, target: 3, value: 'v' })).to.deep.equal({
        key: 'a',
        is,
        value: 'v',
        ...bytes,
      });
      expect(conditionOf({ result, target: 2, modRevision: -1 })).to.deep.equal({
        key: 'a',
        is: '<',
        version,
      });
      expect(conditionOf({ result, target: 1 })).to.deep.equal({ key: 'a', is, create: 0 });
      expect(conditionOf({ result, target: 4, lease: -1 })).to.deep.equal({ key: 'a', is, lease: -1 });
    }
    for (const fields of [{ result: 4 }, { target: 5 }])
      expect(() => conditionOf(fields)).to.throw('unknown compare');
  });

  it('the responses before the first write carry the previous revision, however many writes follow', () => {
    const request = txnOf({ success: [remove('a'), remove('b'), ...gets(1), remove('c')] });
    for (const removed of [0, 1]) {
      const results = [{ removed: 0 }, { removed: 1 }, { entries: [] }, { removed }];
      const reply = txnResponse(
        request,
        { succeeded: true, results },
        { revision: 7 } as Any,
        new EntryConverter(),
      );
      const revisions = reply.responses?.map(response => Object.values(response)[0].header.revision);
      expect([reply.header?.revision, revisions]).to.deep.equal([7, [6, 7, 7, 7]]);
    }
  });
});
