import { APPLICATION_PLANTS } from './plants/applications.ts';
import { CORE_PLANTS } from './plants/core.ts';
import { DISK_PLANTS } from './plants/disks.ts';
import { MEMBER_PLANTS } from './plants/members.ts';
import type { Plant } from './plants/plant.ts';
import { SNAPSHOT_PLANTS } from './plants/snapshots.ts';
import { STORE_PLANTS } from './plants/store.ts';

/** Bugs that real projects had, or nearly had. They measure the simulator: it should find all of them. */
export const PLANTS: readonly Plant[] = [
  ...CORE_PLANTS,
  ...DISK_PLANTS,
  ...SNAPSHOT_PLANTS,
  ...MEMBER_PLANTS,
  ...APPLICATION_PLANTS,
  ...STORE_PLANTS,
];
