import { Random } from '../../shared/random.ts';
import { isExpectedCode } from '../checks.ts';
import { pause } from '../failover-connection.ts';
import type { World } from '../world.ts';
import { type Fault, pickAllNodes, pickLeader, pickOneNode, randomSeed } from './fault.ts';
import type { FaultPlan } from './plan.ts';

/** Characters of a large value, how many such values are written while a node is down, and milliseconds between two. */
const LARGE_VALUE_CHARS = 100_000;
const MISSED_WRITES = 100;
const WRITE_INTERVAL_MS = 25;
const CATCH_UP_TIMEOUT_MS = 10_000;

/** Writes large values to a few keys until it is told to stop, through all nodes in turn. */
async function writeLargeValues(world: World, shouldStop: (written: number) => boolean): Promise<void> {
  for (let count = 0; !shouldStop(count); count += 1) {
    const id = world.ids[count % world.ids.length] ?? '';
    const value = `${count} `.padEnd(LARGE_VALUE_CHARS, 'x');
    await Promise.all([
      world.request(id, { op: 'set', key: `/large/${count % 10}`, value, timeout: 1_000 }, 1_500),
      pause(WRITE_INTERVAL_MS),
    ]);
  }
}

const SNAPSHOT_TIMEOUT_MS = 15_000;

/** Kills nodes, and starts them again. */
async function kill(world: World, { on = [] }: FaultPlan) {
  const ids = world.reserve(on);
  await Promise.all(ids.map(id => world.node(id).kill()));
  return ids.length === 0 ? undefined : () => world.restartNodes(ids);
}

/** Kills nodes as a power cut does: a random part of what was not synced is lost, or all of it. Slow syncs make that more. */
async function cutPower(world: World, { on = [], amount = 0 }: FaultPlan) {
  const ids = world.reserve(on);
  const rng = new Random(amount);
  const isAllLost = rng.chance(0.5);
  if (rng.chance(0.7)) {
    const delay = 20 + rng.below(200);
    await Promise.all(ids.map(id => world.disks.setFaults(id, { delay })));
    await pause(rng.below(500));
  }
  await Promise.all(ids.map((id, index) => world.cutPower(id, amount + index, isAllLost)));
  return ids.length === 0 ? undefined : () => world.restartNodes(ids);
}

function withSeed(draw: Fault['draw']): Fault['draw'] {
  return (rng: Random, ids) => ({ ...draw(rng, ids), amount: randomSeed(rng) });
}

export const processFaults = {
  kill: { leavesMajority: true, description: 'kill -9 of one node', draw: pickOneNode, begin: kill },
  'kill-all': { description: 'kill -9 of all nodes at once', draw: pickAllNodes, begin: kill },
  'power-cut': {
    leavesMajority: true,
    description: 'one node loses power, and the data that was not synced',
    draw: withSeed(pickOneNode),
    begin: cutPower,
  },
  'power-cut-all': {
    description: 'all nodes lose power, and the data that was not synced',
    draw: withSeed(pickAllNodes),
    begin: cutPower,
  },
  'pause-leader': {
    leavesMajority: true,
    description: 'the leader is paused (SIGSTOP) until another node is elected',
    nodes: 2,
    draw: pickLeader,
    async begin(world, { on = [] }) {
      const [id] = world.reserve(on);
      if (id === undefined) return undefined;
      world.node(id).pause();
      return async () => {
        await world.waitForOtherLeader(id, 3_000);
        world.release(id);
        world.node(id).resume();
      };
    },
  },
  'pause-shortly': {
    description: 'one node is paused again and again, each time too briefly for an election',
    draw: pickOneNode,
    async begin(world, { on = [] }) {
      const [id] = world.reserve(on);
      if (id === undefined) return undefined;
      const node = world.node(id);
      let isHealed = false;
      const pauseLoop = (async () => {
        while (!isHealed) {
          node.pause();
          await pause(200);
          node.resume();
          await pause(100);
        }
      })();
      return async () => {
        isHealed = true;
        await pauseLoop;
        world.release(id);
      };
    },
  },
  'rolling-restart': {
    leavesMajority: true,
    description: 'every node is stopped (SIGTERM) and started again, one after the other',
    draw: pickAllNodes,
    begin(world, { on = [] }) {
      const restarts = (async () => {
        for (const target of on) {
          const [id] = world.reserve([target]);
          if (id === undefined) continue;
          await world.stopCleanly(id);
          await world.restartNodes([id]);
        }
      })();
      return () => restarts;
    },
  },
  upgrade: {
    leavesMajority: true,
    description: 'every node is upgraded to the next version of the program, one after the other',
    stage: 4,
    draw: pickAllNodes,
    begin(world, { on = [] }) {
      const upgrades = (async () => {
        for (const id of on) await world.upgrade(id);
      })();
      return () => upgrades;
    },
  },
  transfer: {
    leavesMajority: true,
    description: 'leadership is transferred again and again',
    nodes: 2,
    draw: pickAllNodes,
    begin(world, { on = [] }) {
      let isHealed = false;
      const transfers = (async () => {
        for (const to of [...on, ...on]) {
          if (isHealed) break;
          await world.request(on[0] ?? '', { op: 'transfer-leader', to, timeout: 1_000 });
          await pause(150);
        }
      })();
      return () => {
        isHealed = true;
        return transfers;
      };
    },
  },
  'away-for-long': {
    leavesMajority: true,
    description: 'one node is down while much is written, and catches up during more writes',
    stage: 7,
    nodes: 3,
    draw: pickOneNode,
    async begin(world, { on = [] }) {
      const [id] = world.reserve(on);
      if (id === undefined) return undefined;
      await world.node(id).kill();
      let isHealed = false;
      const missed = writeLargeValues(world, written => written >= MISSED_WRITES);
      return async () => {
        await missed;
        const writeLoop = writeLargeValues(world, () => isHealed);
        await world.restartNodes([id]);
        // Another fault may prevent this. The checks at the end show whether the node caught up at last.
        await world.waitUntil(async () => {
          const [ownStatus, ...others] = await Promise.all(
            [id, ...world.ids].map(nodeId => world.request(nodeId, { op: 'status' })),
          );
          const last = Math.max(...others.map(status => Number(status?.commit ?? 0)));
          return Number(ownStatus?.applied ?? 0) > last - MISSED_WRITES;
        }, CATCH_UP_TIMEOUT_MS);
        isHealed = true;
        await writeLoop;
      };
    },
  },
  compact: {
    leavesMajority: true,
    description: 'every node takes a snapshot, one after the other',
    stage: 7,
    draw: pickAllNodes,
    begin(world, { on = [] }) {
      const snapshots = (async () => {
        for (const id of on) {
          const reply = await world.request(
            id,
            { op: 'snapshot', timeout: SNAPSHOT_TIMEOUT_MS },
            SNAPSHOT_TIMEOUT_MS,
          );
          // A snapshot may fail when the disk is full or the machine is busy.
          const isExpected = reply === undefined || reply.ok || isExpectedCode(reply.error?.code);
          world.check(
            'a snapshot succeeds, or fails with an expected error',
            isExpected,
            `${id}: ${JSON.stringify(reply)}`,
          );
        }
      })();
      return () => snapshots;
    },
  },
} satisfies Record<string, Fault>;
