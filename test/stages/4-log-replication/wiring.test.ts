import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { RAFT_STAGES } from '../../../server/stages/raft-stages.ts';
import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import { type Core, DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { InitialState } from '../../../src/raft/state.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

// Each stage has its own copy of the code that wires the Raft modules together, so these tests run on every stage.
for (const { number, make } of RAFT_STAGES) {
  const start = (leader: string, initial: InitialState = initialState()): ScriptedNode<Core> =>
    new ScriptedNode(make(leader)(initial, DEFAULT_TIMING, () => 0));
  const append = { type: 'append', prevIndex: 0, prevTerm: 0, commit: 0 } as const;
  const entries = [{ index: 1, term: 1, command: 'x', size: 64 }];

  describe(`the wiring of stage ${number}`, () => {
    it('a follower never commits by counting replicas, even as the only voter', () => {
      const node = start('n2', initialState([], { voters: ['n1'] }));
      node.receive('n2', { ...append, term: 1, entries });
      node.runReady();
      expect(node.state).to.include({ durableIndex: 1, commitIndex: 0 });
    });

    it('an AppendEntries from an earlier term does not change the log', () => {
      const node = start('n2', initialState([], { term: 1 }));
      node.receive('n2', { ...append, term: 0, entries });
      expect(node.state.log.last.index).to.equal(0);
      node.receive('n2', { ...append, term: 1, entries });
      expect(node.state.log.last.index).to.equal(1);
    });

    it('a node that has just started has a quorum, and is not removed', () => {
      const { state, raft } = start('n2');
      expect([state.hasQuorum, raft.membership.isRemoved]).to.deep.equal([true, false]);
    });

    it(ourChoice('the size of a configuration entry grows with the number of members'), () => {
      const node = number < 6 ? start('n1') : start('n1').lead();
      const configuration = { ...configurationWithVoters(['n1', 'n2', 'n3']), origin: 'abc' };
      node.raft.membership.proposeChange(configuration, false);
      const { index } = node.state.log.last;
      expect(node.state.log.range(index, index)[0]).to.deep.include({ command: configuration, size: 256 });
    });

    if (number < 6) {
      it('a follower that restarts knows its fixed leader, and does not write its vote again', () => {
        const { state, raft } = start('n2', initialState([], { term: 1, vote: 'n2' }));
        expect([state.leader, raft.ready().vote]).to.deep.equal(['n2', undefined]);
      });
      return;
    }

    it(ourChoice('a new leader sends its no-op and a heartbeat before the no-op is durable'), () => {
      expect(start('n1').elect().runReady('n2')).to.deep.equal([
        {
          ...append,
          term: 1,
          entries: [{ index: 1, term: 1, command: null, size: 32, line: undefined, bytes: undefined }],
        },
        { type: 'heartbeat', term: 1, commit: 0, round: 1 },
      ]);
    });

    it(ourChoice('a leader steps down only when it stops hearing from a majority'), () => {
      const node = start('n1').lead();
      node.tick(3 * DEFAULT_TIMING.electionTicks, ['n2']);
      expect(node.state).to.include({ role: 'leader', term: 1 });
      node.tick(DEFAULT_TIMING.electionTicks);
      expect(node.state).to.include({ role: 'follower', term: 1, hasQuorum: true });
    });

    it(ourChoice('a leader sends TimeoutNow to the target of a transfer'), () => {
      const node = start('n1').lead();
      node.raft.election.transferLeadership('n2');
      expect(node.runReady('n2')).to.deep.equal([{ type: 'timeout-now', term: 1 }]);
    });

    it('a leader that is deposed during a Ready cycle confirms none of that cycle’s reads', () => {
      const node = start('n1', initialState([], { voters: ['n1'] })).lead();
      node.runReady();
      node.raft.heartbeats.requestReadIndex(1);
      node.depose().runReady();
      expect(node.reads).to.deep.equal([]);
    });
  });
}
