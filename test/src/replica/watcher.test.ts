import { expect } from 'chai';
import {
  charactersOf,
  MAX_BACKLOG_CHARACTERS,
  WatchGroup,
  WatchGroups,
} from '../../../src/replica/watcher.ts';
import { EVENT_CHARACTERS, type KeyEvent } from '../../../src/state/history.ts';
import { runToCompletion } from '../../../src/state/work.ts';

const removed = (key: string): KeyEvent => ({ key, entry: undefined, prev: undefined });
const ALL = { key: undefined, prefix: '', prev: false };

describe('watchers and their groups', () => {
  it('the size of events includes previous values only on request, and is at most half of the backlog limit', () => {
    const event = { key: '/a', entry: { value: 'new' }, prev: { value: 'older' } } as KeyEvent;
    expect([false, true].map(prev => charactersOf([event, event], prev))).to.deep.equal(
      [5, 10].map(n => 2 * (EVENT_CHARACTERS + n)),
    );
    const huge = { key: '', entry: { value: { length: MAX_BACKLOG_CHARACTERS * 0.75 } } } as KeyEvent;
    expect(charactersOf([huge], false)).to.equal(MAX_BACKLOG_CHARACTERS / 2);
  });

  it('a group selects its events in steps of 1,024', () => {
    const pausesFor = (count: number) =>
      [...new WatchGroup(ALL).select(Array(count).fill(removed('/a')))].length;
    expect([1_023, 1_024, 2_048].map(pausesFor)).to.deep.equal([0, 1, 2]);
  });

  it('a revision is matched in steps of 16 KB of keys, and not at all without groups', () => {
    const groups = new WatchGroups();
    const pausesFor = (count: number) =>
      [...groups.matchRevision(Array(count).fill(removed('x'.repeat(1_023))))].length;
    expect(pausesFor(16)).to.equal(0);
    groups.getOrCreate(ALL);
    expect([15, 16, 31].map(pausesFor)).to.deep.equal([0, 1, 1]);
  });

  it('a group stays until its last watcher has left, and releasing it twice affects no other', () => {
    const groups = new WatchGroups();
    const [plain, withAuthor] = [groups.getOrCreate(ALL), groups.getOrCreate({ ...ALL, who: true })];
    withAuthor.watchers.add({} as never);
    for (const group of [withAuthor, plain, plain]) groups.release(group);
    expect([...runToCompletion(groups.matchRevision([removed('/a')])).keys()]).to.have.members([withAuthor]);
    expect(groups.getOrCreate({ ...ALL, who: true })).to.equal(withAuthor);
  });
});
