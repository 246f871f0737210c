import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Fault, inBackground, onOneNode, randomSubset } from './fault.ts';

/** Stage 8: membership changes. After each episode, the founding nodes are the voters again. */
export const memberFaults = {
  'change-members': {
    leavesMajority: true,
    description: 'other nodes become the voters, through a joint configuration',
    stage: 8,
    nodes: 3,
    draw(rng, ids) {
      // An odd number of voters, at least three.
      const preferred = randomSubset(rng, ids, 0.6);
      const others = ids.filter(id => !preferred.includes(id));
      const maxVoters = (ids.length - 1) | 1;
      const voterCount = Math.min(maxVoters, Math.max(3, preferred.length | 1));
      return { on: [...preferred, ...others].slice(0, voterCount) };
    },
    begin: (world, { on = [] }) => inBackground(isHealed => world.changeMembers(on, isHealed)),
  },
  replace: {
    description: 'a node is removed, loses its disk, and is added as a new one',
    stage: 8,
    nodes: 3,
    // Not a founder: with an empty disk, a founder's flags would make it bootstrap a new cluster.
    draw: (_rng, ids) => ({ on: ids.slice(-1) }),
    begin: onOneNode(async (world, id) => {
      const isRemoved = await world.removeMember(id);
      if (!isRemoved) {
        world.release(id);
        return undefined;
      }
      await world.node(id).kill();
      const path = world.disks.pathOf(id);
      for (const name of await readdir(path)) await rm(join(path, name), { recursive: true });
      return () => world.restartNodes([id]);
    }),
  },
} satisfies Record<string, Fault>;
