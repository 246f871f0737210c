import { diskFaults } from './faults/disks.ts';
import type { Fault } from './faults/fault.ts';
import { fileFaults } from './faults/files.ts';
import { lastingFaults } from './faults/lasting.ts';
import { memberFaults } from './faults/members.ts';
import { networkFaults } from './faults/network.ts';
import { processFaults } from './faults/processes.ts';

const ALL = {
  ...processFaults,
  ...networkFaults,
  ...diskFaults,
  ...fileFaults,
  ...memberFaults,
  ...lastingFaults,
};

export type FaultKind = keyof typeof ALL;

/** All faults, by their kind. */
export const FAULTS: Readonly<Record<FaultKind, Fault>> = ALL;

/** The kinds of faults that are possible at a stage, with this number of nodes. */
export function kindsFor(stage: number, nodes: number): FaultKind[] {
  const fits = ({ stage: first = 0, nodes: least = 1 }: Fault) => first <= stage && least <= nodes;
  return (Object.keys(FAULTS) as FaultKind[]).filter(kind => fits(FAULTS[kind]));
}
