import { diskFaults } from './faults/disks.ts';
import type { Fault } from './faults/fault.ts';
import { fileFaults } from './faults/files.ts';
import { lastingFaults } from './faults/lasting.ts';
import { memberFaults } from './faults/members.ts';
import { networkFaults } from './faults/network.ts';
import { processFaults } from './faults/processes.ts';

const ALL_FAULTS = {
  ...processFaults,
  ...networkFaults,
  ...diskFaults,
  ...fileFaults,
  ...memberFaults,
  ...lastingFaults,
};

export type FaultKind = keyof typeof ALL_FAULTS;

export const FAULTS: Readonly<Record<FaultKind, Fault>> = ALL_FAULTS;

/** The kinds of faults that are possible at a stage, with this number of nodes. */
export function kindsFor(stage: number, nodes: number): FaultKind[] {
  const isApplicable = ({ stage: minStage = 0, nodes: minNodes = 1 }: Fault) =>
    minStage <= stage && minNodes <= nodes;
  return (Object.keys(FAULTS) as FaultKind[]).filter(kind => isApplicable(FAULTS[kind]));
}
