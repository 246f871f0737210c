import { getEventListeners } from 'node:events';
import { expect } from 'chai';
import { ChangeTracker, settlePolicyOf, waitForBulkWrites } from '../../../cli/watching/change-tracker.ts';
import type { CacheChange } from '../../../client/client.ts';

function removalsOf(keys: number, value = 'v'): CacheChange[] {
  return Array.from({ length: keys }, (_, index) => {
    const key = `/app/${index}`;
    return { key, entry: undefined, before: { key, value, create: 1, mod: 1, version: 1 }, rev: 2 };
  });
}

function writesOf(keys: number): CacheChange[] {
  return removalsOf(keys).map(change => ({ ...change, entry: change.before }));
}

describe('ChangeTracker', () => {
  let now: number;
  let tracker: ChangeTracker;

  beforeEach(() => {
    now = 0;
    tracker = new ChangeTracker(settlePolicyOf({ flags: { settle: 100 } }), () => now);
  });

  it('each change restarts the quiet period', () => {
    tracker.record(removalsOf(1));
    now = 90;
    tracker.record(removalsOf(1));
    now = 189;
    expect(tracker.hasSettledChanges).to.equal(false);
    now = 190;
    expect(tracker.hasSettledChanges).to.equal(true);
    tracker.markSeen();
    expect(tracker.hasSettledChanges).to.equal(false);
  });

  for (const [name, batch] of [
    ['many keys', removalsOf(64)],
    ['large values', removalsOf(2, 'x'.repeat(400_000))],
  ] as const)
    it(`a batch of ${name} starts a longer quiet period, which a small change does not cut short`, () => {
      tracker.record(batch);
      now = 500;
      tracker.record(removalsOf(1));
      expect(tracker.remainingMs).to.equal(1_500);
    });

  it('continuous changes are reported after at most ten quiet periods', () => {
    for (; now < 1_000; now += 50) {
      tracker.record(removalsOf(1));
      expect(tracker.hasSettledChanges).to.equal(false);
    }
    tracker.record(removalsOf(1));
    expect(tracker.hasSettledChanges).to.equal(true);
  });

  it('without --settle, every change is reported at once', async () => {
    tracker = new ChangeTracker(settlePolicyOf({ flags: {} }), () => now);
    for (const changes of [writesOf(1), removalsOf(1), writesOf(128)]) {
      tracker.record(changes);
      expect(tracker.hasSettledChanges).to.equal(true);
      await tracker.waitForChange(new AbortController().signal);
    }
  });

  it('the default policy of env waits only after a removal or a batch, and --settle replaces it', () => {
    const revisions = [writesOf(1), writesOf(63), removalsOf(1), writesOf(64)];
    expect(revisions.map(settlePolicyOf({ flags: {} }, waitForBulkWrites))).to.deep.equal([0, 0, 250, 5_000]);
    expect(revisions.map(settlePolicyOf({ flags: { settle: 0 } }, waitForBulkWrites))).to.deep.equal([
      0, 0, 0, 0,
    ]);
  });

  it('waiting for many changes leaves no abort listeners', async () => {
    const immediate = new ChangeTracker(() => 0);
    const { signal } = new AbortController();
    for (let round = 0; round < 20; round += 1) {
      const changed = immediate.waitForChange(signal);
      immediate.record();
      await changed;
    }
    expect(getEventListeners(signal, 'abort')).to.have.length(0);
  });
});
