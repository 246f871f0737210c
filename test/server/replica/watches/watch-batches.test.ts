import { expect } from 'chai';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { stringBytes } from '../../../../server/memory/sizes.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import { WatchBatches } from '../../../../server/replica/watches/watch-batches.ts';
import { WatchGroup } from '../../../../server/replica/watches/watcher.ts';
import { History, type KeyEvent, UNBOUNDED_HISTORY } from '../../../../server/state/history.ts';
import { runToCompletion } from '../../../../server/state/work.ts';
import { setThresholds } from '../../../../src/tuning/thresholds.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { ManualClock } from '../fake-node.ts';

/** An event whose key and value take this many bytes, which are at most 4,096. */
const event = (key: string, bytes = 128) =>
  ({ key, entry: { value: { length: bytes - stringBytes(key) - stringBytes('') } } }) as KeyEvent;
const revisionOf = (kibibytes: number): KeyEvent[] => Array(kibibytes / 4).fill(event('/a', 4_096));

/** Returns a function that reads the batches of a group that watches /a. */
function batchesOf(revisions: readonly KeyEvent[][], watchers = 1) {
  const history = new History(UNBOUNDED_HISTORY);
  for (const revision of revisions) history.add(revision);
  const group = new WatchGroup({ op: 'watch', key: '/a' });
  for (let n = 0; n < watchers; n += 1) group.watchers.add({} as never);
  const store = { history, rev: history.lastRev };
  const batches = new WatchBatches({
    store: store as never,
    clock: new ManualClock(),
    ledger: new Ledger(UNLIMITED_HEAP),
  });
  return (from: number) => runToCompletion(batches.read(group, from));
}

describe('batches of revisions for watches', () => {
  withThresholds({
    watchBatchBytes: 64 * 1_024,
    watchBatchScannedEvents: 1_024,
    watchBatchCacheBytes: 2 * 1_024 * 1_024,
  });

  afterEach(() => setThresholds());

  it('a large revision is alone in its batch, whatever the thresholds', () => {
    for (const thresholds of [{ largeRevisionEvents: 2 }, { largeRevisionBytes: 8_192 }]) {
      setThresholds(thresholds);
      const read = batchesOf([4, 12, 4, 4].map(revisionOf));
      expect([1, 2, 3].map(from => read(from)?.nextRev)).to.deep.equal([2, 3, 5]);
    }
  });

  it('a batch has the matching revisions up to the end of the history', () => {
    const read = batchesOf(['/b', '/a', '/b', '/a', '/b'].map(key => [event(key)]));
    expect(read(1)?.notifications.map(({ fields }) => fields.rev)).to.deep.equal([2, 4]);
    expect(read(1)).to.include({ nextRev: 6, bytes: 256 });
    expect([read(5)?.notifications, read(6)]).to.deep.equal([[], undefined]);
  });

  it('a batch ends at 64 KiB of matching events or 1,024 scanned ones, and a longer revision is alone', () => {
    const bySize = batchesOf([60, 4, 4, 68, 4].map(revisionOf));
    expect([1, 3, 4].map(from => bySize(from)?.nextRev)).to.deep.equal([3, 4, 5]);
    const byCount = batchesOf([1, 1_023, 1, 1].map(count => Array(count).fill(event('/b'))));
    expect(byCount(1)?.nextRev).to.equal(4);
  });

  it('batches are cached only for a group of several watchers, and at most 2 MiB of them', () => {
    const revisions = [...Array(40).fill(64), 68].map(revisionOf);
    const single = batchesOf(revisions);
    expect(single(1)).to.not.equal(single(1));
    const shared = batchesOf(revisions, 2);
    const [first, long] = [shared(1), shared(41)];
    for (let rev = 2; rev <= 32; rev += 1) shared(rev);
    expect(shared(1)).to.equal(first);
    const next = shared(33);
    expect(shared(1)).to.not.equal(first);
    expect(shared(33)).to.equal(next);
    expect(shared(41), 'a long one is not evicted').to.equal(long);
  });
});
