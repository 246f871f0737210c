import { APPLICATION_PLANTS } from './mutants/applications.ts';
import { CORE_PLANTS } from './mutants/core.ts';
import { DISK_PLANTS } from './mutants/disks.ts';
import { MEMBER_PLANTS } from './mutants/members.ts';
import type { Plant } from './mutants/plant.ts';
import { SNAPSHOT_PLANTS } from './mutants/snapshots.ts';
import { STORE_PLANTS } from './mutants/store.ts';

/** Bugs that real projects had, or nearly had. They measure the simulator: it should find all of them. */
export const PLANTS: readonly Plant[] = [
  ...CORE_PLANTS,
  ...DISK_PLANTS,
  ...SNAPSHOT_PLANTS,
  ...MEMBER_PLANTS,
  ...APPLICATION_PLANTS,
  ...STORE_PLANTS,
];
