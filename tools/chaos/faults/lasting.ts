import type { World } from '../world.ts';
import { everyone, type Fault, LEADER, someone, waysBetween } from './fault.ts';
import { networkFaults } from './network.ts';

/** Reserves those of these nodes that do not lead. */
function takeFollowers(world: World, ids: readonly string[]): string[] {
  const leaders = world.take([LEADER]);
  const followers = world.take(ids);
  for (const id of leaders) world.release(id);
  return followers;
}

/** Faults that last until writes have failed, or a member has made no progress, for ten seconds. */
export const lastingFaults = {
  'stalled-sync': {
    about: 'fsync hangs for over 10 s at one follower, at all followers, or at all nodes',
    cause: /disk of \S+ is stalled/,
    draw: (dice, ids) =>
      dice.pick([{ on: [dice.pick(ids)], sparesLeader: true }, { on: ids, sparesLeader: true }, { on: ids }]),
    async begin(world, { on = [], sparesLeader = false }) {
      const ids = sparesLeader ? takeFollowers(world, on) : world.take(on);
      if (ids.length === 0) return undefined;
      await Promise.all(ids.map(id => world.disks.order(id, { stalled: true })));
      return async () => {
        await Promise.all(ids.map(id => world.disks.order(id, {})));
        for (const id of ids) world.release(id);
      };
    },
  },
  'full-disk-all': {
    about: 'the disks of all nodes are full for over 10 s',
    cause: /its disk is full/,
    draw: everyone,
    async begin(world, { on = [] }) {
      const ids = world.take(on);
      const repairs = await Promise.all(ids.map(id => world.disks.fill(id)));
      return async () => {
        await Promise.all(repairs.map(repair => repair()));
        for (const id of ids) world.release(id);
      };
    },
  },
  freeze: {
    leavesMajority: true,
    about: 'one node is paused (SIGSTOP) for over 10 s',
    cause: /does not answer|has no connection to|no leader/,
    nodes: 3,
    draw: someone,
    begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      world.node(id).pause();
      return () => {
        world.node(id).resume();
        world.release(id);
      };
    },
  },
  'long-partition': {
    about: 'for over 10 s one node is deaf or mute, or no node reaches any other',
    cause: /does not (answer|hear)|no leader|No member that answers is the leader/,
    nodes: 3,
    draw: (dice, ids) =>
      dice.chance(0.3)
        ? { links: waysBetween(ids) }
        : dice.pick([networkFaults.deaf, networkFaults.mute]).draw(dice, ids),
    begin: networkFaults.partition.begin,
  },
} satisfies Record<string, Fault>;
