import { expect } from 'chai';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { HostedNode } from '../../shared/small-server/hosted-node.ts';

describe('a write at the small server of stage 4', () => {
  const write = { op: 'set', key: '/lock', value: 'mine' } as const;

  it('the condition of a write is checked in log order, so only one of two competing writes succeeds', async () => {
    const node = new HostedNode(new Raft(initialState(), 'n1'));
    const first = await node.start(node.writes.submit({ ...write, if: [{ absent: true }] }));
    const second = await node.start(node.writes.submit({ ...write, if: [{ absent: true }] }));
    await node.replicateTo('n2');
    expect({ first: first.reply, second: second.reply }).to.deep.equal({ first: 'ok', second: 'CONFLICT' });
  });

  it("the leader's own fsync is enough to start the cycle that commits a write", async () => {
    const node = new HostedNode(new Raft(initialState([], { voters: ['n1'] }), 'n1'));
    expect(await node.writes.submit(write)).to.include({ ok: true });
  });

  it('a follower refers a write to the leader, and appends nothing', async () => {
    const node = new HostedNode(new Raft(initialState(), 'n2'));
    expect(await node.start(node.writes.submit(write))).to.deep.equal({
      reply: 'NOT_LEADER',
      definite: true,
    });
    expect(node.state.log.last.index).to.equal(0);
  });
});
