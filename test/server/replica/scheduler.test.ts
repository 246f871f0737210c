import { expect } from 'chai';
import { Scheduler, type WorkKind } from '../../../server/replica/scheduler.ts';
import { ManualClock } from './fake-node.ts';

describe('the scheduler of long work', () => {
  let clock: ManualClock;
  let scheduler: Scheduler;
  /** The milliseconds of work in the current iteration of the event loop, by kind. */
  let spent: Partial<Record<WorkKind, number>>;

  function* work(kind: WorkKind, milliseconds: number) {
    for (let done = 0; done < milliseconds; done += 0.125) {
      clock.time += 0.125;
      spent[kind] = (spent[kind] ?? 0) + 0.125;
      yield;
    }
    return 'done';
  }

  function iterate() {
    spent = {};
    clock.step();
    return spent;
  }

  beforeEach(() => {
    clock = new ManualClock();
    scheduler = new Scheduler(clock);
    spent = {};
  });

  it('short work finishes at once, and long work continues in one slice per iteration', () => {
    const results: string[] = [];
    scheduler.run('reads', work('reads', 1), result => results.push(result));
    expect([results, clock.due]).to.deep.equal([['done'], []]);
    scheduler.runSoon('backup', work('backup', 10), result => results.push(result));
    expect([iterate(), iterate(), iterate()]).to.deep.equal([{ backup: 4 }, { backup: 4 }, { backup: 2 }]);
    expect([results, clock.due]).to.deep.equal([['done', 'done'], []]);
  });

  it('kinds of work with a backlog divide one latency budget by their priorities', () => {
    const sizes = [
      ['apply', 10],
      ['validation', 99],
      ['snapshot', 99],
      ['backup', 99],
    ] as const;
    for (const [kind, milliseconds] of sizes) scheduler.runSoon(kind, work(kind, milliseconds));
    iterate();
    expect(iterate()).to.deep.equal({ apply: 4, validation: 2, snapshot: 1, backup: 1 });
    iterate();
    expect(iterate()).to.deep.equal({ validation: 4, snapshot: 2, backup: 2 });
  });

  it('abandoned work stops counting against the budget', () => {
    scheduler.startSlice('apply').advance(work('apply', 99));
    scheduler.runSoon('backup', work('backup', 99));
    expect(iterate().backup).to.be.below(2);
    clock.time += 100;
    expect(iterate()).to.deep.equal({ backup: 4 });
  });

  it('a simulated clock can end a slice after any step', () => {
    Object.assign(clock, { preempts: () => true });
    scheduler.runSoon('reads', work('reads', 1));
    expect(iterate()).to.deep.equal({ reads: 0.125 });
  });
});
