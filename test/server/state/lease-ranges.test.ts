import { expect } from 'chai';
import { requiredFeatureLevel } from '../../../server/state/command-levels.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { set, txn } from './stores.ts';

describe('negative lease ids and long TTLs', () => {
  it('every command with one needs their feature level', () => {
    const levels = [
      { op: 'grant', ttl: LIMITS.ttl + 1 },
      { op: 'grant', ttl: 5, lease: -1 },
      { op: 'renew', leases: [1, '-9007199254740992'] },
      txn(set('/a', 'x', { lease: -1 })),
      set('/a', 'x', { if: [{ lease: -1 }] }),
    ].map(requiredFeatureLevel);
    expect(new Set(levels)).to.deep.equal(new Set([FEATURE_LEVEL.etcdLeaseRanges]));
    expect(requiredFeatureLevel({ op: 'grant', ttl: LIMITS.ttl })).to.equal(1);
  });
});
