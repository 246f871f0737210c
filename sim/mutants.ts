import { APPLICATION_MUTANTS } from './mutants/applications.ts';
import { CORE_MUTANTS } from './mutants/core.ts';
import { DISK_MUTANTS } from './mutants/disks.ts';
import { MEMBERSHIP_MUTANTS } from './mutants/members.ts';
import type { Mutant } from './mutants/mutant.ts';
import { SNAPSHOT_MUTANTS } from './mutants/snapshots.ts';
import { STORE_MUTANTS } from './mutants/store.ts';

/** Bugs that real projects had, or nearly had. They test the simulator, which must catch all of them. */
export const MUTANTS: readonly Mutant[] = [
  ...CORE_MUTANTS,
  ...DISK_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...MEMBERSHIP_MUTANTS,
  ...APPLICATION_MUTANTS,
  ...STORE_MUTANTS,
];
