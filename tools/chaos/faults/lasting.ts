import type { World } from '../world.ts';
import { type Fault, linksBetween, onOneNode, pickAllNodes, pickOneNode } from './fault.ts';
import { networkFaults } from './network.ts';
import { LEADER } from './plan.ts';

/** Reserves the given nodes, except for the leader. */
function reserveFollowers(world: World, ids: readonly string[]): string[] {
  const leaders = world.reserve([LEADER]);
  const followers = world.reserve(ids);
  for (const id of leaders) world.release(id);
  return followers;
}

/** Faults that stay active until writes have failed for ten seconds, or a member has been stuck for that long. */
export const lastingFaults = {
  'stalled-sync': {
    description: 'fsync hangs for over 10 s at one follower, at all followers, or at all nodes',
    cause: /disk of \S+ is stalled/,
    draw: (rng, ids) =>
      rng.pick([{ on: [rng.pick(ids)], sparesLeader: true }, { on: ids, sparesLeader: true }, { on: ids }]),
    async begin(world, { on = [], sparesLeader = false }) {
      const ids = sparesLeader ? reserveFollowers(world, on) : world.reserve(on);
      if (ids.length === 0) return undefined;
      await Promise.all(ids.map(id => world.disks.setFaults(id, { stalled: true })));
      return async () => {
        await Promise.all(ids.map(id => world.disks.setFaults(id, {})));
        for (const id of ids) world.release(id);
      };
    },
  },
  'full-disk-all': {
    description: 'the disks of all nodes are full for over 10 s',
    cause: /its disk is full/,
    draw: pickAllNodes,
    async begin(world, { on = [] }) {
      const ids = world.reserve(on);
      const repairs = await Promise.all(ids.map(id => world.disks.fill(id)));
      return async () => {
        await Promise.all(repairs.map(repair => repair()));
        for (const id of ids) world.release(id);
      };
    },
  },
  freeze: {
    leavesMajority: true,
    description: 'one node is paused (SIGSTOP) for over 10 s',
    cause: /does not (answer|respond to its leader)|has no connection to|no leader/,
    nodes: 3,
    draw: pickOneNode,
    begin: onOneNode((world, id) => {
      world.node(id).pause();
      return () => {
        world.node(id).resume();
        world.release(id);
      };
    }),
  },
  'long-partition': {
    description: 'for over 10 s one node cannot receive or cannot send, or no node reaches any other',
    cause: /does not (answer|respond to its leader)|gets no response from|no leader/,
    nodes: 3,
    draw: (rng, ids) =>
      rng.chance(0.3)
        ? { links: linksBetween(ids) }
        : rng.pick([networkFaults.deaf, networkFaults.mute]).draw(rng, ids),
    begin: networkFaults.partition.begin,
  },
} satisfies Record<string, Fault>;
