import { expect } from 'chai';
import { ClusterIdentity } from '../../client/cluster-identity.ts';

describe('the identity of a cluster', () => {
  it('an unknown origin matches any other, and does not erase the known origin of the same cluster', () => {
    const identity = new ClusterIdentity();
    const steps = [
      ['a', undefined, true],
      ['a', 1, true],
      ['a', undefined, true],
      ['a', 2, false],
      ['b', undefined, false],
      ['b', 3, true],
    ] as const;
    expect(identity.isKnown).to.equal(false);
    for (const [cluster, origin, isSame] of steps)
      expect(identity.observeStatus({ ok: true, rev: 1, cluster, origin, stage: 7 })).to.equal(isSame);
  });

  it('the feature level is worth polling only if it is known and below 7', () => {
    const identity = new ClusterIdentity();
    const canRise = (level: number) =>
      identity.observeStatus({ ok: true, rev: 1, level }) && identity.canLevelRise;
    expect([0, 1, 6, 7].filter(canRise)).to.deep.equal([1, 6]);
  });
});
