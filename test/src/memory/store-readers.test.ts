import { expect } from 'chai';
import { StoreReaders } from '../../../src/memory/store-readers.ts';
import { UNLIMITED_HEAP } from '../../../src/ports/memory.ts';

const MB = 1_000_000;

/** How often a reader is notified in two checks for 12 MB, on a heap of 100 MB that has grown since it started. */
function notifications(initialMb: number, usedMb: number, hasEnded = false): number {
  const heap = {
    ...UNLIMITED_HEAP,
    capacityBytes: 100 * MB,
    exceeds: (bytes: number) => usedMb * MB > bytes,
  };
  const readers = new StoreReaders(heap, () => initialMb * MB);
  let count = 0;
  const listener = () => {
    count += 1;
  };
  readers.add(listener);
  if (hasEnded) readers.delete(listener);
  readers.notifyIfShort(12 * MB);
  readers.notifyIfShort(12 * MB);
  return count;
}

describe('the readers of copies of the store', () => {
  it('are notified once when the heap is short, unless they have ended', () => {
    expect([notifications(60, 88), notifications(60, 89), notifications(60, 89, true)]).to.eql([0, 1, 0]);
  });

  it('go on if the heap was as short when they started, so that an overfull node can be backed up', () => {
    expect([notifications(92, 95), notifications(92, 97)]).to.eql([0, 1]);
  });
});
