import { expect } from 'chai';
import { Listings } from '../../../../server/api/etcd/listings.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { RecordingCall } from './scripted-node.ts';

describe('concurrent listings of the etcd API', () => {
  /** Runs three listings of three pages each, and resolves with the listing of each page, in capitals if it is exempt from the rate limit. */
  async function orderOfPages(pageSize: number, failing = ''): Promise<string> {
    const listings = new Listings();
    let order = '';
    const list = async (name: string) => {
      const { items } = await listings.read(new RecordingCall(), async (cursor: number | null, call) => {
        order += call.isFollowUp ? name.toUpperCase() : name;
        if (name === failing && cursor === 1) throw new Error('no leader');
        return { rev: 1, items: Array(pageSize).fill(name), next: cursor === 2 ? null : (cursor ?? 0) + 1 };
      });
      return items.length;
    };
    const lengths = await Promise.all([...'abc'].map(name => list(name).catch(() => name)));
    expect(lengths).to.eql([...'abc'].map(name => (name === failing ? name : 3 * pageSize)));
    return order;
  }

  afterEach(resetRoom);

  it('a listing ends with an error once the heap has no room for its next page', async () => {
    let pageCount = 0;
    fakeRoom(() => pageCount < 5);
    const endless = new Listings().read(new RecordingCall(), async () => {
      pageCount += 1;
      return { rev: 1, items: Array(1_000).fill(0), next: pageCount < 10 ? 1 : null };
    });
    expect(await endless.catch(error => error.message)).to.include('no memory left');
    expect(pageCount).to.equal(5);
  });

  it('short listings do not wait for each other', async () => {
    expect(await orderOfPages(500)).to.equal('abcabcabc');
  });

  it('long listings start again, one at a time and outside the rate limit', async () => {
    expect(await orderOfPages(1_001)).to.equal('abcAAABBBCCC');
  });

  it('a listing that fails does not hold up the others', async () => {
    expect(await orderOfPages(1_001, 'a')).to.equal('abcAABBBCCC');
  });
});
