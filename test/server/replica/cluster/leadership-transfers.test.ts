import { expect } from 'chai';
import { Health } from '../../../../server/replica/cluster/health.ts';
import { LeaderPreference } from '../../../../server/replica/cluster/leader-preference.ts';
import { LeadershipTransfers } from '../../../../server/replica/cluster/leadership-transfers.ts';
import { DEFAULT_TIMING } from '../../../../src/raft/core.ts';
import { Call, FakeNode } from '../fake-node.ts';

describe('leadership transfers of a replica', () => {
  let node: FakeNode;
  let transfers: LeadershipTransfers;

  beforeEach(() => {
    node = new FakeNode();
    const preference = new LeaderPreference(node.context, new Health(node.context), DEFAULT_TIMING);
    transfers = new LeadershipTransfers(node.context, preference, DEFAULT_TIMING);
  });

  function transfer(to?: string): Call {
    const call = new Call();
    transfers.startTransfer({ op: 'transfer-leader', ...(to && { to }) }, call);
    return call;
  }

  it('a transfer goes to the voter with the longest log, and succeeds once that node leads', () => {
    node.setProgress('n2', { matchIndex: 9 });
    const call = transfer();
    expect([node.transfers, node.takeCycle()]).to.deep.equal([['n3'], true]);
    expect(transfer('n2').result).to.equal('CHANGE_IN_PROGRESS');
    transfers.sweep();
    node.follow(null);
    transfers.sweep();
    expect(call.result).to.equal('pending');
    node.follow('n3');
    transfers.sweep();
    transfers.sweep();
    expect(call.outcomes).to.deep.equal([{ ok: true, rev: 0, leader: { id: 'n3', address: 'n3:1' } }]);
  });

  it('a transfer that the leader has given up times out', () => {
    const call = transfer('n2');
    node.state.transfer = undefined;
    transfers.sweep();
    expect(call.result).to.equal('TIMEOUT');
  });

  it('a transfer waits for a log that is slow to commit, and is then attempted again', () => {
    node.state.commitIndex = 9;
    const call = transfer('n2');
    node.state.transfer = undefined;
    transfers.sweep();
    expect([call.result, node.transfers]).to.deep.equal(['pending', ['n2']]);
    node.state.commitIndex = 10;
    transfers.sweep();
    expect([call.result, node.transfers]).to.deep.equal(['pending', ['n2', 'n2']]);
  });

  for (const [ending, to, leader, result] of [
    ['times out after four seconds', 'n2', 'n1', 'TIMEOUT'],
    ['succeeds with any new leader, if it names no target', undefined, 'n3', 'ok'],
    ['is redirected to a new leader that is not its target', 'n2', 'n3', 'NOT_LEADER'],
  ] as const)
    it(`a transfer that waits for a commit ${ending}`, () => {
      node.state.commitIndex = 9;
      const call = transfer(to);
      node.state.transfer = undefined;
      transfers.sweep();
      if (leader === 'n1') node.clock.time = 4_000;
      else node.follow(leader);
      transfers.sweep();
      expect(call.result).to.equal(result);
    });

  it('only a voter can be the target, and a transfer to the leader succeeds at once', () => {
    node.configure({ voters: ['n1'] });
    expect(transfer().fields.message).to.include('no other voter');
    expect(transfer('n2').fields.message).to.include('n2 is not one of the voters');
    expect(transfer('n1').result).to.equal('ok');
    expect(node.transfers).to.deep.equal([]);
  });

  it('only a leader resigns, and only in favour of a connected voter', () => {
    node.disconnected.add('n2');
    expect([transfers.resign(), node.takeCycle()]).to.deep.equal([true, true]);
    node.disconnected.add('n3');
    expect(transfers.resign()).to.equal(false);
    node.disconnected.clear();
    node.follow('n2');
    expect([transfers.resign(), node.transfers]).to.deep.equal([false, ['n3']]);
  });

  it('a full leader asks the voters in turn, and starts with the best one again once it has had space', () => {
    const attempt = () => {
      node.state.transfer = undefined;
      node.clock.time += 1_500;
      transfers.sweep();
    };
    for (const isFull of [true, true, true, false, true]) {
      node.state.isFull = isFull;
      attempt();
    }
    expect(node.transfers).to.deep.equal(['n2', 'n3', 'n2', 'n2']);
  });

  for (const [resource, owner] of [
    ['memory', 'state'],
    ['disk', 'storage'],
  ] as const)
    it(`a leader whose ${resource} is full resigns every three election timeouts for a node with space and the whole log`, () => {
      const sweepAt = (time: number) => {
        node.clock.time = time;
        transfers.sweep();
        return node.transfers.length;
      };
      expect(sweepAt(0)).to.equal(0);
      node[owner].isFull = true;
      node.setProgress('n2', { isFull: true });
      node.setProgress('n3', { matchIndex: 9 });
      expect(sweepAt(0)).to.equal(0);
      node.setProgress('n3', { matchIndex: 10 });
      expect(sweepAt(100)).to.equal(1);
      node.state.transfer = undefined;
      expect([sweepAt(1_599), sweepAt(1_600), sweepAt(20_000)]).to.deep.equal([1, 2, 2]);
      expect(node.transfers).to.deep.equal(['n3', 'n3']);
    });
});
