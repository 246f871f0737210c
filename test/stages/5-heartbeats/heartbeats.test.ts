import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

const { electionTicks, heartbeatTicks } = DEFAULT_TIMING;

function start(leader: string, voters = ['n1', 'n2', 'n3']): ScriptedNode<Raft> {
  const node = new ScriptedNode(new Raft(initialState([], { voters }), DEFAULT_TIMING, leader));
  node.runReady();
  return node;
}

describe('stage 5: what a node learns from heartbeats', () => {
  it('only a message from the leader resets the time since last leader contact', () => {
    const node = start('n2');
    node.tick(3);
    node.receive('n3', { type: 'read-index', number: 1 });
    expect(node.raft.heartbeats.ticksSinceLeader, 'the ticksSinceLeader of n1').to.equal(3);
  });

  it('a leader reports no time since last leader contact', () => {
    expect(start('n1').raft.heartbeats.ticksSinceLeader, 'the ticksSinceLeader of n1').to.equal(undefined);
  });

  it(ourChoice('a follower reports in its heartbeat replies that it is out of memory'), () => {
    const node = start('n2');
    node.state.isFull = true;
    node.receive('n2', { type: 'heartbeat', commit: 0, round: 4 });
    expect(node.runReady()).to.deep.equal([{ type: 'heartbeat-answer', term: 1, round: 4, full: true }]);
  });

  it(ourChoice('a leader treats a follower as out of memory until a heartbeat reply clears the flag'), () => {
    const node = start('n1');
    node.receive('n2', { type: 'heartbeat-answer', round: 1, full: true });
    expect(node.state.progress.get('n2')?.isFull).to.equal(true);
    node.receive('n2', { type: 'heartbeat-answer', round: 1 });
    expect(node.state.progress.get('n2')?.isFull).to.equal(false);
  });

  it(
    ourChoice('unacknowledged entries are sent again only to a follower that has missed them, or is silent'),
    () => {
      const node = start('n1');
      node.acknowledge('n2', 'n3');
      node.propose();
      node.raft.onDurable(node.raft.ready().mark);
      node.runReady();
      const afterTimeout = (peer: string) => {
        for (let ticks = 0; ticks < electionTicks; ticks += 1) node.raft.tick();
        node.receive('n2', { type: 'heartbeat-answer', round: 1 });
        return node
          .sent('append', peer)
          .map(({ prevIndex, entries }) => `${entries.length} after ${prevIndex}`);
      };
      expect(afterTimeout('n2')).to.deep.equal(['0 after 1']);
      node.receive('n2', { type: 'append-refused', prevIndex: 1, hint: 0, hintTerm: 0 });
      expect(node.sent('append', 'n2').map(({ entries }) => entries.length)).to.deep.equal([1]);
      afterTimeout('n3');
      expect(afterTimeout('n3')).to.deep.equal(['1 after 0']);
    },
  );

  it(
    ourChoice(
      'a read index commits an entry of the current term, but not one that the leader may have replaced',
    ),
    () => {
      const node = start('n2');
      const entries = [0, 1].map((term, offset) => ({ index: offset + 1, term, command: null, size: 1 }));
      node.receive('n2', { type: 'append', prevIndex: 0, prevTerm: 0, commit: 0, entries });
      const commitIndexAfter = (index: number) => {
        node.receive('n2', { type: 'read-index-answer', number: index, index });
        return node.state.commitIndex;
      };
      expect([1, 3, 2].map(commitIndexAfter)).to.deep.equal([0, 0, 2]);
    },
  );

  it('a leader knows which followers were active in the last election timeout', () => {
    const node = start('n1');
    node.tick(2 * electionTicks, ['n2']);
    expect(
      [...node.state.progress.values()].map(({ wasActive }) => wasActive),
      'whether n1 has heard from n2, and from n3',
    ).to.deep.equal([true, false]);
  });

  it(
    ourChoice('a read that arrives just before the quorum is lost is dropped like all pending reads'),
    () => {
      const node = start('n1');
      node.tick(2 * electionTicks - 1);
      node.raft.heartbeats.requestReadIndex(1);
      node.tick(1);
      node.receive('n2', { type: 'heartbeat-answer', round: 1_000 });
      node.runReady();
      expect(node.reads).to.deep.equal([]);
    },
  );

  it(
    ourChoice(
      'a leader sends no extra AppendEntries for a new commit index if entries are in flight or a heartbeat carried it',
    ),
    () => {
      const node = start('n1', ['n1', 'n2', 'n3', 'n4', 'n5']);
      node.acknowledge('n2');
      node.propose(1);
      node.runReady();
      node.runReady();
      node.propose(1);
      node.runReady();
      node.runReady();
      for (const peer of ['n2', 'n3']) node.receive(peer, { type: 'appended', match: 1 });
      expect(node.state.commitIndex).to.equal(1);
      expect(node.sent('append', 'n2')).to.deep.equal([]);
      node.tick(heartbeatTicks);
      node.acknowledge('n2');
      expect(node.sent('append', 'n2')).to.deep.equal([]);
    },
  );
});
