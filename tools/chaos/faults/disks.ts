import type { Fault } from './fault.ts';
import { everyone, LEADER, someone } from './fault.ts';

const slowSync: Fault['begin'] = async (world, { on = [], amount = 0 }) => {
  const ids = world.take(on);
  await Promise.all(ids.map(id => world.disks.order(id, { delay: amount })));
  if (ids.length === 0) return undefined;
  return async () => {
    await Promise.all(ids.map(id => world.disks.order(id, {})));
    for (const id of ids) world.release(id);
  };
};

export const diskFaults = {
  'slow-sync': {
    leavesMajority: true,
    about: 'every fsync of one node is slow',
    draw: (dice, ids) => ({ ...someone(dice, ids), amount: 30 + dice.below(400) }),
    begin: slowSync,
  },
  'slow-sync-all': {
    about: 'every fsync of every node is slow',
    draw: (dice, ids) => ({ ...everyone(dice, ids), amount: 10 + dice.below(100) }),
    begin: slowSync,
  },
  'failing-sync': {
    leavesMajority: true,
    about: 'fsync fails at one node, which must stop',
    draw: someone,
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      world.mayEnd(id);
      await world.disks.order(id, { failing: true });
      return async () => {
        await world.hasStopped(id);
        await world.revive([id]);
      };
    },
  },
  'full-disk': {
    leavesMajority: true,
    about: 'the disk of one node is full',
    // If a small disk could be mounted, the first node has it.
    draw: (dice, ids) => ({ on: [dice.chance(0.5) ? LEADER : (ids[0] ?? '')] }),
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      const empty = await world.disks.fill(id);
      return async () => {
        await empty();
        world.release(id);
      };
    },
  },
} satisfies Record<string, Fault>;
