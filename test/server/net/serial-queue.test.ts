import { expect } from 'chai';
import { SerialQueue } from '../../../server/net/serial-queue.ts';

describe('SerialQueue', () => {
  it('starts a task when the previous one has ended, even if that one failed', async () => {
    const queue = new SerialQueue();
    const steps: string[] = [];
    const error = new Error('failed');
    const results = await Promise.allSettled([
      queue.run(async () => {
        await new Promise(setImmediate);
        steps.push('first ends');
        throw error;
      }),
      queue.run(async () => steps.push('second starts')),
    ]);
    expect(steps).to.eql(['first ends', 'second starts']);
    expect(results).to.eql([
      { status: 'rejected', reason: error },
      { status: 'fulfilled', value: 2 },
    ]);
  });
});
