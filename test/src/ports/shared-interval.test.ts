import { expect } from 'chai';
import type { Clock } from '../../../src/ports/clock.ts';
import { withSharedInterval } from '../../../src/ports/shared-interval.ts';
import { ManualClock } from '../../server/replica/fake-node.ts';

describe('periodic timers that share an interval', () => {
  let manual: ManualClock;
  let clock: Clock;

  function record(periodMs: number): { readonly times: number[]; stop(): void } {
    const times: number[] = [];
    return { times, ...clock.every(periodMs, () => times.push(manual.time)) };
  }

  beforeEach(() => {
    manual = new ManualClock();
    clock = withSharedInterval({ now: () => manual.now(), every: manual.every.bind(manual) } as Clock, 50);
  });

  it('multiples of the interval run at the nearest wake-up of one timer, and other periods keep their own', () => {
    const first = record(50);
    manual.advance(10);
    const second = record(100);
    expect(manual.timers.size).to.equal(1);
    const other = record(70);
    manual.advance(200);
    expect([first.times, second.times, other.times]).to.deep.equal([
      [50, 100, 150, 200],
      [100, 200],
      [80, 150],
    ]);
  });

  it('after a pause, each timer runs once', () => {
    const [short, long] = [record(50), record(250)];
    manual.time = 1_000;
    manual.advance(0);
    expect([short.times, long.times]).to.deep.equal([[1_000], [1_000]]);
  });

  it('the shared timer runs as long as it has a user', () => {
    const [first, second] = [record(50), record(50)];
    first.stop();
    manual.advance(50);
    second.stop();
    expect([first.times, second.times, manual.timers.size]).to.deep.equal([[], [50], 0]);
    const third = record(50);
    manual.advance(50);
    expect(third.times).to.deep.equal([100]);
  });
});
