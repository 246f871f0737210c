import { expect } from 'chai';
import { EVERY_SWEEP, NO_SWEEP, SweepSchedule } from '../../../server/net/sweep-schedule.ts';

const INTERVAL_MS = 50;

describe('the schedule of sweeps', () => {
  let schedule: SweepSchedule;

  /** An item that is done once it has been visited at or after its due time, unless that is `EVERY_SWEEP`. */
  function add(sweepDueAt: number) {
    const item = {
      sweepDueAt,
      sweepSlot: NO_SWEEP,
      visits: [] as number[],
      sweep(now: number) {
        item.visits.push(now);
        if (item.sweepDueAt !== EVERY_SWEEP && now >= item.sweepDueAt) item.sweepDueAt = NO_SWEEP;
      },
    };
    schedule.update(item);
    return item;
  }

  function sweepUntil(end: number, start = INTERVAL_MS): void {
    for (let now = start; now <= end; now += INTERVAL_MS) schedule.sweep(now);
  }

  beforeEach(() => {
    schedule = new SweepSchedule(INTERVAL_MS, 0);
  });

  it('a pending item is visited by every sweep however the timer drifts, and an idle one by none', () => {
    const [pending, idle] = [add(EVERY_SWEEP), add(NO_SWEEP)];
    const times = [50, 99, 151, 199, 200, 60_000];
    for (const now of times) schedule.sweep(now);
    expect({ pending: pending.visits, idle: idle.visits }).to.deep.equal({ pending: times, idle: [] });
  });

  it('a timeout is noticed by the first sweep after it, and costs at most one earlier visit', () => {
    const item = add(1_020);
    sweepUntil(2_000);
    expect(item.visits).to.deep.equal([1_000, 1_050]);
  });

  it('a timeout that passes while the process is paused is noticed by the next sweep', () => {
    const item = add(1_000);
    schedule.sweep(60_000);
    expect(item.visits).to.deep.equal([60_000]);
  });

  it('a postponed timeout needs no update, and an earlier one does', () => {
    const [postponed, advanced] = [add(500), add(500)];
    [postponed.sweepDueAt, advanced.sweepDueAt] = [900, 200];
    expect({ postponed: schedule.isLate(postponed), advanced: schedule.isLate(advanced) }).to.deep.equal({
      postponed: false,
      advanced: true,
    });
    schedule.update(advanced);
    sweepUntil(2_000);
    expect({ postponed: postponed.visits, advanced: advanced.visits }).to.deep.equal({
      postponed: [500, 900],
      advanced: [200],
    });
  });

  it('a deleted item is no longer visited', () => {
    const item = add(EVERY_SWEEP);
    sweepUntil(100);
    schedule.delete(item);
    sweepUntil(500, 150);
    expect(item.visits).to.deep.equal([50, 100]);
  });
});
