import { expect } from 'chai';
import { keyValueOf } from '../../../../server/api/etcd/entries.ts';
import { EntryConverter, isLargeReply, stepsOf } from '../../../../server/api/etcd/large-replies.ts';
import { splitIntoFragments } from '../../../../server/api/etcd/watch-events.ts';
import { entryOf } from './scripted-node.ts';

/** Two of these fill a step exactly. */
const HALF = entryOf('a', { value: 'x'.repeat(524_288 - 512) });
const SMALL = entryOf('b');

describe('the steps of a large etcd reply', () => {
  it('a step has 1 MiB of values, and each key counts 512 bytes', () => {
    expect([...stepsOf([HALF, HALF, HALF, SMALL, HALF, SMALL])].map(({ length }) => length)).to.deep.equal([
      2, 3, 1,
    ]);
    expect([...stepsOf([])]).to.deep.equal([]);
  });

  it('a reply is large if its keys exceed one step, wherever they are in it', () => {
    const inTxn = (kvs: object[]) => ({
      responses: [{ responsePut: { prevKv: HALF } }, { responseRange: { kvs } }],
    });
    for (const reply of [{}, { kvs: [HALF, HALF] }, inTxn([HALF])])
      expect(isLargeReply(reply)).to.equal(false);
    for (const reply of [{ prevKvs: [HALF, HALF, SMALL] }, inTxn([HALF, SMALL])])
      expect(isLargeReply(reply)).to.equal(true);
  });

  it('a long list of names or leases makes a reply large too', () => {
    for (const list of ['keys', 'leases', 'users', 'roles'])
      expect([2_048, 2_049].map(length => isLargeReply({ [list]: Array(length) }))).to.eql([false, true]);
  });

  it('the entries beyond the first step are not copied, but converted as they are encoded', () => {
    const converter = new EntryConverter();
    expect(converter.convert([HALF, HALF])).to.have.length(2);
    const kvs = converter.convert([HALF, HALF, SMALL]);
    expect(kvs).to.deep.equal({ unconverted: [HALF, HALF, SMALL] });
    expect(isLargeReply({ kvs: converter.convert([SMALL]) })).to.equal(true);
    expect([...stepsOf(kvs)]).to.deep.equal([[HALF, HALF].map(keyValueOf), [keyValueOf(SMALL)]]);
  });

  it('a fragment has up to 1.5 MiB of keys and values, and each event counts 64 bytes', () => {
    const event = (bytes: number) => ({
      kv: { key: 'k', value: 'x'.repeat(bytes - 66) },
      prevKv: { key: 'k' },
    });
    const sizesOf = (...sizes: number[]) => splitIntoFragments(sizes.map(event)).map(({ length }) => length);
    expect([sizesOf(1_572_764, 100, 100), sizesOf(1_572_764, 101)]).to.deep.equal([
      [2, 1],
      [1, 1],
    ]);
  });
});
