import { setThresholds, type Thresholds } from '../../src/tuning/thresholds.ts';

/**
 * Fixes thresholds for the current suite, so that its tests can count batches and steps whatever the defaults are. Call
 * it first in a `describe`, before any hook that starts a node.
 */
export function withThresholds(thresholds: Partial<Thresholds>): void {
  before(() => setThresholds(thresholds));
  beforeEach(() => setThresholds(thresholds)); // a test may have set others
  after(() => setThresholds());
}
