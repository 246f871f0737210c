import { setTimeout as pause } from 'node:timers/promises';
import type { Heal } from './faults/fault.ts';
import { FAULTS } from './faults.ts';
import { checkStallsEnd } from './health.ts';
import { describePlan, type Episode, type ScheduledFault } from './schedule.ts';
import type { Workload } from './workload.ts';
import type { World } from './world.ts';

/** How often a kind of fault was injected, and how often it had to be skipped. */
export interface FaultCount {
  started: number;
  skipped: number;
}

/**
 * Injects the faults of a schedule, and checks after each episode that service is back. On a slow machine the last
 * episodes are skipped, so that the run does not take much longer than planned.
 */
export async function runFaultSchedule(
  world: World,
  workload: Workload,
  schedule: readonly Episode[],
  durationMs: number,
  print: (line: string) => void,
): Promise<Readonly<Record<string, FaultCount>>> {
  const counts: Record<string, FaultCount> = {};
  await world.settleMembers();
  const deadline = performance.now() + 1.25 * durationMs;
  for (const [index, { faults, quiet }] of schedule.entries()) {
    if (index > 0 && performance.now() > deadline) {
      print(`out of time: the last ${schedule.length - index} of ${schedule.length} episodes are skipped`);
      break;
    }
    await world.findLeader();
    const description = faults.map(describePlan).join(' + ');
    print(`${index + 1} of ${schedule.length}: ${description}`);
    // With an odd number of nodes, a majority remains after any two-way partition, and after the loss of any one node.
    const toleratesSingleFault = world.founders.length > 2 && world.founders.length % 2 === 1;
    const leavesMajority =
      toleratesSingleFault && faults.length === 1 && faults.every(({ kind }) => FAULTS[kind].leavesMajority);
    workload.beginEpisode();
    if (leavesMajority) workload.beginFault();
    await Promise.all(faults.map(fault => runFault(world, workload, fault, counts)));
    if (leavesMajority) workload.endFault(description);
    await workload.checkRecovery(description);
    await world.settleMembers();
    await checkStallsEnd(world, description);
    await pause(quiet);
  }
  return counts;
}

async function runFault(
  world: World,
  workload: Workload,
  fault: ScheduledFault,
  counts: Record<string, FaultCount>,
): Promise<void> {
  const { kind, after, hold } = fault;
  const count = counts[kind] ?? { started: 0, skipped: 0 };
  counts[kind] = count;
  await pause(after);
  // An earlier fault may have caused an election.
  await world.findLeader();
  const heal = await (FAULTS[kind].begin(world, fault) as Promise<Heal | undefined>);
  if (heal === undefined) {
    count.skipped += 1;
    return;
  }
  count.started += 1;
  const { cause } = FAULTS[kind];
  await (cause === undefined ? pause(hold) : workload.checkReports(cause));
  await heal();
}
