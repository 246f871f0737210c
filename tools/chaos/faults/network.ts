import type { Random } from '../../shared/random.ts';
import { pause } from '../caller.ts';
import type { World } from '../world.ts';
import { type Fault, type Plan, some, type Way, waysBetween } from './fault.ts';

function cut(world: World, plan: Plan) {
  const links = world.linksOf(plan);
  world.cut(links);
  return () => world.mend(links);
}

/** Half of the time, the leader takes the place of this node: a leader that is cut off does not know it. */
function orLeader(dice: Random, id: string): Plan {
  return dice.chance(0.5) ? { swapLeaderWith: id } : {};
}

/** Repeats something until the fault ends. */
function repeatedly(turn: (world: World, links: readonly Way[]) => Promise<void>): Fault['begin'] {
  return (world, { links = [] }) => {
    let isOver = false;
    const turns = (async () => {
      while (!isOver) await turn(world, links);
    })();
    return () => {
      isOver = true;
      return turns;
    };
  };
}

/** The links between two random sides, in both directions. */
function split(dice: Random, ids: readonly string[]): Plan {
  const cutAt = dice.pick(ids);
  const side = ids.filter(id => id === cutAt || dice.chance(0.3));
  const isAcross = ([from, to]: Way) => side.includes(from) !== side.includes(to);
  return { links: waysBetween(ids).filter(isAcross), ...orLeader(dice, cutAt) };
}

export const networkFaults = {
  partition: {
    leavesMajority: true,
    about: 'the nodes are split into two sides that cannot reach each other',
    nodes: 2,
    draw: split,
    begin: cut,
  },
  deaf: {
    leavesMajority: true,
    about: 'one node can send, but receives nothing',
    nodes: 2,
    draw(dice, ids) {
      const id = dice.pick(ids);
      return { links: waysBetween(ids).filter(([, to]) => to === id), ...orLeader(dice, id) };
    },
    begin: cut,
  },
  mute: {
    leavesMajority: true,
    about: 'one node can receive, but nothing that it sends arrives',
    nodes: 2,
    draw(dice, ids) {
      const id = dice.pick(ids);
      return { links: waysBetween(ids).filter(([from]) => from === id), ...orLeader(dice, id) };
    },
    begin: cut,
  },
  shatter: {
    about: 'no node reaches any other',
    nodes: 2,
    draw: (_dice, ids) => ({ links: waysBetween(ids) }),
    begin: cut,
  },
  mesh: {
    about: 'some links are cut, each in one direction',
    nodes: 2,
    draw: (dice, ids) => ({ links: some(dice, waysBetween(ids), 0.35) }),
    begin: cut,
  },
  stalls: {
    about: 'links stop for short moments',
    nodes: 2,
    draw: (dice, ids) => ({ links: some(dice, waysBetween(ids), 0.5) }),
    begin: repeatedly(async (world, links) => {
      for (const link of links) {
        world.cut([link]);
        await pause(120);
        world.mend([link]);
      }
    }),
  },
  resets: {
    about: 'connections between nodes break',
    nodes: 2,
    draw: (dice, ids) => ({ links: some(dice, waysBetween(ids), 0.5) }),
    begin: repeatedly(async (world, links) => {
      for (const [from, to] of links) {
        world.reset(from, to);
        await pause(60);
      }
    }),
  },
  'slow-links': {
    about: 'links are slow, each with its own delay',
    nodes: 2,
    draw: (dice, ids) => ({ links: some(dice, waysBetween(ids), 0.6), amount: 5 + dice.below(120) }),
    begin(world, { links = [], amount = 0 }) {
      for (const [at, [from, to]] of links.entries()) world.delayLink(from, to, amount * (1 + (at % 3)));
      return () => {
        for (const [from, to] of links) world.delayLink(from, to, 0);
      };
    },
  },
} satisfies Record<string, Fault>;
