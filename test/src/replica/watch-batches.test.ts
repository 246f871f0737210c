import { expect } from 'chai';
import { Notification } from '../../../src/ports/requests.ts';
import { WatchBatches } from '../../../src/replica/watch-batches.ts';
import { WatchGroup } from '../../../src/replica/watcher.ts';
import { EVENT_CHARACTERS, History, type KeyEvent, UNBOUNDED_HISTORY } from '../../../src/state/history.ts';

const event = (key: string, characters = 100) =>
  ({ key, entry: { value: { length: characters - EVENT_CHARACTERS - key.length } } }) as KeyEvent;

/** Returns a function that gets the batches of a group that watches /a. */
function batchesOf(revisions: readonly KeyEvent[][], watchers = 1) {
  const history = new History(UNBOUNDED_HISTORY);
  for (const revision of revisions) history.add(revision);
  const group = new WatchGroup({ key: '/a', prefix: '', prev: false });
  for (let n = 0; n < watchers; n += 1) group.watchers.add({} as never);
  const batches = new WatchBatches(function* (_, rev) {
    yield;
    return new Notification({ rev });
  });
  return (from: number, lastRev = 99) => batches.get(history, group, from, lastRev);
}

describe('batches of revisions for lagging watches', () => {
  it('a batch has the matching revisions up to the last dispatched one', () => {
    const get = batchesOf(['/a', '/b', '/a', '/a'].map(key => [event(key)]));
    expect(get(1, 3)?.notifications.map(({ fields }) => fields.rev)).to.deep.equal([1, 3]);
    expect(get(1, 3)).to.include({ nextRev: 4, characters: 200 });
    expect([get(1)?.nextRev, get(5)]).to.deep.equal([5, undefined]);
  });

  it('a batch ends at 64 KB of matching events, or 1,024 scanned ones', () => {
    const bySize = batchesOf([65_436, 100, 100, 65_537].map(characters => [event('/a', characters)]));
    expect([bySize(1)?.nextRev, bySize(4)]).to.deep.equal([3, undefined]);
    expect(batchesOf([1_023, 1, 1].map(count => Array(count).fill(event('/b'))))(1)?.nextRev).to.equal(3);
  });

  it('batches are cached only for a group of several watchers, and at most 2 MB of them', () => {
    const revisions = Array.from({ length: 40 }, () => [event('/a', 65_536)]);
    const single = batchesOf(revisions);
    expect(single(1)).to.not.equal(single(1));
    const shared = batchesOf(revisions, 2);
    const first = shared(1);
    for (let rev = 2; rev <= 32; rev += 1) shared(rev);
    expect(shared(1)).to.equal(first);
    const next = shared(33);
    expect(shared(1)).to.not.equal(first);
    expect(shared(33)).to.equal(next);
  });
});
