import { expect } from 'chai';
import type { Call } from '../../../client/connection/call.ts';
import { InFlightCalls } from '../../../client/connection/link.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long, RUNS_LONG_TESTS } from '../../shared/long.ts';

/** A placeholder: the table never looks inside a call. */
function callOf(id: number): Call {
  return { id } as Call;
}

describe('the table of pending requests', () => {
  long.unless(IS_MUTATION_RUN)('the table behaves like a map under random inserts and deletes', () =>
    withSeed(random => {
      const calls = new InFlightCalls();
      const model = new Map<number, Call>();
      const set = (id: number) => {
        const call = callOf(id);
        calls.set(id, call);
        model.set(id, call);
      };
      let next = 1;
      let nextInternalId = -1;
      for (let step = 0; step < (RUNS_LONG_TESTS ? 100_000 : 20_000); step += 1) {
        // Requests on other connections leave gaps in the ids, occasionally very large ones.
        if (random.chance(0.01)) next += random.below(100);
        if (random.chance(0.0002)) next += 40_000;
        // The table alternately fills and empties, and some requests never get a reply.
        if (random.chance(step % 20_000 < 10_000 ? 0.55 : 0.4))
          set(random.chance(0.01) ? nextInternalId-- : next++);
        else {
          const [oldest = 0] = model.keys();
          const id = random.chance(0.8) ? oldest : next - random.below(2_000);
          expect(calls.get(id)).to.equal(model.get(id));
          if (random.chance(0.98)) {
            calls.delete(id);
            model.delete(id);
          }
        }
        expect(calls.size).to.equal(model.size);
        if (step % 1_000 === 0) expect(new Map(calls)).to.deep.equal(model);
      }
      expect([...calls.values()].map(({ id }) => id)).to.have.members([...model.keys()]);
      calls.clear();
      expect([...calls]).to.deep.equal([]);
      set(next);
      expect(calls.get(next)).to.equal(model.get(next));
    }),
  );

  it('entries may be added and deleted during an iteration', () => {
    const calls = new InFlightCalls();
    for (let id = 5; id < 10; id += 1) calls.set(id, callOf(id));
    const visitedIds: number[] = [];
    for (const [id] of calls) {
      visitedIds.push(id);
      calls.delete(id);
      calls.delete(7);
      if (id === 6) calls.set(100_000, callOf(100_000));
    }
    expect(visitedIds).to.include.members([5, 6, 8, 9]).and.not.include(7);
    expect([...calls.values()].map(({ id }) => id)).to.deep.equal(
      visitedIds.includes(100_000) ? [] : [100_000],
    );
  });

  it('gaps between ids use no memory', () => {
    const calls = new InFlightCalls();
    for (const id of [1, 1_000_000_000_000, 2_000_000_000_000]) calls.set(id, callOf(id));
    expect([...calls].map(([id]) => id)).to.have.members([1, 1_000_000_000_000, 2_000_000_000_000]);
    expect(calls.get(1_000_000_000_000)?.id).to.equal(1_000_000_000_000);
  });
});
