import { setTimeout as pause } from 'node:timers/promises';
import type { Rng } from '../../../sim/core/rng.ts';
import type { World } from '../world.ts';
import { type Fault, inBackground, linksBetween, randomSubset } from './fault.ts';
import type { DirectedLink, FaultPlan } from './plan.ts';

function cutLinks(world: World, plan: FaultPlan) {
  const links = world.linksOf(plan);
  world.cut(links);
  return () => world.mend(links);
}

/** Half of the time, retargets the fault at the leader, which is slow to notice that it is isolated. */
function maybeSwapWithLeader(rng: Rng, id: string): FaultPlan {
  return rng.chance(0.5) ? { swapLeaderWith: id } : {};
}

function repeatedly(step: (world: World, links: readonly DirectedLink[]) => Promise<void>): Fault['begin'] {
  return (world, { links = [] }) =>
    inBackground(async isHealed => {
      while (!isHealed()) await step(world, links);
    });
}

/** The links between two random sides, in both directions. */
function randomPartition(rng: Rng, ids: readonly string[]): FaultPlan {
  const pivot = rng.pick(ids);
  const side = ids.filter(id => id === pivot || rng.chance(0.3));
  const crossesPartition = ([from, to]: DirectedLink) => side.includes(from) !== side.includes(to);
  return { links: linksBetween(ids).filter(crossesPartition), ...maybeSwapWithLeader(rng, pivot) };
}

export const networkFaults = {
  partition: {
    leavesMajority: true,
    description: 'the nodes are split into two sides that cannot reach each other',
    nodes: 2,
    draw: randomPartition,
    begin: cutLinks,
  },
  deaf: {
    leavesMajority: true,
    description: 'one node can send, but receives nothing',
    nodes: 2,
    draw(rng, ids) {
      const id = rng.pick(ids);
      return { links: linksBetween(ids).filter(([, to]) => to === id), ...maybeSwapWithLeader(rng, id) };
    },
    begin: cutLinks,
  },
  mute: {
    leavesMajority: true,
    description: 'one node can receive, but nothing that it sends arrives',
    nodes: 2,
    draw(rng, ids) {
      const id = rng.pick(ids);
      return { links: linksBetween(ids).filter(([from]) => from === id), ...maybeSwapWithLeader(rng, id) };
    },
    begin: cutLinks,
  },
  shatter: {
    description: 'no node reaches any other',
    nodes: 2,
    draw: (_rng, ids) => ({ links: linksBetween(ids) }),
    begin: cutLinks,
  },
  mesh: {
    description: 'some links are cut, each in one direction',
    nodes: 2,
    draw: (rng, ids) => ({ links: randomSubset(rng, linksBetween(ids), 0.35) }),
    begin: cutLinks,
  },
  stalls: {
    description: 'links stop for short moments',
    nodes: 2,
    draw: (rng, ids) => ({ links: randomSubset(rng, linksBetween(ids), 0.5) }),
    begin: repeatedly(async (world, links) => {
      for (const link of links) {
        world.cut([link]);
        await pause(120);
        world.mend([link]);
      }
    }),
  },
  resets: {
    description: 'connections between nodes break',
    nodes: 2,
    draw: (rng, ids) => ({ links: randomSubset(rng, linksBetween(ids), 0.5) }),
    begin: repeatedly(async (world, links) => {
      for (const [from, to] of links) {
        world.cluster.reset(from, to);
        await pause(60);
      }
    }),
  },
  'slow-links': {
    description: 'links are slow, each with its own delay',
    nodes: 2,
    draw: (rng, ids) => ({ links: randomSubset(rng, linksBetween(ids), 0.6), amount: 5 + rng.below(120) }),
    begin(world, { links = [], amount = 0 }) {
      for (const [index, [from, to]] of links.entries())
        world.cluster.delayLink(from, to, amount * (1 + (index % 3)));
      return () => {
        for (const [from, to] of links) world.cluster.delayLink(from, to, 0);
      };
    },
  },
} satisfies Record<string, Fault>;
