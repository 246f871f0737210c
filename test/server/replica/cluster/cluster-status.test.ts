import { expect } from 'chai';
import { ClusterStatus } from '../../../../server/replica/cluster/cluster-status.ts';
import { MAX_FEATURE_LEVEL as level } from '../../../../server/state/command-levels.ts';
import { FakeNode } from '../fake-node.ts';

describe('the leader and the members as a node reports them', () => {
  it('only the leader reports progress, and only as far as it knows it', () => {
    const node = new FakeNode();
    node.configure({ nodes: Object.fromEntries([1, 2, 3, 4, 5].map(n => [`n${n}`, 'a'])) });
    node.setProgress('n2', { matchIndex: 7, isActive: false });
    node.setProgress('n3', { matchIndex: 0, wasActive: false });
    node.setProgress('n4', { mode: 'snapshot', isActive: false, wasActive: false });
    const status = new ClusterStatus(node.context);
    expect(status.members.map(({ address, ...member }) => member)).to.deep.equal([
      { id: 'n1', role: 'voter', match: 10, lag: 0, active: true, level },
      { id: 'n2', role: 'voter', match: 7, lag: 3, active: true, level },
      { id: 'n3', role: 'voter', active: true, level },
      { id: 'n4', role: 'learner', match: 0, lag: 10, active: false },
      { id: 'n5', role: 'learner', match: 0, lag: 10, active: false },
    ]);
    node.follow('n2');
    expect(status.members[1]).to.deep.equal({ id: 'n2', address: 'a', role: 'voter' });
  });

  it('each change of the term, the leader or the members is reported once', () => {
    const node = new FakeNode();
    const status = new ClusterStatus(node.context);
    expect(status.takeChanges()).to.deep.equal([]);
    node.lead(3);
    expect(status.takeChanges()).to.deep.equal([{ type: 'leader', id: 'n1', address: 'n1:1', term: 3 }]);
    node.follow(null);
    expect(status.takeChanges()).to.deep.equal([{ type: 'leader', id: null, address: null, term: 3 }]);
    node.configure({ nodes: { n1: 'a' } });
    const members = [{ id: 'n1', address: 'a', role: 'voter' }];
    expect(status.takeChanges()).to.deep.equal([{ type: 'members', members }]);
    expect(status.takeChanges()).to.deep.equal([]);
  });
});
