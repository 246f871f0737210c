import { expect } from 'chai';
import { Deadline, stalledMs, watchForStalls } from '../../../lab/judge/deadline.ts';
import { maxClustersAt } from '../../../lab/judge/judge.ts';
import { long } from '../../shared/long.ts';

describe("the judge's deadlines", () => {
  it('the busier the machine is, the fewer clusters run at once', () => {
    expect([1, 2, 3, 4, 8, 100].map(maxClustersAt)).to.deep.equal([4, 4, 3, 2, 1, 1]);
  });

  long.it('a stall of the judge does not use up a deadline', () => {
    const stopWatching = watchForStalls();
    const deadline = new Deadline(1_000);
    const stalledBefore = stalledMs();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
    const { remainingMs } = deadline;
    stopWatching();
    expect(remainingMs).to.be.within(1, 1_000);
    expect(stalledMs()).to.be.greaterThan(stalledBefore);
  });
});
