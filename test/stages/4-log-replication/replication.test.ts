import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { configurationWithVoters, type DurableState, diskWith } from '../../../sim/core/model-disk.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

const NODES = ['n1', 'n2', 'n3'];

/** A disk with the given commit index and `count` entries, all in the fixed leader's term. */
function diskOf(count: number, commit = 0): DurableState {
  return diskWith(
    Array.from({ length: count }, () => 1),
    { vote: 'n1', commit },
  );
}

function clusterOf(
  disks: Readonly<Record<string, DurableState>> = {},
  nodes: readonly string[] = NODES,
): CoreCluster {
  return new CoreCluster({ nodes, disks, make: initialState => new Raft(initialState, 'n1') });
}

describe('stage 4: replication beyond the paper', () => {
  it('the leader of a one-node cluster commits its log when it starts', () => {
    const cluster = clusterOf({ n1: diskOf(3) }, ['n1']);
    expect(cluster.applied('n1')).to.deep.equal(['1:1', '2:1', '3:1']);
  });

  it('a node refuses to restart with a different fixed leader', () => {
    const cluster = clusterOf();
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    const initialState = {
      id: 'n2',
      configuration: configurationWithVoters(NODES),
      base: { index: 0, term: 0 },
    };
    expect(() => new Raft({ ...initialState, ...cluster.durable('n2') }, 'n2')).to.throw('broken invariant');
  });

  it('a node refuses to start on a log with terms above 1, which only later stages write', () => {
    const initialState = {
      id: 'n2',
      configuration: configurationWithVoters(NODES),
      base: { index: 0, term: 0 },
    };
    expect(() => new Raft({ ...initialState, ...diskWith([1, 4]) }, 'n1')).to.throw('broken invariant');
  });

  long.unless(IS_MUTATION_RUN)(
    ourChoice('a reconnected link does not restart the search for the matching entry'),
    () => {
      const cluster = clusterOf({ n1: diskOf(1_000, 1_000), n2: diskOf(1_000), n3: diskOf(1_000) });
      let entries = 0;
      cluster.onSent = (_from, { message }) => {
        if (message.type === 'append') entries += message.entries.length;
      };
      for (let flap = 0; flap < 3; flap += 1) {
        cluster.isolate('n2');
        cluster.heal();
      }
      cluster.propose('n1', 'x');
      cluster.deliverAll();
      expect(cluster.entries('n2')).to.have.length(1_001);
      expect(entries, 'entries sent for the one that was missing').to.be.at.most(10);
    },
  );
});
