import { Rng } from '../../sim/core/rng.ts';
import type { FaultPlan } from './faults/plan.ts';
import { FAULTS, type FaultKind } from './faults.ts';
import { REPORT_WITHIN_MS } from './health.ts';

/** A fault with its times in milliseconds: when it begins in its episode, and how long it lasts. */
export interface ScheduledFault extends FaultPlan {
  readonly kind: FaultKind;
  readonly after: number;
  readonly hold: number;
}

/** A group of overlapping faults, followed by a quiet period. */
export interface Episode {
  readonly faults: readonly ScheduledFault[];
  readonly quiet: number;
}

export interface ScheduleOptions {
  readonly seed: number;
  /** The maximum length of the schedule in milliseconds, excluding node restarts. */
  readonly length: number;
  readonly ids: readonly string[];
  readonly kinds: readonly FaultKind[];
}

/** Draws the faults and their times. Equal options give an equal schedule on every machine. */
export function drawSchedule({ seed, length, ids, kinds }: ScheduleOptions): Episode[] {
  const rng = new Rng(seed);
  const episodes: Episode[] = [];
  let remainingKinds: FaultKind[] = [];
  // Every kind of fault happens once before any kind happens again.
  const drawKind = (): FaultKind => {
    if (remainingKinds.length === 0) remainingKinds = rng.shuffled(kinds);
    return remainingKinds.pop() as FaultKind;
  };
  for (let remainingMs = length; remainingMs > 0;) {
    const count = rng.pick([1, 1, 2, 2, 3]);
    const faults = Array.from({ length: count }, (): ScheduledFault => {
      const kind = drawKind();
      if (isLongLastingFault(kind))
        return { kind, after: 0, hold: REPORT_WITHIN_MS, ...FAULTS[kind].draw(rng, ids) };
      const isAlone = count === 1;
      const after = isAlone ? 0 : rng.below(800);
      const hold = isAlone ? 1_000 + rng.below(4_000) : 500 + rng.below(2_500);
      return { kind, after, hold, ...FAULTS[kind].draw(rng, ids) };
    });
    // A fault whose reports are checked runs alone, so that there is only one cause to report.
    const groups = faults.some(({ kind }) => isLongLastingFault(kind))
      ? faults.map(fault => [fault])
      : [faults];
    for (const group of groups) {
      if (remainingMs <= 0) break;
      const quietMs = 1_500 + rng.below(2_000);
      episodes.push({ faults: group, quiet: quietMs });
      remainingMs -= quietMs + Math.max(...group.map(({ after, hold }) => after + hold));
    }
  }
  return episodes;
}

function isLongLastingFault(kind: FaultKind): boolean {
  return FAULTS[kind].cause !== undefined;
}

/** For a fault with more links, the description shows only their count. */
const MAX_LINKS_NAMED = 4;

/** Formats a one-line description of a fault. */
export function describePlan(fault: ScheduledFault): string {
  const { kind, on = [], links = [], swapLeaderWith, sparesLeader } = fault;
  const names = links.map(link => link.join('→')).join(' ');
  const linkSummary = links.length > MAX_LINKS_NAMED ? `(${links.length} links)` : names;
  const leaderSwapNote = swapLeaderWith === undefined ? '' : `with the leader in place of ${swapLeaderWith}`;
  return [
    kind,
    on.length > 1 ? '' : on.join(''),
    linkSummary,
    leaderSwapNote,
    sparesLeader ? 'except the leader' : '',
  ]
    .filter(part => part !== '')
    .join(' ');
}
