import { setTimeout as pause } from 'node:timers/promises';
import { poll } from '../../../lab/cluster/poll.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { isExpectedCode } from '../checks.ts';
import type { World } from '../world.ts';
import { type Fault, inBackground, onOneNode, pickAllNodes, pickOneNode, randomSeed } from './fault.ts';
import { type FaultPlan, LEADER } from './plan.ts';

/** The length of a large value, how many are written while a node is down, and the interval between those writes. */
const LARGE_VALUE_CHARS = 100_000;
const MISSED_WRITES = 100;
const WRITE_INTERVAL_MS = 25;
const CATCH_UP_TIMEOUT_MS = 10_000;

/** Writes large values to a few keys, round-robin across the nodes, until `shouldStop` returns true. */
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

/** Simulates a power loss, which discards some or all unsynced data. Syncs are often delayed first, to lose more. */
async function cutPower(world: World, { on = [], amount = 0 }: FaultPlan) {
  const ids = world.reserve(on);
  const rng = new Rng(amount);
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
  return (rng: Rng, ids) => ({ ...draw(rng, ids), amount: randomSeed(rng) });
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
    draw: () => ({ on: [LEADER] }),
    begin: onOneNode(async (world, id) => {
      world.node(id).pause();
      return async () => {
        await world.waitForOtherLeader(id, 3_000);
        world.release(id);
        world.node(id).resume();
      };
    }),
  },
  'pause-shortly': {
    description: 'one node is paused again and again, each time too briefly for an election',
    draw: pickOneNode,
    begin: onOneNode((world, id) =>
      inBackground(async isHealed => {
        while (!isHealed()) {
          world.node(id).pause();
          await pause(200);
          world.node(id).resume();
          await pause(100);
        }
        world.release(id);
      }),
    ),
  },
  'rolling-restart': {
    leavesMajority: true,
    description: 'every node is stopped (SIGTERM) and started again, one after the other',
    draw: pickAllNodes,
    begin: (world, { on = [] }) =>
      inBackground(async () => {
        for (const target of on) {
          const [id] = world.reserve([target]);
          if (id === undefined) continue;
          await world.stopCleanly(id);
          await world.restartNodes([id]);
        }
      }),
  },
  upgrade: {
    leavesMajority: true,
    description: 'every node is upgraded to the next version of the program, one after the other',
    stage: 4,
    draw: pickAllNodes,
    begin: (world, { on = [] }) =>
      inBackground(async () => {
        for (const id of on) await world.upgrade(id);
      }),
  },
  transfer: {
    leavesMajority: true,
    description: 'leadership is transferred again and again',
    nodes: 2,
    draw: pickAllNodes,
    begin: (world, { on = [] }) =>
      inBackground(async isHealed => {
        for (const to of [...on, ...on]) {
          if (isHealed()) break;
          await world.request(on[0] ?? '', { op: 'transfer-leader', to, timeout: 1_000 });
          await pause(150);
        }
      }),
  },
  'away-for-long': {
    leavesMajority: true,
    description: 'one node is down while much is written, and catches up during more writes',
    stage: 7,
    nodes: 3,
    draw: pickOneNode,
    begin: onOneNode(async (world, id) => {
      await world.node(id).kill();
      const missedWrites = writeLargeValues(world, written => written >= MISSED_WRITES);
      return async () => {
        await missedWrites;
        const stopWriting = inBackground(isHealed => writeLargeValues(world, isHealed));
        await world.restartNodes([id]);
        // Another fault may keep the node from catching up. The final checks verify that it eventually does.
        await poll(async () => {
          const [ownStatus, ...others] = await Promise.all(
            [id, ...world.ids].map(nodeId => world.request(nodeId, { op: 'status' })),
          );
          const maxCommitIndex = Math.max(...others.map(status => Number(status?.commit ?? 0)));
          return Number(ownStatus?.applied ?? 0) > maxCommitIndex - MISSED_WRITES;
        }, CATCH_UP_TIMEOUT_MS);
        await stopWriting();
      };
    }),
  },
  compact: {
    leavesMajority: true,
    description: 'every node takes a snapshot, one after the other',
    stage: 7,
    draw: pickAllNodes,
    begin: (world, { on = [] }) =>
      inBackground(async () => {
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
      }),
  },
} satisfies Record<string, Fault>;
