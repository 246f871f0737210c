import { expect } from 'chai';
import { LazyDigest, type LazyDigestItem } from '../../../server/state/lazy-digest.ts';

class Item implements LazyDigestItem {
  isInDigest = false;
  isRemoved = false;
  timesHashed = 0;

  get hash() {
    this.timesHashed += 1;
    return { high: 1, low: 2 };
  }
}

describe('a lazy digest', () => {
  it('an item that is removed before the digest is read is never hashed', () => {
    const [digest, item] = [new LazyDigest(), new Item()];
    digest.add(item);
    digest.remove(item);
    expect([String(digest.value), item.timesHashed]).to.deep.equal(['0000000000000000', 0]);
  });

  it('a large item is hashed at once, and only once', () => {
    const [digest, item] = [new LazyDigest(), new Item()];
    digest.add(item, true);
    expect(item.timesHashed).to.equal(1);
    expect([String(digest.value), item.timesHashed]).to.deep.equal(['0000000100000002', 1]);
  });

  it('pending items are hashed whenever there are 1,024 of them', () => {
    const digest = new LazyDigest();
    const hashedAtOnce = Array.from({ length: 2_100 }, (_, index) => index + 1).filter(() => {
      const item = new Item();
      digest.add(item);
      return item.timesHashed > 0;
    });
    expect(hashedAtOnce).to.deep.equal([1_024, 2_048]);
  });
});
