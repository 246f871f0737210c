import { expect } from 'chai';
import { snapshotLimitsOf } from '../../../server/memory/headroom.ts';
import {
  admitWithoutMargin,
  HeapTooSmallError,
  isAboutToAbort,
} from '../../../server/memory/heap-too-small.ts';
import { Ledger } from '../../../server/memory/ledger.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import { UNLIMITED_HEAP } from '../../../server/ports/memory.ts';

describe('a heap that has no room for further state', () => {
  const MEBIBYTE = 1_048_576;

  function isFullAt(usedMebibytes: number, capacityMebibytes: number, isAdmissible = false): boolean {
    const heap = {
      ...UNLIMITED_HEAP,
      capacityBytes: capacityMebibytes * MEBIBYTE,
      exceeds: (bytes: number) => usedMebibytes * MEBIBYTE > bytes,
    };
    return isAboutToAbort(heap, isAdmissible);
  }

  it('a small heap counts as full while V8 can still add pages to it', () => {
    expect(isFullAt(72, 80)).to.equal(false);
    expect(isFullAt(74, 80)).to.equal(true);
  });

  it('a state that a leader would have admitted may use 95% of a small heap', () => {
    expect([isFullAt(75, 80, true), isFullAt(77, 80, true)]).to.deep.equal([false, true]);
  });

  it('the largest snapshot that a follower accepts may use the margin, with a warning', () => {
    for (const mebibytes of [32, 64, 80, 128, 1_000]) {
      const heap = { ...UNLIMITED_HEAP, capacityBytes: mebibytes * MEBIBYTE };
      const warnings: string[] = [];
      const removeListener = addEventsListener(({ message }) => warnings.push(message));
      try {
        admitWithoutMargin(heap, snapshotLimitsOf(new Ledger(heap)).stateBytes);
      } finally {
        removeListener();
      }
      expect(warnings.join()).to.match(/may not fit .*--max-old-space-size=\d+$/);
      expect(() => admitWithoutMargin(heap, heap.capacityBytes)).to.throw(HeapTooSmallError);
    }
  });

  it('a large heap can be used up to 95%, and a tiny one up to 85%', () => {
    expect([isFullAt(949, 1_000), isFullAt(951, 1_000)]).to.deep.equal([false, true]);
    expect([isFullAt(27, 32), isFullAt(28, 32)]).to.deep.equal([false, true]);
  });
});
