import { expect } from 'chai';
import { Changes, DelayMeter } from '../../sim/checks/timeliness.ts';
import { Summary } from '../../sim/runner/summary.ts';
import type { TaskResult } from '../../sim/runner/task.ts';

/** The planted mutants in sim/mutants/timeliness.ts test the checks that use these measurements. */
describe('the delay of a change', () => {
  let now: number;
  let changes: Changes;

  beforeEach(() => {
    now = 0;
    changes = new Changes(() => now);
  });

  it('counts from its own commit, also if a later change arrives with it', () => {
    const meter = new DelayMeter(changes);
    for (const change of [1, 2]) {
      now += 100;
      changes.recordCommit(change);
    }
    now = 1_000;
    expect(meter).to.deep.include({ lagMs: 900, delaysMs: [] });
    meter.recordSeen(2);
    expect(meter).to.deep.include({ lagMs: undefined, delaysMs: [900, 800] });
  });

  it('counts from when another observer saw the change, if the writer is told later', () => {
    const [fast, slow] = [new DelayMeter(changes), new DelayMeter(changes)];
    now = 100;
    fast.recordSeen(1);
    now = 2_000;
    changes.recordCommit(1);
    expect(slow.lagMs).to.equal(1_900);
  });

  it('counts from the start of an observer that is younger, and is not reported as a delivery', () => {
    changes.recordCommit(1);
    now = 1_000;
    const meter = new DelayMeter(changes);
    now = 1_300;
    expect(meter.lagMs).to.equal(300);
    meter.recordSeen(1);
    expect(meter.delaysMs).to.deep.equal([]);
  });

  it('is in the summary of the seeds, with its median and its maximum', () => {
    const summary = new Summary();
    const run = { tally: {}, faults: [], operatorActions: [] };
    for (const delaysMs of [[1, 2, 3_000], [3, 900], [40], []])
      summary.add({ run, elapsedMs: 0, applications: { delaysMs } } as unknown as TaskResult);
    expect(summary.text)
      .to.include('all changes: median 40 ms, longest 3000 ms, in 6 deliveries')
      .and.include('the slowest of each seed: median 900 ms, longest 3000 ms, in 3 seeds');
  });
});
