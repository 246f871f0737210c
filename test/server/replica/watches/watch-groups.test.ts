import { expect } from 'chai';
import { WatchGroups } from '../../../../server/replica/watches/watch-groups.ts';
import { WatchGroup } from '../../../../server/replica/watches/watcher.ts';
import type { KeyEvent } from '../../../../server/state/history.ts';
import { runToCompletion } from '../../../../server/state/work.ts';
import { withThresholds } from '../../../shared/thresholds.ts';

const removed = (key: string): KeyEvent => ({ key, entry: undefined, prev: undefined });
const ALL = { op: 'watch', prefix: '' } as const;

describe('groups of watchers', () => {
  withThresholds({ visitsPerStep: 1_024 });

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

  it('each group gets its events in order, and one that matches them all gets no copy', () => {
    const groups = new WatchGroups();
    const [all, some] = [groups.getOrCreate(ALL), groups.getOrCreate({ op: 'watch', prefix: '/a' })];
    const revision = ['/a1', '/a2', '/b', '/a3'].map(removed);
    const matches = new Map(runToCompletion(groups.matchRevision(revision)));
    expect(matches.get(all)).to.equal(revision);
    expect(matches.get(some)?.map(({ key }) => key)).to.deep.equal(['/a1', '/a2', '/a3']);
  });

  it('a group stays until its last watcher has left, and releasing it twice affects no other', () => {
    const groups = new WatchGroups();
    const [plain, withAuthor] = [groups.getOrCreate(ALL), groups.getOrCreate({ ...ALL, who: true })];
    withAuthor.watchers.add({} as never);
    for (const group of [withAuthor, plain, plain]) groups.release(group);
    expect([...new Map(runToCompletion(groups.matchRevision([removed('/a')]))).keys()]).to.have.members([
      withAuthor,
    ]);
    expect(groups.getOrCreate({ ...ALL, who: true })).to.equal(withAuthor);
  });
});
