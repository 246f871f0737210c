import { type Fault, onOneNode, pickAllNodes, pickOneNode } from './fault.ts';
import { LEADER } from './plan.ts';

const slowSync: Fault['begin'] = async (world, { on = [], amount = 0 }) => {
  const ids = world.reserve(on);
  await Promise.all(ids.map(id => world.disks.setFaults(id, { delay: amount })));
  if (ids.length === 0) return undefined;
  return async () => {
    await Promise.all(ids.map(id => world.disks.setFaults(id, {})));
    for (const id of ids) world.release(id);
  };
};

export const diskFaults = {
  'slow-sync': {
    leavesMajority: true,
    description: 'every fsync of one node is slow',
    draw: (rng, ids) => ({ ...pickOneNode(rng, ids), amount: 30 + rng.below(400) }),
    begin: slowSync,
  },
  'slow-sync-all': {
    description: 'every fsync of every node is slow',
    draw: (rng, ids) => ({ ...pickAllNodes(rng, ids), amount: 10 + rng.below(100) }),
    begin: slowSync,
  },
  'failing-sync': {
    leavesMajority: true,
    description: 'fsync fails at one node, which must stop',
    draw: pickOneNode,
    begin: onOneNode(async (world, id) => {
      world.allowExit(id);
      await world.disks.setFaults(id, { failing: true });
      return async () => {
        await world.checkStopsWithError(id);
        await world.restartNodes([id]);
      };
    }),
  },
  'full-disk': {
    leavesMajority: true,
    description: 'the disk of one node is full',
    // The small disk, if it could be mounted, belongs to the first node.
    draw: (rng, ids) => ({ on: [rng.chance(0.5) ? LEADER : (ids[0] ?? '')] }),
    begin: onOneNode(async (world, id) => {
      const freeSpace = await world.disks.fill(id);
      return async () => {
        await freeSpace();
        world.release(id);
      };
    }),
  },
} satisfies Record<string, Fault>;
