import { expect } from 'chai';
import { sleep } from '../../../client/recipes/context.ts';

describe('sleeping beyond the Node.js timer limit', () => {
  it('a sleep of 30 days does not return early, and ends when its signal is aborted', async () => {
    const abort = new AbortController();
    let isDone = false;
    const pause = sleep(30 * 86_400_000, abort.signal).then(() => {
      isDone = true;
    });
    await sleep(20, undefined); // an overflowed timer would have fired by now
    expect(isDone).to.equal(false);
    abort.abort();
    await pause;
  });
});
