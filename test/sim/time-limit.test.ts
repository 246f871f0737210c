import { expect } from 'chai';
import { timeLimitMs } from '../../sim/checks/time-limit.ts';
import { DEFAULT_THRESHOLDS, setThresholds } from '../../src/tuning/thresholds.ts';

describe('the time limit of a check', () => {
  afterEach(() => setThresholds());

  it('is the promised time if every threshold has its default', () => {
    setThresholds({ expiriesPerEntry: DEFAULT_THRESHOLDS.expiriesPerEntry });
    expect(timeLimitMs(5_000)).to.equal(5_000);
  });

  it('is ten times as long if any threshold is changed', () => {
    setThresholds({ expiriesPerEntry: 1 });
    expect(timeLimitMs(5_000)).to.equal(50_000);
  });
});
