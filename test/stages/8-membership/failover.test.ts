import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { RAFT_STAGES } from '../../../server/stages/raft-stages.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { slow } from '../../shared/long.ts';
import { nodeIds } from '../../shared/reactions.ts';
import { runSchedules } from '../../shared/schedule.ts';

/** A cluster that n1 leads in term 1. */
function clusterOf(size: number, stage = 8): CoreCluster {
  const { make } = RAFT_STAGES.find(({ number }) => number === stage) as (typeof RAFT_STAGES)[number];
  const cluster = new CoreCluster({ nodes: nodeIds(size), make: make('n1') });
  cluster.timeOut('n1');
  cluster.deliverAll();
  return cluster;
}

function permutationsOf(ids: readonly string[]): string[][] {
  if (ids.length === 0) return [[]];
  return ids.flatMap(id => permutationsOf(ids.filter(other => other !== id)).map(rest => [id, ...rest]));
}

const termsOf = (cluster: CoreCluster, ids: readonly string[]) => ids.map(id => cluster.core(id).state.term);

describe(ourChoice('stage 8: failover without the election timeout'), () => {
  for (const size of [3, 4, 5]) {
    const followers = nodeIds(size).slice(1);

    it(`followers of ${size} nodes that suspect the leader at the same moment do not split the vote`, () => {
      const cluster = clusterOf(size);
      cluster.crash('n1');
      for (const id of followers) cluster.suspect(id, 'n1');
      cluster.deliverAll();
      expect(cluster.leaders).to.deep.equal(['n2']);
      expect(termsOf(cluster, followers)).to.deep.equal(followers.map(() => 2));
    });

    slow.it(
      `followers of ${size} nodes elect a leader in one term, in whichever order they notice the crash`,
      () => {
        for (const order of permutationsOf(followers)) {
          const cluster = clusterOf(size);
          cluster.crash('n1');
          for (const id of order) {
            cluster.suspect(id, 'n1');
            cluster.deliverAll();
          }
          expect(cluster.leaders, order.join()).to.have.length(1);
          expect(termsOf(cluster, followers), order.join()).to.deep.equal(followers.map(() => 2));
        }
      },
    );
  }

  it('the follower with the longer log is elected, whatever its id', () => {
    for (const order of permutationsOf(['n2', 'n3'])) {
      const cluster = clusterOf(3);
      cluster.cut('n1', 'n2');
      cluster.propose('n1', 'only at n3');
      cluster.deliverAll();
      cluster.crash('n1');
      for (const id of order) {
        cluster.suspect(id, 'n1');
        cluster.deliverAll();
      }
      expect(cluster.leaders).to.deep.equal(['n3']);
      expect(cluster.applied('n2')).to.include('only at n3');
    }
  });

  it('a log that ends in a later term ranks above a longer one', () => {
    const cluster = clusterOf(3);
    cluster.crash('n1');
    cluster.suspect('n2', 'n1');
    const request = { type: 'request-vote', term: 2, pre: true, transfer: false } as const;
    cluster.step('n3', 'n2', { ...request, lastTerm: 0, lastIndex: 9 });
    expect(cluster.core('n2').state.role).to.equal('pre-candidate');
  });

  it('a node that has withdrawn grants no pre-vote to a worse contender', () => {
    const cluster = clusterOf(5);
    cluster.crash('n1');
    for (const id of ['n2', 'n3', 'n4']) cluster.suspect(id, 'n1');
    for (const id of ['n2', 'n3']) cluster.deliver(id, 'n4');
    const votesFor = (id: string) => cluster.queue('n4', id).filter(({ type }) => type === 'vote');
    expect([votesFor('n2').length, votesFor('n3').length]).to.deep.equal([1, 0]);
  });

  it('the timeouts elect a leader if the best contender crashes too', () => {
    const cluster = clusterOf(5);
    cluster.crash('n1');
    for (const id of ['n2', 'n3', 'n4', 'n5']) cluster.suspect(id, 'n1');
    cluster.deliverRound();
    cluster.crash('n2');
    for (let ticks = 0; ticks < 2 * cluster.timing.electionTicks; ticks += 1) {
      cluster.tickAll();
      cluster.deliverAll();
    }
    expect(cluster.leaders).to.deep.equal(['n3']);
  });

  it('a minority that suspects the leader does not depose it, and follows it again', () => {
    const cluster = clusterOf(5);
    for (const id of ['n2', 'n3']) cluster.suspect(id, 'n1');
    cluster.deliverAll();
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    for (const id of cluster.ids) expect(cluster.core(id).state).to.include({ leader: 'n1', term: 1 });
  });

  it('a leader that a majority wrongly suspects neither commits nor confirms a read afterwards', () => {
    const cluster = clusterOf(3);
    cluster.isolate('n1');
    for (const id of ['n2', 'n3']) cluster.suspect(id, 'n1');
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n1', 'n2']);
    cluster.heal();
    cluster.propose('n1', 'late');
    cluster.read('n1', 1);
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n2']);
    expect(cluster.grantedReads('n1')).to.deep.equal([]);
    for (const id of cluster.ids) expect(cluster.applied(id)).not.to.include('late');
  });

  slow.it('wrong suspicions among random faults and membership changes break no invariant', () => {
    runSchedules(
      { suspicions: true, crashes: true, losses: true, reads: true, transfers: true, changes: true },
      {
        nodes: nodeIds(5),
        members: nodeIds(3),
        timing: { ...DEFAULT_TIMING, heartbeatTicks: 1, electionTicks: 6 },
        make: (...args) => new Raft(...args),
      },
    );
  });

  it('suspecting a node that is not the leader changes nothing', () => {
    const cluster = clusterOf(3);
    for (const id of ['n1', 'n2']) cluster.suspect(id, 'n3');
    for (const id of ['n1', 'n2']) expect(cluster.core(id).state.leader).to.equal('n1');
    cluster.suspect('n2', 'n1');
    expect(cluster.core('n2').state.leader).to.equal(null);
  });

  it('a learner forgets a leader that it suspects, and does not campaign', () => {
    const cluster = new CoreCluster({
      nodes: nodeIds(2),
      members: ['n1'],
      make: (...args) => new Raft(...args),
    });
    cluster.timeOut('n1');
    cluster.changeMembership('n1', ['n1'], nodeIds(2));
    cluster.deliverAll();
    expect(cluster.core('n2').state.leader).to.equal('n1');
    cluster.suspect('n2', 'n1');
    expect(cluster.core('n2').state).to.include({ role: 'follower', leader: null });
    expect(cluster.queue('n2')).to.deep.equal([]);
  });

  it('stages 6 and 7 wait for the election timeout, as the paper does', () => {
    for (const stage of [6, 7]) {
      const cluster = clusterOf(3, stage);
      cluster.crash('n1');
      for (const id of ['n2', 'n3']) cluster.suspect(id, 'n1');
      cluster.deliverAll();
      expect(cluster.core('n2').state).to.include({ leader: 'n1', term: 1 });
    }
  });
});
