import { pause } from './caller.ts';
import type { Heal } from './faults/fault.ts';
import { FAULTS } from './faults.ts';
import { checkStallsEnd } from './health.ts';
import { describePlan, type Episode, type Planned } from './schedule.ts';
import type { Trial } from './trial.ts';
import type { World } from './world.ts';

/** How often a kind of fault happened, and how often it was impossible when its time came. */
export interface FaultCount {
  begun: number;
  skipped: number;
}

/**
 * Makes the faults of a schedule happen, and checks after each episode that service is back. `length` is in milliseconds.
 * On a slow machine the last episodes are left out, so that the run does not take much longer.
 */
export async function storm(
  world: World,
  trial: Trial,
  schedule: readonly Episode[],
  length: number,
  say: (line: string) => void,
): Promise<Readonly<Record<string, FaultCount>>> {
  const counts: Record<string, FaultCount> = {};
  await world.settleMembers();
  const end = performance.now() + 1.25 * length;
  for (const [at, { faults, quiet }] of schedule.entries()) {
    if (at > 0 && performance.now() > end) {
      say(`the time is over: the last ${schedule.length - at} of ${schedule.length} episodes are left out`);
      break;
    }
    await world.look();
    const words = faults.map(describePlan).join(' + ');
    say(`${at + 1} of ${schedule.length}: ${words}`);
    // With an odd number of nodes, one side of every split has a majority, and so have all nodes but one.
    const isSafe = world.founders.length > 2 && world.founders.length % 2 === 1;
    const leavesMajority =
      isSafe && faults.length === 1 && faults.every(({ kind }) => FAULTS[kind].leavesMajority);
    trial.disturb();
    if (leavesMajority) trial.beginFault();
    await Promise.all(faults.map(fault => runFault(world, trial, fault, counts)));
    if (leavesMajority) trial.endFault(words);
    await trial.recover(words);
    await world.settleMembers();
    await checkStallsEnd(world, words);
    await pause(quiet);
  }
  return counts;
}

async function runFault(
  world: World,
  trial: Trial,
  fault: Planned,
  counts: Record<string, FaultCount>,
): Promise<void> {
  const { kind, after, hold } = fault;
  const count = counts[kind] ?? { begun: 0, skipped: 0 };
  counts[kind] = count;
  await pause(after);
  // An earlier fault may have caused an election.
  await world.look();
  const heal = await (FAULTS[kind].begin(world, fault) as Promise<Heal | undefined>);
  if (heal === undefined) {
    count.skipped += 1;
    return;
  }
  count.begun += 1;
  const { cause } = FAULTS[kind];
  await (cause === undefined ? pause(hold) : trial.checkReports(cause));
  await heal();
}
