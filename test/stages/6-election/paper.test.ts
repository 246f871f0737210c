import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { ClusterStatus } from '../../../server/replica/cluster/cluster-status.ts';
import { CoreCluster, type MakeCore } from '../../../sim/core/core-cluster.ts';
import { configurationWithVoters, type DurableState, diskWith } from '../../../sim/core/model-disk.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { Message, RequestVote, RequestVoteResponse } from '../../../src/raft/messages.ts';
import { TwoLeadersError } from '../../../src/raft/safety-errors.ts';
import { Raft } from '../../../stages/6-election/raft.ts';
import { Random } from '../../../tools/shared/random.ts';

const THREE_NODES = ['n1', 'n2', 'n3'];
const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

function clusterOf(
  disks: Readonly<Record<string, DurableState>> = {},
  nodes: readonly string[] = THREE_NODES,
): CoreCluster {
  return new CoreCluster({
    nodes,
    disks,
    make: (initialState, timing, random) => new Raft(initialState, timing, random),
  });
}

/** A cluster that n1 leads. */
function clusterWithLeader(
  disks: Readonly<Record<string, DurableState>> = {},
  nodes: readonly string[] = THREE_NODES,
) {
  const cluster = clusterOf(disks, nodes);
  cluster.timeOut('n1');
  cluster.deliverAll();
  expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n1']);
  return cluster;
}

/** These nodes time out and become candidates, with or without PreVote. Their requests are still in flight. */
function campaign(cluster: CoreCluster, ...ids: string[]): void {
  for (const id of ids) cluster.timeOut(id);
  // One of them might give way if it heard of another.
  for (const from of ids) for (const to of ids) if (from !== to) cluster.drop(from, to);
  cluster.deliverUntil(`${ids} is a candidate`, () =>
    ids.every(id => cluster.core(id).state.role === 'candidate'),
  );
}

/** How many ticks a node of a new cluster waits before it campaigns. */
function electionTimeoutOf(id: string): number {
  const cluster = clusterOf();
  let ticks = 0;
  for (; cluster.core(id).state.role === 'follower' && ticks < 1_000; ticks += 1) cluster.tick(id);
  return ticks;
}

function voteRequest(
  term: number,
  [lastIndex, lastTerm]: readonly [number, number],
  pre = false,
): RequestVote {
  return { type: 'request-vote', term, pre, transfer: false, lastIndex, lastTerm };
}

/** Delivers a request to n2, and returns its replies. */
function requestVote(cluster: CoreCluster, from: string, message: Message): RequestVoteResponse | undefined {
  const before = cluster.queue('n2', from).length;
  cluster.step(from, 'n2', message);
  return cluster
    .queue('n2', from)
    .slice(before)
    .find((reply): reply is RequestVoteResponse => reply.type === 'vote');
}

/** The only voter of a cluster, which has just become a candidate. */
function onlyVoter(maxTicks = 1_000): Raft {
  const disk = diskWith([1, 1]);
  const initialState = {
    id: 'n1',
    configuration: configurationWithVoters(['n1']),
    base: { index: 0, term: 0 },
    ...disk,
  };
  const raft = new Raft(initialState, DEFAULT_TIMING, () => 0);
  for (let ticks = 0; raft.state.role === 'follower' && ticks < maxTicks; ticks += 1) raft.tick();
  return raft;
}

describe('stage 6: terms (§5.1)', () => {
  it('the first term is 0 (Figure 2, currentTerm)', () => {
    expect(clusterOf().core('n1').state.term, 'the term of n1').to.equal(0);
  });

  it('a node that learns of a later term adopts it and becomes a follower (Figure 2, all servers)', () => {
    const cluster = clusterWithLeader();
    cluster.step('n2', 'n1', { type: 'append-refused', term: 9, prevIndex: 0, hint: 0, hintTerm: 0 });
    expect(cluster.core('n1').state, 'the state of n1').to.include({
      term: 9,
      role: 'follower',
      votedFor: null,
    });
  });

  it('a candidate that learns of a later term becomes a follower (§5.1)', () => {
    const cluster = clusterOf();
    campaign(cluster, 'n1');
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('candidate');
    cluster.step('n2', 'n1', { type: 'vote', term: 5, pre: false, granted: false });
    expect(cluster.core('n1').state, 'the state of n1').to.include({ term: 5, role: 'follower' });
  });

  for (const message of [
    { type: 'append', term: 1, prevIndex: 0, prevTerm: 0, entries: [], commit: 0 },
    { type: 'heartbeat', term: 1, commit: 0, round: 3 },
    voteRequest(1, [9, 9]),
    voteRequest(1, [9, 9], true),
  ] as const) {
    const name = `${message.type}${'pre' in message && message.pre ? ' (pre)' : ''}`;
    it(`${name}: a request from an earlier term is rejected with the current term (Figure 2, AppendEntries 1 and RequestVote 1)`, () => {
      const cluster = clusterOf({ n2: diskWith([], { term: 4 }) });
      cluster.step('n1', 'n2', message);
      const [reply] = cluster.queue('n2', 'n1');
      expect(reply?.term, 'the term in the response of n2').to.equal(4);
      expect(cluster.core('n2').state, 'the state of n2').to.include({ term: 4, leader: null });
      expect(reply, 'the response of n2').to.not.include({ granted: true });
    });
  }

  it(
    ourChoice('a leader stops if another node leads the same term, which implies a lost vote record (§5.2)'),
    () => {
      const cluster = clusterWithLeader();
      expect(() => cluster.step('n3', 'n1', { type: 'heartbeat', term: 1, commit: 0, round: 1 })).to.throw(
        TwoLeadersError,
        /n1 is stopping with its data intact: it and n3 are both leaders of term 1.*old copy/,
      );
    },
  );
});

describe('stage 6: votes (§5.2, §5.4.1)', () => {
  it('a node votes for the first candidate of a term, and for no other (Figure 2, RequestVote 2)', () => {
    const cluster = clusterOf();
    expect(requestVote(cluster, 'n1', voteRequest(1, [0, 0]))?.granted, 'whether n2 votes for n1').to.equal(
      true,
    );
    expect(requestVote(cluster, 'n3', voteRequest(1, [0, 0]))?.granted, 'whether n2 votes for n3').to.equal(
      false,
    );
    expect(requestVote(cluster, 'n1', voteRequest(1, [0, 0]))?.granted, 'whether n2 votes for n1').to.equal(
      true,
    );
  });

  it('a node can vote again in the next term (§5.2)', () => {
    const cluster = clusterOf();
    requestVote(cluster, 'n1', voteRequest(1, [0, 0]));
    expect(requestVote(cluster, 'n3', voteRequest(2, [0, 0]))?.granted, 'whether n2 votes for n3').to.equal(
      true,
    );
  });

  it('a node remembers its vote after a crash (Figure 2, votedFor)', () => {
    const cluster = clusterOf();
    requestVote(cluster, 'n1', voteRequest(1, [0, 0]));
    cluster.crash('n2');
    cluster.restart('n2');
    expect(requestVote(cluster, 'n3', voteRequest(1, [0, 0]))?.granted, 'whether n2 votes for n3').to.equal(
      false,
    );
  });

  it('a vote is sent only when it is durable (Figure 2, “updated on stable storage before responding”)', () => {
    const cluster = clusterOf();
    cluster.holdDisk('n2');
    expect(requestVote(cluster, 'n1', voteRequest(1, [0, 0])), 'the response of n2 to n1').to.equal(
      undefined,
    );
    cluster.sync('n2');
    expect(cluster.queue('n2', 'n1'), 'the messages from n2 to n1').to.deep.equal([
      { type: 'vote', term: 1, pre: false, granted: true },
    ]);
  });

  for (const [description, last, granted] of [
    ['a log that ends in an earlier term is rejected, however long', [9, 2], false],
    ['a log that ends in the same term and is shorter is rejected', [2, 3], false],
    ['a log that is equal gets the vote', [3, 3], true],
    ['a log that ends in the same term and is longer gets the vote', [4, 3], true],
    ['a log that ends in a later term gets the vote, however short', [1, 4], true],
  ] as const) {
    for (const pre of [false, true]) {
      it(`${description}${pre ? ', also in a pre-vote' : ''} (§5.4.1)`, () => {
        const cluster = clusterOf({ n2: diskWith([1, 2, 3]) });
        expect(
          requestVote(cluster, 'n1', voteRequest(5, last, pre))?.granted,
          'whether n2 votes for n1',
        ).to.equal(granted);
      });
    }
  }

  it('a node that rejects a candidate with an outdated log still adopts its term (§5.1)', () => {
    const cluster = clusterOf({ n2: diskWith([1, 2, 3]) });
    expect(requestVote(cluster, 'n1', voteRequest(5, [1, 1])), 'the response of n2 to n1').to.include({
      granted: false,
      term: 5,
    });
    expect(cluster.core('n2').state, 'the state of n2').to.include({ term: 5, votedFor: null });
  });

  it('granting a vote restarts the election timeout of the voter (Figure 2, followers)', () => {
    const cluster = clusterOf();
    cluster.tick('n2', electionTimeoutOf('n2') - 1);
    requestVote(cluster, 'n1', voteRequest(1, [0, 0]));
    cluster.tick('n2', electionTimeoutOf('n2') - 1);
    expect(cluster.core('n2').state.role, 'the role of n2').to.equal('follower');
  });

  it('denying a vote does not restart the election timeout (Figure 2, followers)', () => {
    const cluster = clusterOf({ n2: diskWith([1, 2, 3]) });
    cluster.tick('n2', electionTimeoutOf('n2') - 1);
    requestVote(cluster, 'n1', voteRequest(5, [1, 1]));
    cluster.tick('n2', 1);
    expect(cluster.core('n2').state.role, 'the role of n2').to.be.oneOf(['pre-candidate', 'candidate']);
  });
});

describe('stage 6: elections (§5.2)', () => {
  it('a node starts as a follower, and remains one while it hears from a leader (§5.2)', () => {
    const cluster = clusterWithLeader();
    for (let tick = 0; tick < 100; tick += 1) {
      cluster.tickAll();
      cluster.deliverAll();
    }
    expect(cluster.core('n2').state, 'the state of n2').to.include({
      role: 'follower',
      term: 1,
      leader: 'n1',
    });
  });

  it('a follower that hears from no leader for an election timeout starts to campaign (Figure 2, followers)', () => {
    const cluster = clusterOf();
    cluster.tick('n1', cluster.timing.electionTicks - 1);
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('follower');
    cluster.timeOut('n1');
    expect(cluster.core('n1').state.role, 'the role of n1').to.be.oneOf(['pre-candidate', 'candidate']);
  });

  it('AppendEntries resets the election timeout like a heartbeat (Figure 2, followers)', () => {
    const cluster = clusterWithLeader();
    for (let tick = 0; tick < 50; tick += 1) {
      cluster.tick('n2');
      cluster.propose('n1', `c${tick}`);
      cluster.deliverAll();
    }
    expect(cluster.core('n2').state, 'the state of n2').to.include({ role: 'follower', term: 1 });
  });

  it('a candidate increments its term, votes for itself and sends RequestVote to all peers (Figure 2, candidates)', () => {
    const cluster = clusterOf({ n1: diskWith([1, 2]), n2: diskWith([1]), n3: diskWith([1]) });
    campaign(cluster, 'n1');
    expect(cluster.core('n1').state, 'the state of n1').to.include({
      term: 3,
      role: 'candidate',
      votedFor: 'n1',
    });
    for (const voter of ['n2', 'n3']) {
      expect(cluster.queue('n1', voter), `the messages from n1 to ${voter}`).to.deep.equal([
        voteRequest(3, [2, 2]),
      ]);
    }
  });

  it('a candidate sends RequestVote only when its own vote is durable (Figure 2, persistent state)', () => {
    const cluster = clusterOf();
    cluster.holdDisk('n1');
    cluster.timeOut('n1');
    const { state } = cluster.core('n1');
    if (state.role === 'pre-candidate') cluster.sync('n1');
    cluster.deliverUntil('n1 is a candidate', () => state.role === 'candidate');
    expect(cluster.core('n1').state, 'the state of n1').to.include({ role: 'candidate', term: 1 });
    expect(cluster.queue('n1'), 'the messages that n1 has sent').to.deep.equal([]);
    cluster.sync('n1');
    expect(cluster.queue('n1'), 'the messages that n1 has sent').to.have.length(2);
  });

  it('a candidate counts its own vote only once the vote is durable (Figure 2, persistent state)', () => {
    const raft = onlyVoter();
    raft.onDurable(0); // the vote is not even written yet
    expect(raft.state.role, 'the role of n1').to.equal('candidate');
    const { mark } = raft.ready();
    raft.onDurable(mark - 1);
    expect(raft.state.role, 'the role of n1').to.equal('candidate');
    raft.onDurable(mark);
    expect(raft.state.role, 'the role of n1').to.equal('leader');
  });

  it(
    ourChoice(
      'a sole voter becomes leader as soon as its vote is durable, without waiting for an election timeout',
    ),
    () => {
      const raft = onlyVoter(1);
      const { role, term } = raft.state;
      expect(role).to.equal('candidate');
      const { mark } = raft.ready();
      for (let tick = 1; tick < DEFAULT_TIMING.electionTicks; tick += 1) raft.tick();
      expect(raft.state).to.include({ role: 'candidate', term });
      raft.onDurable(mark);
      expect(raft.state.role).to.equal('leader');
    },
  );

  it('a candidate that has become a follower does not count its own vote any more (§5.2)', () => {
    const raft = onlyVoter();
    const { term } = raft.state;
    raft.step('n2', { type: 'append', term: term + 1, prevIndex: 0, prevTerm: 0, entries: [], commit: 0 });
    raft.onDurable(raft.ready().mark);
    expect(raft.state, 'the state of n1').to.include({ role: 'follower', term: term + 1, leader: 'n2' });
  });

  it('a candidate with the votes of a majority becomes the leader (Figure 2, candidates)', () => {
    const cluster = clusterOf({}, FIVE_NODES);
    campaign(cluster, 'n1');
    cluster.deliverRound();
    cluster.deliver('n2', 'n1');
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('candidate');
    cluster.deliver('n3', 'n1');
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('leader');
  });

  it('a duplicated vote counts once (§5.2)', () => {
    const cluster = clusterOf({}, FIVE_NODES);
    campaign(cluster, 'n1');
    cluster.deliverRound();
    cluster.duplicate('n2', 'n1');
    cluster.deliver('n2', 'n1');
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('candidate');
  });

  it('a candidate follows another leader of its term (Figure 2, candidates)', () => {
    const cluster = clusterOf();
    campaign(cluster, 'n1');
    cluster.step('n2', 'n1', { type: 'heartbeat', term: 1, commit: 0, round: 1 });
    expect(cluster.core('n1').state, 'the state of n1').to.include({
      role: 'follower',
      leader: 'n2',
      term: 1,
    });
  });

  it('a candidate that gets no replies starts a new election (Figure 2, candidates)', () => {
    const cluster = clusterOf();
    campaign(cluster, 'n1');
    for (const voter of ['n2', 'n3']) cluster.drop('n1', voter);
    cluster.timeOut('n1');
    cluster.deliverAll();
    expect(cluster.core('n1').state, 'the state of n1').to.include({ role: 'leader', term: 2 });
  });

  it('after a split vote, the random timeouts let one candidate win (§5.2)', () => {
    const nodes = ['n1', 'n2', 'n3', 'n4'];
    const cluster = clusterOf({}, nodes);
    campaign(cluster, 'n1', 'n2');
    cluster.deliver('n1', 'n3');
    cluster.deliver('n2', 'n4');
    cluster.deliverAll();
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal([]);
    for (let ticks = 0; cluster.leaders.length === 0 && ticks < 40; ticks += 1) {
      cluster.tickAll();
      cluster.deliverAll();
    }
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n1']);
  });

  it('nodes that lose their leader at the same moment soon elect another, because their timeouts are random (§5.2)', () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const random = new Random(seed);
      const makeCore: MakeCore = (initialState, timing) =>
        new Raft(initialState, timing, () => random.next());
      const cluster = new CoreCluster({ nodes: ['n1', 'n2', 'n3', 'n4'], make: makeCore });
      for (let ticks = 0; cluster.leaders.length === 0; ticks += 1) {
        expect(ticks, `ticks without a leader, with seed ${seed}`).to.be.below(
          12 * cluster.timing.electionTicks,
        );
        cluster.tickAll();
        cluster.deliverRound();
      }
    }
  });

  it('the election timeout is random, between one and two times its minimum (§5.2)', () => {
    const timeouts = [0, 0.25, 0.5, 0.75, 0.999_999].map(randomValue => {
      const makeCore: MakeCore = (initialState, timing) => new Raft(initialState, timing, () => randomValue);
      const cluster = new CoreCluster({ nodes: ['n1', 'n2'], make: makeCore });
      let ticks = 0;
      for (; cluster.core('n1').state.role === 'follower' && ticks < 1_000; ticks += 1) cluster.tick('n1');
      return ticks / cluster.timing.electionTicks;
    });
    expect(Math.min(...timeouts), 'the shortest timeout, in multiples of electionTicks').to.be.at.least(1);
    // The timer may fire at its last tick, or at the one after.
    expect(Math.max(...timeouts), 'the longest timeout, in multiples of electionTicks').to.be.at.most(
      2 + 1 / DEFAULT_TIMING.electionTicks,
    );
    expect(new Set(timeouts), 'the different timeouts for five random values').to.have.property(
      'size',
      timeouts.length,
    );
  });

  it('a new leader sends heartbeats to all others at once (Figure 2, leaders)', () => {
    const cluster = clusterOf();
    cluster.timeOut('n1');
    cluster.deliverUntil('n1 is elected', () => cluster.leaders.length > 0);
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n1']);
    for (const id of ['n2', 'n3']) {
      expect(
        cluster.queue('n1', id).map(({ type }) => type),
        `the messages from n1 to ${id}`,
      ).to.include('heartbeat');
    }
  });

  it('a new leader appends a no-op, which commits all entries before it (§8, §5.4.2)', () => {
    const disk = diskWith([1, 1]);
    const cluster = clusterWithLeader({ n1: disk, n2: disk, n3: disk });
    expect(cluster.terms('n1'), 'the terms in the log of n1').to.deep.equal([1, 1, 2]);
    expect(cluster.core('n1').state.termStartIndex, 'the index of the no-op').to.equal(3);
    expect(cluster.core('n1').state.commitIndex, 'the commit index of n1').to.equal(3);
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal(['1:1', '2:1', null]);
  });

  it('a crashed leader is replaced, and its committed entries remain (§5.4)', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    cluster.crash('n1');
    for (let ticks = 0; ticks < 40; ticks += 1) {
      cluster.tickAll();
      cluster.deliverAll();
    }
    expect(cluster.leaders, 'the nodes that lead').to.have.length(1);
    const [leader = ''] = cluster.leaders;
    expect(cluster.applied(leader), `the commands that the new leader ${leader} has applied`).to.include('a');
  });

  it('a leader that restarts is a follower in its former term (§5.2)', () => {
    const cluster = clusterWithLeader();
    cluster.crash('n1');
    cluster.restart('n1');
    expect(cluster.core('n1').state, 'the state of n1').to.include({
      role: 'follower',
      term: 1,
      votedFor: 'n1',
    });
  });
});

describe(ourChoice('stage 6: pre-votes (thesis §9.6)'), () => {
  it('a pre-vote changes no term and no vote, and writes nothing', () => {
    const cluster = clusterOf();
    cluster.holdDisk('n2');
    expect(requestVote(cluster, 'n1', voteRequest(1, [0, 0], true))).to.include({ granted: true, term: 1 });
    expect(cluster.core('n2').state).to.include({ term: 0, votedFor: null });
    cluster.sync('n2');
    expect(cluster.durable('n2').vote).to.deep.equal({ term: 0, votedFor: null });
  });

  it('a majority of pre-votes starts the election', () => {
    const cluster = clusterOf({}, FIVE_NODES);
    cluster.timeOut('n1');
    cluster.deliverRound();
    cluster.deliver('n2', 'n1');
    expect(cluster.core('n1').state).to.include({ role: 'pre-candidate', term: 0 });
    cluster.deliver('n3', 'n1');
    expect(cluster.core('n1').state).to.include({ role: 'candidate', term: 1 });
  });

  it('a node can grant pre-votes to several nodes', () => {
    const cluster = clusterOf();
    expect(requestVote(cluster, 'n1', voteRequest(1, [0, 0], true))?.granted).to.equal(true);
    expect(requestVote(cluster, 'n3', voteRequest(1, [0, 0], true))?.granted).to.equal(true);
  });

  it('a pre-vote for another term does not count', () => {
    const cluster = clusterOf();
    cluster.timeOut('n1');
    cluster.step('n2', 'n1', { type: 'vote', term: 7, pre: true, granted: true });
    expect(cluster.core('n1').state).to.include({ role: 'pre-candidate', term: 0 });
    cluster.step('n2', 'n1', { type: 'vote', term: 1, pre: true, granted: true });
    expect(cluster.core('n1').state).to.include({ role: 'candidate', term: 1 });
  });

  it('a node in an earlier term learns the current term from the reply to its pre-vote', () => {
    const cluster = clusterOf({ n2: diskWith([], { term: 6 }), n3: diskWith([], { term: 6 }) });
    cluster.timeOut('n1');
    cluster.deliverAll();
    expect(cluster.core('n1').state).to.include({ term: 6, role: 'follower' });
    cluster.timeOut('n1');
    cluster.deliverAll();
    expect(cluster.core('n1').state).to.include({ term: 7, role: 'leader' });
  });

  it('the node with the longer log wins, even if another node is in a later term', () => {
    const cluster = clusterOf({ n1: diskWith([1, 1]), n2: diskWith([1], { term: 9 }) }, ['n1', 'n2']);
    for (let ticks = 0; ticks < 80; ticks += 1) {
      cluster.tickAll();
      cluster.deliverAll();
    }
    expect(cluster.leaders).to.deep.equal(['n1']);
  });
});

describe(ourChoice('stage 6: disruptive servers (§6, thesis §4.2.3)'), () => {
  for (const pre of [true, false]) {
    it(`a follower that hears from its leader ignores a ${pre ? 'pre-vote' : 'vote'} request`, () => {
      const cluster = clusterWithLeader();
      expect(requestVote(cluster, 'n3', voteRequest(9, [99, 9], pre))).to.equal(undefined);
      expect(cluster.core('n2').state).to.include({ term: 1, leader: 'n1' });
      cluster.tick('n2', cluster.timing.electionTicks);
      expect(requestVote(cluster, 'n3', voteRequest(9, [99, 9], pre))).to.include({ granted: true });
    });

    it(`a follower grants a ${pre ? 'pre-vote' : 'vote'} to its own leader, which must have stepped down`, () => {
      const cluster = clusterWithLeader();
      expect(requestVote(cluster, 'n1', voteRequest(2, [1, 1], pre))).to.include({ granted: true });
    });

    it(`a leader ignores a ${pre ? 'pre-vote' : 'vote'} request`, () => {
      const cluster = clusterWithLeader();
      cluster.step('n3', 'n1', voteRequest(9, [99, 9], pre));
      expect(cluster.core('n1').state).to.include({ term: 1, role: 'leader' });
      expect(cluster.queue('n1', 'n3')).to.deep.equal([]);
      cluster.reboot('n1');
      cluster.step('n3', 'n1', voteRequest(9, [99, 9], pre));
      expect(cluster.queue('n1', 'n3')).to.deep.equal([{ type: 'vote', term: 9, pre, granted: true }]);
    });
  }

  it('a follower grants its vote at once in an election started by a leadership transfer (thesis §3.10)', () => {
    const cluster = clusterWithLeader();
    const expected: RequestVote = { ...voteRequest(2, [1, 1]), transfer: true };
    expect(requestVote(cluster, 'n3', expected)?.granted).to.equal(true);
  });

  it('a follower that hears from no leader for an election timeout votes for a candidate', () => {
    const cluster = clusterWithLeader();
    cluster.tick('n2', cluster.timing.electionTicks);
    expect(requestVote(cluster, 'n3', voteRequest(2, [1, 1]))?.granted).to.equal(true);
  });

  it('an isolated node with a higher term can rejoin, and the others adopt that term', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    cluster.crash('n3');
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    const restartedCluster = clusterOf({
      n1: { ...cluster.durable('n1') },
      n2: { ...cluster.durable('n2') },
      n3: { ...cluster.durable('n3'), vote: { term: 8, votedFor: 'n3' } },
    });
    for (let ticks = 0; ticks < 80; ticks += 1) {
      restartedCluster.tickAll();
      restartedCluster.deliverAll();
    }
    expect(restartedCluster.leaders).to.have.length(1);
    expect(restartedCluster.applied('n3')).to.include('a');
  });
});

describe(ourChoice('stage 6: a leader without a majority (CheckQuorum, thesis §6.2)'), () => {
  it('a leader without a majority steps down', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n1');
    cluster.tick('n1', 2 * cluster.timing.electionTicks);
    expect(cluster.core('n1').state).to.include({ role: 'follower', leader: null, term: 1 });
  });

  it('a leader keeps its leadership while a majority responds', () => {
    const cluster = clusterWithLeader({}, FIVE_NODES);
    cluster.isolate('n4');
    cluster.isolate('n5');
    for (let tick = 0; tick < 60; tick += 1) {
      cluster.tick('n1');
      cluster.deliverAll();
    }
    expect(cluster.leaders).to.deep.equal(['n1']);
  });

  it('replies from an earlier term do not count for the quorum of a leader', () => {
    const cluster = clusterWithLeader();
    for (let tick = 0; tick < 2 * cluster.timing.electionTicks; tick += 1) {
      cluster.tick('n1');
      for (const id of ['n2', 'n3']) {
        cluster.drop('n1', id);
        cluster.step(id, 'n1', { type: 'heartbeat-answer', term: 0, round: 1 });
      }
    }
    expect(cluster.leaders).to.deep.equal([]);
  });
});

describe(ourChoice('stage 6: the status of members at a new leader'), () => {
  it('a new leader reports the lag of a member only after that member has responded', () => {
    const log = diskWith([1, 1, 1, 1], { term: 1 });
    const cluster = clusterOf({ n1: log, n2: log, n3: log });
    cluster.isolate('n3');
    const status = new ClusterStatus({
      state: cluster.core('n1').state,
      levelOf: () => undefined,
      priorityOf: () => 0,
    });
    const lags = () => status.members.map(({ lag }) => lag);
    cluster.timeOut('n1');
    cluster.deliverUntil('n1 is elected', () => cluster.leaders.length > 0);
    expect(lags()).to.deep.equal([0, undefined, undefined]);
    cluster.deliverAll();
    expect(lags()).to.deep.equal([0, 0, undefined]);
  });
});
