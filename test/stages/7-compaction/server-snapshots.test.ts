import { linkSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import type { Entry } from '../../../src/raft/log.ts';
import { CompactingNode, writesUpTo } from '../../shared/small-server/compacting-node.ts';

describe('a snapshot of the small server', () => {
  const start = CompactingNode.forEachTest(7);

  it('a snapshot records the term of its last entry, not the current term (§7)', async () => {
    const entries = [...writesUpTo(100), ...writesUpTo(101, 2).slice(100)];
    const node = await start().follow(entries, { commit: 100, term: 3 });
    expect(node.restart().state.snapshot).to.deep.equal({ index: 100, term: 1 });
  });

  it('a snapshot covers only applied entries, and the later ones survive a restart', async () => {
    const node = await start().follow(writesUpTo(103), { commit: 100 });
    const { state, keys } = node.restart();
    expect(keys.get('/a')).to.include({ value: '100' });
    expect(state.log.range(101, state.log.last.index)).to.deep.equal(writesUpTo(103).slice(100));
  });

  it('a snapshot keeps the term and the vote, whose records it replaces', async () => {
    const node = start();
    node.receive('n2', {
      type: 'request-vote',
      term: 3,
      pre: false,
      transfer: false,
      lastIndex: 100,
      lastTerm: 1,
    });
    await node.follow(writesUpTo(100), { term: 3 });
    expect(node.restart().state).to.include({ term: 3, votedFor: 'n2' });
  });

  it('a snapshot is written to a new file, since a crash while overwriting the log would lose both', async () => {
    const node = await start().follow(writesUpTo(100), { commit: 0 });
    const before = readFileSync(node.path, 'utf8');
    linkSync(node.path, `${node.path}.old`);
    await node.follow(writesUpTo(100));
    expect(node.state.snapshot.index).to.equal(100);
    expect(readFileSync(`${node.path}.old`, 'utf8')).to.equal(before);
  });

  it('an entry after a snapshot that a later leader has replaced stays replaced after a restart', async () => {
    const node = await start().follow(writesUpTo(103), { commit: 100 });
    const entries = writesUpTo(102, 2).slice(101);
    node.receive('n3', { type: 'append', term: 2, prevIndex: 101, prevTerm: 1, entries, commit: 100 });
    await node.settle();
    expect(node.restart().state.log.last).to.include({ index: 102, term: 2 });
  });

  it('a snapshot is sent with the position of the keys in it, which lack what is committed but not yet applied', async () => {
    const node = await start().follow(writesUpTo(100));
    const entries = writesUpTo(103, 2).slice(100);
    node.receive('n2', { type: 'append', term: 3, prevIndex: 100, prevTerm: 1, entries, commit: 101 });
    await node.settle();
    node.receive('n2', { type: 'heartbeat', commit: 103, round: 1 });
    expect(node.installSnapshot).to.include({ lastIndex: 101, lastTerm: 2 });
  });

  it('a leader keeps the entries that a follower just behind it still needs', async () => {
    const node = (await start().follow(writesUpTo(98))).lead();
    await node.start(node.writes.submit({ op: 'set', key: '/a', value: '100' }));
    await node.replicateTo('n2');
    const { snapshot, log } = node.state;
    expect({ snapshot: snapshot.index, base: log.base.index }).to.deep.equal({ snapshot: 100, base: 99 });
  });

  it('an installed snapshot replaces a conflicting log on disk too', async () => {
    const { installSnapshot } = await start().follow(writesUpTo(100, 2), { term: 2 });
    const node = await start().follow(writesUpTo(103), { commit: 0 });
    node.receive('n2', installSnapshot);
    await node.settle();
    for (const { state, keys } of [node, node.restart()]) {
      expect(state.log.last).to.include({ index: 100, term: 2 });
      expect(keys.rev).to.equal(100);
    }
  });

  it('an installed snapshot removes the keys that it does not contain (Figure 13, step 8)', async () => {
    const set: Entry = { index: 1, term: 1, command: { op: 'set', key: '/removed', value: 'x' }, size: 64 };
    const remove: Entry = { index: 2, term: 1, command: { op: 'remove', key: '/removed' }, size: 64 };
    const { installSnapshot } = await start().follow([set, remove, ...writesUpTo(100).slice(2)]);
    const node = await start().follow([set]);
    const listKeys = () => [...node.keys.entries('')].map(([key]) => key);
    expect(listKeys(), 'the keys before the snapshot').to.deep.equal(['/removed']);
    node.receive('n2', installSnapshot);
    await node.settle();
    expect(listKeys(), 'the keys after the snapshot').to.deep.equal(['/a']);
  });

  it('a snapshot that entries have overtaken is not installed', async () => {
    const { installSnapshot } = await start().follow(writesUpTo(100));
    const node = start();
    node.receive('n2', installSnapshot);
    await node.follow(writesUpTo(103));
    expect(node.keys.get('/a')).to.include({ value: '103' });
  });
});
