import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/6-election/raft.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { HostedNode } from '../../shared/small-server/hosted-node.ts';

describe('a write at a small server whose leadership ends', () => {
  const write = { op: 'set', key: '/a', value: 'mine' } as const;
  const UNKNOWN = { reply: 'LEADER_LOST', definite: false };
  const startLeader = () => new HostedNode(new Raft(initialState(), DEFAULT_TIMING, () => 0)).lead();

  it('a write fails as soon as its leader is deposed, with an unknown outcome, since the next leader may commit it', async () => {
    const node = startLeader();
    const pending = await node.start(node.writes.submit(write));
    await node.depose().settle();
    expect(pending).to.deep.equal(UNKNOWN);
  });

  it("a write does not get the reply to another leader's write at the same index", async () => {
    const node = startLeader();
    const pending = await node.start(node.writes.submit(write));
    const { term: prevTerm } = node.state;
    const term = prevTerm + 1;
    const entries = [{ index: 2, term, command: { ...write, value: 'theirs' }, size: 64 }];
    node.receive('n2', { type: 'append', term, prevIndex: 1, prevTerm, entries, commit: 2 });
    await node.settle();
    expect(node.keys.get('/a')).to.include({ value: 'theirs' });
    expect(pending).to.deep.equal(UNKNOWN);
  });

  it('a write is rejected during a leadership transfer, so that the successor can catch up', async () => {
    const node = startLeader();
    node.raft.election.transferLeadership('n2');
    expect(await node.start(node.writes.submit(write))).to.deep.equal({ reply: 'NO_LEADER', definite: true });
  });
});
