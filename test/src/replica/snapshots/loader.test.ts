import { expect } from 'chai';
import { SnapshotLoader } from '../../../../src/replica/snapshots/loader.ts';
import { Store } from '../../../../src/state/store.ts';
import { FakeNode } from '../fake-node.ts';

describe('loading a snapshot while long reads use the old state', () => {
  /** Starts a load at a node whose keys take this fraction of its heap. */
  function startLoad(ratio: number) {
    const node = new FakeNode();
    node.memory.hasLongReads = true;
    function* load() {
      yield;
      return new Store();
    }
    Object.assign(node.storage, { snapshots: { load } });
    node.ledger.accounts.keys.set(ratio * node.heap.capacityBytes);
    const loader = new SnapshotLoader(node.context, {
      onLoading: () => {},
      onLoaded: () => {},
    });
    loader.start({ index: 20, term: 2 });
    node.ledger.accounts.keys.set(0);
    loader.runSlice();
    return { loader, node };
  }

  it('the load waits for the reads if the old state is large', () => {
    const { loader, node } = startLoad(0.5);
    expect(loader.isLoading).to.equal(true);
    node.memory.hasLongReads = false;
    loader.runSlice();
    expect(loader.isLoading).to.equal(false);
  });

  it('the load does not wait if both states fit', () => {
    expect(startLoad(0.1).loader.isLoading).to.equal(false);
  });
});
