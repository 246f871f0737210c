import { Random } from '../../shared/random.ts';
import { pause } from '../caller.ts';
import { isSane } from '../checks.ts';
import type { World } from '../world.ts';
import { everyone, type Fault, type Plan, seedOf, someone, theLeader } from './fault.ts';

/** Characters of a large value, how many such values are written while a node is down, and milliseconds between two. */
const LARGE = 100_000;
const MANY = 100;
const BETWEEN = 25;
/** Milliseconds that a node has to catch up before the writes stop. */
const CATCH_UP = 10_000;

/** Writes large values to a few keys until it is told to stop, through all nodes in turn. */
async function writeMuch(world: World, isOver: (written: number) => boolean): Promise<void> {
  for (let count = 0; !isOver(count); count += 1) {
    const id = world.ids[count % world.ids.length] ?? '';
    const value = `${count} `.padEnd(LARGE, 'x');
    await Promise.all([
      world.ask(id, { op: 'set', key: `/large/${count % 10}`, value, timeout: 1_000 }, 1_500),
      pause(BETWEEN),
    ]);
  }
}

/** Milliseconds that a snapshot may take. */
const SNAPSHOT = 15_000;

/** Kills nodes, and starts them again. */
async function kill(world: World, { on = [] }: Plan) {
  const ids = world.take(on);
  await Promise.all(ids.map(id => world.node(id).kill()));
  return ids.length === 0 ? undefined : () => world.revive(ids);
}

/** Kills nodes as a power cut does: a random part of what was not synced is lost, or all of it. Slow syncs make that more. */
async function cutPower(world: World, { on = [], amount = 0 }: Plan) {
  const ids = world.take(on);
  const dice = new Random(amount);
  const isAllLost = dice.chance(0.5);
  if (dice.chance(0.7)) {
    const delay = 20 + dice.below(200);
    await Promise.all(ids.map(id => world.disks.order(id, { delay })));
    await pause(dice.below(500));
  }
  await Promise.all(ids.map((id, at) => world.cutPower(id, amount + at, isAllLost)));
  return ids.length === 0 ? undefined : () => world.revive(ids);
}

function withSeed(draw: Fault['draw']): Fault['draw'] {
  return (dice: Random, ids) => ({ ...draw(dice, ids), amount: seedOf(dice) });
}

export const processFaults = {
  kill: { leavesMajority: true, about: 'kill -9 of one node', draw: someone, begin: kill },
  'kill-all': { about: 'kill -9 of all nodes at once', draw: everyone, begin: kill },
  'power-cut': {
    leavesMajority: true,
    about: 'one node loses power, and the data that was not synced',
    draw: withSeed(someone),
    begin: cutPower,
  },
  'power-cut-all': {
    about: 'all nodes lose power, and the data that was not synced',
    draw: withSeed(everyone),
    begin: cutPower,
  },
  'pause-leader': {
    leavesMajority: true,
    about: 'the leader is paused (SIGSTOP) until another node is elected',
    nodes: 2,
    draw: theLeader,
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      world.node(id).pause();
      return async () => {
        await world.untilAnotherLeads(id, 3_000);
        world.release(id);
        world.node(id).resume();
      };
    },
  },
  'pause-shortly': {
    about: 'one node is paused again and again, each time too briefly for an election',
    draw: someone,
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      const node = world.node(id);
      let isOver = false;
      const stutter = (async () => {
        while (!isOver) {
          node.pause();
          await pause(200);
          node.resume();
          await pause(100);
        }
      })();
      return async () => {
        isOver = true;
        await stutter;
        world.release(id);
      };
    },
  },
  'rolling-restart': {
    leavesMajority: true,
    about: 'every node is stopped (SIGTERM) and started again, one after the other',
    draw: everyone,
    begin(world, { on = [] }) {
      const restarts = (async () => {
        for (const target of on) {
          const [id] = world.take([target]);
          if (id === undefined) continue;
          await world.stopCleanly(id);
          await world.revive([id]);
        }
      })();
      return () => restarts;
    },
  },
  upgrade: {
    leavesMajority: true,
    about: 'every node is upgraded to the next version of the program, one after the other',
    stage: 4,
    draw: everyone,
    begin(world, { on = [] }) {
      const upgrades = (async () => {
        for (const id of on) await world.upgrade(id);
      })();
      return () => upgrades;
    },
  },
  transfer: {
    leavesMajority: true,
    about: 'leadership is transferred again and again',
    nodes: 2,
    draw: everyone,
    begin(world, { on = [] }) {
      let isOver = false;
      const transfers = (async () => {
        for (const to of [...on, ...on]) {
          if (isOver) break;
          await world.ask(on[0] ?? '', { op: 'transfer-leader', to, timeout: 1_000 });
          await pause(150);
        }
      })();
      return () => {
        isOver = true;
        return transfers;
      };
    },
  },
  'away-for-long': {
    leavesMajority: true,
    about: 'one node is down while much is written, and catches up during more writes',
    stage: 7,
    nodes: 3,
    draw: someone,
    async begin(world, { on = [] }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      await world.node(id).kill();
      let isOver = false;
      const missed = writeMuch(world, written => written >= MANY);
      return async () => {
        await missed;
        const writing = writeMuch(world, () => isOver);
        await world.revive([id]);
        // Another fault may prevent this. The checks at the end show whether the node caught up at last.
        await world.until(async () => {
          const [own, ...others] = await Promise.all(
            [id, ...world.ids].map(one => world.ask(one, { op: 'status' })),
          );
          const last = Math.max(...others.map(status => Number(status?.commit ?? 0)));
          return Number(own?.applied ?? 0) > last - MANY;
        }, CATCH_UP);
        isOver = true;
        await writing;
      };
    },
  },
  compact: {
    leavesMajority: true,
    about: 'every node takes a snapshot, one after the other',
    stage: 7,
    draw: everyone,
    begin(world, { on = [] }) {
      const snapshots = (async () => {
        for (const id of on) {
          const answer = await world.ask(id, { op: 'snapshot', timeout: SNAPSHOT }, SNAPSHOT);
          // A snapshot may fail when the disk is full or the machine is busy.
          const isRight = answer === undefined || answer.ok || isSane(answer.error?.code);
          world.check(
            'a snapshot succeeds, or fails with a sound error',
            isRight,
            `${id}: ${JSON.stringify(answer)}`,
          );
        }
      })();
      return () => snapshots;
    },
  },
} satisfies Record<string, Fault>;
