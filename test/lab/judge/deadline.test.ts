import { expect } from 'chai';
import { Deadline, stalledMs, watchForStalls } from '../../../lab/judge/deadline.ts';
import { long } from '../../shared/long.ts';

describe("the judge's deadlines", () => {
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
