import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Fault, some } from './fault.ts';

/** Stage 8: changes of the members. After each episode, the first nodes are the voters again. */
export const memberFaults = {
  'change-members': {
    leavesMajority: true,
    about: 'other nodes become the voters, through a joint configuration',
    stage: 8,
    nodes: 3,
    draw(dice, ids) {
      // An odd number of voters, at least three.
      const first = some(dice, ids, 0.6);
      const others = ids.filter(id => !first.includes(id));
      const mostVoters = (ids.length - 1) | 1;
      const voters = [...first, ...others].slice(0, Math.min(mostVoters, Math.max(3, first.length | 1)));
      return { on: voters };
    },
    begin(world, { on = [] }) {
      let isOver = false;
      const change = world.changeMembers(on, () => isOver);
      return async () => {
        isOver = true;
        await change;
      };
    },
  },
  replace: {
    about: 'a node is removed, loses its disk, and is added as a new one',
    stage: 8,
    nodes: 3,
    // Not a founder: with an empty disk, the flags of a founder would make it begin a new cluster.
    draw: (_dice, ids) => ({ on: ids.slice(-1) }),
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      const isRemoved = await world.removeMember(id);
      if (!isRemoved) {
        world.release(id);
        return undefined;
      }
      await world.node(id).kill();
      const path = world.disks.pathOf(id);
      for (const name of readdirSync(path)) rmSync(join(path, name), { recursive: true });
      return () => world.revive([id]);
    },
  },
} satisfies Record<string, Fault>;
