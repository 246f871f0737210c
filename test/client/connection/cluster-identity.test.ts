import { expect } from 'chai';
import { ClusterIdentity } from '../../../client/connection/cluster-identity.ts';

describe('the identity of a cluster', () => {
  it('an unknown origin matches any other, and does not erase the known origin of the same cluster', () => {
    const identity = new ClusterIdentity();
    const steps = [
      ['a', undefined, 'same'],
      ['a', 1, 'same'],
      ['a', undefined, 'same'],
      ['a', 2, 'replaced'],
      ['b', undefined, 'replaced'],
      ['b', 3, 'same'],
    ] as const;
    expect(identity.isKnown).to.equal(false);
    for (const [cluster, origin, verdict] of steps)
      expect(identity.observeStatus({ ok: true, rev: 1, cluster, origin, stage: 7 })).to.equal(verdict);
  });
});
