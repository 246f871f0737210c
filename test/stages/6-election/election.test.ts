import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { InitialState } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/6-election/raft.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

const { electionTicks } = DEFAULT_TIMING;
const VOTE_REQUEST = {
  type: 'request-vote',
  pre: false,
  transfer: false,
  lastIndex: 9,
  lastTerm: 9,
} as const;
const HEARTBEAT = { type: 'heartbeat', commit: 0, round: 1 } as const;

function start(initial: InitialState = initialState(), random = () => 0): ScriptedNode<Raft> {
  return new ScriptedNode(new Raft(initial, DEFAULT_TIMING, random));
}

describe('stage 6: votes and terms', () => {
  it('a request from an earlier term gets exactly one reply', () => {
    const node = start(initialState([], { term: 5 }));
    node.receive('n2', { type: 'append', term: 4, prevIndex: 0, prevTerm: 0, entries: [], commit: 0 });
    node.receive('n2', { ...HEARTBEAT, term: 4 });
    expect(
      node.runReady().map(({ type }) => type),
      'the messages that n1 sends',
    ).to.deep.equal(['append-refused', 'heartbeat-answer']);
  });

  it('a candidate that receives a granted vote from a later term adopts that term and becomes a follower (§5.1)', () => {
    const node = start().campaign();
    node.receive('n2', { type: 'vote', term: 7, pre: false, granted: true });
    expect(node.state, 'the state of n1').to.include({ role: 'follower', term: 7 });
  });

  it(ourChoice('a node that knows the leader of its term grants no vote in that term'), () => {
    const node = start();
    node.receive('n2', { ...HEARTBEAT, term: 1 });
    node.receive('n3', VOTE_REQUEST);
    expect(node.sent('vote')).to.deep.equal([{ type: 'vote', term: 1, pre: false, granted: false }]);
  });

  it(ourChoice('a pre-candidate becomes a follower when a majority rejects its pre-vote'), () => {
    const node = start().timeOut();
    for (const peer of ['n2', 'n3']) node.receive(peer, { type: 'vote', pre: true, granted: false });
    expect(node.state.role).to.equal('follower');
  });

  it(
    ourChoice('a candidate still counts a rival’s rejection after receiving that rival’s RequestVote'),
    () => {
      const node = start().campaign();
      node.receive('n2', { type: 'vote', pre: false, granted: false });
      node.receive('n2', VOTE_REQUEST);
      node.receive('n3', { type: 'vote', pre: false, granted: false });
      expect(node.state.role).to.equal('follower');
    },
  );

  it('a follower without a leader sends no ReadIndex request', () => {
    const node = start();
    node.raft.heartbeats.requestReadIndex(1);
    expect(node.runReady(), 'the messages that n1 sends').to.deep.equal([]);
  });
});

describe(ourChoice('stage 6: the election timer'), () => {
  it('the maximum election timeout is twice the minimum', () => {
    expect(start(initialState(), () => 0.999).raft.election.timer.timeout).to.equal(2 * electionTicks);
  });

  it('a sole voter that follows a leader waits for its election timeout before campaigning', () => {
    const node = start(initialState([], { voters: ['n1'] }));
    node.receive('n2', { ...HEARTBEAT, term: 1 });
    node.tick(electionTicks - 1);
    expect(node.state).to.include({ role: 'follower', leader: 'n2' });
  });

  it('a leader ignores vote requests even if its election took a whole election timeout (thesis §4.2.3)', () => {
    const node = start(initialState(), () => 0.999).campaign();
    node.tick(electionTicks);
    node.receive('n2', { type: 'vote', pre: false, granted: true });
    node.receive('n3', { ...VOTE_REQUEST, term: 2 });
    expect(node.state).to.include({ role: 'leader', term: 1 });
  });

  it('a leader that steps down draws a new election timeout', () => {
    let random = 0;
    const node = start(initialState(), () => random).lead();
    random = 0.999;
    expect(node.depose().raft.election.timer.timeout).to.equal(2 * electionTicks);
  });
});

describe('stage 6: leader state is reset between terms', () => {
  it(ourChoice('a deposed leader tracks no followers and has no pending transfer'), () => {
    const node = start().lead();
    node.raft.election.transferLeadership('n3');
    const { progress, transfer } = node.depose().state;
    expect([progress.size, transfer]).to.deep.equal([0, undefined]);
  });

  it(ourChoice('a leader that steps down resets ticksSinceLeader to 0'), () => {
    const { raft } = start().lead();
    raft.election.stepDown();
    expect(raft.heartbeats.ticksSinceLeader).to.equal(0);
  });

  it('a re-elected leader confirms no read from its earlier term', () => {
    const node = start(initialState([], { voters: ['n1', 'n2', 'n3', 'n4'] })).lead();
    node.raft.heartbeats.requestReadIndex(1);
    node.runReady();
    node.receive('n3', { type: 'read-index', number: 2 });
    node.depose().lead();
    for (const peer of ['n2', 'n3']) node.receive(peer, { type: 'heartbeat-answer', round: 1_000 });
    expect(node.sent('read-index-answer'), 'the read-index-answer messages that n1 sends').to.deep.equal([]);
    expect(node.reads, 'the reads that n1 may serve').to.deep.equal([]);
  });

  it(
    ourChoice("a follower's read needs no heartbeat round if the follower and the leader form a majority"),
    () => {
      const node = start().lead();
      node.receive('n3', { type: 'read-index', number: 7 });
      expect(node.runReady()).to.deep.equal([{ type: 'read-index-answer', term: 1, number: 7, index: 1 }]);
    },
  );

  it("a follower's read waits for a heartbeat round if two nodes are no majority", () => {
    const node = start(initialState([], { voters: ['n1', 'n2', 'n3', 'n4'] })).lead();
    node.receive('n3', { type: 'read-index', number: 7 });
    expect(node.sent('read-index-answer'), 'the read-index-answer messages that n1 sends').to.deep.equal([]);
    for (const peer of ['n2', 'n3']) node.receive(peer, { type: 'heartbeat-answer', round: 1_000 });
    expect(
      node.sent('read-index-answer', 'n3'),
      'the read-index-answer messages that n1 sends',
    ).to.have.length(1);
  });

  it(ourChoice('a follower that has entries in flight gets the commit index with its read index'), () => {
    const node = start().lead();
    for (let count = 0; count < 2; count += 1) {
      node.propose(1);
      node.runReady();
    }
    node.receive('n3', { type: 'appended', match: 2 });
    expect(node.runReady('n3')).to.deep.equal([]);
    node.receive('n3', { type: 'read-index', number: 7 });
    const [heartbeat, response] = node.runReady();
    expect(heartbeat).to.include({ type: 'heartbeat', commit: 2 });
    expect(response).to.include({ type: 'read-index-answer', index: 2 });
  });

  it("a follower's read waits for the new leader's no-op", () => {
    const node = start().elect();
    node.receive('n3', { type: 'read-index', number: 7 });
    expect(node.sent('read-index-answer'), 'the read-index-answer messages that n1 sends').to.deep.equal([]);
    node.acknowledge('n2');
    node.runReady();
    node.receive('n2', { type: 'heartbeat-answer', round: 1_000 });
    expect(node.sent('read-index-answer'), 'the read-index-answer messages that n1 sends').to.deep.equal([
      { type: 'read-index-answer', term: 1, number: 7, index: 1 },
    ]);
  });

  it('a follower grants no read index', () => {
    const node = start().lead().depose();
    node.receive('n3', { type: 'read-index', number: 7 });
    expect(node.sent('read-index-answer'), 'the read-index-answer messages that n1 sends').to.deep.equal([]);
  });

  it(ourChoice('a re-elected leader gets a full election timeout to hear from a majority'), () => {
    const node = start().lead();
    node.tick(electionTicks - 1);
    node
      .depose()
      .elect()
      .tick(2 * electionTicks - 1);
    expect(node.state).to.include({ role: 'leader', term: 3 });
  });

  it(
    ourChoice(
      'a leadership transfer waits until the whole log is committed, even if the target is caught up (thesis §3.10)',
    ),
    () => {
      const node = start(initialState([], { voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })).lead();
      node.propose();
      node.raft.election.transferLeadership('n2');
      node.runReady();
      node.acknowledge('n2');
      expect(node.sent('timeout-now')).to.have.length(0);
      node.acknowledge('n3');
      expect(node.sent('timeout-now')).to.have.length(1);
    },
  );
});

describe(ourChoice('stage 6: two nodes that time out together'), () => {
  /** n2 and n3 have lost their leader, and their requests for pre-votes are about to cross. */
  function timedOutTogether(): CoreCluster {
    const cluster = new CoreCluster({
      nodes: ['n1', 'n2', 'n3'],
      make: (initial, timing) => new Raft(initial, timing, () => 0),
    });
    cluster.crash('n1');
    for (const id of ['n2', 'n3']) cluster.timeOut(id);
    return cluster;
  }

  for (const [first, second] of [
    ['n2', 'n3'],
    ['n3', 'n2'],
  ] as const)
    it(`elect the lower id without a second timeout, if the request of ${first} arrives first`, () => {
      const cluster = timedOutTogether();
      cluster.deliver(first, second);
      cluster.deliverAll();
      expect(cluster.core('n2').state, 'the state of n2').to.include({ role: 'leader', term: 1 });
    });

  it('elect the higher id if the lower one fails after its request', () => {
    const cluster = timedOutTogether();
    cluster.deliver('n2', 'n3');
    cluster.crash('n2');
    cluster.restart('n1');
    cluster.timeOut('n3');
    cluster.deliverAll();
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n3']);
  });

  it('a pre-candidate gives way to a higher id only if that node has a newer log', () => {
    const roleAfter = (lastIndex: number, lastTerm: number) => {
      const node = start(initialState([1], { term: 2 })).timeOut();
      node.receive('n3', { ...VOTE_REQUEST, term: 3, pre: true, lastIndex, lastTerm });
      return node.state.role;
    };
    expect({ same: roleAfter(1, 1), longer: roleAfter(2, 1), laterTerm: roleAfter(1, 2) }).to.deep.equal({
      same: 'pre-candidate',
      longer: 'follower',
      laterTerm: 'follower',
    });
  });

  it('a candidate grants a pre-vote to a lower id, but goes on with its own election', () => {
    const node = start(initialState([1], { term: 1 })).campaign();
    const { index: lastIndex, term: lastTerm } = node.state.log.last;
    node.receive('n0', { ...VOTE_REQUEST, term: 3, pre: true, lastIndex, lastTerm });
    expect(node.sent('vote').at(-1), 'the reply').to.include({ pre: true, granted: true });
    expect(node.state, 'the state of n1').to.include({ role: 'candidate', term: 2 });
  });

  it('a pre-candidate does not give way to a lower id whose log is behind', () => {
    const node = start(initialState([1], { term: 1 })).timeOut();
    node.receive('n0', { ...VOTE_REQUEST, term: 2, pre: true, lastIndex: 0, lastTerm: 0 });
    expect(node.state.role).to.equal('pre-candidate');
  });
});
