import { expect } from 'chai';
import {
  leaderOf,
  leaderTimeoutOf,
  notLeader,
  roleOf,
} from '../../../../server/replica/cluster/leadership.ts';
import { DEFAULT_TIMING } from '../../../../src/raft/core.ts';
import { FakeNode } from '../fake-node.ts';

describe('what clients learn about leadership', () => {
  it('a request waits for a leader for four election timeouts, and at least two seconds', () => {
    const timeouts = [2, 40].map(electionTicks => leaderTimeoutOf({ ...DEFAULT_TIMING, electionTicks }));
    expect(timeouts).to.deep.equal([2_000, 8_000]);
  });

  it('a pre-candidate is shown as a candidate, and a follower that may not campaign as a learner', () => {
    const node = new FakeNode();
    const rolesFor = (mayCampaign: boolean) =>
      (['follower', 'pre-candidate', 'leader'] as const).map(role => {
        node.state.role = role;
        node.core.membership.mayCampaign = mayCampaign;
        return roleOf(node.context.core);
      });
    expect(rolesFor(true)).to.deep.equal(['follower', 'candidate', 'leader']);
    expect(rolesFor(false)).to.deep.equal(['learner', 'candidate', 'leader']);
  });

  it('NOT_LEADER names the leader if one is known', () => {
    const node = new FakeNode();
    expect(notLeader(leaderOf(node.context.state)).message).to.include('the leader is n1 at n1:1');
    node.follow(null);
    expect(notLeader(leaderOf(node.context.state)).message).to.include('no leader is known');
  });
});
