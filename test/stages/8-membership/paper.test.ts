import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import { type Configuration, configurationOf, jointConfiguration } from '../../../src/raft/configuration.ts';
import type { Entry } from '../../../src/raft/log.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';

const NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];
const THREE_NODES = ['n1', 'n2', 'n3'];

function clusterOf(members: readonly string[] = THREE_NODES): CoreCluster {
  return new CoreCluster({
    nodes: NODES,
    members,
    make: (initialState, timing, random) => new Raft(initialState, timing, random),
  });
}

/** A cluster of three voters that n1 leads, with n4 as a caught-up learner. */
function clusterWithLeader(): CoreCluster {
  const cluster = clusterOf();
  cluster.timeOut('n1');
  cluster.deliverAll();
  cluster.changeMembership('n1', THREE_NODES, [...THREE_NODES, 'n4']);
  cluster.deliverAll();
  cluster.tick('n1', cluster.timing.heartbeatTicks);
  cluster.deliverAll();
  return cluster;
}

const votersAt = (cluster: CoreCluster, id: string) => cluster.core(id).state.configuration.voters;
const entry = (index: number, term: number, command: unknown): Entry => ({ index, term, command, size: 64 });
const withLearner = (learner: string): Configuration => ({
  ...configurationWithVoters(THREE_NODES),
  nodes: configurationWithVoters([...THREE_NODES, learner]).nodes,
});

describe('stage 8: configurations in the log (§6)', () => {
  it('a server uses the latest configuration in its log, regardless of whether it is committed', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    cluster.isolate('n4');
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2', 'n4'], true);
    cluster.deliver('n1', 'n2');
    const { configuration, commitIndex: commit, configurationIndex } = cluster.core('n2').state;
    expect(configuration.old, 'the old voters of n2').to.deep.equal(THREE_NODES);
    expect(commit, 'the commit index of n2').to.be.lessThan(configurationIndex);
  });

  it('a configuration whose entry is truncated is reverted, even if two are truncated at once', () => {
    const cluster = clusterOf();
    const joint = jointConfiguration(withLearner('n4'), configurationWithVoters(['n2', 'n4']));
    const entries = [entry(1, 1, null), entry(2, 1, withLearner('n4')), entry(3, 1, joint)];
    const head = { type: 'append', prevIndex: 0, prevTerm: 0, commit: 0 } as const;
    cluster.step('n1', 'n2', { ...head, term: 1, entries });
    expect(cluster.core('n2').state.quorum.voters, 'the voters of n2').to.have.members([
      'n1',
      'n2',
      'n3',
      'n4',
    ]);
    cluster.step('n3', 'n2', { ...head, term: 2, prevIndex: 1, prevTerm: 1, entries: [entry(2, 2, null)] });
    expect(cluster.core('n2').state.configuration, 'the configuration of n2').to.deep.equal(
      configurationWithVoters(THREE_NODES),
    );
    expect(cluster.core('n2').state.peers, 'the peers of n2').to.deep.equal(['n1', 'n3']);
  });

  it('a configuration survives a restart with its log entry', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n2', 'n3', 'n4'], ['n2', 'n3', 'n4']);
    cluster.deliverAll();
    cluster.crash('n4');
    cluster.restart('n4');
    expect(votersAt(cluster, 'n4'), 'the voters of n4').to.deep.equal(['n2', 'n3', 'n4']);
  });

  it('in the joint configuration, entries are replicated to the old and the new servers', () => {
    const cluster = clusterWithLeader();
    cluster.cut('n1', 'n3');
    cluster.changeMembership('n1', ['n1', 'n4'], ['n1', 'n4']);
    cluster.propose('n1', 'x');
    cluster.deliver('n1', 'n2');
    cluster.deliver('n1', 'n4');
    for (const id of ['n2', 'n4'])
      expect(cluster.entries(id).at(-1)?.command, `the last command in the log of ${id}`).to.equal('x');
  });

  it('the final configuration is appended only when the joint one is committed', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n1', 'n4'], ['n1', 'n4']);
    expect(cluster.core('n1').state.configuration.old, 'the old voters of n1').to.deep.equal(THREE_NODES);
    cluster.deliver('n1', 'n4');
    cluster.deliver('n4', 'n1');
    expect(cluster.core('n1').state.configuration.old, 'the old voters of n1').to.deep.equal(THREE_NODES);
    cluster.deliverAll();
    expect(cluster.core('n1').state.configuration, 'the configuration of n1').to.deep.equal(
      configurationWithVoters(['n1', 'n4']),
    );
  });

  it(ourChoice('a change that keeps the same voters needs no joint configuration'), () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', THREE_NODES, THREE_NODES);
    expect(cluster.core('n1').state.configuration).to.deep.equal(configurationWithVoters(THREE_NODES));
  });
});

describe('stage 8: one change at a time (§6, thesis §4.1)', () => {
  it('a membership change waits until an entry of the leader’s own term is committed (Ongaro, raft-dev 2015)', () => {
    const cluster = clusterOf();
    cluster.timeOut('n1');
    for (let round = 0; round < 4; round += 1) cluster.deliverRound();
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n1']);
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal('no-op');
    expect(
      () => cluster.changeMembership('n1', THREE_NODES, [...THREE_NODES, 'n4']),
      'a change at n1 before its no-op is committed',
    ).to.throw('broken invariant');
    cluster.deliverAll();
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal(undefined);
  });

  it('a membership change waits until the previous one is completed and committed', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n4');
    cluster.propose('n1', 'x');
    cluster.deliverAll();
    cluster.changeMembership('n1', [...THREE_NODES, 'n4'], [...THREE_NODES, 'n4']);
    expect(cluster.core('n1').membership?.laggingVoters, 'the laggingVoters of n1').to.deep.equal(['n4']);
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal('change');
    cluster.core('n1').membership?.cancelChange();
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal(undefined);
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2']);
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal('change');
    cluster.deliverAll();
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal(undefined);
  });

  it('a membership change starts only when the previous change’s final configuration is committed (§6)', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2']);
    const { state, membership } = cluster.core('n1');
    cluster.deliverUntil('the joint configuration ends', () => {
      expect(membership?.changeBlocker, 'the changeBlocker of n1').to.equal('change');
      return state.configuration.old === undefined;
    });
    expect(state.commitIndex, 'the commit index of n1').to.be.below(state.configurationIndex);
    expect(membership?.changeBlocker, 'the changeBlocker of n1').to.equal('change');
    cluster.deliverAll();
    expect(membership?.changeBlocker, 'the changeBlocker of n1').to.equal(undefined);
  });

  it('no membership change starts while a joint configuration is in effect', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2']);
    const { state, membership } = cluster.core('n1');
    const { term, configurationIndex: joint } = state;
    cluster.core('n1').step('n2', { type: 'appended', term, match: joint });
    expect(state.commitIndex, 'the joint configuration is committed').to.equal(joint);
    expect(membership?.changeBlocker, 'the changeBlocker of n1').to.equal('change');
  });

  it(ourChoice('a new leader appends the final configuration only after its own no-op is committed'), () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n2', 'n3', 'n4'], ['n2', 'n3', 'n4']);
    cluster.deliverRound();
    cluster.deliverRound();
    const joint = cluster.core('n1').state.commitIndex;
    for (const id of ['n2', 'n3', 'n4']) cluster.drop('n1', id);
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliver('n1', 'n2');
    cluster.crash('n1');
    for (const id of ['n3', 'n4']) cluster.drop('n1', id);
    expect(cluster.core('n2').state).to.include({ commitIndex: joint, configurationIndex: joint });
    for (const id of ['n3', 'n4']) cluster.tick(id, cluster.timing.electionTicks);
    cluster.timeOut('n2');
    for (let round = 0; round < 4; round += 1) cluster.deliverRound();
    expect(cluster.leaders).to.deep.equal(['n2']);
    expect(cluster.entries('n2').at(-1)).to.include({ index: joint + 1, command: null });
    cluster.deliverAll();
    expect(cluster.core('n2').state.configuration).to.deep.equal(configurationWithVoters(['n2', 'n3', 'n4']));
  });

  it('only a leader can start a membership change, and not during a leadership transfer', () => {
    const cluster = clusterWithLeader();
    expect(cluster.core('n2').membership?.changeBlocker, 'the changeBlocker of n2').to.equal('not-leading');
    cluster.isolate('n3');
    cluster.transfer('n1', 'n3');
    expect(cluster.core('n1').membership?.changeBlocker, 'the changeBlocker of n1').to.equal('transfer');
  });
});

describe('stage 8: new voters catch up first (thesis §4.2.1)', () => {
  it('a new voter is promoted once it catches up within an election timeout', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n4');
    cluster.propose('n1', 'a', 'b');
    cluster.deliverAll();
    cluster.changeMembership('n1', [...THREE_NODES, 'n4'], [...THREE_NODES, 'n4']);
    cluster.tick('n1', cluster.timing.electionTicks);
    cluster.deliverAll();
    expect(cluster.core('n1').membership?.laggingVoters, 'the laggingVoters of n1').to.deep.equal(['n4']);
    cluster.heal();
    cluster.deliverAll();
    // That catch-up round took longer than an election timeout, so the promotion needs another round.
    expect(votersAt(cluster, 'n1'), 'the voters of n1').to.deep.equal(THREE_NODES);
    cluster.propose('n1', 'c');
    cluster.deliverAll();
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(votersAt(cluster, 'n1'), 'the voters of n1').to.deep.equal([...THREE_NODES, 'n4']);
  });

  it(ourChoice('a forced change does not wait until new voters have caught up'), () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n4');
    cluster.changeMembership('n1', [...THREE_NODES, 'n4'], [...THREE_NODES, 'n4'], true);
    cluster.deliverAll();
    expect(cluster.core('n1').state.configuration.old).to.deep.equal(undefined);
    expect(votersAt(cluster, 'n1')).to.deep.equal([...THREE_NODES, 'n4']);
  });

  it('writes continue while a new voter catches up', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n4');
    cluster.propose('n1', 'x');
    cluster.changeMembership('n1', [...THREE_NODES, 'n4'], [...THREE_NODES, 'n4']);
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.include('x');
  });
});

describe('stage 8: votes and candidates (thesis §4.1, §4.2)', () => {
  it('a server votes for a candidate that is not in its configuration, even if the server is a learner', () => {
    const cluster = clusterWithLeader();
    cluster.tick('n4', cluster.timing.electionTicks);
    const last = cluster.core('n4').state.log.last;
    const request = { type: 'request-vote', term: 2, pre: false, transfer: false } as const;
    cluster.step('n5', 'n4', { ...request, lastIndex: last.index, lastTerm: last.term });
    expect(cluster.queue('n4', 'n5'), 'the messages from n4 to n5').to.deep.equal([
      { type: 'vote', term: 2, pre: false, granted: true },
    ]);
  });

  it('a server accepts entries from a leader that is not in its configuration', () => {
    const cluster = clusterOf();
    const head = { type: 'append', term: 1, prevIndex: 0, prevTerm: 0, commit: 0 } as const;
    cluster.step('n5', 'n2', { ...head, entries: [entry(1, 1, 'x')] });
    expect(
      cluster.entries('n2').map(({ command }) => command),
      'the commands in the log of n2',
    ).to.deep.equal(['x']);
    expect(cluster.core('n2').state.leader, 'the leader of n2').to.equal('n5');
  });

  it('a learner never starts an election, not even at the request of the leader', () => {
    const cluster = clusterWithLeader();
    cluster.step('n1', 'n4', { type: 'timeout-now', term: 1 });
    cluster.tick('n4', 100);
    expect(cluster.core('n4').state, 'the state of n4').to.include({ role: 'follower', term: 1 });
    expect(
      cluster.queue('n4').filter(({ type }) => type === 'request-vote'),
      'the requests for votes from the learner n4',
    ).to.deep.equal([]);
  });

  it('a leader does not transfer leadership to a learner', () => {
    const cluster = clusterWithLeader();
    cluster.transfer('n1', 'n4');
    expect(cluster.core('n1').state.transfer, 'the leadership transfer of n1').to.equal(undefined);
  });

  it('a node without a configuration starts no election, but votes', () => {
    const cluster = clusterOf();
    cluster.tick('n5', 100);
    expect(cluster.queue('n5'), 'the messages that n5 has sent').to.deep.equal([]);
    const request = { type: 'request-vote', term: 3, pre: false, transfer: false } as const;
    cluster.step('n1', 'n5', { ...request, lastIndex: 0, lastTerm: 0 });
    expect(cluster.queue('n5', 'n1'), 'the messages from n5 to n1').to.deep.equal([
      { type: 'vote', term: 3, pre: false, granted: true },
    ]);
  });

  it('a server that is being removed can start an election until its removal is committed (thesis §4.2.2)', () => {
    const cluster = clusterOf(['n1', 'n2']);
    cluster.timeOut('n1');
    cluster.deliverAll();
    cluster.changeMembership('n1', ['n2'], ['n2']);
    cluster.deliverRound();
    cluster.deliverRound();
    // The joint configuration is committed, and only n1 has the final one. n1 has the longer log, so it would not vote
    // for n2.
    expect(votersAt(cluster, 'n1'), 'the voters of n1').to.deep.equal(['n2']);
    cluster.crash('n1');
    cluster.drop('n1', 'n2');
    cluster.restart('n1');
    cluster.tick('n2', cluster.timing.electionTicks);
    cluster.timeOut('n1');
    cluster.deliverAll();
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n2']);
    expect(cluster.core('n2').state.configuration, 'the configuration of n2').to.deep.equal(
      configurationWithVoters(['n2']),
    );
  });

  it('a removed server cannot depose a leader that is still in contact with its followers (thesis §4.2.3)', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2', 'n4']);
    cluster.deliverAll();
    cluster.heal();
    for (const id of NODES) cluster.drop('n1', id);
    cluster.timeOut('n3');
    cluster.deliver('n3', 'n1');
    cluster.deliver('n3', 'n2');
    expect(cluster.core('n1').state, 'the state of n1').to.include({ role: 'leader', term: 1 });
    expect(cluster.core('n2').state.term, 'the term of n2').to.equal(1);
  });

  it(
    ourChoice('a server that learns of its removal starts no election, unless a leader contacts it again'),
    () => {
      const cluster = clusterWithLeader();
      cluster.core('n3').membership?.markRemoved();
      cluster.tick('n3', 100);
      expect(cluster.core('n3').state.role).to.equal('follower');
      expect(cluster.core('n3').membership?.isRemoved).to.equal(true);
      cluster.tick('n1', cluster.timing.heartbeatTicks);
      cluster.deliverAll();
      expect(cluster.core('n3').membership?.isRemoved).to.equal(false);
    },
  );
});

describe('stage 8: a leader that removes itself (§6, thesis §4.2.2)', () => {
  it('a removed leader does not count itself in the majority that commits its removal', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n2', 'n3'], ['n2', 'n3', 'n4']);
    for (const id of ['n2', 'n3']) {
      cluster.deliver('n1', id);
      cluster.deliver(id, 'n1');
    }
    const { configurationIndex } = cluster.core('n1').state;
    cluster.isolate('n3');
    cluster.deliverAll();
    expect(cluster.core('n1').state.commitIndex, 'the commit index of n1').to.be.lessThan(configurationIndex);
    expect(cluster.leaders, 'the nodes that lead').to.deep.equal(['n1']);
  });

  it('a removed leader steps down when its removal is committed, and its successor starts an election at once', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n2', 'n3'], ['n2', 'n3', 'n4']);
    cluster.deliverAll();
    expect(cluster.core('n1').state.role, 'the role of n1').to.equal('follower');
    expect(cluster.core('n1').membership?.isRemoved, 'the isRemoved of n1').to.equal(true);
    expect(cluster.leaders, 'the nodes that lead').to.have.length(1);
    expect(cluster.leaders, 'the nodes that lead').to.not.include('n1');
  });

  it('reads and commits need both majorities in the joint configuration', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n4');
    cluster.changeMembership('n1', ['n1', 'n4'], ['n1', 'n4'], true);
    cluster.read('n1', 1);
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([]);
    cluster.heal();
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(
      cluster.grantedReads('n1').map(({ number }) => number),
      'the reads that n1 may serve',
    ).to.deep.equal([1]);
  });
});

describe('stage 8: removed nodes', () => {
  it(
    ourChoice('a removed node receives the configuration that removes it, and learns that it is committed'),
    () => {
      const cluster = clusterWithLeader();
      cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2', 'n4']);
      cluster.deliverAll();
      cluster.tick('n1', cluster.timing.heartbeatTicks);
      cluster.deliverAll();
      expect(cluster.core('n3').membership?.isRemoved).to.equal(true);
    },
  );

  it(ourChoice('a leader stops contacting a removed node after a while'), () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2', 'n4']);
    cluster.deliverAll();
    expect(cluster.core('n1').membership?.peerAddresses).to.have.property('n3');
    for (let ticks = 0; ticks < 5 * cluster.timing.electionTicks; ticks += 1) {
      cluster.tick('n1');
      cluster.deliverAll();
    }
    expect(cluster.core('n1').state.progress.has('n3')).to.equal(false);
    expect(cluster.core('n1').membership?.peerAddresses).to.not.have.property('n3');
  });

  it('a removed node that is added again with an empty disk gets all entries', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'x');
    cluster.deliverAll();
    cluster.changeMembership('n1', THREE_NODES, THREE_NODES);
    cluster.deliverAll();
    cluster.wipe('n4');
    cluster.restart('n4');
    cluster.cut('n1', 'n4');
    cluster.changeMembership('n1', THREE_NODES, [...THREE_NODES, 'n4']);
    cluster.deliverAll();
    expect(cluster.core('n1').state.progress.get('n4')?.matchIndex, 'the matchIndex of n4').to.equal(0);
    cluster.heal();
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.entries('n4'), 'the log of n4').to.deep.equal(cluster.entries('n1'));
  });

  it('a leader knows from its log that a removed node was a member', () => {
    const cluster = clusterWithLeader();
    cluster.changeMembership('n1', ['n1', 'n2'], ['n1', 'n2', 'n4']);
    cluster.deliverAll();
    expect(
      cluster.core('n1').membership?.isOrWasMember('n3'),
      'whether n1 knows n3 as a former member',
    ).to.equal(true);
    expect(
      cluster.core('n1').membership?.isOrWasMember('n5'),
      'whether n1 knows n5 as a former member',
    ).to.equal(false);
    const empty = configurationOf({ nodes: {}, voters: [] });
    expect(empty, 'an empty configuration').to.deep.equal({ op: 'configure', nodes: {}, voters: [] });
  });
});
