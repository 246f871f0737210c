import { expect } from 'chai';
import { IndexedQueue } from '../../../src/collections/indexed-queue.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { long } from '../../shared/long.ts';

describe('the indexed queue', () => {
  long.it('the queue behaves like a map under random inserts and deletes', () =>
    withSeed(random => {
      const queue = new IndexedQueue<string>();
      const model = new Map<number, string>();
      let next = 1;
      for (let step = 0; step < 20_000; step += 1) {
        // Mostly consecutive ids, which occasionally go back before the existing ones, or jump ahead.
        if (random.chance(0.001)) next = Math.max(1, next - random.below(50));
        if (random.chance(0.001)) next += random.below(50);
        if (random.chance(0.5)) {
          queue.set(next, `item ${step}`);
          model.set(next, `item ${step}`);
          next += 1;
        } else {
          const oldest = Math.min(...model.keys());
          const index = random.chance(0.9) && model.size > 0 ? oldest : next - random.below(40);
          expect(queue.get(index)).to.equal(model.get(index));
          queue.delete(index);
          model.delete(index);
        }
        expect(queue.size).to.equal(model.size);
        if (step % 100 === 0) expect([...queue]).to.deep.equal([...model].sort(([a], [b]) => a - b));
      }
    }),
  );

  long.it('the queue returns its items in the order added', () => {
    const queue = new IndexedQueue<number>();
    let shifted = 0;
    for (let item = 1; item <= 30_000; item += 1) {
      queue.push(item);
      if (item % 3 === 0) continue;
      shifted += 1;
      expect(queue.first).to.equal(shifted);
      expect(queue.shift()).to.equal(shifted);
    }
    expect([...queue.values()]).to.deep.equal(Array.from({ length: 10_000 }, (_, index) => 20_001 + index));
    queue.clear();
    expect(queue.shift()).to.equal(undefined);
    queue.push(1);
    expect([...queue.values()]).to.deep.equal([1]);
  });

  it('items may be deleted during an iteration', () => {
    const queue = new IndexedQueue<string>();
    for (let index = 5; index < 10; index += 1) queue.set(index, `item ${index}`);
    const visitedIndexes: number[] = [];
    for (const [index] of queue) {
      visitedIndexes.push(index);
      queue.delete(index);
      queue.delete(7);
    }
    expect(visitedIndexes).to.deep.equal([5, 6, 8, 9]);
    expect([...queue]).to.deep.equal([]);
  });
});
