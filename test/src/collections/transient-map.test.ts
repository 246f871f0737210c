import { expect } from 'chai';
import { TransientMap } from '../../../src/collections/transient-map.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

describe('the transient map', () => {
  slow.it('behaves like a map under random inserts and deletes', () =>
    withSeed(random => {
      const map = new TransientMap<string>();
      const model = new Map<number, string>();
      for (let step = 0; step < 2_000; step += 1) {
        const id = random.below(50);
        const isInsert = random.chance(0.5);
        for (const each of [map, model]) {
          if (isInsert) each.set(id, `item ${step}`);
          else each.delete(id);
        }
        expect([map.size, map.get(id)]).to.deep.equal([model.size, model.get(id)]);
      }
      expect([...map]).to.deep.equal([...model]);
    }),
  );

  it('an iteration skips the items that are deleted meanwhile', () => {
    const map = new TransientMap<string>();
    const ids = ['a', 'b', 'c'].map(item => map.add(item));
    const visited = [];
    for (const item of map.values()) {
      visited.push(item);
      map.delete(ids[1] as number);
    }
    expect(visited).to.deep.equal(['a', 'c']);
  });
});
