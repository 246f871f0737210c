import { APPLICATION_MUTANTS } from './applications.ts';
import { AVAILABILITY_MUTANTS } from './availability.ts';
import { COMBINATION_MUTANTS } from './combinations.ts';
import { CORE_MUTANTS } from './core.ts';
import { DISK_MUTANTS } from './disks.ts';
import { IN_FLIGHT_MUTANTS } from './in-flight.ts';
import { MEMBERSHIP_MUTANTS } from './members.ts';
import type { Mutant } from './mutant.ts';
import { RECOVERY_MUTANTS } from './recovery.ts';
import { SILENT_LEADER_MUTANTS } from './silent-leader.ts';
import { SNAPSHOT_MUTANTS } from './snapshots.ts';
import { STORE_MUTANTS } from './store.ts';
import { TIMELINESS_MUTANTS } from './timeliness.ts';
import { WATCH_PROOF_MUTANTS } from './watch-proofs.ts';

/** Bugs that real projects had, or nearly had. They test the simulator, which must catch all of them. */
export const MUTANTS: readonly Mutant[] = [
  ...CORE_MUTANTS,
  ...DISK_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...MEMBERSHIP_MUTANTS,
  ...APPLICATION_MUTANTS,
  ...STORE_MUTANTS,
  ...COMBINATION_MUTANTS,
  ...IN_FLIGHT_MUTANTS,
  ...AVAILABILITY_MUTANTS,
  ...SILENT_LEADER_MUTANTS,
  ...TIMELINESS_MUTANTS,
  ...RECOVERY_MUTANTS,
  ...WATCH_PROOF_MUTANTS,
];
