import { expect } from 'chai';
import { MessageQueue } from '../../../server/net/message-queue.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { slow } from '../../shared/long.ts';

describe('a queue of messages for a slow client', () => {
  for (const seed of [1, 2, 3])
    slow.it(`keeps the order and the boundaries of messages of any size (seed ${seed})`, () => {
      const rng = new Rng(seed);
      const queue = new MessageQueue();
      const expected: Buffer[] = [];
      const taken: [Buffer | undefined, Buffer | undefined][] = [];
      for (let step = 0; step < 5_000; step += 1) {
        // The queue grows and runs empty in turns.
        if (rng.between(0, 9) < (step % 1_000 < 500 ? 8 : 1)) {
          const size = rng.pick([0, 1, 30, 30, 30, 30, 2_047, 2_048, 2_049]);
          const message = Buffer.alloc(size, `${step},`);
          queue.push(message);
          expected.push(message);
        } else {
          const [message, wanted] = [queue.shift(), expected.shift()];
          taken.push([message, wanted]);
          if (message !== undefined && wanted !== undefined && rng.between(0, 9) === 0) {
            queue.putBack(message.subarray(1));
            expected.unshift(wanted.subarray(1));
          }
        }
        expect(queue.isEmpty).to.equal(expected.length === 0);
      }
      // Compared last, since a socket may hold a message while the queue is reused.
      for (const [message, wanted] of taken) expect(message?.toString()).to.equal(wanted?.toString());
    });

  it('copies short messages into shared blocks, and long ones not at all', () => {
    const queue = new MessageQueue();
    const long = Buffer.alloc(3_000);
    for (let count = 0; count < 1_000; count += 1) queue.push(Buffer.alloc(30));
    queue.push(long);
    const blocks = new Set(Array.from({ length: 1_000 }, () => queue.shift()?.buffer));
    expect(blocks.size).to.be.below(10);
    expect(queue.shift()).to.equal(long);
  });
});
