import { expect } from 'chai';
import { QuotaUsage } from '../../../server/state/quota-usage.ts';

describe('the table of quota usage', () => {
  const changes: Record<string, (usage: QuotaUsage, sign: 1 | -1) => void> = {
    keys: (usage, sign) => usage.addKeys(1, sign, 0),
    bytes: (usage, sign) => usage.addKeys(1, 0, sign),
    leases: (usage, sign) => usage.add(1, 'leases', sign),
    sessions: (usage, sign) => usage.add(1, 'sessions', sign),
  };
  for (const [resource, change] of Object.entries(changes)) {
    it(`a user who has only ${resource} takes up memory until they are released`, () => {
      const usage = new QuotaUsage();
      change(usage, 1);
      expect(usage.forUser(1)).to.include({ [resource]: 1 });
      change(usage, -1);
      expect(usage.forUser(1)).to.equal(usage.forUser(undefined));
    });
  }

  it('a table and its copy each clone the counters once, at their first change', () => {
    const original = new QuotaUsage();
    original.addKeys(1, 1, 0);
    const copy = new QuotaUsage(original);
    for (const usage of [original, copy]) {
      usage.addKeys(1, 1, 0);
      const live = usage.forUser(1);
      usage.addKeys(1, 1, 0);
      expect(live.keys).to.equal(3);
    }
  });
});
