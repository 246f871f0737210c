import { expect } from 'chai';
import { sleep } from '../../../src/ports/clock.ts';
import { foregroundClock } from '../../../src/ports/system-clock.ts';

describe('sleeping beyond the Node.js timer limit', () => {
  it('a sleep of 30 days does not return early, and ends when its signal is aborted', async () => {
    const abort = new AbortController();
    let isDone = false;
    const pause = sleep(foregroundClock, 30 * 86_400_000, abort.signal).then(() => {
      isDone = true;
    });
    await sleep(foregroundClock, 20); // an overflowed timer would have fired by now
    expect(isDone).to.equal(false);
    abort.abort();
    await pause;
  });
});
