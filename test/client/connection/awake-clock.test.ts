import { expect } from 'chai';
import { AwakeClock } from '../../../client/connection/awake-clock.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';

long.describe(
  'a clock that skips pauses',
  simulated(() => {
    it('it runs at most 80 ms past its earliest interval timer, and delays its timeouts by the rest', async () => {
      const host = simulation().createHost('app');
      const clock = new AwakeClock(host.clock);
      const timers = [clock.every(20, () => {}), clock.every(500, () => {})];
      const fired: number[] = [];
      clock.after(300, () => fired.push(clock.now()));
      clock.after(300, () => fired.push(-1)).stop();
      host.pause();
      await advance(1_000);
      expect(clock.now()).to.be.closeTo(100, 0.001);
      host.resume();
      await advance(400);
      expect(fired).to.have.length(1);
      expect(fired[0]).to.be.closeTo(300, 2);
      for (const timer of timers) timer.stop();
      await advance(5_000);
      expect(clock.now()).to.be.closeTo(5_500, 3);
    });
  }),
);
